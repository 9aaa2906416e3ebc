//! Cuts the power right after each command that changes something.
//!
//! The check is the same for all: each file and each row of the database is after the cut as it was when the command ended.

mod disk;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use self::disk::Disk;
use crate::harness::{Finished, Signal, bytes, finish, neblo, wait_until};

const SOON: Duration = Duration::from_secs(60);
const LISTEN: [&str; 2] = ["--listen", "/ip4/127.0.0.1/tcp/0"];
const DATA_DIR: &str = ".local/share/neblo";
/// Publications return at once after a restart.
const SETTINGS: &str = "join_cost = 0\n[paths]\nreturn_within = 0\n";

/// The commands that save nothing but caches, or only in a temporary folder. Each other one needs a cut.
const SAVE_NOTHING: [&str; 16] = [
    "browse",
    "completions",
    "connect",
    "demo",
    "list",
    "man",
    "networks",
    "open",
    "paths",
    "peers",
    "proxy",
    "search",
    "status",
    "stop",
    "verify",
    "visit",
];

/// A user with a home folder.
struct User(PathBuf);

impl User {
    fn prepare(home: &Path) -> Self {
        let user = Self(home.to_owned());
        user.write(&format!("{DATA_DIR}/neblo.toml"), SETTINGS.as_bytes());
        for manager in ["bin/systemctl", "bin/loginctl"] {
            user.write(manager, b"#!/bin/sh\n");
            fs::set_permissions(home.join(manager), fs::Permissions::from_mode(0o755)).unwrap();
        }
        user
    }

    fn write(&self, name: &str, content: &[u8]) {
        let path = self.0.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// The argument `-` reads the user's file `input`.
    fn run(&self, args: &[&str]) -> Finished {
        let path = format!("{}:{}", self.0.join("bin").display(), std::env::var("PATH").unwrap());
        let mut command = neblo();
        command.current_dir(&self.0).env("HOME", &self.0).env("PATH", path);
        command.env_remove("XDG_DATA_HOME").env_remove("XDG_CONFIG_HOME");
        if let Ok(input) = File::open(self.0.join("input")) {
            command.stdin(input);
        }
        finish(command.arg("--json").args(args).output().unwrap())
    }

    /// Returns the last line of the command's output.
    #[track_caller]
    fn ask(&self, args: &[&str]) -> Value {
        self.run(args).expect(0).json().pop().unwrap_or_default()
    }

    fn wait_until_ready(&self) {
        self.ask(&["status", "--wait-ready", "120"]);
    }

    fn kill_node(&self) {
        let lock = self.0.join(DATA_DIR).join("lock");
        let is_free = || File::open(&lock).unwrap().try_lock_shared().is_ok();
        if !is_free() {
            Signal::Kill.send_to(fs::read_to_string(&lock).unwrap().trim().parse().unwrap());
            wait_until(SOON, "the node has ended", || is_free().then_some(()));
        }
    }
}

impl Drop for User {
    fn drop(&mut self) {
        self.run(&["stop"]);
    }
}

/// A user whose power is cut.
struct Victim {
    user: User,
    disk: Disk,
    /// The commands after which it was cut.
    commands: BTreeSet<String>,
    /// The changes that the cuts have undone.
    faults: Vec<String>,
}

impl Victim {
    fn create(home: PathBuf) -> Self {
        let disk = Disk::create(home);
        Self { user: User::prepare(&disk.home), disk, commands: BTreeSet::new(), faults: Vec::new() }
    }

    /// Runs a command, cuts the power, and starts the node again. Returns the last line of the command's output.
    #[track_caller]
    fn cut_after(&mut self, args: &[&str]) -> Value {
        self.disk.sync();
        let before = self.disk.read_contents();
        let answer = self.user.ask(args);
        let done = self.disk.read_contents();
        self.user.kill_node();
        let latest = self.disk.cut_power();
        let after = self.disk.read_contents();
        assert!(before != done, "{args:?} has changed nothing");
        // The node goes on working until it is killed. So only that counts which was the same both times.
        let lost: Vec<_> = done.intersection(&latest).filter(|item| !after.contains(*item)).collect();
        let is_undone = |item: &&String| before.contains(*item) && !done.contains(*item) && !latest.contains(*item);
        let returned: Vec<_> = after.iter().filter(is_undone).collect();
        self.faults.extend(lost.iter().map(|item| format!("{args:?} has lost {item}")));
        self.faults.extend(returned.iter().map(|item| format!("{args:?} has got back {item}")));
        let line = args.join(" ");
        self.commands
            .extend(list_commands().into_iter().filter(|name| format!("{line} ").starts_with(&format!("{name} "))));
        self.user.ask(&[&["up", "--background"][..], &LISTEN].concat());
        answer
    }

    /// Does the same once the node is ready.
    #[track_caller]
    fn cut_when_ready(&mut self, args: &[&str]) -> Value {
        self.user.wait_until_ready();
        self.cut_after(args)
    }
}

fn read_text(answer: &Value, field: &str) -> String {
    answer[field].as_str().unwrap_or_else(|| panic!("no {field} in {answer}")).to_owned()
}

/// Lists the program's commands. One with subcommands counts as each of those.
fn list_commands() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for command in neblo_app::internal::command().get_subcommands() {
        let name = command.get_name();
        names.extend(command.get_subcommands().map(|inner| format!("{name} {}", inner.get_name())));
        if !command.has_subcommands() {
            names.insert(name.to_owned());
        }
    }
    names
}

fn cut_sharing(victim: &mut Victim, keeper: &User, friend: &User) {
    keeper.ask(&["keep", "1GB"]);
    wait_until(SOON, "it knows the keeper", || (victim.user.ask(&["status"])["keepers_here"] == 1).then_some(()));
    // It is large enough for a hash tree.
    victim.user.write("diary", &bytes(3 << 20, 1));
    victim.cut_when_ready(&["publish", "diary", "--wait-kept"]);
    victim.user.wait_until_ready();
    assert_eq!(keeper.ask(&["keep"])["copies"].as_array().unwrap().len(), 1);
    victim.cut_after(&["unpublish", "diary"]);
    wait_until(SOON, "the copy is revoked", || keeper.ask(&["keep"])["copies"].as_array()?.is_empty().then_some(()));
    victim.user.write("notes/a", b"a");
    victim.cut_when_ready(&["publish", "notes", "--follow"]);
    victim.user.write("input", b"from a pipe");
    victim.cut_when_ready(&["publish", "-", "--name", "piped", "--unlisted"]);

    friend.write("film", &bytes(3 << 20, 2));
    friend.write("album/day/a", b"a");
    fs::create_dir(victim.user.0.join("followed")).unwrap();
    let film = read_text(&friend.ask(&["publish", "film"]), "link");
    let album = friend.ask(&["publish", "album", "--follow"]);
    victim.cut_when_ready(&["get", &film]);
    victim.cut_when_ready(&["get", &read_text(&album, "link"), "-o", "first"]);
    victim.cut_when_ready(&["get", &read_text(&album, "share_link"), "--follow", "--background", "-o", "followed"]);
    let transfers = victim.user.run(&["transfers"]).expect(0).json();
    let followed = transfers.iter().find(|transfer| read_text(transfer, "output").contains("followed")).unwrap();
    victim.cut_after(&["transfers", "--cancel", &followed["id"].to_string()]);
    victim.cut_after(&["transfers", "--forget"]);
    victim.cut_after(&["keep", "10MB"]);
    victim.cut_after(&["keep", "off"]);
}

pub(crate) fn each_command_outlasts_a_power_cut() {
    let dir = tempfile::tempdir().unwrap();
    let mut ann = Victim::create(dir.path().join("ann"));
    ann.cut_after(&[&["new", "club"][..], &LISTEN].concat());
    let mut ben = Victim::create(dir.path().join("ben"));
    let code = read_text(&ann.cut_after(&["invite", "--for", "ben"]), "code");
    ben.cut_after(&[&["join", &code, "--background"][..], &LISTEN].concat());
    let [keeper, friend] = ["keeper", "friend"].map(|name| {
        let user = User::prepare(&dir.path().join(name));
        let code = read_text(&ann.user.ask(&["invite", "--for", name]), "code");
        user.ask(&[&["join", &code, "--background"][..], &LISTEN].concat());
        user
    });
    friend.wait_until_ready();
    cut_sharing(&mut ben, &keeper, &friend);
    ben.cut_when_ready(&["expose", "8080"]);
    ben.cut_when_ready(&["unpublish", "8080"]);
    ben.cut_after(&["grant", "chess", "--topic", "games"]);
    ben.cut_after(&["tokens", "--revoke", "chess"]);
    ben.cut_after(&["address"]);
    ben.cut_after(&["service", "install"]);
    ben.cut_after(&["service", "remove"]);
    ben.user.ask(&["stop"]);
    ben.cut_after(&["up", "--background", "--without-vpn", "--listen", "/ip4/127.0.0.1/udp/0/quic-v1"]);

    ann.cut_after(&["invite", "--close", "keeper"]);
    ann.cut_after(&["remove", "friend"]);
    let text = read_text(&ann.cut_after(&["recover", "--print"]), "text");
    let mut heir = Victim::create(dir.path().join("heir"));
    heir.cut_after(&[&["recover", &text][..], &LISTEN].concat());

    let faults = [&ann, &ben, &heir].map(|victim| victim.faults.clone()).concat();
    assert!(faults.is_empty(), "{faults:#?}");
    let mut covered = BTreeSet::from(SAVE_NOTHING.map(str::to_owned));
    covered.extend([&ann, &ben, &heir].into_iter().flat_map(|victim| victim.commands.clone()));
    assert_eq!(covered, list_commands(), "each command needs a cut, or a place among those that save nothing");
}

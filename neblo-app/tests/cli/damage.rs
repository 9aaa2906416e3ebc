//! Tests that a damaged file in the data directory is named, and that the way back works.

use std::fs;
use std::os::unix::{
    fs::{PermissionsExt, chown},
    process::CommandExt,
};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::tempdir;

use crate::harness::{Finished, finish, run, wait_until};

const LISTEN: [&str; 2] = ["--listen", "/ip4/127.0.0.1/tcp/0"];

struct Member(PathBuf);

impl Member {
    fn run(&self, args: &[&str]) -> Finished {
        run(&[args, &["--data-dir", self.0.to_str().unwrap()]].concat())
    }

    fn start(&self, args: &[&str]) -> Finished {
        self.run(&[args, &["--background"], &LISTEN].concat())
    }

    fn read_field(&self, args: &[&str], field: &str) -> String {
        self.run(&[args, &["--json"]].concat()).expect(0).json()[0][field].as_str().unwrap().to_owned()
    }

    fn wait_for_friend(&self) {
        let has_friend = || self.run(&["status", "--json"]).expect(0).json()[0]["circle"]["people_here"] == 2;
        wait_until(Duration::from_secs(60), "it is in its circle", || has_friend().then_some(()));
    }

    /// Checks twice that the node refuses to start, names the file, and leaves it as it is.
    #[track_caller]
    fn check_refusal(&self, file: &Path) {
        let before = fs::read(file).ok();
        for _ in 0..2 {
            // The node remembers this option in its settings.
            let said = self.start(&["up", "--without-vpn"]).expect(1).stderr;
            assert!(said.contains(file.to_str().unwrap()) && said.contains("next:"), "{said}");
        }
        assert!(before.is_none() || before == fs::read(file).ok());
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.run(&["stop"]);
    }
}

#[test]
fn a_member_learns_which_file_is_damaged_and_gets_back_into_its_circle() {
    let dir = tempdir().unwrap();
    let [founder, friend] = ["founder", "friend"].map(|name| Member(dir.path().join(name)));
    fs::create_dir(&founder.0).unwrap();
    fs::write(founder.0.join("neblo.toml"), "join_cost = 0\n").unwrap();
    founder.start(&["new", "club"]).expect(0);
    let join = || {
        friend.start(&["join", &founder.read_field(&["invite"], "code")]).expect(0);
        friend.wait_for_friend();
        friend.run(&["stop"]).expect(0);
    };
    join();

    let [settings, database, owners] = ["neblo.toml", "neblo.sqlite", "network"].map(|name| friend.0.join(name));
    fs::write(&settings, "").unwrap();
    friend.check_refusal(&settings);
    fs::remove_file(&settings).unwrap();
    friend.check_refusal(&settings);
    join();

    fs::write(&database, "").unwrap();
    friend.check_refusal(&database);
    fs::remove_file(&database).unwrap();
    friend.check_refusal(&database);
    join();

    fs::write(&owners, [0; 5]).unwrap();
    friend.check_refusal(&owners);
    fs::remove_file(&owners).unwrap();
    friend.start(&["up"]).expect(0);
    friend.wait_for_friend();

    let text = founder.read_field(&["recover", "--print"], "text");
    for name in ["neblo.toml", "neblo.sqlite"] {
        founder.run(&["stop"]).expect(0);
        fs::remove_file(founder.0.join(name)).unwrap();
        founder.check_refusal(&founder.0.join(name));
        founder.start(&["recover", &text]).expect(0);
        founder.wait_for_friend();
    }
}

#[test]
fn emptied_settings_of_an_open_network_are_named_too() {
    let dir = tempdir().unwrap();
    let node = Member(dir.path().to_owned());
    let settings = node.0.join("neblo.toml");
    fs::write(&settings, "join_cost = 0\n").unwrap();
    node.start(&["up"]).expect(0);
    node.run(&["stop"]).expect(0);
    fs::write(&settings, "").unwrap();
    node.check_refusal(&settings);
    fs::remove_file(&settings).unwrap();
    node.start(&["up"]).expect(0);
}

/// Root may use any file, so its test runs the node as another user.
#[test]
fn a_file_that_the_node_may_not_use_is_named_with_the_remedy() {
    const NOBODY: u32 = 65_534;
    let dir = tempdir().unwrap();
    let (program, data) = (dir.path().join("neblo"), dir.path().join("data"));
    let is_root = rustix::process::getuid().is_root();
    // The user `nobody` may have no access to the build folder.
    let built = env!("CARGO_BIN_EXE_neblo");
    // Another test's child could inherit a copy that is open here, and the system would then refuse to run it.
    assert!(Command::new("cp").arg(built).arg(&program).status().unwrap().success());
    if is_root {
        chown(dir.path(), Some(NOBODY), Some(NOBODY)).unwrap();
    }
    let run = |args: &[&str]| {
        let mut command = Command::new(&program);
        if is_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        finish(command.args(args).arg("--data-dir").arg(&data).output().unwrap())
    };
    let up = [&["up", "--open", "--background", "--hide-home"][..], &LISTEN].concat();
    let set_mode = |file: &Path, mode| fs::set_permissions(file, fs::Permissions::from_mode(mode)).unwrap();
    let names_remedy = |said: &str, file: &Path| said.contains(file.to_str().unwrap()) && said.contains("chown");
    let _stops_at_end = Member(data.clone());

    run(&up).expect(0);
    let log = data.join("neblo.log");
    set_mode(&log, 0o400);
    let status = run(&["status"]).expect(0).stdout;
    assert!(names_remedy(&status, &log), "{status}");
    set_mode(&log, 0o600);
    assert!(run(&["status", "--json"]).expect(0).json()[0]["disk_trouble"].is_null());
    run(&["stop"]).expect(0);

    fs::write(data.join("outboards/tree.obao4"), "").unwrap();
    for name in ["neblo.toml", "identity", "neblo.sqlite", "neblo.log", "network", "outboards/tree.obao4"] {
        let file = data.join(name);
        set_mode(&file, 0o000);
        let said = run(&up).expect(1).stderr;
        assert!(names_remedy(&said, &file), "{name}: {said}");
        set_mode(&file, 0o644);
    }
    run(&up).expect(0);
}

//! Tests invitations, and the data directories of users in several networks.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use serde_json::Value;
use tempfile::{TempDir, tempdir};

use crate::harness::{Finished, Node, Signal, choose_timeout, finish, neblo, run, wait_until};

const LISTEN: [&str; 2] = ["--listen", "/ip4/127.0.0.1/tcp/0"];
const SOON: Duration = Duration::from_secs(30);

/// A user who relies on the default data directory.
struct User(TempDir);

impl User {
    fn new() -> Self {
        Self(tempdir().unwrap())
    }

    fn folder(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = neblo();
        command.env("HOME", self.0.path()).env("XDG_DATA_HOME", self.0.path()).args(args);
        command
    }

    /// Runs a command that must end by itself.
    fn run(&self, args: &[&str]) -> Finished {
        let child = self.command(args).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let id = child.id();
        let (sender, ended) = sync_channel(1);
        std::thread::spawn(move || sender.send(child.wait_with_output().unwrap()));
        match ended.recv_timeout(choose_timeout(SOON)) {
            Ok(output) => finish(output),
            Err(_) => {
                Signal::Terminate.send_to(id);
                panic!("it still runs: {args:?}");
            }
        }
    }

    /// Starts a node that uses this folder.
    fn start(&self, folder: &str, args: &[&str]) -> Node {
        let mut command = self.command(args);
        command.args(LISTEN);
        Node::start_command(command, &self.folder(folder), |mut command| command.spawn())
    }
}

fn stop(mut node: Node) {
    node.signal(Signal::Terminate);
    assert_eq!(node.wait(Duration::from_secs(10)), Some(0), "{}", node.stderr());
}

fn invite(node: &Node) -> Value {
    node.run(&["invite", "--json"]).expect(0).json().remove(0)
}

fn code(node: &Node) -> String {
    invite(node)["code"].as_str().unwrap().to_owned()
}

fn wait_for_company(node: &Node) {
    wait_until(SOON, "it has a neighbour", || (node.status()["ring"]["successors"] == 1).then_some(()));
}

fn wait_for_words(node: &Node, words: &str) {
    wait_until(SOON, words, || node.stderr().contains(words).then_some(()));
}

fn start_first(dir: &Path, settings: &str) -> Node {
    fs::create_dir_all(dir).unwrap();
    fs::write(dir.join("neblo.toml"), settings).unwrap();
    Node::start(dir, &LISTEN)
}

#[test]
fn a_friend_joins_with_a_code_and_later_without() {
    let dir = tempdir().unwrap();
    let first = start_first(&dir.path().join("first"), "network = \"chess\"\njoin_cost = 3\nsubgroup_size = 6\n");
    let invited = invite(&first);
    assert_eq!((&invited["network"], &invited["join_cost"]), (&"chess".into(), &3.into()));
    assert_eq!((&invited["subgroup_size"], &invited["path_policy"]), (&6.into(), &"hardened".into()));
    assert_eq!(invited["peers"][0]["peer_id"], first.status()["peer_id"]);
    assert_eq!(invited["reach"], "machine");
    let text = first.run(&["invite"]).expect(0);
    assert_eq!(text.stdout.trim_end(), invited["code"].as_str().unwrap(), "no picture where nobody looks");
    assert!(text.stderr.contains("on this machine only"), "{}", text.stderr);

    let (begin, end) = text.stdout.trim_end().split_at(60);
    let pasted = format!(" \u{201c}{begin}\r\n{end}\u{200b}\u{201d}. ");
    let friend = User::new();
    let settings = friend.folder("neblo/neblo.toml");
    fs::create_dir(friend.folder("neblo")).unwrap();
    fs::write(&settings, "\u{feff}[limits]\r\nconnections = 64 # slow line\r\n").unwrap();
    let node = friend.start("neblo", &["join", &pasted]);
    wait_for_company(&node);
    wait_for_words(&node, "next time, run: neblo up --listen /ip4/127.0.0.1/tcp/0\n");
    let saved = fs::read_to_string(&settings).unwrap();
    assert!(saved.contains("connections = 64 # slow line"), "{saved}");
    let again = friend.run(&["join", &pasted]).expect(2);
    assert!(again.stderr.contains("already running"), "{}", again.stderr);
    stop(node);

    let node = friend.start("neblo", &["up"]);
    wait_for_company(&node);
    assert_eq!(node.status()["network"], "chess");
}

#[test]
fn each_network_has_its_own_folder_and_identity() {
    let dir = tempdir().unwrap();
    let chess = start_first(&dir.path().join("chess"), "network = \"chess\"\njoin_cost = 3\n");
    let user = User::new();
    let first = user.start("neblo", &["up"]);
    let second = user.start("neblo-chess", &["join", &code(&chess)]);
    wait_for_words(&second, "neblo up --network chess --listen /ip4/127.0.0.1/tcp/0\n");
    assert_ne!(first.status()["peer_id"], second.status()["peer_id"]);
    assert!(!user.folder("neblo/neblo.toml").exists(), "the settings of the first network stay as they are");

    let which = user.run(&["status"]).expect(2);
    assert!(which.stderr.contains("--network neblo or --network chess"), "{}", which.stderr);
    for name in ["neblo", "chess"] {
        let status = user.run(&["status", "--network", name, "--json"]).expect(0).json().remove(0);
        assert_eq!(status["network"], name);
    }
    let absent = user.run(&["status", "--network", "go"]).expect(3);
    assert!(absent.stderr.contains("neblo up --open --network go"), "{}", absent.stderr);

    stop(first);
    let only = user.run(&["status", "--json"]).expect(0).json().remove(0);
    assert_eq!(only["network"], "chess");
    stop(second);
    let back = user.start("neblo-chess", &["up", "--network", "chess"]);
    wait_for_company(&back);
    stop(back);

    let namesake = start_first(&dir.path().join("namesake"), "network = \"chess\"\njoin_cost = 3\n");
    let merging = user.run(&["join", &code(&namesake)]).expect(2);
    assert!(merging.stderr.contains("--same-network"), "{}", merging.stderr);
}

#[test]
fn a_data_directory_belongs_to_one_network() {
    let dir = tempdir().unwrap();
    let data = dir.path().join("data");
    let node = Node::start(&data, &[&LISTEN[..], &["--network", "chess"]].concat());
    let invitation = code(&node);
    stop(node);
    let at = data.to_str().unwrap();
    let refused = run(&["up", "--data-dir", at, "--network", "go"]).expect(2);
    assert!(refused.stderr.contains("belongs to network chess"), "{}", refused.stderr);
    let own = run(&["join", &invitation, "--data-dir", at]).expect(2);
    assert!(own.stderr.contains("leads back to this node"), "{}", own.stderr);
    let node = Node::start(&data, &LISTEN);
    assert_eq!(node.status()["network"], "chess", "it was first used for it");
    let other = start_first(&dir.path().join("other"), "network = \"go\"\njoin_cost = 3\n");
    let refused = run(&["join", &code(&other), "--data-dir", at]).expect(2);
    assert!(refused.stderr.contains("network chess is already running"), "{}", refused.stderr);
}

#[test]
fn joining_with_the_paper_policy_needs_consent() {
    let dir = tempdir().unwrap();
    let leaky =
        start_first(&dir.path().join("leaky"), "network = \"paper\"\njoin_cost = 3\n[paths]\npolicy = \"paper\"\n");
    let invitation = code(&leaky);
    let friend = User::new();
    let refused = friend.run(&["join", &invitation]).expect(2);
    assert!(refused.stderr.contains("--accept-paper-policy"), "{}", refused.stderr);
    assert!(!friend.folder("neblo").exists(), "nothing is saved");
    let node = friend.start("neblo", &["join", &invitation, "--accept-paper-policy"]);
    wait_for_company(&node);
}

#[test]
fn a_bootstrap_address_can_have_a_host_name() {
    let dir = tempdir().unwrap();
    let first = Node::start(&dir.path().join("first"), &LISTEN);
    let named = first.bootstrap[0].replace("/ip4/127.0.0.1/", "/dns4/localhost/");
    let pasted = format!("<{named}>, ");
    let second = Node::start(&dir.path().join("second"), &[&LISTEN[..], &["--bootstrap", &pasted]].concat());
    wait_for_company(&second);
}

#[test]
fn invitations_contain_the_announced_address() {
    let dir = tempdir().unwrap();
    let address = "/ip4/198.51.100.7/tcp/4001";
    let node = Node::start(&dir.path().join("data"), &[&LISTEN[..], &["--announce", address]].concat());
    let is_forwarded = || (node.status()["reachability"]["state"] == "forwarded").then_some(());
    wait_until(SOON, "its router forwards a port", is_forwarded);
    let invited = invite(&node);
    assert_eq!((&invited["reach"], &invited["peers"][0]["addresses"][0]), (&"internet".into(), &address.into()));
}

/// No node of the first code is left. `neblo join` then asks no question about merging networks.
#[test]
fn a_new_code_replaces_one_that_is_too_old() {
    let dir = tempdir().unwrap();
    let settings = "network = \"chess\"\njoin_cost = 3\n";
    let [gone, there] = ["gone", "there"].map(|name| start_first(&dir.path().join(name), settings));
    let (old, new) = (code(&gone), code(&there));
    stop(gone);
    let friend = User::new();
    let waiting = friend.start("neblo", &["join", &old]);
    wait_for_words(&waiting, "cannot join");
    stop(waiting);
    let node = friend.start("neblo", &["join", &new]);
    wait_for_company(&node);
}

#[test]
fn a_node_that_still_tries_an_old_code_takes_a_new_one() {
    let dir = tempdir().unwrap();
    let settings = "network = \"chess\"\njoin_cost = 3\n";
    let [gone, there] = ["gone", "there"].map(|name| start_first(&dir.path().join(name), settings));
    let (old, new) = (code(&gone), code(&there));
    stop(gone);
    let friend = User::new();
    let mut waiting = friend.start("neblo", &["join", &old]);
    wait_for_words(&waiting, "your friend's computer at 127.0.0.1 cannot be reached");
    let said = waiting.stderr() + &waiting.run(&["status"]).stdout;
    assert!(!said.contains("/p2p/") && !said.contains("new code"), "{said}");
    let node = friend.start("neblo", &["join", &new]);
    assert_eq!(waiting.wait(SOON), Some(0));
    wait_for_company(&node);
}

#[test]
fn a_node_with_other_settings_names_the_one_that_differs() {
    let dir = tempdir().unwrap();
    let first = start_first(&dir.path().join("first"), "network = \"chess\"\njoin_cost = 3\n");
    for (name, settings, cause) in [
        ("cost", "network = \"chess\"\njoin_cost = 2\n", "has join_cost = 3, but this one has 2"),
        ("policy", "network = \"chess\"\njoin_cost = 3\n[paths]\npolicy = \"paper\"\n", "has policy = \"hardened\""),
        ("name", "network = \"go\"\njoin_cost = 3\n", "is not in this network, go"),
    ] {
        let data_dir = dir.path().join(name);
        fs::create_dir(&data_dir).unwrap();
        fs::write(data_dir.join("neblo.toml"), settings).unwrap();
        let node = Node::start(&data_dir, &[&LISTEN[..], &["--bootstrap", &first.bootstrap[0]]].concat());
        wait_for_words(&node, cause);
        assert!(node.status()["trouble"].as_str().unwrap().contains(cause));
    }
    assert!(first.status()["trouble"].is_null());
}

/// The user gives the router's address to both options, and then follows the hint.
#[test]
fn an_address_of_another_machine_is_not_saved_to_listen_on() {
    let dir = tempdir().unwrap();
    let (data, router) = (dir.path().join("data"), "/ip4/198.51.100.7/tcp/4001");
    let failed = run(&["up", "--data-dir", data.to_str().unwrap(), "--listen", router, "--announce", router]);
    assert!(failed.stderr.contains("leave out --listen"), "{}", failed.stderr);
    let settings = fs::read_to_string(data.join("neblo.toml")).unwrap();
    assert_eq!(settings.trim(), format!("announce = [\"{router}\"]"));
}

#[test]
fn a_plain_restart_listens_where_the_announced_address_leads() {
    let dir = tempdir().unwrap();
    let data = dir.path().join("data");
    let mut node = Node::start(&data, &[&LISTEN[..], &["--announce", "/ip4/127.0.0.1/tcp/4001"]].concat());
    let before = node.status()["listen_addrs"].clone();
    node.signal(Signal::Terminate);
    assert_eq!(node.wait(SOON), Some(0));
    assert_eq!(Node::start(&data, &[]).status()["listen_addrs"], before);
}

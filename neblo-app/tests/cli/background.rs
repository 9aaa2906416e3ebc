//! Tests nodes that run without a terminal, and people in several networks.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::tempdir;

use crate::harness::{Finished, Node, finish, neblo, run};

const LISTEN: [&str; 2] = ["--listen", "/ip4/127.0.0.1/tcp/0"];

/// Stops the node of a test that has failed.
struct StopAtEnd<'a>(&'a str);

impl Drop for StopAtEnd<'_> {
    fn drop(&mut self) {
        run(&["stop", "--data-dir", self.0]);
    }
}

#[test]
fn a_node_in_the_background_runs_until_it_is_stopped() {
    let parent = tempdir().unwrap();
    let data = parent.path().join("data");
    let dir = data.to_str().unwrap();
    let start = || run(&[&["up", "--background", "--json", "--data-dir", dir][..], &LISTEN].concat());
    let _stop = StopAtEnd(dir);
    let started = start().expect(0).json().remove(0);
    assert!(started["pid"].is_u64(), "{started}");
    let log = fs::read_to_string(data.join("neblo.log")).unwrap();
    assert!(log.contains("neblo invite"), "{log}");
    let again = start().expect(0);
    assert!(again.stderr.contains("running already"), "{}", again.stderr);
    run(&["status", "--data-dir", dir]).expect(0);

    let users = run(&["stop", "--json", "--data-dir", dir]).expect(0).json().remove(0);
    assert_eq!(users["uploads"], 0);
    run(&["status", "--data-dir", dir]).expect(3);
    // The next node can use its data directory at once.
    start().expect(0);
}

#[test]
fn a_node_that_cannot_start_in_the_background_says_why() {
    let parent = tempdir().unwrap();
    let other = Node::start(&parent.path().join("other"), &LISTEN);
    let (address, _) = other.bootstrap[0].split_once("/p2p/").unwrap();
    let dir = parent.path().join("data");
    let ran = run(&["up", "--background", "--data-dir", dir.to_str().unwrap(), "--listen", address]).expect(1);
    assert!(ran.stderr.contains("in use"), "{}", ran.stderr);
}

/// Runs a command of a user whose home is `home`.
fn run_at(home: &Path, args: &[&str]) -> Finished {
    let path = format!("{}:{}", home.join("bin").display(), std::env::var("PATH").unwrap_or_default());
    let mut command: Command = neblo();
    command.env("HOME", home).env("PATH", path).env_remove("XDG_DATA_HOME");
    finish(command.args(args).output().unwrap())
}

#[test]
fn people_in_two_networks_see_both_and_with_whom_they_share() {
    let home = tempdir().unwrap();
    let up = |network: &str| {
        run_at(home.path(), &[&["up", "--background", "--network", network][..], &LISTEN].concat()).expect(0)
    };
    let stop = |network: &str| run_at(home.path(), &["stop", "--network", network]).expect(0);
    up("family");
    let file = home.path().join("a.txt");
    fs::write(&file, "a").unwrap();
    let publish = || run_at(home.path(), &["publish", file.to_str().unwrap()]);
    let alone = publish();
    assert!(!alone.stderr.contains("sharing with"), "{}", alone.stderr);
    up("work");
    stop("family");
    let shared = publish();
    let line = format!("'{}' publish '{}'", env!("CARGO_BIN_EXE_neblo"), file.display());
    let mut terminal = Command::new("script");
    if cfg!(target_os = "linux") {
        terminal.args(["-qec", &line, "/dev/null"]);
    } else {
        terminal.args(["-q", "/dev/null", "sh", "-c", &line]);
    }
    terminal.env("HOME", home.path()).env_remove("XDG_DATA_HOME");
    let asked = finish(terminal.stdin(Stdio::null()).output().unwrap());
    let networks = run_at(home.path(), &["networks", "--json"]).expect(0).json();
    stop("work");
    assert!(shared.stderr.contains("sharing with network work"), "{}", shared.stderr);
    assert!(shared.stderr.contains("warning: your node for family is off"), "{}", shared.stderr);
    assert!(asked.stdout.contains("Share with work? [y/N]") && asked.code == Some(130), "{asked:?}");
    let listed: Vec<_> = networks.iter().map(|it| (it["network"].as_str().unwrap(), it["running"] == true)).collect();
    assert_eq!(listed, [("family", false), ("work", true)]);
}

/// The test's own service manager records its orders.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it stands in for systemd")]
fn a_service_starts_the_node_with_the_computer() {
    let home = tempdir().unwrap();
    let bin = home.path().join("bin");
    fs::create_dir(&bin).unwrap();
    for name in ["systemctl", "loginctl"] {
        fs::write(bin.join(name), format!("#!/bin/sh\necho {name} \"$@\" >> \"$HOME/orders\"\n")).unwrap();
        fs::set_permissions(bin.join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    run_at(home.path(), &[&["up", "--background", "--network", "family"][..], &LISTEN].concat()).expect(0);
    run_at(home.path(), &["stop"]).expect(0);
    run_at(home.path(), &["service", "install", "--network", "family"]).expect(0);
    let unit = home.path().join(".config/systemd/user/neblo.service");
    let text = fs::read_to_string(&unit).unwrap();
    assert!(text.contains("\"--network\" \"family\" \"--listen\" \"/ip4/127.0.0.1/tcp/0\""), "{text}");
    run_at(home.path(), &["service", "remove"]).expect(0);
    assert!(!unit.exists());
    run_at(home.path(), &["service", "remove"]).expect(4);
    let orders = fs::read_to_string(home.path().join("orders")).unwrap();
    let expected = ["enable neblo.service", "restart neblo.service", "enable-linger", "disable --now neblo.service"];
    let places: Vec<_> = expected.iter().map(|order| orders.find(order).expect(order)).collect();
    assert!(places.is_sorted(), "{orders}");
}

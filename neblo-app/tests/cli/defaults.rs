//! Tests that commands without options open no network, turn no IPFS on, and show other users no code.

use std::fs;
use std::path::Path;

use neblo_host::JoinCode;
use tempfile::tempdir;

use crate::harness::{Finished, Node, finish, neblo};

const LISTEN: [&str; 2] = ["--listen", "/ip4/127.0.0.1/tcp/0"];

fn run_in(dir: &Path, args: &[&str]) -> Finished {
    finish(neblo().env_remove("NEBLO_OPEN").args(args).arg("--data-dir").arg(dir).output().unwrap())
}

fn start(dir: &Path, args: &[&str]) -> Node {
    let mut command = neblo();
    command.env_remove("NEBLO_OPEN").args(args).args(LISTEN).arg("--data-dir").arg(dir);
    Node::start_command(command, dir, |mut command| command.spawn())
}

/// Returns the code of a circle whose founder is off.
fn make_code(dir: &Path) -> JoinCode {
    fs::create_dir(dir).unwrap();
    fs::write(dir.join("neblo.toml"), "join_cost = 0\n").unwrap();
    let founded = run_in(dir, &[&["new", "club", "--json"][..], &LISTEN].concat());
    run_in(dir, &["stop"]).expect(0);
    founded.expect(0).json()[1]["code"].as_str().unwrap().parse().unwrap()
}

#[test]
fn only_a_first_start_needs_the_choice_of_an_open_network() {
    let dir = tempdir().unwrap();
    let data = dir.path().join("data");
    for args in [&["up"][..], &["up", "--background"], &["up", "--network", "club"]] {
        let said = run_in(&data, &[args, &LISTEN].concat()).expect(2).stderr;
        assert!(said.contains("--open") && said.contains("neblo new") && !data.exists(), "{said}");
    }
    let mut installing = neblo();
    installing.env("NEBLO_OPEN", "0").env("HOME", dir.path()).env_remove("XDG_CONFIG_HOME").env("PATH", "");
    finish(installing.args(["service", "install", "--data-dir"]).arg(&data).output().unwrap()).expect(2);
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);

    run_in(&data, &[&["up", "--open", "--background"][..], &LISTEN].concat()).expect(0);
    run_in(&data, &["stop"]).expect(0);
    let first = start(&data, &["up"]);
    assert_eq!(first.status()["is_open"], true);

    let (code, friend) = (first.run(&["invite"]).expect(0).stdout, dir.path().join("friend"));
    let said = run_in(&friend, &[&["join", code.trim(), "--background"][..], &LISTEN].concat()).expect(2).stderr;
    assert!(said.contains("open network") && said.contains("--open") && !friend.exists(), "{said}");
    start(&friend, &["join", code.trim(), "--open"]).kill();
    assert_eq!(start(&friend, &["join", code.trim()]).status()["is_open"], true);
}

#[test]
fn a_code_turns_ipfs_on_only_with_consent() {
    let dir = tempdir().unwrap();
    let mut code = make_code(&dir.path().join("founder"));
    code.meets = true;
    let (code, data) = (code.to_string(), dir.path().join("friend"));
    fs::create_dir(&data).unwrap();
    fs::write(data.join("neblo.toml"), "[ipfs]\nbootstrap = []\n").unwrap();
    let said = run_in(&data, &[&["join", &code, "--background"][..], &LISTEN].concat()).expect(2).stderr;
    assert!(said.contains("IP address") && said.contains("--meet-through-ipfs"), "{said}");
    assert_eq!(fs::read_dir(&data).unwrap().count(), 1);

    let mut node = start(&data, &["join", &code, "--meet-through-ipfs"]);
    assert!(node.status()["ipfs"].is_string());
    node.kill();
    // The node remembers the answer.
    assert!(start(&data, &["join", &code]).status()["ipfs"].is_string());
}

#[cfg(target_os = "linux")]
#[test]
fn the_list_of_processes_shows_no_part_of_a_code() {
    let dir = tempdir().unwrap();
    let code = make_code(&dir.path().join("founder")).to_string();
    let (begin, end) = code.split_at(60);
    let node = start(&dir.path().join("friend"), &["join", begin, end]);
    assert_eq!(node.status()["network"], "club");
    let shown = fs::read_to_string(format!("/proc/{}/cmdline", node.process_id())).unwrap();
    assert!(shown.contains("join") && !shown.contains(begin) && !shown.contains(end), "{shown}");
}

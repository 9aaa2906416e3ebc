//! Tests nodes whose terminal closes or whose machine sleeps, and users who wait for a node.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::tempdir;

use crate::harness::{Net, Node, Signal, choose_timeout, is_member, neblo, run, wait_until};

const LISTEN: [&str; 2] = ["--listen", "/ip4/127.0.0.1/tcp/0"];

#[test]
fn closing_the_terminal_stops_a_node_properly() {
    let dir = tempdir().unwrap();
    // The tests themselves may run under `nohup`. Only GNU's `env` can undo that.
    let mut command = Command::new("env");
    command.args(cfg!(target_os = "linux").then_some("--default-signal=HUP")).arg(env!("CARGO_BIN_EXE_neblo"));
    let mut node = Node::start_with(command, dir.path(), &LISTEN, |mut command| command.spawn());
    // Both the system and the shell send this signal.
    node.signal(Signal::HangUp);
    node.signal(Signal::HangUp);
    assert_eq!(node.wait(Duration::from_secs(8)), Some(0));
    assert!(!dir.path().join("neblo.sock").exists());
    assert!(!node.stderr().contains("without leaving"), "{}", node.stderr());
}

#[test]
fn nohup_keeps_a_node_running() {
    let dir = tempdir().unwrap();
    // `nohup` works in the same way.
    let mut command = Command::new("sh");
    command.args(["-c", "trap '' HUP; exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_neblo")]);
    let mut node = Node::start_with(command, dir.path(), &LISTEN, |mut command| command.spawn());
    node.signal(Signal::HangUp);
    // An answer shows that the node survived the signal.
    wait_until(Duration::from_secs(20), "it is on the ring", || node.status()["ring"].is_object().then_some(()));
    node.signal(Signal::Terminate);
    assert_eq!(node.wait(Duration::from_secs(8)), Some(0));
}

#[test]
fn two_nodes_do_not_share_a_port() {
    let dir = tempdir().unwrap();
    let first = Node::start(&dir.path().join("first"), &LISTEN);
    let (address, _) = first.bootstrap[0].split_once("/p2p/").unwrap();
    let second = dir.path().join("second");
    let ran = run(&["up", "--data-dir", second.to_str().unwrap(), "--listen", address]).expect(1);
    assert!(ran.stderr.contains(address) && ran.stderr.contains("in use"), "{}", ran.stderr);
}

#[test]
fn status_says_that_it_waits_for_a_node() {
    let dir = tempdir().unwrap();
    // After two seconds, the command says that it waits.
    let ran = run(&["status", "--wait-ready", "3", "--data-dir", dir.path().to_str().unwrap()]).expect(3);
    let (said, ended) = ran.stderr.split_once("waiting for it").expect(&ran.stderr);
    assert!(said.contains("neblo up") && ended.contains("error:"), "{}", ran.stderr);
}

#[test]
fn a_log_in_a_file_is_plain_text() {
    let dir = tempdir().unwrap();
    let mut command = neblo();
    command.env("NEBLO_LOG", "debug");
    let mut node = Node::start_with(command, dir.path(), &LISTEN, |mut command| command.spawn());
    wait_until(Duration::from_secs(20), "a line of its log", || node.stderr().contains("DEBUG").then_some(()));
    node.signal(Signal::Terminate);
    node.wait(Duration::from_secs(8));
    assert!(!node.stderr().contains('\x1b'), "{:?}", node.stderr());
}

/// Writes to `output` until it takes no more.
fn fill(mut output: &UnixStream) {
    output.set_nonblocking(true).unwrap();
    while output.write(&[b'\n'; 4096]).is_ok() {}
    output.set_nonblocking(false).unwrap();
}

#[test]
fn a_node_whose_output_stands_still_works_and_ends() {
    let dir = tempdir().unwrap();
    let data_dir = dir.path().to_str().unwrap();
    // Like a terminal after Ctrl-S.
    let (output, reader) = UnixStream::pair().unwrap();
    fill(&output);
    let mut command = neblo();
    command.args(["up", "--data-dir", data_dir]).args(LISTEN);
    let [stdout, stderr] = [(); 2].map(|()| Stdio::from(OwnedFd::from(output.try_clone().unwrap())));
    let mut node = ChildGuard(command.stdout(stdout).stderr(stderr).spawn().unwrap());
    drop(command);
    let answers = || run(&["status", "--json", "--data-dir", data_dir]).code == Some(0);
    wait_until(Duration::from_secs(20), "it answers", || answers().then_some(()));
    reader.set_read_timeout(Some(choose_timeout(Duration::from_secs(20)))).unwrap();
    let mut said = BufReader::new(&reader).lines().map_while(Result::ok);
    assert!(said.any(|line| line.contains("/ip4/127.0.0.1/tcp/")), "it says what it could not say before");
    fill(&output);
    Signal::Terminate.send_to(node.0.id());
    let ended = wait_until(Duration::from_secs(10), "it ends", || node.0.try_wait().unwrap());
    assert_eq!(ended.code(), Some(0));
}

/// Kills a process when dropped.
struct ChildGuard(Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let _ended_already = self.0.kill();
        let _reaped = self.0.wait();
    }
}

#[test]
fn a_suspended_node_is_reported_and_soon_works_again() {
    let net = Net::start(6, 75);
    let statuses = net.wait_ready(Duration::from_secs(60));
    let members: Vec<_> = (0..6).filter(|number| is_member(&statuses[*number])).collect();
    let (sleeper, other) = (&net.nodes[members[0]], &net.nodes[members[1]]);
    let source = net.path("pillow.txt");
    fs::write(&source, "content").unwrap();
    let publish = ["publish", source.to_str().unwrap(), "--allow-weak"];
    wait_until(Duration::from_secs(20), "it is published", || (sleeper.run(&publish).code == Some(0)).then_some(()));
    // Longer than the pause that the node notices, and than the time after which others declare it dead.
    let pause = Duration::from_secs(22);
    let stopped = Instant::now();
    sleeper.signal(Signal::Stop);
    let ran = sleeper.run(&["list"]).expect(3);
    assert!(ran.stderr.contains("does not answer"), "{}", ran.stderr);
    std::thread::sleep(pause.saturating_sub(stopped.elapsed()));
    sleeper.signal(Signal::Continue);
    let since = Instant::now();
    wait_until(Duration::from_secs(30), "it says that it slept", || {
        sleeper.stderr().contains("slept for").then_some(())
    });
    sleeper.run(&["list"]).expect(0);
    wait_until(Duration::from_secs(60), "others fetch from it again", || {
        let found = other.run(&["search", "pillow", "--allow-weak", "--json", "--timeout", "3"]);
        let link = found.json().first().and_then(|hit| hit["link"].as_str().map(str::to_owned))?;
        let target = net.path("fetched");
        let fetched = other.run(&["get", &link, "--allow-weak", "-o", target.to_str().unwrap()]);
        (fetched.code == Some(0)).then_some(())
    });
    println!("measured: fetched from {:.1} s after a sleep of {pause:?}", since.elapsed().as_secs_f64());
}

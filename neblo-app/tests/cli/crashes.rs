//! Tests that a node in the background starts again after a crash, and only then. A service must end a loop of crashes too.

use std::fs;
use std::os::unix::{fs::symlink, net::UnixDatagram};
use std::process::Command;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, setrlimit};
use serde_json::Value;
use tempfile::{TempDir, tempdir};

use crate::harness::{Finished, HANG_LIMIT, Node, Signal, finish, neblo, run, wait_until};

const SOON: Duration = Duration::from_secs(30);
const STATE: usize = 0;
const PARENT: usize = 1;

struct BackgroundNode(TempDir);

impl BackgroundNode {
    fn start() -> Self {
        setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();
        let node = Self(tempdir().unwrap());
        node.up();
        node
    }

    fn run(&self, args: &[&str]) -> Finished {
        run(&[args, &["--data-dir", self.0.path().to_str().unwrap()]].concat())
    }

    fn up(&self) -> Vec<Value> {
        self.run(&["up", "--background", "--json", "--listen", "/ip4/127.0.0.1/tcp/0"]).expect(0).json()
    }

    fn read_process_id(&self) -> u32 {
        fs::read_to_string(self.0.path().join("lock")).unwrap().trim().parse().unwrap()
    }

    /// Waits until the status fails with these words.
    #[track_caller]
    fn wait_for_refusal(&self, words: &str) -> String {
        wait_until(SOON, words, || Some(self.run(&["status"]).stderr).filter(|said| said.contains(words)))
    }
}

impl Drop for BackgroundNode {
    fn drop(&mut self) {
        self.run(&["stop"]);
    }
}

/// Reads a field of a process's line in `/proc`, counted from its state.
fn read_stat(process_id: &str, field: usize) -> Option<String> {
    let stat = fs::read_to_string(format!("/proc/{process_id}/stat")).ok()?;
    Some(stat.rsplit_once(") ")?.1.split(' ').nth(field)?.to_owned())
}

/// In a container, an orphan that has ended may stay a zombie.
fn is_alive(process_id: &str) -> bool {
    read_stat(process_id, STATE).is_some_and(|state| state != "Z")
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn a_crashed_node_returns_and_says_so_unless_its_user_stops_it() {
    let node = BackgroundNode::start();
    let first = node.read_process_id();
    let supervisor = read_stat(&first.to_string(), PARENT).unwrap();
    Signal::Abort.send_to(first);
    let find_crash = || node.run(&["status", "--json"]).json().pop().filter(|status| status["last_crash"].is_object());
    let status = wait_until(SOON, "it is back", find_crash);
    let log = node.0.path().join("neblo.log");
    assert_eq!(status["last_crash"]["log"], log.to_str().unwrap());
    let said = node.run(&["status"]).expect(0).stdout;
    assert!(said.contains("has crashed") && said.contains(log.to_str().unwrap()), "{said}");

    Signal::Abort.send_to(node.read_process_id());
    assert!(node.wait_for_refusal("2 times").contains("starts again by itself"));
    node.run(&["stop"]).expect(0);
    wait_until(SOON, "the supervisor ends", || (!is_alive(&supervisor)).then_some(()));
    assert!(!node.wait_for_refusal("has crashed").contains("starts again"));

    node.up();
    node.run(&["stop"]).expect(0);
    assert!(!node.run(&["status"]).expect(3).stderr.contains("crashed"));
}

#[test]
fn a_killed_node_stays_off_and_can_be_started_at_once() {
    let node = BackgroundNode::start();
    for _ in 0..10 {
        Signal::Kill.send_to(node.read_process_id());
        assert_eq!(node.up()[0]["pid"], node.read_process_id());
    }
    Signal::Kill.send_to(node.read_process_id());
    assert!(!node.wait_for_refusal("was killed").contains("starts again"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn a_node_ends_in_order_with_its_supervisor() {
    let node = BackgroundNode::start();
    for signal in [Signal::Terminate, Signal::HangUp, Signal::Interrupt, Signal::Kill] {
        node.up();
        let process = node.read_process_id().to_string();
        let supervisor = read_stat(&process, PARENT).unwrap();
        signal.send_to(supervisor.parse().unwrap());
        wait_until(SOON, "both end", || (!is_alive(&process) && !is_alive(&supervisor)).then_some(()));
        assert!(!node.0.path().join("neblo.sock").exists(), "{signal:?}");
        let log = node.0.path().join("neblo.sqlite-wal").metadata();
        assert_eq!(log.map_or(0, |log| log.len()), 0, "{signal:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn a_node_holds_nothing_of_its_starter_and_finds_its_relative_paths() {
    let (node, folder) = (BackgroundNode(tempdir().unwrap()), tempdir().unwrap());
    fs::write(folder.path().join("mine.toml"), "network = \"mine\"\n").unwrap();
    symlink(node.0.path(), folder.path().join("data")).unwrap();
    let up = r#"exec "$0" up --open --background --data-dir data --config mine.toml --listen /ip4/127.0.0.1/tcp/0 7>job.lock"#;
    let started = Command::new("sh").args(["-c", up, env!("CARGO_BIN_EXE_neblo")]).current_dir(&folder).output();
    finish(started.unwrap()).expect(0);
    assert_eq!(node.run(&["status", "--json"]).expect(0).json()[0]["network"], "mine");
    let process = node.read_process_id().to_string();
    for process in [read_stat(&process, PARENT).unwrap(), process] {
        let descriptors = fs::read_dir(format!("/proc/{process}/fd")).unwrap().map(|entry| entry.unwrap().path());
        let links = descriptors.chain([format!("/proc/{process}/cwd").into()]);
        let held: Vec<_> = links.filter_map(|link| link.read_link().ok()).collect();
        assert!(!held.iter().any(|path| path.starts_with(&folder)), "{held:?}");
    }
}

#[test]
fn a_crashed_node_returns_through_the_link_that_has_started_it_or_says_why_not() {
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();
    let (node, folder) = (BackgroundNode(tempdir().unwrap()), tempdir().unwrap());
    let link = folder.path().join("neblo");
    symlink(env!("CARGO_BIN_EXE_neblo"), &link).unwrap();
    let up = ["up", "--open", "--background", "--listen", "/ip4/127.0.0.1/tcp/0", "--data-dir"];
    finish(Command::new(&link).args(up).arg(node.0.path()).output().unwrap()).expect(0);
    fs::remove_file(&link).unwrap();
    Signal::Abort.send_to(node.read_process_id());
    assert!(node.wait_for_refusal("cannot start again").contains(link.to_str().unwrap()));
}

/// The test takes the part of the service manager, which is known by a variable.
#[test]
fn a_service_names_its_crashes_and_stays_off_after_the_fifth() {
    for (variable, final_exit, log) in [("NOTIFY_SOCKET", 2, "journalctl _PID="), ("NEBLO_LAUNCHD", 0, "neblo.log")] {
        let dir = tempdir().unwrap();
        let prepare = || {
            let mut command = neblo();
            command.env(variable, dir.path().join("manager"));
            command
        };
        let listen = ["--listen", "/ip4/127.0.0.1/tcp/0"];
        let start = || Node::start_with(prepare(), dir.path(), &listen, |mut command| command.spawn());
        let read_crash = |node: &Node| node.run(&["status", "--json"]).expect(0).json()[0]["last_crash"].clone();
        for crashes in 0..5 {
            let mut node = start();
            assert_eq!(read_crash(&node)["count"].as_u64().unwrap_or(0), crashes);
            node.kill();
        }
        let last = prepare().args(["up", "--data-dir"]).arg(dir.path()).args(listen).output().unwrap();
        assert!(finish(last).expect(final_exit).stderr.contains("it stays off"));
        let said = run(&["status", "--data-dir", dir.path().to_str().unwrap()]).expect(3).stderr;
        assert!(said.contains("5 times within an hour") && said.contains(log), "{said}");

        // Its user starts it again. Neither a stop nor a power cut counts as a crash.
        let mut node = start();
        node.run(&["stop"]).expect(0);
        node.wait(SOON);
        start().kill();
        let marker = dir.path().join("neblo.run");
        let mut run: Value = serde_json::from_slice(&fs::read(&marker).unwrap()).unwrap();
        run["boot_id"] = "an earlier boot".into();
        fs::write(&marker, run.to_string()).unwrap();
        assert!(read_crash(&start()).is_null());
    }
}

#[test]
fn a_node_asks_systemd_for_the_time_to_end_in_order() {
    let dir = tempdir().unwrap();
    let socket = dir.path().join("manager");
    let manager = UnixDatagram::bind(&socket).unwrap();
    manager.set_read_timeout(Some(HANG_LIMIT)).unwrap();
    let mut command = neblo();
    command.env("NOTIFY_SOCKET", socket);
    let node =
        Node::start_with(command, dir.path(), &["--listen", "/ip4/127.0.0.1/tcp/0"], |mut command| command.spawn());
    node.signal(Signal::Terminate);
    for expected in ["READY=1", "EXTEND_TIMEOUT_USEC=90000000"] {
        let mut message = [0; 64];
        let len = manager.recv(&mut message).unwrap();
        assert_eq!(str::from_utf8(&message[..len]).unwrap().trim(), expected);
    }
}

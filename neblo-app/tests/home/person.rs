//! A user who types commands on a host of the lab.
//!
//! The commands run in namespaces for processes and mounts. So they see only the lab's name server, and a node in the
//! background ends with its test.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::countdown::Countdown;
use crate::harness::{Finished, choose_deadline, finish};
use crate::lab::Host;
use crate::runner::locate_program;

/// The slowest command, `neblo new`, waits up to 30 s for a relay.
const COMMAND_WITHIN: Duration = Duration::from_secs(45);

/// The exit code of a command that has reached nobody.
const UNREACHABLE: i32 = 5;

/// The first process of the namespaces. It collects ended nodes while it waits for `cat`, which ends with its input.
const INIT: &str = "mount --bind resolv.conf /etc/resolv.conf && mount -t tmpfs run /run && echo && cat; exit";

/// Returns the part of a multiaddress that all addresses of one home share.
pub(crate) fn write_home(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("/{address}/"),
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            format!("/{a:x}:{b:x}:{c:x}:{d:x}:")
        }
    }
}

/// A user and their computer.
pub(crate) struct Person {
    pub(crate) name: &'static str,
    pub(crate) host: Host,
    init: Child,
    home: TempDir,
    /// The addresses that commands have said to give away.
    given_out: Mutex<Vec<IpAddr>>,
}

impl Person {
    /// Logs in on a host. The node will have these settings, and needs no proof of work.
    pub(crate) fn log_in(name: &'static str, host: Host, settings: &str) -> Self {
        let home = TempDir::with_prefix("neblo-person-").unwrap();
        fs::write(home.path().join("resolv.conf"), format!("nameserver {}\n", host.choose_name_server())).unwrap();
        fs::create_dir(home.path().join("data")).unwrap();
        fs::write(home.path().join("data/neblo.toml"), format!("join_cost = 0\n{settings}")).unwrap();

        let mut command = Command::new("unshare");
        command.args(["--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", INIT]);
        command.current_dir(&home).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut init = host.spawn(command).expect("unshare starts");
        let greeting = BufReader::new(init.stdout.as_mut().unwrap()).lines().next();
        assert!(greeting.is_some(), "the namespaces for {name} cannot be made");
        Self { name, host, init, home, given_out: Mutex::default() }
    }

    /// Returns the path of a file in the home folder. The node's own files are in `data`.
    pub(crate) fn locate(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Runs any program in the home folder. It is killed at the deadline.
    pub(crate) fn run_program(&self, program: &str, args: &[&str], deadline: Instant) -> Finished {
        let mut command = Command::new("nsenter");
        for (option, file) in [("net", "net"), ("mount", "mnt"), ("pid", "pid_for_children")] {
            command.arg(format!("--{option}=/proc/{}/ns/{file}", self.init.id()));
        }
        let seconds = deadline.saturating_duration_since(Instant::now()).as_secs() + 1;
        command.args(["env", "--chdir"]).arg(self.home.path());
        command.args(["timeout", "--foreground", "--signal=KILL", &seconds.to_string(), program]).args(args);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        command.env("HOME", self.home.path()).env("NEBLO_DATA_DIR", self.locate("data"));
        if let Some(filter) = std::env::var_os("NEBLO_NODES_LOG") {
            command.env("NEBLO_LOG", filter);
        }
        finish(command.stdin(Stdio::null()).output().expect("nsenter starts"))
    }

    /// Runs a line that begins with `neblo`. It is killed at the deadline.
    pub(crate) fn run_until(&self, line: &str, deadline: Instant) -> Finished {
        let args = line.strip_prefix("neblo ").unwrap_or_else(|| panic!("`{line}` is no command of NEBLO"));
        let args: Vec<_> = args.split_whitespace().collect();
        let finished = self.run_program(locate_program().to_str().unwrap(), &args, deadline);
        let notes = finished.stderr.lines().filter_map(|line| line.split_once("gives away your address: "));
        let hosts = notes.flat_map(|(_, hosts)| hosts.split(", ")).filter_map(|host| host.parse::<IpAddr>().ok());
        self.given_out.lock().unwrap().extend(hosts);
        finished
    }

    pub(crate) fn list_given_out(&self) -> Vec<IpAddr> {
        self.given_out.lock().unwrap().clone()
    }

    /// Returns whether the node's files name this public address. For IPv6, any address of its /64 counts.
    pub(crate) fn has_saved(&self, address: IpAddr) -> bool {
        let deadline = choose_deadline(Instant::now() + COMMAND_WITHIN);
        !self.run_program("grep", &["-rlF", &write_home(address), "data"], deadline).stdout.is_empty()
    }

    /// Runs a line that may fail.
    pub(crate) fn try_run(&self, line: &str) -> Finished {
        self.run_until(line, choose_deadline(Instant::now() + COMMAND_WITHIN))
    }

    /// Runs a line that must succeed.
    pub(crate) fn run(&self, line: &str) -> Finished {
        let finished = self.try_run(line);
        assert!(finished.code == Some(0), "{}'s `{line}` fails: {finished:?}", self.name);
        finished
    }

    /// Runs `neblo join`. That may report that nobody has answered yet, while the node keeps trying.
    pub(crate) fn run_join(&self, line: &str) {
        let finished = self.try_run(line);
        assert!(matches!(finished.code, Some(0 | UNREACHABLE)), "{}'s `{line}` fails: {finished:?}", self.name);
    }

    /// Runs a line, and returns the code or message that it prints.
    pub(crate) fn run_and_copy(&self, line: &str) -> String {
        let printed = self.run(line).stdout;
        let found = printed.split_whitespace().find(|word| word.starts_with("neblo-") && word.contains(':'));
        found.unwrap_or_else(|| panic!("`{line}` prints nothing to pass on: {printed}")).to_owned()
    }

    /// Returns the output of `neblo status --json`.
    pub(crate) fn ask_status(&self) -> Value {
        self.run("neblo status --json").json().remove(0)
    }

    /// Whether the node is ready, and counts at least so many computers.
    pub(crate) fn is_ready_among(&self, computers: usize) -> bool {
        let status = self.ask_status();
        let here = status["computers"]["here"].as_u64().unwrap_or_default();
        status["ready"] == true && here >= computers as u64
    }

    /// Returns the plain status as one line, so that no line break parts a phrase.
    pub(crate) fn read_status(&self) -> String {
        let status = self.run("neblo status");
        let words: Vec<_> = status.stdout.split_whitespace().chain(status.stderr.split_whitespace()).collect();
        words.join(" ")
    }

    /// Waits until the plain status has these words.
    pub(crate) fn wait_for_words(&self, words: &str, within: Duration) {
        let what = format!("{}'s status says `{words}`", self.name);
        Countdown::start(within).wait(&what, || self.read_status().contains(words).then_some(()));
    }

    /// Waits until the status advises to forward a port to this computer's address. Returns the port.
    pub(crate) fn read_port_to_forward(&self) -> u16 {
        let target = format!("to {}", self.host.address);
        Countdown::start(COMMAND_WITHIN).wait("the status names the port to forward and the right address", || {
            let status = self.read_status();
            let (_, advice) = status.split_once("forward TCP ")?;
            let port = advice.split([' ', ',']).next()?.parse().ok()?;
            advice.contains(&target).then_some(port)
        })
    }
}

impl Drop for Person {
    /// Waiting closes the input of the first process. When that ends, the kernel kills all others.
    fn drop(&mut self) {
        let _reaped = self.init.wait();
    }
}

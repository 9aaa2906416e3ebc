//! Runs a server program of the lab, such as that of a router.

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::harness::{Running, wait_until};
use crate::space::{Space, tie};

/// A running server. Dropping it kills the process.
pub(crate) struct Daemon {
    process: Running,
    dir: TempDir,
}

impl Daemon {
    /// Runs a command line in a new folder, whose file `conf` has these settings.
    pub(crate) fn start(space: &Space, program: &str, args: &[&str], settings: &[&str]) -> Self {
        let dir = TempDir::with_prefix("neblo-daemon-").unwrap();
        fs::write(dir.path().join("conf"), settings.join("\n") + "\n").unwrap();
        let log = File::create(dir.path().join("log")).unwrap();
        let mut command = tie(Command::new(program).args(args));
        command.current_dir(&dir).stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let process = space.inside(move || command.spawn()).expect("the daemon starts");
        Self { process: Running(process), dir }
    }

    /// Waits until the daemon has printed these words. Returns the rest of their line.
    pub(crate) fn wait_for_words(&self, words: &str) -> String {
        wait_until(Duration::from_secs(30), &format!("a daemon prints `{words}`"), || {
            let log = fs::read_to_string(self.dir.path().join("log")).unwrap();
            let (_, after) = log.split_once(words)?;
            let (rest, _) = after.split_once('\n')?;
            Some(rest.to_owned())
        })
    }

    pub(crate) fn send_signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process.0), signal).expect("the daemon runs");
    }
}

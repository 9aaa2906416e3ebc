//! Runs commands on the kit. They reach their node through its socket, as they do for users.

use std::path::Path;
use std::time::Duration;

use clap::Parser;
use serde_json::Value;
use tokio::task::{JoinHandle, spawn_local};

use super::{Finished, Node, kit::on_kit, wait_closely};
use crate::frontend::{
    cli::{Cli, DataDirs, Env},
    output::{Output, tests::Transcript},
};
use crate::problem::{Code, Problem};

/// A running command. Dropping it ends the command, as a kill does.
pub(crate) struct Running {
    /// It returns the exit code.
    task: Option<JoinHandle<u8>>,
    transcript: &'static Transcript,
}

impl Running {
    pub(crate) fn start(node: &Node, args: &[&str]) -> Self {
        let parsed = Cli::try_parse_from(["neblo"].iter().chain(args));
        let transcript: &Transcript = Box::leak(Box::default());
        let out = Output::new(args.contains(&"--json")).record_in(transcript);
        let env = Env { data_dirs: DataDirs::Named(node.data_dir.clone()), network: None, out };
        let run = async move {
            let result = match parsed {
                Ok(cli) => Box::pin(cli.command.run(&env)).await,
                Err(error) => Err(Problem::new(Code::Usage, error.to_string())),
            };
            let Err(problem) = result else { return 0 };
            out.problem(&problem);
            problem.code.exit()
        };
        Self { task: Some(on_kit(async |_| spawn_local(run))), transcript }
    }

    /// Waits until the command ends.
    pub(crate) fn finish(&mut self) -> Finished {
        let task = self.task.take().expect("a command ends once");
        let code = on_kit(async |_| task.await.expect("the command does not panic"));
        let join = |texts: &[String]| texts.iter().map(|text| format!("{text}\n")).collect();
        let Transcript { stdout, stderr } = self.transcript;
        Finished { code: Some(code.into()), stdout: join(&stdout.lock()), stderr: join(&stderr.lock()) }
    }

    fn has_ended(&self) -> bool {
        self.task.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.as_ref().inspect(|task| task.abort());
    }
}

/// A running `neblo get`. Dropping it ends the command, but the node continues the download.
pub(crate) struct Download {
    command: Running,
    lines_read: usize,
    /// Bytes received.
    pub(crate) done: u64,
    /// Bytes received in an earlier run.
    pub(crate) resumed: Option<u64>,
    /// The error in the last line, if any.
    pub(crate) error: Option<Value>,
}

impl Download {
    /// Starts to download `link` to `target` through `node`. There may be too few nodes to hide among.
    pub(crate) fn start(node: &Node, link: &str, target: &Path) -> Self {
        Self::start_with(&["get", "--allow-weak"], node, link, target)
    }

    /// The same with other arguments before the link.
    pub(crate) fn start_with(get: &[&str], node: &Node, link: &str, target: &Path) -> Self {
        let command = Running::start(node, &[get, &[link, "--json", "-o", target.to_str().unwrap()]].concat());
        Self { command, lines_read: 0, done: 0, resumed: None, error: None }
    }

    /// Reads the new events. Returns whether the command has ended.
    fn read_events(&mut self) -> bool {
        for line in &self.command.transcript.stdout.lock()[self.lines_read..] {
            self.lines_read += 1;
            let event: Value = serde_json::from_str(line).unwrap();
            match event["event"].as_str() {
                Some("started") => self.resumed = event["resumed"].as_u64(),
                Some("progress") => self.done = event["done"].as_u64().unwrap(),
                None => self.error = Some(event["error"].clone()),
                _ => {}
            }
        }
        self.command.has_ended()
    }

    /// Waits until so many bytes have arrived.
    #[track_caller]
    pub(crate) fn wait_bytes(&mut self, bytes: u64, within: Duration) {
        wait_closely(within, "the bytes arrive", || self.read_events() || self.done >= bytes);
        assert!(self.done >= bytes, "it ended: {:?}", self.error);
    }

    /// Waits until the command ends, and returns its exit code.
    #[track_caller]
    pub(crate) fn wait_end(&mut self, within: Duration) -> Option<i32> {
        wait_closely(within, "the download ends", || self.read_events());
        self.command.finish().code
    }
}

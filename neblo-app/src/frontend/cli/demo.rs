//! `neblo demo`.

mod circle;

use std::path::PathBuf;

use clap::Args;
use neblo_platform::signals::Signals;

use super::Env;
use crate::{
    frontend::demo::{self, Transport},
    problem::{Code, Problem},
};

/// Watch a small network on this machine share a file
///
/// The demo runs nodes in at least three subgroups, which connect only on this machine. One of them publishes a file.
/// Another subgroup's node finds it by a word and downloads it. Meanwhile the demo kills a relay, and the download
/// continues. The exit code is 0 only if every step worked.
///
/// With --circle, it keeps a circle running instead, on loopback alone. Try your own programs in it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo demo
  neblo demo --nodes 24 --file holiday.mp4 --transport quic
  neblo demo --json | jq .step
  neblo demo --circle")]
pub(super) struct Demo {
    /// Number of nodes: 12 to 200. With --circle, 4 to 75, and 5 by default
    #[arg(long, value_name = "N", default_value_t = 16)]
    #[arg(default_value_if("circle", "true", "5"))]
    nodes: u16,
    /// File to publish [default: this program]
    #[arg(long, value_name = "PATH")]
    file: Option<PathBuf>,
    /// Transport between the nodes; with --circle, tcp by default
    #[arg(long, value_enum, default_value_t = Transport::Both, default_value_if("circle", "true", "tcp"))]
    transport: Transport,
    /// Keep a circle running until Ctrl-C, and print how to reach each member
    #[arg(long, conflicts_with = "file")]
    circle: bool,
}

impl Demo {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let allowed = if self.circle { 4..=75 } else { 12..=200 };
        if !allowed.contains(&self.nodes) {
            return Err(Problem::usage(format!("this demo needs {} to {} --nodes", allowed.start(), allowed.end())));
        }
        let mut signals =
            Signals::listen().map_err(|error| Problem::failed(format!("cannot wait for signals: {error}")))?;
        let signal = async {
            signals.wait_for_signal().await;
            Problem::new(Code::Interrupted, "interrupted")
        };
        if self.circle {
            return circle::run(self.nodes.into(), self.transport, env.out, signal).await;
        }
        let file = match self.file {
            Some(file) => file,
            None => neblo_platform::process::find_program()
                .map_err(|error| Problem::failed(format!("cannot find this program: {error}")))?,
        };
        let options = demo::Options { nodes: usize::from(self.nodes), file, transport: self.transport };
        // Dropping the demo deletes its files.
        tokio::select! {
            done = demo::run(options, env.out) => done,
            interrupted = signal => Err(interrupted),
        }
    }
}

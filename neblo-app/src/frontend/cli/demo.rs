//! `neblo demo`.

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
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo demo
  neblo demo --nodes 24 --file holiday.mp4 --transport quic
  neblo demo --json | jq .step")]
pub(super) struct Demo {
    /// Number of nodes
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(12..=200))]
    nodes: u16,
    /// File to publish [default: this program]
    #[arg(long, value_name = "PATH")]
    file: Option<PathBuf>,
    /// Transport between the nodes
    #[arg(long, value_enum, default_value_t = Transport::Both)]
    transport: Transport,
}

impl Demo {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let file = match self.file {
            Some(file) => file,
            None => neblo_platform::process::find_program()
                .map_err(|error| Problem::failed(format!("cannot find this program: {error}")))?,
        };
        let options = demo::Options { nodes: usize::from(self.nodes), file, transport: self.transport };
        let mut signals =
            Signals::listen().map_err(|error| Problem::failed(format!("cannot wait for signals: {error}")))?;
        // Dropping the demo deletes its files.
        tokio::select! {
            done = demo::run(options, env.out) => done,
            () = signals.wait_for_signal() => Err(Problem::new(Code::Interrupted, "interrupted")),
        }
    }
}

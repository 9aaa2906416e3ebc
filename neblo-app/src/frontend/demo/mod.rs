//! `neblo demo`: publishes, searches and downloads in one process over real sockets, and kills a relay on the way. Then a keeper
//! serves the file after its publisher has left.

mod download;
mod fleet;
mod keeper;
mod report;
mod run;

use std::path::PathBuf;

use clap::ValueEnum;

use crate::{frontend::output::Output, problem::Problem};

pub(crate) use report::{PathShown, Step};
#[cfg(feature = "commands")]
pub(super) use {
    fleet::{choose_listen_address, create_folder},
    run::check_descriptors,
};

/// Options of the demo.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// Number of nodes.
    pub nodes: usize,
    /// The file to publish.
    pub file: PathBuf,
    /// Transport between the nodes.
    pub transport: Transport,
}

/// Transport between the nodes of the demo.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Transport {
    /// TCP, Noise and Yamux
    Tcp,
    /// QUIC
    Quic,
    /// Odd-numbered nodes listen on QUIC, the others on TCP
    Both,
}

/// Runs the demo. It succeeds only if every step worked.
pub(crate) async fn run(options: Options, out: Output) -> Result<(), Problem> {
    run::run(options, out).await
}

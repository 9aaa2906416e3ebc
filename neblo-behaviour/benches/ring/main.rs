//! Compares messages over the ring with libp2p's own protocols, both in the same run:
//!
//! ```text
//! cargo bench -p neblo-behaviour --bench ring -- [--nodes 64,256,512] [--only kad|request|hops|puts] [--runs 1] [--lazy] [--json]
//! ```
//!
//! `kad`: a request to a random overlay address, answered by its owner. The comparison is `get_closest_peers` and `get_record` (20
//! replicas) of `libp2p-kad`.
//!
//! All nodes share one process and a memory transport with Noise and yamux. Their routing tables are full. Random nodes look things up
//! one at a time. Each side runs in a process of its own, to measure its memory.
//!
//! `request`: a request and a response of 64 B or 64 KiB each between two nodes of one process. They run one at a time or with 32 in
//! flight, over TCP on loopback and over memory. The comparison is `libp2p-request-response`.
//!
//! `hops`: how many hops the requests of `kad` take.
//!
//! `puts`: one of twelve nodes puts 1,000 values of 64,000 bytes at once, over TCP. The comparison is `put_record` of `libp2p-kad`.
//!
//! NEBLO's requests hide no sender here, as their peers' do not. The benchmark `store` of `neblo-testing` has the cost of hiding.
//!
//! The benchmark fails if a figure at 256 nodes is worse than its limit. It also fails if the hops at any size are more than 5 % off
//! the simulator's mean, or if its puts are slower than Kademlia's. The limits of `request` apply to the memory transport.
//!
//! It needs two idle cores, and a release build.
#![expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]

mod exchange;
mod figures;
mod host;
mod kad;
mod lookups;
mod measurement;
mod messaging;
mod neblo;
mod process;
mod puts;
mod report;
mod request_response;
mod targets;
mod transport;

use anyhow::Context;
use clap::{Parser, Subcommand, ValueEnum};

use figures::Figures;
use report::Report;

/// Measures the ring against libp2p's own protocols.
#[derive(Debug, Parser)]
struct Options {
    /// Number of nodes in a network
    #[arg(long, value_delimiter = ',', default_value = "64,256,512", value_parser = clap::value_parser!(u16).range(16..=1024))]
    nodes: Vec<u16>,
    /// Measure only this part
    #[arg(long, value_enum)]
    only: Option<Only>,
    /// How often to measure everything
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Negotiate substreams lazily (V1Lazy) on both sides
    #[arg(long, global = true)]
    lazy: bool,
    /// Also print a line of JSON for each measurement
    #[arg(long)]
    json: bool,
    /// Passed by cargo to every benchmark
    #[arg(long, hide = true)]
    bench: bool,
    #[command(subcommand)]
    side: Option<Side>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Only {
    Kad,
    Request,
    Hops,
    Puts,
}

#[derive(Clone, Debug, Subcommand)]
enum Side {
    /// A NEBLO network.
    #[command(hide = true)]
    Neblo { nodes: usize },
    /// A Kademlia network.
    #[command(hide = true)]
    Kad { nodes: usize },
    /// Requests and responses between two nodes, measured in turn for both sides.
    #[command(hide = true)]
    Request {
        /// Measure only exchanges whose name starts with this
        #[arg(default_value = "")]
        only: String,
    },
    /// Large puts, measured in turn for both sides.
    #[command(hide = true)]
    Puts,
}

impl Side {
    fn args(&self) -> Vec<String> {
        match self {
            Self::Neblo { nodes } => vec!["neblo".into(), nodes.to_string()],
            Self::Kad { nodes } => vec!["kad".into(), nodes.to_string()],
            Self::Request { only } => vec!["request".into(), only.clone()],
            Self::Puts => vec!["puts".into()],
        }
    }

    async fn measure(self, lazy: bool) -> anyhow::Result<Figures> {
        match self {
            Self::Neblo { nodes } => neblo::measure(nodes, lazy).await,
            Self::Kad { nodes } => kad::measure(nodes, lazy).await,
            Self::Request { only } => exchange::measure(lazy, &only).await,
            Self::Puts => puts::measure(lazy).await,
        }
    }
}

fn main() -> anyhow::Result<()> {
    let mut options = Options::parse();
    match options.side.take() {
        Some(side) => {
            let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
            let figures = runtime.block_on(async { tokio::spawn(side.measure(options.lazy)).await? })?;
            println!("{}", figures.to_json());
            // Exit at once instead of stopping each node.
            std::process::exit(0);
        }
        None => compare(&options),
    }
}

fn compare(options: &Options) -> anyhow::Result<()> {
    let mut report = Report::new(options.json, options.lazy);
    for run in 1..=options.runs {
        for nodes in options.nodes.iter().copied().map(usize::from) {
            if !matches!(options.only, Some(Only::Request | Only::Puts)) {
                report.add(nodes, "neblo", run, run_side(&Side::Neblo { nodes }, options)?);
            }
            if options.only.is_none_or(|only| only == Only::Kad) {
                report.add(nodes, "kad", run, run_side(&Side::Kad { nodes }, options)?);
            }
        }
        if options.only.is_none_or(|only| only == Only::Request) {
            report.add(2, "request", run, run_side(&Side::Request { only: String::new() }, options)?);
        }
        if options.only.is_none_or(|only| only == Only::Puts) {
            report.add(puts::NODES, "puts", run, run_side(&Side::Puts, options)?);
        }
    }
    report.print()
}

/// Measures one side in a process of its own.
fn run_side(side: &Side, options: &Options) -> anyhow::Result<Figures> {
    eprintln!("{}", side.args().join(" "));
    let mut command = std::process::Command::new(std::env::current_exe()?);
    if options.lazy {
        command.arg("--lazy");
    }
    let output = command.args(side.args()).stderr(std::process::Stdio::inherit()).output()?;
    anyhow::ensure!(output.status.success(), "{} failed", side.args().join(" "));
    let text = String::from_utf8(output.stdout)?;
    Figures::from_json(text.trim()).with_context(|| format!("not figures: {text}"))
}

//! Repeats the evaluation of the paths paper (§5) with the production code, and runs your own scenarios.
//!
//! ```text
//! cargo run --release -p simulation -- figures --out figures
//! ```

mod anonymity;
mod chart;
mod figures;
mod nodes;
mod paths;
mod runs;
mod world_file;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Args, Parser, Subcommand};

use paths::walks;

/// The simulation allocates millions of small objects. This allocator keeps them close together, which makes runs faster.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const EXAMPLE: &str = "Example: cargo run --release -p simulation -- figures --out figures --quick";

/// Simulates the paths of NEBLO: thousands of peers run the production code, without a clock or sockets.
#[derive(Debug, Parser)]
#[command(after_help = EXAMPLE)]
struct Options {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Creates the paper's figures 5 to 8 as CSV and SVG, with the paper's values beside them.
    Figures {
        #[command(flatten)]
        out: Out,
        /// Simulated hours for figures 7 and 8.
        #[arg(long, default_value_t = 160, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        hours: u32,
        /// Number of seeds; the figures show their mean.
        #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=1_000))]
        seeds: u32,
        /// Quick test: a tenth of the peers, at most 24 hours, few points.
        #[arg(long)]
        quick: bool,
        /// Only these figures, such as 5,6; 5 and 6 are always created together.
        #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u8).range(5..=8))]
        only: Vec<u8>,
    },
    /// Measures what colluding peers learn, as CSV and SVG, with each value beside its formula.
    Anonymity {
        #[command(flatten)]
        out: Out,
        /// The first seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Quick test with a tenth of the samples.
        #[arg(long)]
        quick: bool,
    },
    /// Runs one scenario and writes a CSV with the counts of every hour, and a plot.
    Run {
        /// The scenario, a TOML file; `scenarios/paper.toml` shows all settings.
        scenario: PathBuf,
        #[command(flatten)]
        out: Out,
    },
    /// Runs the paper's scenario with complete nodes, under the hardened policy and the paper's.
    Nodes {
        /// The scenario, a TOML file; `scenarios/nodes.toml` shows all settings.
        scenario: PathBuf,
        #[command(flatten)]
        out: Out,
    },
}

#[derive(Debug, Args)]
struct Out {
    /// Folder for the results; created if missing, and existing files are overwritten.
    #[arg(long)]
    out: PathBuf,
    /// Concurrent runs; by default one for each core.
    #[arg(long)]
    jobs: Option<std::num::NonZeroUsize>,
}

impl Out {
    fn prepare(&self) -> Result<usize> {
        std::fs::create_dir_all(&self.out)
            .with_context(|| format!("cannot make the directory {}", self.out.display()))?;
        let cores = std::thread::available_parallelism();
        Ok(self.jobs.or(cores.ok()).map_or(1, std::num::NonZeroUsize::get))
    }
}

fn main() -> ExitCode {
    match run(Options::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("simulation: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> Result<()> {
    match command {
        Command::Figures { out, hours, seeds, quick, only } => {
            let jobs = out.prepare()?;
            let wanted = |figure: u8| only.is_empty() || only.contains(&figure);
            // Report a wrong value at the end, because the other figures are still useful.
            let walks = if wanted(5) || wanted(6) { walks::figures(&out.out, jobs, quick) } else { Ok(()) };
            figures::over_time(&out.out, jobs, &figures::Size { hours, seeds, quick }, wanted)?;
            walks
        }
        Command::Anonymity { out, seed, quick } => {
            let jobs = out.prepare()?;
            anonymity::all(anonymity::Plan { out: &out.out, jobs, seed, quick })
        }
        Command::Run { scenario, out } => {
            let jobs = out.prepare()?;
            figures::one(&scenario, &out.out, jobs)
        }
        Command::Nodes { scenario, out } => {
            let jobs = out.prepare()?;
            nodes::run(&scenario, &out.out, jobs)
        }
    }
}

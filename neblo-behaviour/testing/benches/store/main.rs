//! Compares the store with the records of `libp2p-kad`, both in the same run:
//!
//! ```text
//! cargo bench -p neblo-testing --bench store -- [--nodes 64,256] [--only calm|churn|handover] [--seed 1]
//! ```
//!
//! Both sides run on the test kit's virtual time, over lines with a round trip of 0.1 s. `docs/measurements.md` has the method.

mod handover;
mod kad;
mod neblo;
mod network;

use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use neblo_testing::{Testnet, run_seeds};

use self::kad::KadNode;
use self::neblo::NebloNode;
use self::network::{measure_calm, measure_churn};

/// Measures the store against Kademlia's records.
#[derive(Debug, Parser)]
struct Options {
    /// Number of nodes in a network
    #[arg(long, value_delimiter = ',', default_value = "64,256", value_parser = clap::value_parser!(u16).range(8..=1024))]
    nodes: Vec<u16>,
    /// Measure only this part
    #[arg(long, value_enum)]
    only: Option<Part>,
    /// Seed for keys, lifetimes and readers
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Hand over the values in this file. Each size has a process of its own, to measure its memory
    #[arg(long, hide = true)]
    hand_over: Option<PathBuf>,
    /// Passed by cargo to every benchmark
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Calm,
    Churn,
    Handover,
}

fn run<T>(seed: u64, measure: impl AsyncFn(Testnet) -> T) -> T {
    let mut result = None;
    run_seeds([seed], async |net| {
        net.configure(|config| config.with_subgroups(false));
        net.set_delay(std::time::Duration::from_millis(50));
        result = Some(measure(net).await);
    });
    result.expect("the seed has run")
}

fn print_row(name: &str, nodes: usize, [neblo, kad]: [f64; 2]) {
    println!("{nodes:>5} nodes  {name:<44} NEBLO {neblo:>10.2}  kad {kad:>10.2}  ratio {:.3}", neblo / kad);
}

fn main() {
    let Options { nodes, only, seed, hand_over, .. } = Options::parse();
    if let Some(file) = hand_over {
        return run(seed, async |net| handover::hand_over(&net, &file).await);
    }
    let is_wanted = |part| only.is_none_or(|only| only == part);
    for nodes in nodes.into_iter().map(usize::from) {
        if is_wanted(Part::Calm) {
            let neblo = run(seed, async |net| measure_calm::<NebloNode>(&net, nodes).await);
            let kad = run(seed, async |net| measure_calm::<KadNode>(&net, nodes).await);
            neblo.into_iter().zip(kad).for_each(|((name, neblo), (_, kad))| print_row(name, nodes, [neblo, kad]));
        }
        if is_wanted(Part::Churn) {
            let neblo = run(seed, async |net| measure_churn::<NebloNode>(&net, nodes).await);
            let kad = run(seed, async |net| measure_churn::<KadNode>(&net, nodes).await);
            neblo.into_iter().zip(kad).for_each(|((name, neblo), (_, kad))| print_row(name, nodes, [neblo, kad]));
        }
    }
    if is_wanted(Part::Handover) {
        handover::compare_sizes(seed);
    }
}

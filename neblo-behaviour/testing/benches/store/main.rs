//! Compares the store with the records of `libp2p-kad`, all in the same run:
//!
//! ```text
//! cargo bench -p neblo-testing --bench store -- [--nodes 64,256] [--only reads|large|calm|churn|handover] [--sides direct,hidden,kad,kad3] [--seed 1]
//! ```
//!
//! All sides run on the test kit's virtual time, over lines with a round trip of 0.1 s. `docs/measurements.md` has the method.
//!
//! It fails if NEBLO misses a target. No large put may fail. Among up to 256 nodes, the median read without anonymity must take two round
//! trips, and hiding may add four.

mod handover;
mod kad;
mod neblo;
mod network;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use neblo_testing::{Testnet, run_seeds};

use self::kad::KadNode;
use self::neblo::NebloNode;
use self::network::{
    FAILED_PUTS, Figures, MEDIAN_READ, ROUND_TRIP, StoreNode, measure_calm, measure_churn, measure_large_puts,
    measure_reads,
};

/// The size of the network for large puts.
const FEW_NODES: usize = 12;
/// The largest network in which reads have a target.
const JUDGED_NODES: usize = 256;

/// Measures the store against Kademlia's records.
#[derive(Debug, Parser)]
struct Options {
    /// Number of nodes in a network
    #[arg(long, value_delimiter = ',', default_value = "64,256", value_parser = clap::value_parser!(u16).range(8..=1024))]
    nodes: Vec<u16>,
    /// Measure only this part
    #[arg(long, value_enum)]
    only: Option<Part>,
    /// Measure only these sides
    #[arg(long, value_enum, value_delimiter = ',', default_value = "direct,hidden,kad,kad3")]
    sides: Vec<Side>,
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
    Reads,
    Large,
    Calm,
    Churn,
    Handover,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Side {
    /// NEBLO without anonymity
    Direct,
    /// NEBLO with its defaults
    Hidden,
    /// Kademlia with its default of 20 copies
    Kad,
    /// Kademlia with three copies, as NEBLO has
    Kad3,
}

fn run<T>(seed: u64, measure: impl AsyncFn(Testnet) -> T) -> T {
    let mut result = None;
    run_seeds([seed], async |net| {
        net.configure(|config| config.with_subgroups(false));
        net.set_delay(ROUND_TRIP / 2);
        result = Some(measure(net).await);
    });
    result.expect("the seed has run")
}

fn measure<N: StoreNode>(seed: u64, part: Part, nodes: usize) -> Figures {
    run(seed, async |net| match part {
        Part::Reads => measure_reads::<N>(&net, nodes).await,
        Part::Large => measure_large_puts::<N>(&net, nodes).await,
        Part::Calm => measure_calm::<N>(&net, nodes).await,
        Part::Churn => measure_churn::<N>(&net, nodes).await,
        Part::Handover => unreachable!("it has one side"),
    })
}

/// Measures one part on each side, and prints the figures. Returns whether NEBLO has met its targets.
fn compare(options: &Options, part: Part, nodes: usize) -> bool {
    let mut all = BTreeMap::new();
    for side in options.sides.iter().copied() {
        let figures = match side {
            Side::Direct => measure::<NebloNode<false>>(options.seed, part, nodes),
            Side::Hidden => measure::<NebloNode<true>>(options.seed, part, nodes),
            Side::Kad => measure::<KadNode<20>>(options.seed, part, nodes),
            Side::Kad3 => measure::<KadNode<3>>(options.seed, part, nodes),
        };
        for (name, value) in figures {
            println!("{nodes:>5} nodes  {:<8}{name:<44}{value:>10.2}", format!("{side:?}"));
            all.insert((side, name), value);
        }
    }
    let mut is_met = true;
    for side in [Side::Direct, Side::Hidden] {
        if let Some(failed) = all.get(&(side, FAILED_PUTS)) {
            is_met &= judge(&format!("{side:?}: large puts that fail"), *failed, 0.0);
        }
    }
    if let Some(direct) = all.get(&(Side::Direct, MEDIAN_READ)).filter(|_| nodes <= JUDGED_NODES) {
        is_met &= judge("round trips of a read without anonymity", count_round_trips(*direct), 2.0);
        if let Some(hidden) = all.get(&(Side::Hidden, MEDIAN_READ)) {
            is_met &= judge("round trips that hiding adds", count_round_trips(hidden - direct), 4.0);
        }
    }
    is_met
}

/// Rounds, because virtual timers may come a millisecond late.
fn count_round_trips(milliseconds: f64) -> f64 {
    (milliseconds / 1e3 / ROUND_TRIP.as_secs_f64()).round()
}

fn judge(what: &str, value: f64, most: f64) -> bool {
    let is_met = value <= most;
    println!("target: {what}: {value}, at most {most}: {}", if is_met { "reached" } else { "MISSED" });
    is_met
}

fn main() -> ExitCode {
    let options = Options::parse();
    if let Some(file) = &options.hand_over {
        run(options.seed, async |net| handover::hand_over(&net, file).await);
        return ExitCode::SUCCESS;
    }
    let mut is_met = true;
    for part in Part::value_variants().iter().copied().filter(|part| options.only.is_none_or(|only| only == *part)) {
        match part {
            Part::Handover => handover::compare_sizes(options.seed),
            Part::Large => is_met &= compare(&options, part, FEW_NODES),
            _ => options.nodes.iter().for_each(|nodes| is_met &= compare(&options, part, usize::from(*nodes))),
        }
    }
    if is_met { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

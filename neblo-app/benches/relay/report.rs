//! The results and their limits.

use std::iter::once;
use std::time::Duration;

use anyhow::ensure;
use serde_json::{Value, json};

use crate::{
    measured::{Measured, median},
    transport::Transport,
};

/// Memory limit of each process.
const MEMORY: u64 = 64 << 20;
/// Lowest allowed ratio of NEBLO's speed to the chain's, without delay.
const RATIO: f64 = 0.6;

/// Results of both sides over one transport and one kind of link.
#[derive(Debug)]
pub(crate) struct Compared {
    pub(crate) transport: Transport,
    /// Round trip of each link; `None` without delay.
    pub(crate) round_trip: Option<Duration>,
    pub(crate) neblo: Vec<Measured>,
    pub(crate) chain: Vec<Measured>,
    /// Seconds from NEBLO's request to the first byte.
    pub(crate) first_bytes: Vec<f64>,
    /// Peak memory of any NEBLO process.
    pub(crate) peak: u64,
}

impl Compared {
    pub(crate) fn new(transport: Transport, round_trip: Option<Duration>) -> Self {
        Self { transport, round_trip, neblo: Vec::new(), chain: Vec::new(), first_bytes: Vec::new(), peak: 0 }
    }

    fn ratio(&self) -> f64 {
        median(&self.neblo, Measured::rate) / median(&self.chain, Measured::rate)
    }

    /// Returns the transport, with the delay if there is one.
    fn name(&self) -> String {
        match self.round_trip {
            Some(round_trip) => format!("{} {} ms", self.transport, round_trip.as_millis()),
            None => self.transport.to_string(),
        }
    }
}

/// Results over one transport.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) plain: Compared,
    pub(crate) delayed: Option<Compared>,
}

impl Outcome {
    fn all(&self) -> impl Iterator<Item = &Compared> {
        once(&self.plain).chain(&self.delayed)
    }
}

/// All results.
#[derive(Debug)]
pub(crate) struct Report {
    size: u64,
    relays: usize,
    outcomes: Vec<Outcome>,
}

impl Report {
    pub(crate) fn new(size: u64, relays: usize) -> Self {
        Self { size, relays, outcomes: Vec::new() }
    }

    pub(crate) fn add(&mut self, outcome: Outcome) {
        self.outcomes.push(outcome);
    }

    /// Prints tables and a line of JSON. Fails if a result exceeds its limit.
    pub(crate) fn print(&self) -> anyhow::Result<()> {
        self.print_rates();
        self.print_kept();
        self.print_first_bytes();
        let results: Vec<_> = self.outcomes.iter().map(|outcome| self.describe_outcome(outcome)).collect();
        println!("{}", json!({ "size": self.size, "relays": self.relays, "results": results }));
        self.check_limits()
    }

    fn print_rates(&self) {
        println!("{} MiB over {} relays, medians", self.size >> 20, self.relays);
        println!("{:<13}{:<13}{:>8}{:>17}{:>14}{:>8}", "transport", "", "MiB/s", "CPU-s/GiB/link", "peak MiB", "ratio");
        for it in self.outcomes.iter().flat_map(Outcome::all) {
            let (chain, neblo) = (median(&it.chain, Measured::rate), median(&it.neblo, Measured::rate));
            let (chain_cost, neblo_cost) =
                (median(&it.chain, |run| self.cost(run)), median(&it.neblo, |run| self.cost(run)));
            let (name, peak, ratio) = (it.name(), it.peak as f64 / f64::from(1 << 20), it.ratio());
            println!("{name:<13}{:<13}{chain:>8.1}{chain_cost:>17.2}", "plain chain");
            println!("{name:<13}{:<13}{neblo:>8.1}{neblo_cost:>17.2}{peak:>14.1}{ratio:>8.2}", "neblo");
        }
    }

    /// Prints which part of its rate each side keeps on long links.
    fn print_kept(&self) {
        for Outcome { plain, delayed } in &self.outcomes {
            if let Some(delayed) = delayed {
                let (chain, neblo) =
                    (divide_rates(&delayed.chain, &plain.chain), divide_rates(&delayed.neblo, &plain.neblo));
                println!("{}: rate with delay / without: plain chain {chain:.2}, neblo {neblo:.2}", delayed.name());
            }
        }
    }

    fn print_first_bytes(&self) {
        for it in self.outcomes.iter().flat_map(Outcome::all) {
            println!("{}: the first byte after {:.3} s", it.name(), median(&it.first_bytes, |seconds| *seconds));
        }
    }

    /// Returns the CPU seconds for each GiB and link.
    fn cost(&self, run: &Measured) -> f64 {
        let links = (self.relays + 1) as f64;
        let gib = self.size as f64 / f64::from(1 << 30);
        run.cpu / gib / links
    }

    fn describe_outcome(&self, outcome: &Outcome) -> Value {
        let mut described = self.describe(&outcome.plain);
        if let Some(delayed) = &outcome.delayed {
            let mut there = self.describe(delayed);
            there["round_trip_ms"] = json!(delayed.round_trip.and_then(|it| u64::try_from(it.as_millis()).ok()));
            there["chain_with_delay_to_without"] = json!(divide_rates(&delayed.chain, &outcome.plain.chain));
            there["neblo_with_delay_to_without"] = json!(divide_rates(&delayed.neblo, &outcome.plain.neblo));
            described["delayed"] = there;
        }
        described
    }

    fn describe(&self, it: &Compared) -> Value {
        let rates = |runs: &[Measured]| runs.iter().map(Measured::rate).collect::<Vec<_>>();
        let costs = |runs: &[Measured]| runs.iter().map(|run| self.cost(run)).collect::<Vec<_>>();
        json!({
            "transport": it.transport.name(),
            "ratio": it.ratio(),
            "peak_bytes": it.peak,
            "chain": { "mib_per_second": rates(&it.chain), "cpu_seconds_per_gib_and_link": costs(&it.chain) },
            "neblo": { "mib_per_second": rates(&it.neblo), "cpu_seconds_per_gib_and_link": costs(&it.neblo) },
            "first_byte_seconds": it.first_bytes,
        })
    }

    fn check_limits(&self) -> anyhow::Result<()> {
        for it in self.outcomes.iter().flat_map(Outcome::all) {
            ensure!(it.peak < MEMORY, "{}: a process had {} MiB in memory", it.name(), it.peak >> 20);
        }
        for Outcome { plain, .. } in &self.outcomes {
            ensure!(plain.ratio() >= RATIO, "{}: {:.2} of the plain chain's rate", plain.name(), plain.ratio());
        }
        Ok(())
    }
}

/// Divides the median rate of `these` by that of `those`.
fn divide_rates(these: &[Measured], those: &[Measured]) -> f64 {
    median(these, Measured::rate) / median(those, Measured::rate)
}

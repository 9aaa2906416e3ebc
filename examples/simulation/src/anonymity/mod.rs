//! Runs the experiments of [`neblo_sim::anonymity`]. Writes tables and plots with each value beside its formula.

mod ends;
mod exposure;
mod forged;
mod guest;
mod leader;
mod linking;
mod moments;
mod posterior;
mod resumes;
mod ring;
mod rounds;
mod sybils;
mod ttl;

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::Result;

use crate::chart::{cell, csv};

/// Members besides the leader, and the default probability that path setup continues.
const MEMBERS: u32 = 100;
const P: f64 = 0.7;

/// Options of the measurements.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan<'a> {
    /// Folder for the results.
    pub(crate) out: &'a Path,
    /// Concurrent runs.
    pub(crate) jobs: usize,
    /// The first seed. Measurements with several runs use the following ones too.
    pub(crate) seed: u64,
    /// Whether to use a tenth of the samples.
    pub(crate) quick: bool,
}

impl Plan<'_> {
    /// Returns `all`, or a tenth of it in a quick run.
    fn some(&self, all: u32) -> u32 {
        if self.quick { all.div_ceil(10) } else { all }
    }

    /// Writes a table.
    fn table(&self, name: &str, head: &[&str], rows: &[Vec<String>]) -> Result<()> {
        let head: Vec<String> = head.iter().map(|title| (*title).into()).collect();
        csv(&self.out.join(format!("anonymity-{name}.csv")), &head, rows)
    }

    fn plot(&self, name: &str) -> PathBuf {
        self.out.join(format!("anonymity-{name}.svg"))
    }
}

/// The title of a measurement, and its function.
type Estimator = (&'static str, fn(Plan<'_>) -> Result<()>);

/// A table row of texts followed by numbers.
fn row(words: &[&str], numbers: &[f64]) -> Vec<String> {
    words.iter().map(|word| word.to_string()).chain(numbers.iter().map(|number| cell(*number))).collect()
}

/// Runs all measurements.
pub(crate) fn all(plan: Plan<'_>) -> Result<()> {
    let estimators: [Estimator; 9] = [
        ("the peer before the first colluder", posterior::make),
        ("a TTL on the wire", ttl::make),
        ("the predecessor attack", rounds::make),
        ("first relays under churn", exposure::make),
        ("how paths end", ends::make),
        ("values for repairs", resumes::make),
        ("what a leader learns", leader::make),
        ("the ring", ring::make),
        ("Sybils", sybils::make),
    ];
    for (what, make) in estimators {
        let began = Instant::now();
        println!("{what}:");
        make(plan)?;
        println!("  ({:.0} s)", began.elapsed().as_secs_f64());
    }
    Ok(())
}

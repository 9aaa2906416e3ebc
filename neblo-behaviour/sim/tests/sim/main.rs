//! Tests the protocol in the deterministic simulator. `NEBLO_ALL_SEEDS=1` lets each search try all its seeds.

mod beginnings;
mod blind;
mod catalogue;
mod churn;
mod circle;
mod coming_back;
mod diversity;
mod early;
mod endurance;
mod entering;
mod flights;
mod flood;
mod growing;
mod hops;
mod hostile;
mod idle;
mod join_cost;
mod leaders;
mod lookup;
mod membership;
mod messaging;
mod model;
mod network;
mod onions;
mod pair;
mod paper;
mod path_length;
mod ranges;
mod reach;
mod refused;
mod registry;
mod relayed;
mod renewals;
mod restoration;
mod ring;
mod secrets;
mod speeds;
mod story;
mod subgroups;
mod unreachable;
mod upkeep;

use std::ops::Range;
use std::time::Duration;

use neblo_protocol::{Config, ReturnWay};
use neblo_sim::{Conditions, Simulation};
use network::*;

/// The nodes allocate all the time, and this allocator is faster than that of the system.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Returns how many of its `all` cases a seeded search tries: a quarter, or all of them if `NEBLO_ALL_SEEDS` is set.
fn count_tries(all: u64) -> u64 {
    if std::env::var_os("NEBLO_ALL_SEEDS").is_some() { all } else { all.div_ceil(4) }
}

/// Returns the seeds that a search tries among these.
fn seeds(seeds: Range<u64>) -> Range<u64> {
    all_seeds(seeds.start..seeds.start + count_tries(seeds.end - seeds.start))
}

/// Returns these seeds, shifted by `NEBLO_SHIFT`. Use it if a test counts over its seeds, and needs each one.
fn all_seeds(seeds: Range<u64>) -> Range<u64> {
    let shift = std::env::var("NEBLO_SHIFT").ok().and_then(|shift| shift.parse().ok()).unwrap_or(0);
    seeds.start + shift..seeds.end + shift
}

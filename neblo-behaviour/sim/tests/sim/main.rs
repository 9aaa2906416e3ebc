//! Tests the protocol in the deterministic simulator. Each test runs several seeds.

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

use std::time::Duration;

use neblo_protocol::{Config, ReturnWay};
use neblo_sim::{Conditions, Simulation};
use network::*;

/// These seeds, shifted by `NEBLO_SHIFT`.
fn seeds(seeds: std::ops::Range<u64>) -> std::ops::Range<u64> {
    let shift = std::env::var("NEBLO_SHIFT").ok().and_then(|shift| shift.parse().ok()).unwrap_or(0);
    seeds.start + shift..seeds.end + shift
}

//! Random churn by seed, with all invariants checked after every event (design D2).
//!
//! [`World`] applies operations to a simulated network and checks it. [`seeds`] draws random operations for an hour or more of simulated
//! time. [`shrink`] lets proptest draw and shorten them.

mod checks;
mod ring_check;
mod seeds;
mod shrink;
mod traffic;
mod world;

use checks::Checks;

use traffic::Traffic;
use world::{Op, Weather, World};

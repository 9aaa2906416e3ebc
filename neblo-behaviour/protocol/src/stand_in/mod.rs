//! Stand-ins for cryptography, for tests and the simulator. They protect nothing.

// No node runs this code on input from the network.
#![allow(clippy::indexing_slicing)]

mod keys;
mod trace;

pub use keys::StandInKeys;
pub use trace::Trace;

//! Code shared by the examples. It runs many nodes in one process, waits for conditions, and keeps copies of data.

#[cfg(feature = "testnet")]
mod losses;
mod node;
#[cfg(feature = "testnet")]
mod output;
mod shelf;
mod wait;

#[cfg(feature = "testnet")]
pub use losses::{Loss, list_seeds, plan_losses};
pub use node::{Node, Wiring, network, start_network};
#[cfg(feature = "testnet")]
pub use output::capture_output;
pub use shelf::Shelf;
pub use wait::{until, whole};

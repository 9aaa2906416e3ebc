//! Code shared by the examples. It runs many nodes in one process, and waits for conditions.

#[cfg(feature = "testnet")]
mod losses;
mod node;
#[cfg(feature = "testnet")]
mod output;
mod wait;

#[cfg(feature = "testnet")]
pub use losses::{Loss, list_seeds, plan_losses};
pub use node::{Node, Wiring, network, start_network};
#[cfg(feature = "testnet")]
pub use output::capture_output;
pub use wait::{until, whole};

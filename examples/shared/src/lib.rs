//! Code shared by the examples. It runs many nodes in one process, waits for conditions, and keeps copies of data.

mod ask;
mod node;
mod shelf;
mod wait;

pub use ask::ask;
pub use node::{Node, Wiring, network};
pub use shelf::Shelf;
pub use wait::{until, whole};

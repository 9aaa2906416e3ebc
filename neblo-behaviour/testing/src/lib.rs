#![doc = include_str!("../README.md")]
#![deny(missing_docs)]
#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod clock;
mod machine;
mod member;
mod node;
mod run;
mod storage;
mod testnet;
mod wire;

pub use machine::Machine;
pub use member::Member;
pub use neblo_behaviour;
pub use neblo_host;
pub use node::Node;
pub use run::{run, run_in_real_time, run_seeds};
pub use testnet::Testnet;

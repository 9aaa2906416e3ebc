#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

pub mod api;
mod cbor;
pub mod cli;
mod codes;
pub mod config;
pub mod content;
pub mod demo;
mod desktop;
mod disks;
pub mod files;
pub mod index;
pub mod metadata;
pub mod names;
mod network;
pub mod node;
pub mod output;
pub mod pasted;
pub mod problem;
mod progress_bar;
pub mod query;
mod released;
mod spelling;
pub mod store;
mod tasks;
mod traces;
pub mod transfer;
pub mod tunnel;
pub mod units;

pub use codes::{address, invitation, link};
pub use files::Files;
pub use neblo_behaviour;
pub use problem::Problem;

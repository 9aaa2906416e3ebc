#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

pub mod address;
pub mod api;
mod cbor;
pub mod cli;
pub mod config;
pub mod content;
pub mod demo;
mod descriptors;
mod desktop;
mod disks;
pub mod files;
pub mod index;
pub mod invitation;
pub mod link;
pub mod metadata;
pub mod names;
mod network_secret;
pub mod node;
pub mod output;
pub mod pasted;
pub mod problem;
mod progress_bar;
pub mod query;
mod settings;
mod signals;
mod spelling;
pub mod store;
pub mod transfer;
pub mod tunnel;
mod umask;
pub mod units;

pub use files::Files;
pub use neblo_behaviour;
pub use problem::Problem;

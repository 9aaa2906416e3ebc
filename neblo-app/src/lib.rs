#![doc = include_str!("../README.md")]
#![deny(missing_docs)]
#![cfg_attr(not(feature = "commands"), allow(dead_code, unused_imports, reason = "only the commands need some parts"))]

// Front ends call the node, with the types of `model`. It moves data over streams, keeps it in storage, and all of them read and write formats.
mod formats;
mod frontend;
mod model;
pub mod node;
mod storage;
mod streams;

pub mod config;
pub mod problem;
mod released;
mod tasks;

// These paths are for programs. Inside the crate, code imports by the real ones.
pub use formats::codes::{address, invitation, link};
pub use formats::{metadata, names, pasted, query, units};
#[cfg(feature = "commands")]
pub use frontend::cli;
#[cfg(feature = "demo")]
pub use frontend::demo;
pub use frontend::{api, files, files::Files, output};
pub use neblo_behaviour;
pub use problem::Problem;
pub use storage::{content, index, store};
pub use streams::{transfer, tunnel};

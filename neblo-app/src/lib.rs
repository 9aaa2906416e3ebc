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
mod tasks;

// These paths are for programs. Inside the crate, code imports by the real ones.
pub use frontend::{api, files, files::Files, output};
pub use neblo_behaviour;
pub use problem::Problem;

/// What only the program `neblo`, its tests and its benchmarks need. No promise covers it.
#[doc(hidden)]
pub mod internal {
    pub use crate::formats::codes::connect::ConnectLink;
    pub use crate::frontend::api::server::{bind, serve};
    #[cfg(feature = "commands")]
    pub use crate::frontend::cli::{command, main};
}

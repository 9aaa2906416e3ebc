#![doc = include_str!("../README.md")]
#![deny(missing_docs)]
#![cfg_attr(not(feature = "commands"), allow(dead_code, unused_imports, reason = "only the commands need some parts"))]

// Front ends call the node. It moves data over streams, keeps it in storage, and all of them read and write formats.
mod formats;
mod frontend;
pub mod node;
mod storage;
mod streams;

pub mod config;
pub mod problem;
mod released;
mod tasks;

pub use formats::codes::{address, invitation, link};
use formats::{cbor, codes, media, network, spelling};
pub use formats::{metadata, names, pasted, query, units};
#[cfg(feature = "commands")]
pub use frontend::cli;
#[cfg(feature = "demo")]
pub use frontend::demo;
pub use frontend::{api, files, files::Files, output};
pub use neblo_behaviour;
pub use problem::Problem;
pub use storage::{content, index, store};
use storage::{disks, kept_files, thumbnails, traces};
pub use streams::{transfer, tunnel};

//! The ways to use a node: commands, the HTTP API that they and the page call, and the library. Each words the node's facts.

pub mod api;
#[cfg(feature = "commands")]
pub mod cli;
#[cfg(feature = "demo")]
pub mod demo;
mod desktop;
pub mod files;
pub(crate) mod foreground;
pub mod output;
#[cfg(feature = "demo")]
mod progress_bar;

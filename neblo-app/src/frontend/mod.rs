//! The ways to use a node: commands, the HTTP API that they and the page call, and the library. Each words the node's facts.

pub mod api;
#[cfg(feature = "commands")]
#[allow(clippy::disallowed_methods, reason = "commands wait for another process, in real time")]
pub(crate) mod cli;
#[cfg(feature = "demo")]
#[allow(clippy::disallowed_methods, reason = "it measures real nodes")]
pub(crate) mod demo;
mod desktop;
pub mod files;
pub(crate) mod foreground;
pub mod output;
#[cfg(feature = "demo")]
#[allow(clippy::disallowed_methods, reason = "it draws for a person, in real time")]
mod progress_bar;
#[cfg(feature = "commands")]
#[allow(clippy::disallowed_methods, reason = "it waits for other processes, in real time")]
mod proxy;

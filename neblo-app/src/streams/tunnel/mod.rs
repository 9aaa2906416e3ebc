//! Local ports that others reach through an anonymous connection.
//!
//! A *tunnel* is a [`Connection`](neblo_behaviour::net::Connection) of the framework. Each of its streams carries one local connection:
//!
//! ```text
//! program ──▶ port 9090 of `neblo connect` ══ tunnel ══▶ node of `neblo expose` ──▶ port 8080
//! ```
//!
//! `forward` copies between such a stream and a local `endpoint`. `node/tunnels` dials and accepts the tunnels.

mod endpoint;
mod forward;
mod pooled;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use endpoint::{Endpoint, Listener, LocalStream};
pub(crate) use forward::{Connection, Rates, forward};
pub(crate) use neblo_behaviour::net::layers::StreamState;
pub(crate) use pooled::Tunnel;
#[cfg(feature = "commands")]
pub(crate) use {endpoint::bind_localhost, forward::forward_stream};

//! Local ports that others reach through an anonymous connection.
//!
//! A *tunnel* is a [`Connection`](neblo_behaviour::net::Connection) of the framework. Each of its streams carries one local connection:
//!
//! ```text
//! program ──▶ port 9090 of `neblo connect` ══ tunnel ══▶ node of `neblo expose` ──▶ port 8080
//! ```
//!
//! `forward` copies between such a stream and a local `endpoint`. `node/tunnels` dials and accepts the tunnels. The layers of a tunnel keep
//! their released names here. New programs use [`neblo_behaviour::net`].

mod endpoint;
mod forward;
mod sides;
#[cfg(test)]
mod tests;

pub use crate::formats::codes::connect::{ConnectLink, ConnectLinkError, Password};
pub use endpoint::{Endpoint, EndpointError, Listener, LocalStream};
pub use forward::{Connection, Rates, forward};
#[doc(inline)]
pub use neblo_behaviour::net::layers::{
    EARLY, RESUME_TIMEOUT as WAIT_FOR_STREAM, ResumableStream as LastingStream, ResumeToken as TunnelId, StreamState,
    StreamSupply, check_password as check_greeting, read_token as read_tunnel, send_password as send_greeting,
    send_token as send_tunnel,
};
pub use sides::{Tunnel, accept};
#[cfg(feature = "commands")]
pub(crate) use {endpoint::bind_localhost, forward::forward_stream};

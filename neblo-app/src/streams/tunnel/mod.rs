//! Local ports that others reach through an anonymous stream.
//!
//! A *tunnel* carries many connections over such a stream:
//!
//! ```text
//! program ──▶ port 9090 of `neblo connect` ══ tunnel ══▶ node of `neblo expose` ──▶ port 8080
//! ```
//!
//! If the stream is cut, the tunnel goes on over another one. Nodes of release 0.2 cannot do that.
//!
//! | a node | in |
//! |---|---|
//! | proves that it has the link, or checks this | `greeting` |
//! | sends bytes again that did not arrive | `lasting_stream`, `segments` |
//! | opens or accepts connections in a tunnel | `mux`, `read_ahead` |
//! | forwards bytes between such a connection and a local one | `forward`, `endpoint` |
//!
//! `node/service/tunnels` opens and accepts them.

mod endpoint;
mod forward;
mod greeting;
mod lasting_stream;
mod mux;
mod read_ahead;
mod segments;
#[cfg(test)]
mod tests;

pub use crate::codes::connect::{ConnectLink, ConnectLinkError, Password};
pub use endpoint::{Endpoint, EndpointError, Listener, LocalStream};
pub use forward::{Connection, Rates, forward};
pub use greeting::{EARLY, TunnelId, check_greeting, read_tunnel, send_greeting, send_tunnel};
pub use lasting_stream::{LastingStream, StreamState, StreamSupply, WAIT_FOR_STREAM};
pub(crate) use mux::accept_with_account;
pub use mux::{Tunnel, accept};

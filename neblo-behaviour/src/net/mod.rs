//! Anonymous connections: listen or [publish](crate::Handle::offer), dial, and open streams from either end.
//!
//! Neither end sees the other's address. A connection outlives the loss of any relay or leader, and a change of network. No byte is lost
//! or doubled.
//!
//! ```
//! use futures::{AsyncReadExt, AsyncWriteExt};
//!
//! # neblo_testing::run(async |net| -> std::io::Result<()> {
//! # let nodes = net.start_nodes(4).await;
//! # let (server, client) = (nodes[0].handle(), nodes[1].handle());
//! let mut listener = server.listen("echo").await?;
//! let connection = client.dial(listener.address()).await?;
//!
//! let mut request = connection.open_stream().await?;
//! request.write_all(b"hello").await?;
//! request.close().await?;
//!
//! let mut text = String::new();
//! listener.accept().await?.accept_stream().await?.read_to_string(&mut text).await?;
//! assert_eq!(text, "hello");
//! # Ok(()) }).unwrap();
//! ```
//!
//! | your program uses | take | feature |
//! |---|---|---|
//! | sockets of `futures` or tokio | [`Listener`], [`Connection`], [`Stream`] | `tokio`, for its traits |
//! | libp2p | [`Transport`], [`discovery`] | |
//! | `axum::serve` | [`Listener`] | `axum` |
//! | hyper's client | `Connector` | `hyper` |
//!
#![doc = include_str!("CONTRACT.md")]
//!
//! # What the other end can learn
//!
//! A caller can tell when a service is off, and sees who is online. So **a service is hidden only until its computer first goes off
//! alone.** Run it on a computer that stays on, and let it [pause](Pause) among few. A service that is its caller's first relay knows the caller.
//!
//! All streams of one connection belong to one caller, and the listener knows that. Two connections share no key or id. But those of one
//! node take the same relays. So they pause at the same moments, and have the same delay. To keep two roles apart, give each its own
//! connection, and use them at different times. Against a listener that also relays, give each its own node.
//!
//! # Layers
//!
//! ```text
//! stream       chunks, with an end that a reset cannot imitate
//! driver       Yamux: many streams, each with its own window. It knows what has arrived, and paces the sender
//! resumable    keeps bytes until the other end reports them, and goes on over the next anonymous stream
//! greeting     proves that the caller has the address, and names the connection
//! ```
//!
//! `dialer` and `port` are the two ends. They bring a new anonymous stream when one is cut.

// rustdoc lists the methods of `Handle` in the order of these two.
mod search;

mod handle;

mod address;
#[cfg(feature = "axum")]
mod axum;
mod connection;
#[cfg(feature = "hyper")]
mod connector;
mod control;
mod dialer;
pub mod discovery;
mod driver;
mod error;
mod greeting;
mod hit;
mod listener;
mod listeners;
mod listing;
mod pause;
mod port;
mod resumable;
mod segments;
mod start;
mod stats;
mod stream;
#[cfg(feature = "tokio")]
mod tokio_io;
mod transport;

pub use self::address::{Address, AddressError};
pub use self::connection::Connection;
#[cfg(feature = "hyper")]
pub use self::connector::Connector;
pub use self::error::ErrorExt;
pub use self::hit::{Hit, HitEvent, Hits};
pub use self::listener::{ListenOptions, Listener};
pub use self::listeners::{ListenerEvent, Listeners};
pub use self::stats::ConnectionStats;
pub use self::stream::Stream;
pub use self::transport::Transport;
pub use crate::swarm::crowd::Pause;
pub use crate::swarm::handle::MAX_DESCRIPTION;

pub(crate) use self::dialer::Dialer;

/// The layers of a connection, which `internal` exports.
pub(crate) mod layers {
    pub use super::control::MAX_STREAMS;
    pub use super::dialer::Dialer;
    pub use super::driver::Driver;
    pub use super::greeting::{EARLY, ResumeToken, check_password, read_token, send_password, send_token};
    pub use super::resumable::{RESUME_TIMEOUT, ResumableStream, StreamState, StreamSupply};
    pub use crate::swarm::crowd::PauseRule;
}

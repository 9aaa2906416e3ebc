//! Streams between two programs that do not know each other.
//!
//! A byte of a download passes these types, from the publisher to the requester:
//!
//! ```text
//! publisher    AnonymousStream ─▶ Session encrypts ─▶ OwnStream ─▶ Substream ─▶ libp2p
//! each relay   libp2p ─▶ Substream ─▶ Splice copies ─▶ Substream ─▶ libp2p
//! requester    libp2p ─▶ Substream ─▶ OwnStream ─▶ Session decrypts ─▶ AnonymousStream
//! ```
//!
//! Before that, each node on the way sends the stream's `header` to the next one, in a `StreamRequest`. The requester's handshake follows
//! its header at once. The publisher grants the stream, and the relays pass its answer back.

mod activity;
mod anonymous_stream;
mod connect;
pub(crate) mod header;
mod own_stream;
mod pauses;
mod request;
pub(crate) mod session;
mod splice;
mod substream;

pub use anonymous_stream::AnonymousStream;
pub(crate) use connect::{ConnectCall, OpenStream};
pub use session::MAX_EARLY_DATA;

pub(crate) use activity::StreamActivity;
pub(crate) use own_stream::{EndGuard, OwnStream};
pub(crate) use pauses::MAX_PAUSED;
pub(crate) use request::{StreamPurpose, StreamRequest};
pub(crate) use substream::{Substream, Substreams};

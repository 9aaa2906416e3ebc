//! The protocol without any I/O: no sockets, no clock and no randomness of its own. From libp2p it uses only the peer id and the parser of
//! addresses. This crate is internal. Programs use what `neblo-behaviour` exports from it.
//!
//! Nodes form a *ring*, on which each owns a range of addresses. They send each other messages there, and find a *subgroup* to join. Its
//! leader indexes what the members publish, and asks all other leaders when a member searches. Members reach the leader over *paths* of
//! three relays, so it does not learn who publishes or searches. Downloads cross the relays of both sides, but no leader.
//!
//! Each of these jobs is a *part*, a state machine of its own. [`Node`] joins them. Only `client` and `directory` call another part, `path`:
//!
//! | part | does |
//! |---|---|
//! | `ring` | decides who owns an address |
//! | `messaging` | sends messages to the owners of addresses |
//! | `flight` | carries a program's message to the ring, sealed, so that nobody learns who sends what |
//! | `subgroup` | joins a subgroup, and agrees with the others on its leader |
//! | `path` | sets up paths, and relays those of others |
//! | `directory` | as a leader: keeps what members publish, searches in it, and prepares downloads |
//! | `client` | publishes, searches and requests downloads over this node's paths |
//! | `catalogue` | keeps a copy of all leaders' rows, so that a search needs nobody else |
//! | `topics` | in a circle: spreads anonymous posts, at once or in batches |
//! | `line` | measures how fast this node sends, and limits its relaying |
//! | `link` | notices when a neighbour dies |
//! | `connectivity` | finds out which members this node reaches directly |
//! | `paper` | replaces `path`, `directory` and `client` under the paper's policy |
//!
//! The parts are internals, so this documentation leaves them out. Several of them need these modules:
//!
//! | module | has |
//! |---|---|
//! | [`interface`] | the types that programs use too: commands, events, publications |
//! | [`context`] | time, randomness and outputs for a part, and contacts of peers |
//! | `leader_rpc` | requests to a leader over a path, and its replies |
//! | `catalogue_rpc`, `line_rpc` | messages of these two parts, which travel in the frames of others |
//! | [`address`] | addresses on the ring |
//! | [`config`], [`policy`] | settings |
//! | [`circle`] | who invited whom in a closed network, and which nodes count as one person |
//! | [`seal`], [`cost`] | keys and signatures, and the proof of work for joining |
//! | `codec` | the encoding of frames |
//! | `rate`, `shares`, `seen` | limits for neighbours, and a filter for repeated messages |
//! | `timers`, `backoff` | timers that replace each other, and growing pauses |
//! | `prefix` | what a transport address tells about a peer's network |

#![deny(missing_docs)]
// This crate reads data from strangers, so nothing in it may panic. Tests may.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::unreachable)
)]

pub mod address;
#[doc(hidden)]
pub mod backoff;
#[doc(hidden)]
pub mod catalogue;
#[doc(hidden)]
pub mod catalogue_rpc;
pub mod circle;
#[doc(hidden)]
pub mod client;
#[doc(hidden)]
pub mod codec;
#[cfg(all(debug_assertions, not(test)))]
mod compiled;
pub mod config;
mod connectivity;
pub mod context;
pub mod cost;
#[doc(hidden)]
pub mod directory;
#[doc(hidden)]
pub mod flight;
mod hashing;
pub mod interface;
#[doc(hidden)]
pub mod leader_rpc;
#[doc(hidden)]
#[doc(alias("uplink", "bandwidth"))]
pub mod line;
#[doc(hidden)]
pub mod line_rpc;
#[doc(hidden)]
pub mod link;
#[doc(hidden)]
pub mod messaging;
pub mod node;
#[doc(hidden)]
pub mod paper;
#[doc(hidden)]
pub mod path;
mod peer;
pub mod policy;
#[doc(hidden)]
pub mod prefix;
#[doc(hidden)]
pub mod rate;
#[doc(hidden)]
pub mod ring;
pub mod seal;
mod seen;
#[doc(hidden)]
pub mod shares;
#[doc(hidden)]
pub mod stand_in;
#[doc(hidden)]
pub mod subgroup;
mod timers;
mod topics;

pub use address::{AddrRange, OverlayAddr};
pub use codec::{Blob, List, Shared, WireError};
pub use config::{Config, ReturnWay};
pub use node::{Node, Timer};
pub use policy::{Mechanism, PathPolicy};
#[doc(hidden)]
pub use topics::sealed_records;

//! Binds the protocol to libp2p.
//!
//! ```text
//! program ── Handle ──▶ Behaviour ── Node (pure: decides)
//!                          │
//!                          └── a handler for each connection: frames, streams, multicast
//! ```
//!
//! Start with the [first page](crate). Then [`Handle`] lists everything that a program can do, [`Behaviour`] shows how to put a node into
//! a swarm, and [`Event`] reports changes of its state.
//!
//! Every queue between these types has a limit. The methods say what happens when their queue is full.
//!
//! | folder | does |
//! |---|---|
//! | `handle` | passes a program's calls to the behaviour, and results back |
//! | `queue`, `queues` | let many calls wait their turn |
//! | `callbacks` | passes messages and requests to a program's streams and closures |
//! | `offers` | keeps publications announced |
//! | `catalogue`, `trigrams` | hold all publications of the network for the program, and let a search skip most of them |
//! | `behaviour` | runs the node, and carries out its decisions |
//! | `connection` | reads and writes frames on one connection, and starts its streams |
//! | `stream` | encrypts, relays and decrypts the bytes of streams |
//! | `address`, `address_policy` | read transport addresses, and make all decisions about them |
//! | `clock` | is the only source of time and timers |
//! | `crowd` | says what must pause while too few people are online |
//! | `tasks`, `open_connections` | run the background work of [connections](crate::net), and close them when the node leaves |
//! | `outdated_peers` | remembers the peers that must upgrade |
//! | `multicast` | connects leaders by gossipsub |
//!
//! Code that cannot wait, such as `drop`, leaves a note for the behaviour in `shared`.

pub(crate) mod address;
pub(crate) mod address_policy;
mod behaviour;
mod callbacks;
pub(crate) mod catalogue;
pub mod circle;
pub mod clock;
mod connection;
mod counters;
pub(crate) mod crowd;
pub(crate) mod event;
pub(crate) mod handle;
pub(crate) mod keys;
#[cfg(feature = "metrics")]
mod metrics;
mod multicast;
pub(crate) mod offers;
pub(crate) mod open_connections;
mod outdated_peers;
pub(crate) mod posts;
mod proof_of_work;
pub(crate) mod queue;
mod queues;
mod quic;
mod rate_limit;
pub(crate) mod shared;
pub(crate) mod stream;
mod tasks;
#[cfg(test)]
mod tests;
pub(crate) mod trigrams;

pub use behaviour::{BanCost, Behaviour, Mode, SwarmConfig};
pub use callbacks::{
    Ask, Delivery, Forwarder, MessageReceiver, MigrationHandler, RangeChange, RegenerationHandler, RequestReceiver,
    Responder, Transit,
};
pub(crate) use catalogue::CatalogueEvent;
pub use clock::Clock;
pub use event::Event;
pub(crate) use event::LookupEvent;
pub(crate) use handle::{Catalogue, Incoming, IncomingStream, Offer, Watcher};
pub use handle::{Handle, ResponseHandle, State, States};
#[cfg(feature = "metrics")]
pub use metrics::Metrics;
pub use neblo_protocol::interface::{
    Details, Migration, Need, Obstacle, Ownership, Passage, Passing, Purpose, Recipients, Refusal, Regeneration, Role,
    Status,
};
pub use quic::QuicWindows;
pub(crate) use stream::AnonymousStream;
pub(crate) use stream::session::count_padding;

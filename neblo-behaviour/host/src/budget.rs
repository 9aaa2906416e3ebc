//! Counts the connections to peers in the node's [`MemoryBudget`].
//!
//! | memory of | is counted in |
//! |---|---|
//! | TCP connections and circuits | the binding's `Multiplexer` |
//! | QUIC connections | `quic` |
//! | frames that wait for a peer | `peers` |

mod peers;
mod quic;

use neblo_behaviour::internal::budget::{COPY_BUFFER, Owner, Revocable, STREAM};
pub(crate) use neblo_behaviour::{
    MemoryBudget,
    internal::budget::{Account, Charge, MultiplexedStream, Multiplexer},
};

pub(crate) use self::peers::PeerAccounts;
pub(crate) use self::quic::QuicMuxer;

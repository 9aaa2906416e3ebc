//! How much a node needs a peer, and what keeps it from one.

/// How much a node needs its connection to a peer. Later variants matter more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Need {
    /// The connection may go. It is idle, or only shortens routes.
    Spare,
    /// It carries paths or streams. Without it, they pause until they have other relays.
    Relay,
    /// The peer is the node's leader, member, first relay or neighbour on the ring. Without it, the node loses its place or its paths.
    Essential,
}

/// The reason why a node cannot use a peer that may be alive. As text, it says what helps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Obstacle {
    /// One of the two swarms has no room for the connection, or refuses it.
    #[error("swarms refuse the connections: raise their limits, or exempt the peers that NEBLO needs")]
    NoRoom,
    /// Only a circuit with limits leads to the peer, and no direct connection has followed.
    #[error("only circuits with limits lead to the others: forward a port, punch holes, or use a relay without limits")]
    LimitedCircuit,
    /// The application has banned the peer.
    #[error("the program has banned the others")]
    Banned,
}

impl Obstacle {
    /// Returns whether it can go away by itself.
    pub fn is_retryable(&self) -> bool {
        *self == Self::NoRoom
    }
}

//! Events that the swarm reports for a NEBLO node, and those of a lookup.

use libp2p_core::Multiaddr;
use libp2p_identity::PeerId;
use neblo_protocol::address::{AddrRange, OverlayAddr};
use neblo_protocol::interface::{Failure, Hit, Purpose};

use super::behaviour::{BanCost, Mode};

/// A change in the node's state, as the swarm reports it.
///
/// Most programs ignore these events, because messages and streams arrive at the [`Handle`](super::Handle). Two of them help a node to
/// restart quickly: store the peers of [`Known`](Self::Known) and the relays of [`FirstRelays`](Self::FirstRelays).
///
/// ```no_run
/// # async fn example(mut swarm: libp2p::Swarm<neblo_behaviour::Behaviour>) {
/// use futures::StreamExt;
/// use libp2p::swarm::SwarmEvent;
/// use neblo_behaviour::Event;
///
/// while let Some(event) = swarm.next().await {
///     match event {
///         SwarmEvent::Behaviour(Event::Subscribed { address, .. }) => println!("joined the network at {address}"),
///         SwarmEvent::Behaviour(Event::Known { peer, addresses }) => println!("store {peer} at {addresses:?}"),
///         _ => {}
///     }
/// }
/// # }
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum Event {
    /// The node joined a ring.
    Subscribed {
        address: OverlayAddr,
        /// The addresses that it owns. A [client](Mode::Client) owns none, and names only its own address here.
        range: AddrRange,
    },
    /// The node's subgroup, leader or role changed.
    SubgroupChanged {
        subgroup: OverlayAddr,
        leader: PeerId,
        is_leader: bool,
        /// Number of members, including the leader.
        members: usize,
    },
    /// An anonymous path is ready.
    PathReady(Purpose),
    /// An anonymous path broke. The node sets up a new one.
    PathLost(Purpose),
    /// A peer that the node can join through after a restart.
    Known {
        peer: PeerId,
        /// Its transport addresses, without `/p2p`.
        addresses: Vec<Multiaddr>,
    },
    /// The first relays in use, each with its subgroup. Pass them to [`Behaviour::prefer_relays`](super::Behaviour::prefer_relays) after a
    /// restart. Keep the whole list and its order: the last entry may repeat a relay, to record how it was drawn.
    FirstRelays(Vec<(OverlayAddr, PeerId)>),
    /// The friends or removals of the node's circle have changed. Pass these bytes to [`Circle::new`](super::circle::Circle::new) after a
    /// restart.
    CircleMemory(Vec<u8>),
    /// The node owns other addresses now.
    RangeChanged {
        range: AddrRange,
        /// The range's epoch, which only grows.
        epoch: u64,
    },
    /// The node lost all its neighbours. It joins again through the peers that it knows.
    Isolated,
    /// Another node runs with the identity of this one, as after copying a machine. They cut each other off. Peers report it again and
    /// again until one of the two has ended.
    Twin,
    /// Members have replaced the paths that may have a slow relay. A stream keeps its relays, so open a long one again.
    FasterPaths,
    /// [`Behaviour::subscribe`](super::Behaviour::subscribe) or [`rejoin`](super::Behaviour::rejoin) has failed.
    SubscribeFailed(Failure),
    /// The node has become a client, or is none any more. It starts as a server.
    ModeChanged(Mode),
    /// A peer that the program has named has made way in the full list of known peers. Name it again if it is still worth a try.
    KnownPeerDropped(PeerId),
    /// [`Behaviour::ban_peer`](super::Behaviour::ban_peer) has taken effect.
    #[non_exhaustive]
    Banned { peer: PeerId, cost: BanCost },
}

/// An event of a `Lookup`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum LookupEvent {
    /// New hits.
    Hits {
        /// The hits. Key and payload of each belong together, but the payload may be a lie.
        hits: Vec<Hit>,
        /// Number of leaders that have answered so far.
        answered: u32,
        /// Number of leaders that got the query.
        asked: u32,
    },
    /// The lookup ended. No more hits will come.
    Ended {
        /// Number of leaders that answered.
        answered: u32,
        /// Number of leaders that got the query.
        asked: u32,
    },
    /// The lookup failed. No more hits will come.
    Failed(Failure),
}

//! Takes peers that a program finds while its node runs.

use libp2p_core::Multiaddr;
use neblo_protocol::interface::{Command, Failure};

use super::membership::group_by_peer;
use super::{Handle, Request};

impl Handle {
    /// Names peers that the program has found, for example on the home network. It may do so before it has joined.
    ///
    /// The node asks each for its ring. If that is another one of the same network, both become one. Each address must end with
    /// `/p2p/<peer id>`. About a thousand peers can wait for their turn, and the node keeps 32 for long.
    /// [`Event::KnownPeerDropped`](crate::Event::KnownPeerDropped) names each that makes way.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): an address names no peer.
    /// - [`Closed`](Failure::Closed): the node has stopped.
    /// - [`NotPolled`](Failure::NotPolled): no task polls the swarm.
    pub async fn add_known_peers(&self, known_peers: Vec<Multiaddr>) -> Result<(), Failure> {
        let known = group_by_peer(known_peers)?;
        self.submit(Request::Notify(Command::AddKnownPeers { known })).await
    }
}

//! Read access to the state that the node itself holds for others, for tests.

use super::Node;
use crate::address::OverlayAddr;
use crate::context::Peer;

impl<P: Peer> Node<P> {
    /// Returns whether this node has a link to a peer.
    #[doc(hidden)]
    pub fn has_link(&self, peer: P) -> bool {
        self.linked_peers.contains(&peer)
    }

    /// Returns whether this node would seal its requests to this key of a subgroup's leader.
    #[doc(hidden)]
    pub fn trusts_leader_key(&self, subgroup: OverlayAddr, key: [u8; 32]) -> bool {
        self.find_leader_key(subgroup) == Some(key)
    }

    /// Lists the peers that have said that they serve without hiding.
    #[doc(hidden)]
    pub fn list_open_servers(&self) -> Vec<P> {
        self.open_servers.iter().copied().collect()
    }
}

//! Keeps away from the peers that the program has banned, and says what that costs.

use std::fmt;

use libp2p_identity::PeerId;
use libp2p_swarm::ToSwarm;
use neblo_protocol::context::Peer;
use neblo_protocol::interface::Obstacle;
use neblo_protocol::node::Input;

use crate::swarm::behaviour::Behaviour;
use crate::swarm::behaviour::link_lifetime::LinkEnd;
use crate::swarm::event::Event;

/// The most that a node loses with a banned peer. Later variants cost more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum BanCost {
    /// The peer has no role for this node.
    Nothing,
    /// It is a fellow member. The node hides among one relay fewer.
    Relay,
    /// It is the node's first relay. A further member learns which paths are this node's.
    FirstRelay,
    /// It is the node's neighbour on the ring. Messages that would pass between the two can fail.
    RingNeighbour,
    /// It leads a subgroup of this node. The node loses that subgroup, and is hidden again only once it has found another.
    Leader,
}

impl fmt::Display for BanCost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nothing => "the peer has no role for this node",
            Self::Relay => "this node hides among one relay fewer",
            Self::FirstRelay => "this node needs another first relay, which learns whose paths it carries",
            Self::RingNeighbour => "messages that would pass between this node and its neighbour on the ring can fail",
            Self::Leader => "this node loses its subgroup, and is hidden again only once it has found another",
        })
    }
}

impl Behaviour {
    /// Bans a peer: the node ends its link, dials it no more, and takes no frame or stream from it. [`Event::Banned`] says what that costs.
    ///
    /// The peer's connections stay with the swarm, so put it on your block list too. The node does not save its bans. The peer can still
    /// relay this node's paths further on, because relays choose their next hop.
    pub fn ban_peer(&mut self, peer: PeerId) {
        if self.guest.is_banned(&peer) {
            return;
        }
        let cost = self.find_ban_cost(peer);
        self.forget_obstacle(peer);
        self.guest.banned.insert(peer);
        self.inputs.push_back(Input::Obstacle { peer, obstacle: Some(Obstacle::Banned) });
        self.update_welcome(peer);
        self.end_link(peer, LinkEnd::Closed);
        self.events.push_back(ToSwarm::GenerateEvent(Event::Banned { peer, cost }));
        self.shared.waker.wake();
    }

    /// Undoes [`ban_peer`](Self::ban_peer).
    pub fn unban_peer(&mut self, peer: PeerId) {
        if self.guest.banned.remove(&peer) {
            self.inputs.push_back(Input::Obstacle { peer, obstacle: None });
            self.update_welcome(peer);
            self.shared.waker.wake();
        }
    }

    fn find_ban_cost(&self, peer: PeerId) -> BanCost {
        let ring = self.node.ring();
        let mut neighbours = ring.successors().first().into_iter().chain(ring.predecessor());
        if self.node.subgroups().memberships().any(|membership| membership.is_led_by(peer)) {
            BanCost::Leader
        } else if neighbours.any(|neighbour| neighbour.contact.peer == peer) {
            BanCost::RingNeighbour
        } else if self.node.details().first_relay_nodes.contains(&Peer::to_bytes(&peer)) {
            BanCost::FirstRelay
        } else if self.node.find_member(peer).is_some() {
            BanCost::Relay
        } else {
            BanCost::Nothing
        }
    }
}

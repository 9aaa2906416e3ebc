//! Uses the relays of IPFS, while no member can relay for this node. They serve to punch holes, and carry no streams.

use std::collections::BTreeSet;
use std::time::Instant;

use libp2p::core::ConnectedPoint;
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::internal::address_policy::{RelayNeed, classify};

use super::AddressManager;
use crate::behaviour::find_relay;
use crate::swarm::AnySwarm;

/// Reservations at public relays. One may end at any time.
const RELAYS: usize = 2;

impl AddressManager {
    /// Whether a peer is a host of IPFS, as far as this node knows.
    pub(super) fn is_ipfs_host(&self, peer: &PeerId) -> bool {
        self.meeting.is_some() && !self.relay_clients.is_member(peer)
    }

    /// Whether a connection leads through a public relay.
    pub(super) fn is_limited_relay(&self, endpoint: &ConnectedPoint) -> bool {
        let (ConnectedPoint::Dialer { address, .. } | ConnectedPoint::Listener { local_addr: address, .. }) = endpoint;
        // A member that is slow to say what it is must not lose its streams.
        let has_spoken = |relay| self.connections.values().any(|it| it.peer == relay && it.is_identified);
        endpoint.is_relayed() && find_relay(address).is_some_and(|relay| self.is_ipfs_host(&relay) && has_spoken(relay))
    }

    /// Whether friends can reach this node only through public relays.
    pub(super) fn needs_public_relays(&self) -> bool {
        self.meeting.is_some() && !self.is_public_over_v4() && self.reservations.list_relays().is_empty()
    }

    /// Lists the public relays that keep a reservation for this node.
    pub(super) fn list_public_relays(&self) -> Vec<PeerId> {
        self.meeting.iter().flat_map(|meeting| meeting.reservations.list_relays()).collect()
    }

    /// Lists the same with their addresses.
    pub(crate) fn list_public_relay_addresses(&self) -> Vec<Multiaddr> {
        self.meeting.iter().flat_map(|meeting| meeting.reservations.list_addresses()).collect()
    }

    /// Returns hosts of IPFS that have answered since the last call.
    pub(crate) fn take_ipfs_hosts(&mut self) -> Vec<Multiaddr> {
        self.meeting.iter_mut().flat_map(|meeting| meeting.take_answered()).collect()
    }

    /// Lists the addresses of the friends that the DHT has led to.
    pub(crate) fn list_found(&self) -> Vec<Multiaddr> {
        self.meeting.iter().flat_map(|meeting| meeting.list_found()).collect()
    }

    /// Closes the connections to hosts of IPFS if this machine has lost an address. Nothing else would show soon that they are dead.
    pub(super) fn leave_ipfs_hosts(&self, swarm: &mut dyn AnySwarm, lost: &Multiaddr) {
        if !self.facts.listening.contains(lost) || classify(lost).is_none() {
            return;
        }
        for (id, _) in self.connections.iter().filter(|(_, it)| self.is_ipfs_host(&it.peer)) {
            swarm.close_connection(*id);
        }
    }

    /// Keeps reservations at public relays, a note in the DHT, and bridges to the friends that need one.
    pub(super) fn meet(&mut self, swarm: &mut dyn AnySwarm, now: Instant) {
        let relays = if self.needs_public_relays() { RELAYS } else { 0 };
        let Some(meeting) = &mut self.meeting else { return };
        meeting.reservations.maintain(swarm, RelayNeed::new(relays, self.plan.relay_need.over), now);
        let needs_relay = relays > 0 && meeting.reservations.is_empty();
        let has_company = self.connections.values().any(|it| self.relay_clients.is_member(&it.peer));
        meeting.maintain(swarm, needs_relay, has_company, now);
        let stuck = self.list_stuck(swarm);
        self.bridges.maintain(swarm, &stuck, now);
    }

    /// Lists the friends that this node talks to, but only through public relays.
    fn list_stuck(&self, swarm: &dyn AnySwarm) -> BTreeSet<PeerId> {
        let neblo = &swarm.behaviour().neblo;
        let limited = self.connections.iter().filter(|(id, it)| it.is_limited_relay && neblo.uses(&it.peer, **id));
        let mut stuck: BTreeSet<_> = limited.map(|(_, it)| it.peer).filter(|peer| neblo.node().admits(*peer)).collect();
        for (id, connection) in &self.connections {
            if !connection.is_limited_relay && !neblo.is_closing(*id) {
                stuck.remove(&connection.peer);
            }
        }
        stuck
    }
}

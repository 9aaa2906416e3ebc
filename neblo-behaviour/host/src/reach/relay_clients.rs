//! Lets only nodes of this network keep a reservation at this relay, and shares the reservations fairly.
//!
//! A circuit ends at a peer with a reservation. So strangers cannot send bytes to each other through this node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use libp2p::PeerId;
use neblo_protocol::prefix::Prefix;

/// Time for a peer to say which protocols it speaks. It takes two round trips.
const SAYS_WITHIN: Duration = Duration::from_secs(10);
/// Reservations for one network on the internet while they are scarce. The computers of a household.
const MAX_PER_NETWORK: usize = 4;

/// The peers with a reservation at this relay.
#[derive(Debug, Default)]
pub(super) struct RelayClients {
    /// Since when each has a reservation.
    since: BTreeMap<PeerId, Instant>,
    /// Peers that speak NEBLO on this network.
    members: BTreeSet<PeerId>,
    /// Peers that others can reach without this relay.
    served: BTreeSet<PeerId>,
}

impl RelayClients {
    pub(super) fn add(&mut self, peer: PeerId, now: Instant) {
        self.since.entry(peer).or_insert(now);
    }

    /// Records whether a connected peer speaks NEBLO on this network.
    pub(super) fn record_protocols(&mut self, peer: PeerId, is_member: bool) {
        if is_member {
            self.members.insert(peer);
        } else {
            self.members.remove(&peer);
        }
    }

    pub(super) fn is_member(&self, peer: &PeerId) -> bool {
        self.members.contains(peer)
    }

    /// Records whether a connected peer has a reservation elsewhere, or a public address.
    pub(super) fn record_served(&mut self, peer: PeerId, is_served: bool) {
        if is_served {
            self.served.insert(peer);
        } else {
            self.served.remove(&peer);
        }
    }

    /// Takes back the reservation of a peer. Its direct connections have closed.
    pub(super) fn end_reservation(&mut self, peer: &PeerId) {
        self.since.remove(peer);
    }

    /// Forgets a peer. All its connections have closed.
    pub(super) fn remove(&mut self, peer: &PeerId) {
        self.end_reservation(peer);
        self.members.remove(peer);
        self.served.remove(peer);
    }

    pub(super) fn count(&self) -> usize {
        self.since.len()
    }

    /// Returns the peers that get none of this relay's `max_reservations`. `connected` are all peers, with their networks.
    ///
    /// The second half of the reservations is kept for peers that have no other, and no single network gets many of those.
    pub(super) fn list_refused(
        &self,
        max_reservations: usize,
        connected: impl Iterator<Item = (PeerId, Option<Prefix>)>,
    ) -> BTreeSet<PeerId> {
        if self.count() < max_reservations / 2 {
            return BTreeSet::new();
        }
        let (relay_clients, others): (BTreeSet<_>, BTreeSet<_>) =
            connected.partition(|(peer, _)| self.since.contains_key(peer));
        let mut taken = BTreeMap::<_, usize>::new();
        relay_clients
            .iter()
            .filter_map(|(_, network)| *network)
            .for_each(|network| *taken.entry(network).or_default() += 1);
        let is_crowded = |network: Option<Prefix>| network.and_then(|it| taken.get(&it)) >= Some(&MAX_PER_NETWORK);
        let refused = others.into_iter().filter(|(peer, network)| self.served.contains(peer) || is_crowded(*network));
        refused.map(|(peer, _)| peer).collect()
    }

    /// Lists when each peer must have shown that it is a member.
    pub(super) fn list_deadlines(&self) -> impl Iterator<Item = Instant> {
        self.since.values().map(|since| *since + SAYS_WITHIN)
    }

    /// Returns the peers that must leave. In a circle, `admits` tells who has shown a pass.
    pub(super) fn take_strangers(&mut self, now: Instant, admits: impl Fn(PeerId) -> bool) -> Vec<PeerId> {
        let late = self.since.iter().filter(|(_, since)| now >= **since + SAYS_WITHIN);
        let strangers: Vec<_> =
            late.map(|(peer, _)| *peer).filter(|peer| !self.members.contains(peer) || !admits(*peer)).collect();
        self.since.retain(|peer, _| !strangers.contains(peer));
        strangers
    }
}

#[cfg(test)]
mod tests {
    use neblo_behaviour::Clock;

    use super::*;

    #[test]
    fn a_stranger_loses_its_reservation() {
        let (mut relay_clients, start) = (RelayClients::default(), Clock::system().now());
        let [member, stranger, gone] = [0; 3].map(|_| PeerId::random());
        [member, stranger, gone].iter().for_each(|peer| relay_clients.add(*peer, start));
        relay_clients.record_protocols(member, true);
        relay_clients.record_protocols(stranger, false);
        relay_clients.remove(&gone);
        assert!(relay_clients.take_strangers(start, |_| true).is_empty());
        assert_eq!(relay_clients.take_strangers(start + SAYS_WITHIN, |_| true), [stranger]);
        assert!(relay_clients.take_strangers(start + SAYS_WITHIN, |_| true).is_empty());
        assert_eq!(relay_clients.take_strangers(start + SAYS_WITHIN, |_| false), [member], "it has no pass");
    }

    #[test]
    fn scarce_reservations_go_to_those_without_one() {
        let mut relay_clients = RelayClients::default();
        let [house, elsewhere] = [1, 2].map(|number| Some(Prefix::V4([203, 0, number])));
        let mut connected: Vec<_> = (0..MAX_PER_NETWORK).map(|_| (PeerId::random(), house)).collect();
        for (peer, _) in &connected {
            relay_clients.add(*peer, Clock::system().now());
            relay_clients.record_served(*peer, true);
        }
        let [fifth, served, needy] = [0; 3].map(|_| PeerId::random());
        connected.extend([(fifth, house), (served, elsewhere), (needy, elsewhere)]);
        relay_clients.record_served(served, true);
        assert!(relay_clients.list_refused(10, connected.iter().copied()).is_empty());
        assert_eq!(relay_clients.list_refused(8, connected.iter().copied()), [fifth, served].into());
    }
}

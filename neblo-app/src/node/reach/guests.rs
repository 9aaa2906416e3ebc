//! Lets only nodes of this network keep a place at this relay.
//!
//! A circuit ends at a peer with a place. So strangers cannot send bytes to each other through this node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use libp2p::PeerId;

/// Time for a peer to say which protocols it speaks. Tuned by hand: it takes two round trips.
const SAYS_WITHIN: Duration = Duration::from_secs(10);

/// The peers with a place at this relay.
#[derive(Debug, Default)]
pub(super) struct Guests {
    /// Since when each has a place.
    since: BTreeMap<PeerId, Instant>,
    /// Peers that speak NEBLO on this network.
    members: BTreeSet<PeerId>,
}

impl Guests {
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

    pub(super) fn remove(&mut self, peer: &PeerId) {
        self.since.remove(peer);
        self.members.remove(peer);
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
    use super::*;

    #[test]
    fn a_stranger_loses_its_place() {
        let (mut guests, start) = (Guests::default(), Instant::now());
        let [member, stranger, gone] = [0; 3].map(|_| PeerId::random());
        [member, stranger, gone].iter().for_each(|peer| guests.add(*peer, start));
        guests.record_protocols(member, true);
        guests.record_protocols(stranger, false);
        guests.remove(&gone);
        assert!(guests.take_strangers(start, |_| true).is_empty());
        assert_eq!(guests.take_strangers(start + SAYS_WITHIN, |_| true), [stranger]);
        assert!(guests.take_strangers(start + SAYS_WITHIN, |_| true).is_empty());
        assert_eq!(guests.take_strangers(start + SAYS_WITHIN, |_| false), [member], "it has no pass");
    }
}

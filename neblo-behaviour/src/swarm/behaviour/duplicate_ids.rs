//! Finds nodes that share one identity, such as a copied virtual machine and its original. They cut each other off.
//!
//! Each start of a node has its own incarnation. If an earlier one of a peer returns, two nodes run with its identity. The peer learns it
//! from our next Hello.

use std::collections::BTreeMap;
use std::time::Duration;

use libp2p_identity::PeerId;
use neblo_protocol::context::Time;

/// Most peers whose incarnations are kept. Tuned by hand: they take 100 KiB, and no network of friends has more.
const MAX_PEERS: usize = 1_024;
/// How long a peer hears of its duplicate, and how long such a report counts. Tuned by hand: duplicates meet at a neighbour within seconds.
const LASTS: Duration = Duration::from_secs(120);
/// Peers that must report a duplicate, so that no single peer can invent one.
const REPORTS: usize = 2;

/// The incarnations of a peer.
#[derive(Debug)]
struct Incarnations {
    last: u64,
    former: Option<u64>,
    /// When the former one last returned.
    returned: Option<Time>,
}

/// Peers with the same identity.
#[derive(Debug, Default)]
pub(super) struct DuplicateIds {
    incarnations: BTreeMap<PeerId, Incarnations>,
    /// Peers that have reported a duplicate of this node.
    reports: BTreeMap<PeerId, Time>,
}

impl DuplicateIds {
    /// Records the incarnation that a peer has named.
    pub(super) fn record(&mut self, now: Time, peer: PeerId, incarnation: u64) {
        let Some(known) = self.incarnations.get_mut(&peer) else {
            if self.incarnations.len() >= MAX_PEERS {
                self.incarnations.pop_first();
            }
            self.incarnations.insert(peer, Incarnations { last: incarnation, former: None, returned: None });
            return;
        };
        if known.last == incarnation {
            return;
        }
        if known.former == Some(incarnation) {
            known.returned = Some(now);
        }
        known.former = Some(std::mem::replace(&mut known.last, incarnation));
    }

    /// Returns whether two nodes have run with the identity of this peer lately.
    pub(super) fn has_twin(&self, now: Time, peer: &PeerId) -> bool {
        let returned = self.incarnations.get(peer).and_then(|known| known.returned);
        returned.is_some_and(|returned| now.since(returned) < LASTS)
    }

    /// Records a peer's report that this node has a duplicate. Returns whether enough peers say so. `connected` is their number.
    pub(super) fn record_report(&mut self, now: Time, from: PeerId, connected: usize) -> bool {
        self.reports.retain(|_, reported| now.since(*reported) < LASTS);
        if self.reports.len() < REPORTS || self.reports.contains_key(&from) {
            self.reports.insert(from, now);
        }
        self.reports.len() >= REPORTS.min(connected)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_incarnation_that_returns_shows_a_twin() {
        let (mut duplicate_ids, peer, now) = (DuplicateIds::default(), PeerId::random(), Time(0));
        for restarted in [1, 2, 2, 3] {
            duplicate_ids.record(now, peer, restarted);
            assert!(!duplicate_ids.has_twin(now, &peer));
        }
        duplicate_ids.record(now, peer, 2);
        assert!(duplicate_ids.has_twin(now, &peer) && !duplicate_ids.has_twin(now, &PeerId::random()));
        assert!(!duplicate_ids.has_twin(now + LASTS, &peer));
    }

    #[test]
    fn a_single_peer_cannot_invent_a_twin() {
        let (mut duplicate_ids, liar, now) = (DuplicateIds::default(), PeerId::random(), Time(0));
        assert!(!duplicate_ids.record_report(now, liar, 5) && !duplicate_ids.record_report(now, liar, 5));
        assert!(!duplicate_ids.record_report(now + LASTS, PeerId::random(), 5));
        assert!(duplicate_ids.record_report(now + LASTS, PeerId::random(), 5));
        // This node knows nobody else.
        assert!(DuplicateIds::default().record_report(now, liar, 1));
    }
}

//! Relays to avoid for a while, because path setup through them would fail.
//!
//! The member list comes from the leader, which learns of a death later than a neighbour does.

use std::collections::BTreeSet;
use std::time::Duration;

use derive_where::derive_where;
use rand::Rng;

use crate::circle::People;
use crate::context::{Contact, Peer, Time};

/// How long to avoid a dead or unreachable peer. By then the leader has removed it from the list.
pub(super) const AVOID_DEAD_FOR: Duration = Duration::from_secs(30);
/// How long to avoid a peer after a failed path setup. The silent relay may be further on.
const AVOID_SILENT_FOR: Duration = Duration::from_secs(5);
/// Most peers remembered.
const MAX_BACKED_OFF: usize = 64;

/// Backed-off peers, in the order in which they were added.
#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(super) struct BackedOff<P> {
    peers: Vec<BackedOffPeer<P>>,
    /// Members to avoid for as long as an obstacle lasts (design D49).
    pub(super) obstructed: BTreeSet<P>,
}

#[derive(Clone, Copy, Debug)]
struct BackedOffPeer<P> {
    peer: P,
    until: Time,
}

impl<P: Peer> BackedOff<P> {
    pub(super) fn add_dead(&mut self, now: Time, peer: P) {
        self.add(now, peer, AVOID_DEAD_FOR);
    }

    pub(super) fn add_silent(&mut self, now: Time, peer: P) {
        self.add(now, peer, AVOID_SILENT_FOR);
    }

    /// Avoids a peer for this time. An earlier back-off that lasts longer stays.
    fn add(&mut self, now: Time, peer: P, time: Duration) {
        let before = self.peers.iter().find(|other| other.peer == peer).map(|other| other.until);
        let until = before.unwrap_or_default().max(now + time);
        self.peers.retain(|other| other.peer != peer && other.until > now);
        if self.peers.len() >= MAX_BACKED_OFF {
            self.peers.remove(0);
        }
        self.peers.push(BackedOffPeer { peer, until });
    }

    /// Clears a peer: its message proves that it is alive.
    pub(super) fn remove(&mut self, peer: P) {
        self.peers.retain(|other| other.peer != peer);
    }

    pub(super) fn contains(&self, now: Time, peer: P) -> bool {
        self.obstructed.contains(&peer) || self.peers.iter().any(|other| other.peer == peer && other.until > now)
    }

    /// Picks a random relay among those with the highest rank. It avoids backed-off ones while there are others.
    pub(super) fn choose_best<'a, R: Ord>(
        &self,
        rng: &mut dyn Rng,
        now: Time,
        relays: impl Iterator<Item = &'a Contact<P>> + Clone,
        people: &People<P>,
        rank: impl Fn(&Contact<P>) -> R,
    ) -> Option<&'a Contact<P>> {
        let mut candidates: Vec<_> = relays.clone().filter(|relay| !self.contains(now, relay.peer)).collect();
        if candidates.is_empty() {
            candidates = relays.collect();
        }
        let best = candidates.iter().map(|relay| rank(relay)).max();
        candidates.retain(|relay| Some(rank(relay)) == best);
        people.draw(rng, &candidates, |relay| relay.peer).copied()
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;

    #[test]
    fn backed_off_relays_are_the_last_choice() {
        let relays = [1u32, 2, 3].map(Contact::bare);
        let mut rng = StdRng::seed_from_u64(1);
        let mut backed_off = BackedOff::default();
        let mut chosen = |backed_off: &BackedOff<u32>, now| {
            let mut chosen: Vec<_> = (0..100)
                .filter_map(|_| backed_off.choose_best(&mut rng, Time(now), relays.iter(), &People::default(), |_| 0))
                .map(|it| it.peer)
                .collect();
            chosen.sort_unstable();
            chosen.dedup();
            chosen
        };
        assert_eq!(chosen(&backed_off, 0), [1, 2, 3]);
        backed_off.add_dead(Time(0), 1);
        backed_off.add_silent(Time(0), 2);
        backed_off.add_silent(Time(0), 1);
        assert_eq!(chosen(&backed_off, 4_000_000), [3]);
        assert_eq!(chosen(&backed_off, 6_000_000), [2, 3]);
        backed_off.add_dead(Time(6_000_000), 2);
        backed_off.add_dead(Time(6_000_000), 3);
        assert_eq!(chosen(&backed_off, 7_000_000), [1, 2, 3]);
        backed_off.remove(3);
        assert_eq!(chosen(&backed_off, 7_000_000), [3]);
        assert_eq!(chosen(&backed_off, 60_000_000), [1, 2, 3]);
    }
}

//! Connects two friends through a third one, if their routers let no hole through and nobody is dialable.
//!
//! A public relay carries no files. But a friend at home may have direct connections to both, and is then a *bridge*. Both reserve slots
//! at their direct friends, and dial each other through those. They advertise none of these reservations, because nobody can dial a bridge.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use libp2p::PeerId;
use libp2p::core::transport::ListenerId;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use neblo_protocol::backoff::Backoff;
use rand::seq::IteratorRandom;

use crate::behaviour::write_bridge_address;
use crate::swarm::AnySwarm;

/// Most reservations at bridges, and most bridges in one dial. libp2p dials eight addresses at once.
const MAX_BRIDGES: usize = 8;
/// Pauses before dials through bridges. The first one leaves time for punching a hole. Streams wait for 10 s.
const DIAL: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(60) };
/// Pause before the node asks bridges for reservations. Most holes are open by then.
const RESERVE_AFTER: Duration = Duration::from_secs(1);
/// The peer with the higher id waits so much longer, so that one circuit is enough.
const SECOND_WAITS: Duration = Duration::from_secs(1);
/// Pause before the node asks a bridge again that has refused or ended a reservation.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// A friend that this node reaches only through a public relay.
#[derive(Debug)]
struct Stuck {
    since: Instant,
    next: Instant,
    dials: u32,
}

/// This node's reservations at bridges, and the friends for which it needs one.
#[derive(Debug, Default)]
pub(super) struct Bridges {
    /// Peers that relay, but that nobody can dial.
    pub(super) offers: BTreeSet<PeerId>,
    reservations: BTreeMap<PeerId, ListenerId>,
    /// Bridges that this node leaves alone until then.
    pauses: BTreeMap<PeerId, Instant>,
    stuck: BTreeMap<PeerId, Stuck>,
}

impl Bridges {
    pub(super) fn on_closed(&mut self, listener: ListenerId, now: Instant) {
        let Some(bridge) = self.reservations.iter().find(|(_, own)| **own == listener).map(|(peer, _)| *peer) else {
            return;
        };
        self.reservations.remove(&bridge);
        self.pauses.insert(bridge, now + ASK_AGAIN_AFTER);
    }

    /// Lists when this node asks a bridge, dials a friend, or counts it as cut off.
    pub(super) fn list_deadlines(&self) -> impl Iterator<Item = Instant> {
        let stuck = self.stuck.values();
        let of_friends = stuck.flat_map(|stuck| [stuck.since + RESERVE_AFTER, stuck.next, stuck.since + DIAL.longest]);
        of_friends.chain(self.pauses.values().copied())
    }

    /// Counts the friends for which no bridge has turned up within a minute.
    pub(super) fn count_cut_off(&self, now: Instant) -> usize {
        self.stuck.values().filter(|stuck| now >= stuck.since + DIAL.longest).count()
    }

    /// Looks for bridges to the friends in `stuck`.
    pub(super) fn maintain(&mut self, swarm: &mut dyn AnySwarm, stuck: &BTreeSet<PeerId>, now: Instant) {
        self.pauses.retain(|_, until| now < *until);
        let due = self.take_due(*swarm.local_peer_id(), stuck, now);
        if self.stuck.values().all(|stuck| now < stuck.since + RESERVE_AFTER) {
            return;
        }
        let node = swarm.behaviour().neblo.node();
        let bridges: Vec<_> = self.offers.iter().copied().filter(|bridge| node.admits(*bridge)).collect();
        let new = bridges
            .iter()
            .filter(|bridge| !self.reservations.contains_key(bridge) && !self.pauses.contains_key(bridge));
        for bridge in new.sample(&mut rand::rng(), MAX_BRIDGES.saturating_sub(self.reservations.len())) {
            match swarm.listen_on(write_bridge_address(*bridge)) {
                Ok(listener) => _ = self.reservations.insert(*bridge, listener),
                Err(error) => tracing::debug!(target: "neblo", %error, "cannot listen at a bridge"),
            }
        }
        for peer in due {
            let some = bridges.iter().copied().map(write_bridge_address).sample(&mut rand::rng(), MAX_BRIDGES);
            let _no_bridge =
                swarm.dial(DialOpts::peer_id(peer).condition(PeerCondition::Always).addresses(some).build());
        }
    }

    /// Returns the friends to dial now.
    fn take_due(&mut self, me: PeerId, stuck: &BTreeSet<PeerId>, now: Instant) -> Vec<PeerId> {
        self.stuck.retain(|peer, _| stuck.contains(peer));
        let mut due = Vec::new();
        for peer in stuck {
            let next = now + DIAL.first + if me < *peer { Duration::ZERO } else { SECOND_WAITS };
            let state = self.stuck.entry(*peer).or_insert(Stuck { since: now, next, dials: 0 });
            if now >= state.next {
                (state.next, state.dials) = (now + DIAL.after(state.dials), state.dials.saturating_add(1));
                due.push(*peer);
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use neblo_behaviour::Clock;

    use super::*;

    #[test]
    fn a_friend_is_dialled_ever_less_often_while_it_is_stuck() {
        let (one, other) = (PeerId::random(), PeerId::random());
        let (me, stuck) = (one.min(other), BTreeSet::from([one.max(other)]));
        let (mut bridges, start) = (Bridges::default(), Clock::system().now());
        let at = |second| start + Duration::from_secs(second);
        let dials: Vec<_> = (0..200).filter(|second| !bridges.take_due(me, &stuck, at(*second)).is_empty()).collect();
        assert_eq!(dials, [2, 4, 8, 16, 32, 64, 124, 184]);
        assert_eq!((bridges.count_cut_off(at(59)), bridges.count_cut_off(at(60))), (0, 1));
        assert!(bridges.take_due(me, &BTreeSet::new(), at(300)).is_empty() && bridges.stuck.is_empty());
    }
}

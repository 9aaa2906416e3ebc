//! Waits longer for peers whose link has stalled before (design D14).
//!
//! Wi-Fi can hang for seconds, and a stall is as silent as a death. But a peer that returns from its death without a restart has only
//! stalled, and will probably do so again. All other deaths are noticed as soon as ever.

use std::collections::BTreeMap;
use std::time::Duration;

use libp2p_identity::PeerId;
use neblo_protocol::context::Time;

/// Time on top of the probes, which take 1.2 s at least. That covers a stall of 3 s, and the wait until a lost packet is repeated.
const PATIENCE: Duration = Duration::from_secs(3);
/// Interval between checks meanwhile. The usual probes go on after the first check that follows an answer.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// A peer that returns later was away, and more patience would not have helped.
const RETURNS_WITHIN: Duration = Duration::from_secs(30);
/// A link counts as steady again after this time without a stall. By then, a laptop may be in another place.
const UNSTEADY_FOR: Duration = Duration::from_secs(3_600);
/// Most peers in each table. Further ones get no patience.
const MAX_PEERS: usize = 1_024;

#[derive(Debug)]
struct Unsteady {
    last_stall: Time,
    /// Whether that stall still lasts.
    is_silent: bool,
}

#[derive(Debug, Default)]
pub(super) struct UnsteadyLinks {
    /// When each peer was declared dead, and its incarnation then.
    dead: BTreeMap<PeerId, (Time, u64)>,
    unsteady: BTreeMap<PeerId, Unsteady>,
}

impl UnsteadyLinks {
    pub(super) fn record_death(&mut self, now: Time, peer: PeerId, incarnation: u64) {
        self.dead.retain(|_, (died, _)| now.since(*died) < RETURNS_WITHIN);
        if self.dead.len() < MAX_PEERS {
            self.dead.insert(peer, (now, incarnation));
        }
    }

    pub(super) fn record_hello(&mut self, now: Time, peer: PeerId, incarnation: u64) {
        let Some((died, before)) = self.dead.remove(&peer) else { return };
        self.unsteady.retain(|other, link| *other != peer && now.since(link.last_stall) < UNSTEADY_FOR);
        if before == incarnation && now.since(died) < RETURNS_WITHIN && self.unsteady.len() < MAX_PEERS {
            self.unsteady.insert(peer, Unsteady { last_stall: now, is_silent: false });
        }
    }

    /// Returns how much later a link's timer should expire. The peer `is_missing` if that timer may declare it dead.
    pub(super) fn postpone(&mut self, now: Time, peer: PeerId, is_missing: bool) -> Option<Duration> {
        let link = self.unsteady.get_mut(&peer).filter(|link| now.since(link.last_stall) < UNSTEADY_FOR)?;
        if is_missing && !link.is_silent {
            link.last_stall = now;
        }
        link.is_silent = is_missing;
        (is_missing && now.since(link.last_stall) < PATIENCE).then_some(CHECK_EVERY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_quick_return_without_a_restart_earns_patience_and_that_ends() {
        let (peer, at) = (PeerId::random(), |seconds| Time(0) + Duration::from_secs(seconds));
        let waits = |returns, incarnation, checks: [u64; 2]| {
            let mut links = UnsteadyLinks::default();
            links.record_death(at(0), peer, 1);
            links.record_hello(at(returns), peer, incarnation);
            checks.map(|now| links.postpone(at(now), peer, true).is_some())
        };
        assert_eq!(waits(2, 1, [100, 102]), [true, true]);
        assert_eq!(waits(2, 1, [100, 103]), [true, false]);
        assert_eq!([waits(2, 2, [100; 2]), waits(40, 1, [100; 2]), waits(2, 1, [4_000; 2])], [[false; 2]; 3]);
    }
}

//! The steps in which both ends close a connection.
//!
//! Each end says `Closing`, sends its last bytes, pings, and says `Finished`. It is done once it has the pong and the other's `Finished`.

use std::time::{Duration, Instant};

use super::delivery::Delivery;
use super::signal::Notice;
use crate::swarm::open_connections::CloseOrder;

/// Time without progress after which closing fails. It allows for one new path, so it starts again at the first cut.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for closing when the node leaves. That waits for 2 s, and the end of the anonymous stream must leave before.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(1_500);

#[derive(Debug, Default)]
pub(super) struct Closing {
    order: Option<CloseOrder>,
    /// When closing began, got another order, or last made progress. `None` while the connection is open.
    since: Option<Instant>,
    /// Whether a cut has restarted the time since then.
    has_seen_cut: bool,
    /// The position whose pong confirms everything.
    barrier: Option<u64>,
    pub(super) is_peer_closing: bool,
    pub(super) is_peer_leaving: bool,
    pub(super) has_peer_finished: bool,
}

impl Closing {
    pub(super) fn has_begun(&self) -> bool {
        self.since.is_some()
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.order == Some(CloseOrder::Leave)
    }

    /// Begins to close, or takes a more urgent order. Returns the notice for the other end, unless nothing has changed.
    pub(super) fn begin(&mut self, order: Option<CloseOrder>, now: Instant) -> Option<Notice> {
        if self.has_begun() && order == self.order {
            return None;
        }
        (self.order, self.since, self.has_seen_cut) = (order, Some(now), false);
        Some(if self.is_leaving() { Notice::Leaving } else { Notice::Closing })
    }

    pub(super) fn record_progress(&mut self, now: Instant) {
        if self.has_begun() && !self.is_leaving() {
            (self.since, self.has_seen_cut) = (Some(now), false);
        }
    }

    /// Restarts the time once, because noticing a cut can take most of it. Further cuts must not put off the end for ever.
    pub(super) fn record_cut(&mut self, now: Instant) {
        if !self.has_seen_cut {
            self.record_progress(now);
            self.has_seen_cut = true;
        }
    }

    /// Returns whether it closes, and has not said `Finished` yet.
    pub(super) fn is_draining(&self) -> bool {
        self.has_begun() && self.barrier.is_none()
    }

    pub(super) fn finish(&mut self, delivery: &mut Delivery) {
        self.barrier = Some(delivery.request_barrier());
    }

    pub(super) fn is_confirmed(&self, delivery: &Delivery) -> bool {
        self.barrier.is_some_and(|barrier| delivery.is_confirmed(barrier))
    }

    /// Returns whether the other end may still wait for the pong to its last ping, also on another path.
    pub(super) fn may_owe_pong(&self) -> bool {
        self.has_peer_finished && !self.is_peer_leaving && matches!(self.order, None | Some(CloseOrder::Close))
    }

    /// Returns when it gives up. If no call waits, the last bytes of both ends have `patience`.
    pub(super) fn find_deadline(&self, has_unconfirmed: bool, patience: Duration) -> Option<Instant> {
        self.since?.checked_add(match self.order {
            None if has_unconfirmed || self.is_peer_closing && !self.has_peer_finished => patience,
            None | Some(CloseOrder::Close) => CLOSE_TIMEOUT,
            Some(CloseOrder::Leave) => LEAVE_TIMEOUT,
            Some(CloseOrder::Abort) => Duration::ZERO,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swarm::clock::Clock;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn only_the_first_cut_after_progress_restarts_the_time() {
        let start = Clock::system().now();
        let mut closing = Closing::default();
        closing.record_cut(start);
        closing.begin(Some(CloseOrder::Close), start);
        closing.record_cut(start + 20 * SECOND);
        closing.record_cut(start + 40 * SECOND);
        assert_eq!(closing.find_deadline(true, Duration::MAX), Some(start + 50 * SECOND));

        closing.record_progress(start + 45 * SECOND);
        closing.record_cut(start + 60 * SECOND);
        assert_eq!(closing.find_deadline(true, Duration::MAX), Some(start + 90 * SECOND));
    }

    #[test]
    fn a_cut_does_not_delay_a_node_that_leaves() {
        let start = Clock::system().now();
        let mut closing = Closing::default();
        closing.begin(Some(CloseOrder::Leave), start);
        closing.record_cut(start + SECOND);
        assert_eq!(closing.find_deadline(true, Duration::MAX), Some(start + LEAVE_TIMEOUT));
    }
}

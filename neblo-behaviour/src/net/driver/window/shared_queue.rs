//! Decides when a sender helps to empty a queue that it shares with others.
//!
//! Each sender takes a part of the queue that the others keep, so three or more would drive each other up. A newcomer even takes their
//! queue for the empty path. Both end when all *drain* the queue at once, as in BBR. No message arranges that: one sender begins, and
//! the others follow when their round trip dips.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Pongs of about one window. Their shortest round trip shows the queue that stays.
const RECENT_PONGS: usize = 8;
/// A queue is long if it raises the round trip by this factor. That is a little above the window's target.
const LONG_QUEUE_FACTOR: f64 = 1.5;
/// It must also exceed the jitter so many times, because jitter makes dips too.
const JITTER_MARGIN: u32 = 5;
/// The weight of one pong in the jitter, which RTP estimates in the same way.
const JITTER_SMOOTHING: f64 = 1.0 / 32.0;
/// Smaller changes say nothing about a queue. Busy computers cause them.
const MIN_CHANGE: Duration = Duration::from_millis(10);
/// A dip leaves at most this part of the round trip. The largest of eight senders causes one.
const DIP_FACTOR: f64 = 0.9;
/// A round trip below this part of the shortest so far shows that the path was never empty.
const NEW_MINIMUM_FACTOR: f64 = 0.95;
/// Shortest time between two drains. It bounds what false alarms cost.
const DRAIN_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct SharedQueue {
    recent: VecDeque<Duration>,
    /// The mean difference between one round trip and the next.
    jitter: Duration,
    /// The highest round trip that has lasted for a window, since the last probe or drain.
    pub(super) peak_rtt: Duration,
    /// The shortest round trip since the last drain.
    drained_rtt: Option<Duration>,
    drained_at: Option<Instant>,
}

impl SharedQueue {
    pub(super) fn record_rtt(&mut self, rtt: Duration) {
        let change = self.recent.back().map_or(Duration::ZERO, |last| last.abs_diff(rtt));
        self.jitter = self.jitter.mul_f64(1.0 - JITTER_SMOOTHING) + change.mul_f64(JITTER_SMOOTHING);
        if self.recent.len() == RECENT_PONGS {
            self.recent.pop_front();
        }
        self.recent.push_back(rtt);
        self.drained_rtt = Some(self.drained_rtt.map_or(rtt, |shortest| shortest.min(rtt)));
    }

    /// Counts the present queue for the peak. Only a sender with its usual window calls this.
    pub(super) fn raise_peak(&mut self) {
        self.peak_rtt = self.peak_rtt.max(self.find_lasting_rtt());
    }

    pub(super) fn end_drain(&mut self, now: Instant, rtt: Duration) {
        *self = Self { jitter: self.jitter, drained_at: Some(now), ..Self::default() };
        self.record_rtt(rtt);
    }

    pub(super) fn may_drain(&self, now: Instant) -> bool {
        self.drained_at.is_none_or(|at| now >= at + DRAIN_INTERVAL)
    }

    /// Returns whether the queue has grown much since the last drain. This sender then begins one.
    pub(super) fn has_grown(&self) -> bool {
        self.drained_rtt.is_some_and(|drained| self.is_long(self.find_lasting_rtt(), drained))
    }

    /// Returns whether a long queue has just become shorter. Another sender may have begun a drain.
    pub(super) fn has_dip(&self, rtt: Duration, min_rtt: Duration) -> bool {
        self.is_long(self.peak_rtt, min_rtt) && rtt < self.peak_rtt.mul_f64(DIP_FACTOR)
    }

    fn find_lasting_rtt(&self) -> Duration {
        self.recent.iter().min().copied().unwrap_or_default()
    }

    fn is_long(&self, rtt: Duration, without_queue: Duration) -> bool {
        let long = without_queue.mul_f64(LONG_QUEUE_FACTOR).max(without_queue + 5 * MIN_CHANGE);
        rtt > long + JITTER_MARGIN * self.jitter
    }
}

/// Returns whether a round trip is clearly below the shortest one so far.
pub(super) fn is_new_minimum(rtt: Duration, min_rtt: Duration) -> bool {
    rtt < min_rtt.mul_f64(NEW_MINIMUM_FACTOR).min(min_rtt.saturating_sub(MIN_CHANGE))
}

//! Runs the node's timers.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use libp2p_identity::PeerId;
use neblo_protocol::Timer;
use neblo_protocol::context::Time;

use super::local_health::LocalHealth;
use crate::swarm::clock::Sleep;
use crate::swarm::shared::Shared;

/// Timers later than this mean that the process or the machine was suspended. A busy machine delays them less.
const LATE: Duration = Duration::from_secs(1);

/// A running timer. Timers with the same deadline expire in the order in which they started.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Running {
    at: Time,
    number: u64,
    timer: Timer<PeerId>,
    /// It has had its grace, so even a node that is always slow notices a death.
    is_extended: bool,
}

pub(super) struct Timers {
    shared: Arc<Shared>,
    timers: BinaryHeap<Reverse<Running>>,
    /// Number of the last timer.
    last_number: u64,
    /// When to check the deadlines of dials and streams.
    check_at: Option<Time>,
    sleep: Sleep,
    sleep_until: Option<Time>,
    health: LocalHealth,
}

impl Timers {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self {
            timers: BinaryHeap::new(),
            last_number: 0,
            check_at: None,
            sleep: shared.clock.sleep(Duration::MAX),
            sleep_until: None,
            health: LocalHealth::default(),
            shared,
        }
    }

    pub(super) fn now(&self) -> Time {
        self.shared.now()
    }

    pub(super) fn arm(&mut self, after: Duration, timer: Timer<PeerId>) {
        self.last_number += 1;
        let (at, number) = (self.now() + after, self.last_number);
        self.timers.push(Reverse(Running { at, number, timer, is_extended: false }));
    }

    /// Measures how late the timers are. Returns that time if the process or the machine was suspended.
    pub(super) fn measure_lateness(&mut self, now: Time) -> Option<Duration> {
        self.health.record_lateness(now, now.since(self.next_wake()?));
        Some(now.since(self.next_deadline()?)).filter(|late| *late > LATE)
    }

    /// Returns the time that peers get on top of a time-out, because this node is slow.
    pub(super) fn grace(&self, now: Time) -> Duration {
        self.health.grace(now).unwrap_or_default()
    }

    /// Returns whether this node has just stalled for so long that its peers may have taken it for dead.
    pub(super) fn has_stalled(&mut self) -> bool {
        let now = self.now();
        self.measure_lateness(now);
        self.grace(now) > LATE
    }

    /// Removes and returns the next expired timer. On a slow node, the timer of a link runs on for a while.
    pub(super) fn pop_expired(&mut self, now: Time) -> Option<Timer<PeerId>> {
        while self.next_deadline()? <= now {
            let Reverse(expired) = self.timers.pop()?;
            match self.health.grace(now) {
                Some(grace) if matches!(expired.timer, Timer::Link(_)) && !expired.is_extended => {
                    self.timers.push(Reverse(Running { at: now + grace, is_extended: true, ..expired }));
                }
                _ => return Some(expired.timer),
            }
        }
        None
    }

    /// Removes and returns the next timer before its time, if it passes a test.
    pub(super) fn pop_next_if(&mut self, test: impl FnOnce(&Timer<PeerId>, Time) -> bool) -> Option<Timer<PeerId>> {
        self.timers.peek().filter(|Reverse(next)| test(&next.timer, next.at))?;
        self.timers.pop().map(|Reverse(next)| next.timer)
    }

    fn next_deadline(&self) -> Option<Time> {
        self.timers.peek().map(|Reverse(next)| next.at)
    }

    fn next_wake(&self) -> Option<Time> {
        self.next_deadline().into_iter().chain(self.check_at).min()
    }

    /// Whether it is time to check the deadlines. The next poll sets the time of the next check.
    pub(super) fn take_due_check(&mut self, now: Time) -> bool {
        self.check_at.take_if(|at| *at <= now).is_some()
    }

    /// Skips the next check if it would come within this time.
    pub(super) fn skip_check_within(&mut self, time: Duration) {
        let now = self.now();
        self.check_at.take_if(|at| *at <= now + time);
    }

    /// Ready when a timer has expired or a check of the deadlines is due. `check_every` is its interval.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, check_every: Option<Duration>) -> Poll<()> {
        let now = self.now();
        self.check_at = check_every.map(|every| self.check_at.map_or(now + every, |at| at.min(now + every)));
        let Some(next) = self.next_wake() else { return Poll::Pending };
        if next <= now {
            return Poll::Ready(());
        }
        if self.sleep_until != Some(next) {
            self.sleep.reset(next.since(now));
            self.sleep_until = Some(next);
        }
        let polled = self.sleep.poll_unpin(cx);
        if polled.is_ready() {
            self.sleep_until = None;
        }
        polled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_expire_in_order_and_not_before_their_time() {
        let mut timers = Timers::new(Arc::default());
        timers.arm(Duration::from_millis(10), Timer::RunUpkeep(1));
        timers.arm(Duration::from_secs(3_600), Timer::RunUpkeep(3));
        timers.arm(Duration::from_millis(10), Timer::RunUpkeep(2));
        assert_eq!(timers.pop_expired(Time(9_999)), None);
        futures::executor::block_on(futures::future::poll_fn(|cx| timers.poll(cx, None)));
        assert!(timers.now() >= Time(10_000));
        let mut list_expired = |seconds| {
            let now = Time(0) + Duration::from_secs(seconds);
            std::iter::from_fn(|| timers.pop_expired(now)).collect::<Vec<_>>()
        };
        assert_eq!(list_expired(3_599), [Timer::RunUpkeep(1), Timer::RunUpkeep(2)]);
        assert_eq!(list_expired(7_200), [Timer::RunUpkeep(3)]);
    }
}

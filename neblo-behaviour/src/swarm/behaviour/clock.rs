//! Time and timers.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use futures_timer::Delay;
use libp2p_identity::PeerId;

use crate::protocol::Timer;
use crate::protocol::context::Time;
use crate::swarm::timeout::time_since;

/// Longest single sleep. Durations far in the future overflow the system's clock.
const LONGEST: Duration = Duration::from_secs(3600);

/// Timers later than this mean that the process or the machine was suspended. A busy machine delays them less.
const LATE: Duration = Duration::from_secs(1);

/// A running timer. Timers with the same deadline expire in the order in which they started.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Running {
    at: Time,
    number: u64,
    timer: Timer<PeerId>,
}

pub(super) struct Clock {
    start: Instant,
    timers: BinaryHeap<Reverse<Running>>,
    /// Number of the last timer.
    last_number: u64,
    /// When to check the deadlines of dials and streams.
    check_at: Option<Time>,
    delay: Delay,
    delay_until: Option<Time>,
}

impl Clock {
    /// Creates a clock that reads 0 at `start`.
    pub(super) fn new(start: Instant) -> Self {
        Self {
            start,
            timers: BinaryHeap::new(),
            last_number: 0,
            check_at: None,
            delay: Delay::new(LONGEST),
            delay_until: None,
        }
    }

    pub(super) fn now(&self) -> Time {
        time_since(self.start)
    }

    /// Seconds since 1970.
    pub(super) fn unix() -> u64 {
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs())
    }

    pub(super) fn arm(&mut self, after: Duration, timer: Timer<PeerId>) {
        self.last_number += 1;
        self.timers.push(Reverse(Running { at: self.now() + after, number: self.last_number, timer }));
    }

    /// How late the next timer is, if the process or the machine was suspended.
    pub(super) fn lateness(&self) -> Option<Duration> {
        Some(self.now().since(self.next_deadline()?)).filter(|late| *late > LATE)
    }

    /// Removes and returns the next expired timer.
    pub(super) fn pop_expired(&mut self) -> Option<Timer<PeerId>> {
        if self.next_deadline()? > self.now() {
            return None;
        }
        self.timers.pop().map(|Reverse(expired)| expired.timer)
    }

    fn next_deadline(&self) -> Option<Time> {
        self.timers.peek().map(|Reverse(next)| next.at)
    }

    /// Whether it is time to check the deadlines. The next poll sets the time of the next check.
    pub(super) fn take_due_check(&mut self) -> bool {
        let due = self.check_at.is_some_and(|at| at <= self.now());
        if due {
            self.check_at = None;
        }
        due
    }

    /// Ready when a timer has expired or a check of the deadlines is due. `check_every` is its interval.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, check_every: Option<Duration>) -> Poll<()> {
        let now = self.now();
        self.check_at = check_every.map(|every| self.check_at.map_or(now + every, |at| at.min(now + every)));
        let Some(next) = self.next_deadline().into_iter().chain(self.check_at).min() else { return Poll::Pending };
        if next <= now {
            return Poll::Ready(());
        }
        if self.delay_until != Some(next) {
            self.delay.reset(next.since(now).min(LONGEST));
            self.delay_until = Some(next);
        }
        let polled = Pin::new(&mut self.delay).poll(cx);
        if polled.is_ready() {
            self.delay_until = None;
        }
        polled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_expire_in_order_and_not_before_their_time() {
        let mut clock = Clock::new(Instant::now());
        clock.arm(Duration::from_millis(30), Timer::RunUpkeep(3));
        clock.arm(Duration::from_millis(10), Timer::RunUpkeep(1));
        clock.arm(Duration::from_millis(10), Timer::RunUpkeep(2));
        assert_eq!(clock.pop_expired(), None);
        futures::executor::block_on(futures::future::poll_fn(|cx| clock.poll(cx, None)));
        let mut expired = vec![];
        while expired.len() < 3 {
            expired.extend(clock.pop_expired());
        }
        assert_eq!(expired, [Timer::RunUpkeep(1), Timer::RunUpkeep(2), Timer::RunUpkeep(3)]);
        assert!(clock.now() >= Time(30_000));
    }
}

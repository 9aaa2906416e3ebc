//! The timers of a connection.

use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures::FutureExt;

use crate::swarm::clock::{Clock, Sleep};

/// A timer for a moment that may change at each poll.
#[derive(Default)]
pub(super) struct Deadline(Option<(Instant, Sleep)>);

impl Deadline {
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, clock: &Clock, at: Option<Instant>) -> Poll<()> {
        if self.0.as_ref().map(|(at, _)| *at) != at {
            self.0 = at.map(|at| (at, clock.sleep_until(at)));
        }
        self.0.as_mut().map_or(Poll::Pending, |(_, timer)| timer.poll_unpin(cx))
    }
}

/// Measures for how long a condition has held.
#[derive(Default)]
pub(super) struct Stopwatch(Option<Instant>);

impl Stopwatch {
    /// Records whether the condition holds now. Returns when it will have held for `time`.
    pub(super) fn find_deadline(&mut self, holds: bool, now: Instant, time: Duration) -> Option<Instant> {
        self.0 = holds.then(|| self.0.unwrap_or(now));
        self.0?.checked_add(time)
    }
}

/// Finds out that a connection has had no stream between two checks.
#[derive(Default)]
pub(super) struct IdleTimer {
    check: Option<Sleep>,
    was_idle: bool,
}

impl IdleTimer {
    pub(super) fn record_stream(&mut self) {
        self.was_idle = false;
    }

    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        clock: &Clock,
        timeout: Duration,
        is_idle: impl Fn() -> bool,
    ) -> Poll<()> {
        loop {
            if let Some(check) = &mut self.check {
                ready!(check.poll_unpin(cx));
            }
            if std::mem::replace(&mut self.was_idle, is_idle()) && self.was_idle {
                return Poll::Ready(());
            }
            self.check = Some(clock.sleep(timeout));
        }
    }
}

//! The system's clock, with timers that let an idle node sleep.

#![expect(clippy::disallowed_methods, reason = "this is the system's clock")]

use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use neblo_behaviour::swarm::clock::{Clock, TimeSource, Timer};
use neblo_platform::timers::{self, Timers};

/// Starts the clock for a node in this runtime. Where the system lacks such timers, the usual ones serve.
pub(super) fn start_clock() -> Clock {
    Timers::start().map_or(Clock::system(), |timers| Clock::new(KernelClock(timers)))
}

#[derive(Debug)]
struct KernelClock(Timers);

impl TimeSource for KernelClock {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn system_time(&self) -> SystemTime {
        SystemTime::now()
    }

    fn start_timer(&self, after: Duration) -> Box<dyn Timer> {
        Box::new(KernelTimer(self.0.start_timer(Instant::now() + after)))
    }

    fn is_system(&self) -> bool {
        true
    }

    fn reports_sleep(&self) -> bool {
        true
    }
}

#[derive(Debug)]
struct KernelTimer(timers::Timer);

impl Timer for KernelTimer {
    fn reset(&mut self, after: Duration) {
        self.0.reset(Instant::now() + after);
    }

    fn poll_expired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.0.poll_expired(cx)
    }
}

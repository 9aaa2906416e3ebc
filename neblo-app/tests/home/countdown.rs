//! A time limit that several steps share. It polls rarely, because many circles run at once and each check starts processes.

use std::thread;
use std::time::{Duration, Instant};

use crate::harness::choose_deadline;

const POLL_EVERY: Duration = Duration::from_secs(1);

/// A running time limit. Outside a benchmark, it ends only if a step hangs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Countdown {
    pub(crate) began: Instant,
    pub(crate) deadline: Instant,
}

impl Countdown {
    pub(crate) fn start(limit: Duration) -> Self {
        let began = Instant::now();
        Self { began, deadline: choose_deadline(began + limit) }
    }

    /// Repeats `ask` until it returns a value, or the time is over.
    pub(crate) fn poll<T>(self, mut ask: impl FnMut() -> Option<T>) -> Option<T> {
        while Instant::now() < self.deadline {
            if let Some(answer) = ask() {
                return Some(answer);
            }
            thread::sleep(POLL_EVERY);
        }
        None
    }

    /// The same, but the test fails when the time is over.
    pub(crate) fn wait<T>(self, what: &str, ask: impl FnMut() -> Option<T>) -> T {
        self.poll(ask).unwrap_or_else(|| panic!("not within {:.0?}: {what}", self.deadline - self.began))
    }
}

//! Decides whether a firewall keeps others from dialling this host at its public IPv4 address.

use std::time::{Duration, Instant};

/// Failed tests in a row that prove a firewall. One node may be wrong, or lie.
const FAILURES: u32 = 2;
/// Interval between tests while there seems to be a firewall. A test takes up to 100 kB for each address.
const TEST_EVERY: Duration = Duration::from_secs(1800);

/// The firewall of this host. There is none until tests fail, so that the first node of a network works at once.
#[derive(Debug, Default)]
pub(super) struct Firewall {
    /// Whether another node has dialled this host. Then failures concern only some of its addresses.
    is_open: bool,
    failures: u32,
    next_test: Option<Instant>,
}

impl Firewall {
    /// Whether it drops incoming connections.
    pub(super) fn is_closed(&self) -> bool {
        self.failures >= FAILURES
    }

    pub(super) fn is_untested(&self) -> bool {
        !self.is_open && self.next_test.is_none()
    }

    /// Records whether another node could dial this host.
    pub(super) fn record_test(&mut self, succeeded: bool, now: Instant) {
        if succeeded {
            *self = Self { is_open: true, ..Self::default() };
        }
        if self.is_open {
            return;
        }
        self.failures = self.failures.saturating_add(1);
        self.next_test = Some(if self.is_closed() { now + TEST_EVERY } else { now });
    }

    /// Records a connection from the internet. The tests go on, because it may come from inside the firewall.
    pub(super) fn record_arrival(&mut self) {
        self.failures = 0;
    }

    pub(super) fn next_test(&self) -> Option<Instant> {
        self.next_test
    }

    /// Returns whether a test is due, and schedules the next one in case nobody answers.
    pub(super) fn take_due_test(&mut self, now: Instant) -> bool {
        let is_due = self.next_test.is_some_and(|next| now >= next);
        if is_due {
            self.next_test = Some(now + TEST_EVERY);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use neblo_behaviour::Clock;

    use super::*;

    #[test]
    fn two_failed_tests_prove_a_firewall_until_something_comes_through() {
        let (mut firewall, start) = (Firewall::default(), Clock::system().now());
        assert!(!firewall.is_closed() && !firewall.take_due_test(start));
        firewall.record_test(false, start);
        assert!(!firewall.is_closed() && firewall.take_due_test(start));
        // The second test is running.
        assert!(!firewall.take_due_test(start));
        firewall.record_test(false, start);
        assert!(firewall.is_closed() && !firewall.take_due_test(start));

        firewall.record_arrival();
        assert!(!firewall.is_closed());
        let later = start + TEST_EVERY;
        assert!(firewall.take_due_test(later));
        for _ in 0..FAILURES {
            firewall.record_test(false, later);
        }
        assert!(firewall.is_closed());

        // Nobody answers the next test.
        assert!(firewall.take_due_test(later + TEST_EVERY) && firewall.is_closed());
        assert!(firewall.take_due_test(later + 2 * TEST_EVERY));
        firewall.record_test(true, later + 2 * TEST_EVERY);
        assert!(!firewall.is_closed() && !firewall.take_due_test(later + 10 * TEST_EVERY));
    }

    #[test]
    fn a_host_with_one_dead_address_is_not_tested_again_and_again() {
        let (mut firewall, now) = (Firewall::default(), Clock::system().now());
        for succeeded in [false, true, false, false] {
            firewall.record_test(succeeded, now);
        }
        assert!(!firewall.is_closed() && !firewall.take_due_test(now));
    }
}

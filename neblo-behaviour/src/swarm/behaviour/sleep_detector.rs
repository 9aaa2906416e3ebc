//! Detects that the machine was suspended or the process stopped.
//!
//! The monotonic clock stands still while the machine sleeps, so timers cannot tell. By then other nodes have declared
//! this one dead and dropped its connections.

use std::time::{Duration, Instant, SystemTime};

use crate::swarm::clock::Clock;

/// Pause after which other nodes have declared this one dead. Tuned by hand: they do so within about ten seconds.
/// A clock jump in either direction counts as a sleep too. The node then reconnects, and learns the network's time from the new Hellos.
const ASLEEP: Duration = Duration::from_secs(20);
/// Interval at which a node with peers looks at the clocks. Tuned by hand: its user notices no such delay after opening a laptop.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Returns the interval between checks. If the clock reports a sleep, they only have to come well within [`ASLEEP`].
pub(super) fn choose_check_interval(clock: &Clock) -> Duration {
    if clock.reports_sleep() { ASLEEP / 2 } else { LOOK_EVERY }
}

/// Both clocks at the last check.
#[derive(Debug)]
pub(in crate::swarm) struct SleepDetector {
    awake: Instant,
    wall: SystemTime,
    /// Whether the next check comes within [its interval](choose_check_interval).
    is_watching: bool,
}

impl SleepDetector {
    /// Reads both clocks.
    pub(super) fn new(clock: &Clock) -> Self {
        Self { awake: clock.now(), wall: clock.system_time(), is_watching: false }
    }

    pub(super) fn set_watching(&mut self, is_watching: bool) {
        self.is_watching = is_watching;
    }

    /// Lets the next check find what a sleep leaves behind: only the wall clock has moved.
    #[cfg(test)]
    pub(in crate::swarm) fn pretend_sleep(&mut self, time: Duration) {
        self.wall -= time;
    }

    /// Returns the time since the last call if the node has not run meanwhile. A clock that was set back counts as the shortest sleep.
    pub(super) fn check(&mut self, clock: &Clock) -> Option<Duration> {
        self.check_at(clock.now(), clock.system_time())
    }

    fn check_at(&mut self, awake: Instant, wall: SystemTime) -> Option<Duration> {
        let is_set_back = self.wall.duration_since(wall).is_ok_and(|step| step >= ASLEEP);
        // A clock that was set back shows no passed time.
        let by_wall = wall.duration_since(self.wall).unwrap_or_default();
        let by_timers = awake.saturating_duration_since(self.awake);
        // A node without peers may have had nothing to do. Then only a difference between the clocks shows a sleep.
        let passed = if self.is_watching { by_wall.max(by_timers) } else { by_wall.saturating_sub(by_timers) };
        let passed = if is_set_back && self.is_watching { passed.max(ASLEEP) } else { passed };
        (self.awake, self.wall) = (awake, wall);
        (passed >= ASLEEP).then_some(passed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_noticed_by_either_clock_and_once() {
        let (second, hour) = (Duration::from_secs(1), Duration::from_secs(3600));
        let mut detector = SleepDetector::new(&Clock::system());
        detector.set_watching(true);
        let (awake, wall) = (detector.awake, detector.wall);
        assert_eq!(detector.check_at(awake + second, wall + second), None);
        // The machine slept, so timers stood still.
        assert_eq!(detector.check_at(awake + 2 * second, wall + hour), Some(hour - second));
        assert_eq!(detector.check_at(awake + 3 * second, wall + hour + second), None);
        // The clock was set back, then the process was stopped.
        assert_eq!(detector.check_at(awake + 4 * second, wall), Some(ASLEEP));
        assert_eq!(detector.check_at(awake + 4 * second + hour, wall), Some(hour));
    }

    #[test]
    fn a_node_with_nothing_to_do_has_not_slept() {
        let hour = Duration::from_secs(3600);
        let mut detector = SleepDetector::new(&Clock::system());
        let (awake, wall) = (detector.awake, detector.wall);
        assert_eq!(detector.check_at(awake + hour, wall + hour), None);
        assert_eq!(detector.check_at(awake + hour, wall + 2 * hour), Some(hour));
    }
}

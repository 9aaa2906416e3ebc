//! Measures how slow this node itself is, so that it does not blame its peers (design D14).
//!
//! A node whose timers come late has not read its peers' answers either. Peers on the same machine have not even written them. Lifeguard
//! (Dadgar, Phillips and Currey) calls this *local health*, and stretches the time-outs of SWIM by it.

use std::time::Duration;

use neblo_protocol::context::Time;

/// Timers of a healthy node come this late at most. It is a quarter of the shortest time-out of a probe.
const TOLERATED: Duration = Duration::from_millis(100);
/// Longest extension of one time-out. Three of them in a row still end within the 20 s after which a node counts as having slept.
const MAX_GRACE: Duration = Duration::from_secs(5);
/// The grace shrinks this many times slower than time passes. Load comes in bursts, so one punctual timer does not show its end.
const RECOVERY_FACTOR: u32 = 4;

/// The lateness of this node's timers.
#[derive(Debug, Default)]
pub(super) struct LocalHealth {
    /// The grace at the time `measured`.
    grace: Duration,
    measured: Time,
}

impl LocalHealth {
    /// Records that a timer has come this late.
    pub(super) fn record_lateness(&mut self, now: Time, late: Duration) {
        if late > TOLERATED {
            (self.grace, self.measured) = (late.min(MAX_GRACE).max(self.grace(now).unwrap_or_default()), now);
        }
    }

    /// Returns the time that peers get on top of a time-out. `None` on a healthy node.
    pub(super) fn grace(&self, now: Time) -> Option<Duration> {
        self.grace.checked_sub(now.since(self.measured) / RECOVERY_FACTOR).filter(|grace| *grace > TOLERATED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grace_follows_the_worst_lateness_is_bounded_and_fades() {
        let (mut health, second) = (LocalHealth::default(), Duration::from_secs(1));
        let at = |seconds| Time(0) + Duration::from_secs(seconds);
        health.record_lateness(at(1), TOLERATED);
        assert_eq!(health.grace(at(1)), None);
        health.record_lateness(at(10), 2 * second);
        health.record_lateness(at(10), second);
        assert_eq!([10, 14, 18].map(|now| health.grace(at(now))), [Some(2 * second), Some(second), None]);
        health.record_lateness(at(4_000), 3_600 * second);
        assert_eq!([4_000, 4_020].map(|now| health.grace(at(now))), [Some(MAX_GRACE), None]);
    }
}

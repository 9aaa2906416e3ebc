//! The node's clock, and the network's date. This computer's may be wrong by months.

use std::time::SystemTime;

use neblo_behaviour::Clock;
use neblo_behaviour::internal::HandleExt;

use super::Context;

impl Context {
    /// Returns the source of all time and timers.
    pub(crate) fn clock(&self) -> &Clock {
        self.data.clock()
    }

    /// Returns the seconds since 1970, by the network's clock.
    pub(in crate::node) fn now(&self) -> u64 {
        count_seconds(self.clock().system_time(), self.handle().clock_ahead())
    }

    /// Returns today in days since 1970, by the same clock.
    pub(in crate::node) fn today(&self) -> u32 {
        u32::try_from(self.now() / 86_400).unwrap_or(u32::MAX)
    }
}

/// Returns the seconds since 1970. The network's clock is `ahead` seconds ahead of this one.
fn count_seconds(now: SystemTime, ahead: i64) -> u64 {
    now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs().saturating_add_signed(ahead)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_wrong_clock_does_not_change_the_day() {
        let day = Duration::from_secs(86_400);
        let (right, late) = (SystemTime::UNIX_EPOCH + 20_000 * day, SystemTime::UNIX_EPOCH + 3 * day);
        assert_eq!([count_seconds(right, 0), count_seconds(late, 19_997 * 86_400)], [20_000 * 86_400; 2]);
        assert_eq!(count_seconds(right, i64::MIN), 0);
    }
}

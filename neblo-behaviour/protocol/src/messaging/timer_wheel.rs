//! Lets many deadlines share a timer.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::context::Time;

/// Deadlines in buckets. Each bucket has one timer. Removed entries leave nothing behind, so memory does not grow over time.
#[derive(Clone, Debug)]
pub(super) struct TimerWheel {
    /// Length of a bucket in microseconds.
    bucket: u64,
    /// Whether entries expire early rather than late.
    early: bool,
    due: BTreeSet<(u64, u64)>,
    armed: BTreeSet<u64>,
}

impl TimerWheel {
    /// Creates a timer wheel whose entries expire up to `bucket` late.
    pub(super) fn new(bucket: Duration) -> Self {
        let bucket = u64::try_from(bucket.as_micros()).unwrap_or(u64::MAX).max(1);
        Self { bucket, early: false, due: BTreeSet::new(), armed: BTreeSet::new() }
    }

    /// Creates a timer wheel whose entries expire up to `bucket` early.
    pub(super) fn early(bucket: Duration) -> Self {
        Self { early: true, ..Self::new(bucket) }
    }

    fn bucket_of(&self, until: Time) -> u64 {
        if self.early { until.0 / self.bucket } else { until.0.div_ceil(self.bucket) }
    }

    /// Adds an entry. Returns the delay and the bucket of a timer, if a new one is needed.
    pub(super) fn add(&mut self, now: Time, until: Time, entry: u64) -> Option<(Duration, u64)> {
        let bucket = self.bucket_of(until);
        self.due.insert((bucket, entry));
        let fresh = self.armed.insert(bucket);
        fresh.then(|| (Time(bucket.saturating_mul(self.bucket)).since(now), bucket))
    }

    /// Removes an entry.
    pub(super) fn remove(&mut self, until: Time, entry: u64) {
        self.due.remove(&(self.bucket_of(until), entry));
    }

    /// Removes and returns the entries that are due when the timer of `bucket` expires.
    pub(super) fn expire(&mut self, bucket: u64) -> Vec<u64> {
        self.armed.remove(&bucket);
        let later = self.due.split_off(&(bucket.saturating_add(1), 0));
        std::mem::replace(&mut self.due, later).into_iter().map(|(_, entry)| entry).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_has_one_timer_and_keeps_no_removed_entries() {
        let mut timer_wheel = TimerWheel::new(Duration::from_millis(10));
        let now = Time(1_000);
        assert_eq!(timer_wheel.add(now, Time(15_000), 1), Some((Duration::from_micros(19_000), 2)));
        assert_eq!(timer_wheel.add(now, Time(20_000), 2), None);
        assert_eq!(timer_wheel.add(now, Time(20_001), 3), Some((Duration::from_micros(29_000), 3)));
        timer_wheel.remove(Time(15_000), 1);
        assert_eq!(timer_wheel.add(now, Time(16_000), 4), None);
        assert_eq!(timer_wheel.expire(2), [2, 4]);
        assert_eq!(timer_wheel.expire(3), [3]);
        assert!(timer_wheel.due.is_empty() && timer_wheel.armed.is_empty());
    }
}

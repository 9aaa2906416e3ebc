//! Limits how many bytes a second this node relays.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::protocol::context::Time;
use crate::protocol::rate::{Bucket, Limit};

/// Stands for no limit.
const UNLIMITED: u64 = u64::MAX;
/// Fewest bytes that a stream takes at once, unless it wants fewer. Otherwise, a busy one would copy a few bytes at a time.
const LEAST_TAKEN: u64 = 16 * 1024;

/// A token bucket for all bytes that the node relays. It holds a quarter of a second's worth.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    /// The limit that the program has set.
    fixed: u64,
    /// The limit in force. The node's line may call for a lower one.
    rate: AtomicU64,
    bucket: Mutex<Bucket>,
}

fn limit_to(rate: u64) -> Limit {
    Limit { per_second: rate.max(1024), burst: (rate / 4).max(1024) }
}

impl RateLimiter {
    pub(super) fn new(fixed: Option<u64>) -> Self {
        let fixed = fixed.unwrap_or(UNLIMITED);
        let bucket = Mutex::new(Bucket::new(limit_to(fixed), Time::default()));
        Self { fixed, rate: AtomicU64::new(fixed), bucket }
    }

    /// Sets the limit that the line calls for.
    pub(crate) fn set_line_rate(&self, rate: Option<u64>) {
        self.rate.store(rate.unwrap_or(UNLIMITED).min(self.fixed), Ordering::Relaxed);
    }

    /// Returns the limit in force.
    pub(crate) fn rate(&self) -> Option<u64> {
        Some(self.rate.load(Ordering::Relaxed)).filter(|rate| *rate != UNLIMITED)
    }

    /// Takes tokens for at most `wanted` bytes. Returns 0 if the bucket is nearly empty. Then wait a little and try again.
    pub(crate) fn take(&self, wanted: usize, now: impl FnOnce() -> Time) -> usize {
        let Some(limit) = self.rate().map(limit_to) else { return wanted };
        let mut bucket = self.bucket.lock();
        let taken = bucket.take_some(now(), limit, wanted as u64);
        if taken < LEAST_TAKEN.min(wanted as u64).min(limit.burst / 4) {
            bucket.give_back(taken);
            return 0;
        }
        usize::try_from(taken).unwrap_or(0)
    }

    /// Returns unused tokens.
    pub(crate) fn give_back(&self, bytes: usize) {
        if self.rate().is_some() {
            self.bucket.lock().give_back(bytes as u64);
        }
    }
}

//! Limits how many bytes a second this node relays.
//!
//! Streams take turns. Each reserves one small portion, and waits behind those that were reserved before it. So a busy stream cannot
//! starve another one.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use neblo_protocol::context::Time;
use neblo_protocol::rate::{Bucket, Limit};
use parking_lot::Mutex;

/// Stands for no limit.
const UNLIMITED: u64 = u64::MAX;
/// Full portions in a second. A stream waits for one of each busy stream, so smaller portions mean less delay, but more timers.
const PORTIONS_PER_SECOND: u64 = 64;
/// Smallest full portion. Otherwise, a slow relay would mostly send headers.
const MIN_PORTION: u64 = 1024;

/// A token bucket for all bytes that the node relays. It holds a quarter of a second's worth.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    /// The limit that the program has set.
    fixed: u64,
    /// The limit in force. The node's line may call for a lower one.
    rate: AtomicU64,
    bucket: Mutex<Bucket>,
    /// Whether a stream has had to wait, since somebody last asked.
    has_delayed: AtomicBool,
}

fn limit_to(rate: u64) -> Limit {
    Limit { per_second: rate.max(1024), burst: (rate / 4).max(1024) }
}

impl RateLimiter {
    pub(super) fn new(fixed: Option<u64>) -> Self {
        let fixed = fixed.unwrap_or(UNLIMITED);
        let bucket = Mutex::new(Bucket::new(limit_to(fixed), Time::default()));
        Self { fixed, rate: AtomicU64::new(fixed), bucket, has_delayed: AtomicBool::new(false) }
    }

    /// Sets the limit that the line calls for.
    pub(crate) fn set_line_rate(&self, rate: Option<u64>) {
        self.rate.store(rate.unwrap_or(UNLIMITED).min(self.fixed), Ordering::Relaxed);
    }

    /// Returns whether the limit for the line has held a stream back since the last call.
    pub(crate) fn take_held_back(&self) -> bool {
        self.has_delayed.swap(false, Ordering::Relaxed) && self.rate.load(Ordering::Relaxed) < self.fixed
    }

    /// Returns the limit in force.
    pub(crate) fn rate(&self) -> Option<u64> {
        Some(self.rate.load(Ordering::Relaxed)).filter(|rate| *rate != UNLIMITED)
    }

    /// Returns how many of the `wanted` bytes a stream may reserve at once.
    pub(crate) fn choose_portion(&self, wanted: usize) -> usize {
        let portion = (self.rate.load(Ordering::Relaxed) / PORTIONS_PER_SECOND).max(MIN_PORTION);
        usize::try_from(portion).map_or(wanted, |portion| portion.min(wanted))
    }

    /// Reserves tokens for these bytes. Returns how long they must wait, if they must.
    pub(crate) fn reserve(&self, bytes: usize, now: impl FnOnce() -> Time) -> Option<Duration> {
        let limit = limit_to(self.rate()?);
        let wait = self.bucket.lock().borrow(now(), limit, bytes as u64);
        if wait.is_zero() {
            return None;
        }
        self.has_delayed.store(true, Ordering::Relaxed);
        Some(wait)
    }

    /// Returns the tokens of bytes that will never pass.
    pub(crate) fn give_back(&self, bytes: usize) {
        self.bucket.lock().give_back(bytes as u64);
    }
}

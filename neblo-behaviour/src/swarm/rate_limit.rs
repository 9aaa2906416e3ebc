//! Limits how many bytes a second this node relays.

use std::time::Instant;

use parking_lot::Mutex;

use super::timeout::time_since;
use crate::protocol::context::Time;
use crate::protocol::rate::{Bucket, Limit};

/// A token bucket for all bytes that the node relays. It holds a quarter of a second's worth.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    limit: Limit,
    bucket: Mutex<Bucket>,
    start: Instant,
}

impl RateLimiter {
    pub(super) fn new(rate: u64) -> Self {
        let limit = Limit { per_second: rate.max(1024), burst: (rate / 4).max(1024) };
        Self { limit, bucket: Mutex::new(Bucket::new(limit, Time::default())), start: Instant::now() }
    }

    /// Takes tokens for at most `wanted` bytes. Returns 0 if the bucket is empty. Then wait a little and try again.
    pub(crate) fn take(&self, wanted: usize) -> usize {
        let taken = self.bucket.lock().take_some(time_since(self.start), self.limit, wanted as u64);
        usize::try_from(taken).unwrap_or(0)
    }

    /// Returns unused tokens.
    pub(crate) fn give_back(&self, bytes: usize) {
        self.bucket.lock().give_back(bytes as u64);
    }
}

//! A rate limit shared by all transfers in one direction.

use std::sync::Arc;
use std::time::{Duration, Instant};

use neblo_behaviour::Clock;
use neblo_behaviour::protocol::context::Time;
use neblo_behaviour::protocol::rate::{Bucket, Limit};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// Lowest rate. Below it every window would time out.
const MIN_RATE: u64 = 4 * 1024;

/// A token bucket. Clones share the bucket.
#[derive(Debug, Clone)]
pub(crate) struct RateLimiter {
    state: Arc<Mutex<State>>,
    clock: Clock,
    start: Instant,
}

#[derive(Debug)]
struct State {
    /// Bytes a second.
    rate: Option<u64>,
    bucket: Bucket,
    /// Cancelled and replaced when the rate changes.
    changed: CancellationToken,
}

/// Allows a quarter of a second's bytes at once after a pause.
fn limit_to(rate: u64) -> Limit {
    Limit { per_second: rate, burst: rate / 4 }
}

impl RateLimiter {
    /// Limits to `rate` bytes a second, at least 4 KiB. `None` means no limit.
    pub(crate) fn new(rate: Option<u64>) -> Self {
        Self::with_clock(rate, Clock::system())
    }

    /// Does the same on this clock. The transfers that it limits take their time from it too.
    pub(crate) fn with_clock(rate: Option<u64>, clock: Clock) -> Self {
        let state =
            State { rate: None, bucket: Bucket::new(limit_to(0), Time::default()), changed: CancellationToken::new() };
        let limiter = Self { state: Arc::new(Mutex::new(state)), start: clock.now(), clock };
        limiter.set_rate(rate);
        limiter
    }

    /// Creates a limiter without a limit.
    pub(crate) fn unlimited() -> Self {
        Self::new(None)
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    /// The limit in bytes a second.
    pub(crate) fn rate(&self) -> Option<u64> {
        self.state.lock().rate
    }

    /// Changes the limit for all clones. It also applies to the calls that wait.
    pub(crate) fn set_rate(&self, rate: Option<u64>) {
        // The time so far counts at the old rate.
        self.reserve(0, self.clock.now());
        let mut state = self.state.lock();
        state.rate = rate.map(|rate| rate.max(MIN_RATE));
        if rate.is_none() {
            state.bucket = Bucket::new(limit_to(0), Time::default());
        }
        std::mem::take(&mut state.changed).cancel();
    }

    /// Waits until `bytes` more may pass.
    pub(crate) async fn acquire(&self, bytes: u64) {
        let (mut rate, mut changed) = self.watch_rate();
        let mut wait = self.reserve(bytes, self.clock.now());
        while let Some(old) = rate.filter(|_| !wait.is_zero()) {
            let began = self.clock.now();
            if self.clock.timeout(wait, changed.cancelled()).await.is_err() {
                return;
            }
            (rate, changed) = self.watch_rate();
            let left = wait.saturating_sub(self.clock.elapsed(began)).as_secs_f64();
            wait = Duration::try_from_secs_f64(left * old as f64 / rate.unwrap_or(old) as f64).unwrap_or(Duration::MAX);
        }
    }

    fn watch_rate(&self) -> (Option<u64>, CancellationToken) {
        let state = self.state.lock();
        (state.rate, state.changed.clone())
    }

    /// Gives back `bytes` that were taken but did not pass.
    pub(super) fn give_back(&self, bytes: u64) {
        self.state.lock().bucket.give_back(bytes);
    }

    /// Takes `bytes` at time `now`. Returns how long to wait.
    fn reserve(&self, bytes: u64, now: Instant) -> Duration {
        let State { rate, bucket, .. } = &mut *self.state.lock();
        let now = Time::default() + now.saturating_duration_since(self.start);
        rate.map_or(Duration::ZERO, |rate| bucket.borrow(now, limit_to(rate), bytes))
    }
}

#[cfg(test)]
mod unit_tests {
    use super::*;

    #[test]
    fn the_rate_holds_over_time_whatever_the_portions() {
        let limiter = RateLimiter::new(Some(100_000));
        let start = limiter.start;
        let mut now = start + Duration::from_secs(60);
        let begun = now;
        for portion in [1, 50_000, 7, 100_000, 64_000, 85_992].iter().cycle().take(60) {
            now += limiter.reserve(*portion, now);
        }
        // 3,000,000 bytes at 100,000 a second, minus the burst after the pause.
        let took = now - begun;
        assert!(took >= Duration::from_millis(29_749), "{took:?}");
        assert!(took <= Duration::from_millis(30_001), "{took:?}");
    }

    #[test]
    fn a_new_limit_applies_to_a_wait_that_has_begun() {
        for (new, seconds) in [(None, 1.0), (Some(900_000), 2.0), (Some(50_000), 19.0)] {
            neblo_testing::run(async |net| {
                let limiter = RateLimiter::with_clock(Some(100_000), net.clock().clone());
                let changing = async {
                    net.advance(Duration::from_secs(1)).await;
                    limiter.set_rate(new);
                };
                tokio::join!(limiter.acquire(1_000_000), changing);
                assert!((net.elapsed().as_secs_f64() - seconds).abs() < 0.01, "{:?}", net.elapsed());
            });
        }
    }

    #[test]
    fn bytes_that_did_not_pass_are_free() {
        let limiter = RateLimiter::new(Some(1_000_000));
        let now = limiter.start + Duration::from_secs(60);
        limiter.reserve(3_000_000, now);
        limiter.give_back(2_000_000);
        assert_eq!(limiter.reserve(0, now), Duration::from_millis(750));
    }

    #[test]
    fn a_pause_earns_no_more_than_the_burst() {
        let limiter = RateLimiter::new(Some(1_000_000));
        let later = limiter.start + Duration::from_secs(3600);
        assert_eq!(limiter.reserve(250_000, later), Duration::ZERO);
        assert_eq!(limiter.reserve(100_000, later), Duration::from_millis(100));
    }

    #[test]
    fn clones_share_the_bucket_and_no_limit_never_waits() {
        let limiter = RateLimiter::new(Some(1_000_000));
        let now = limiter.start + Duration::from_secs(1);
        limiter.clone().reserve(1_000_000, now);
        assert!(limiter.reserve(1, now) >= Duration::from_millis(700));
        assert_eq!(RateLimiter::unlimited().reserve(u64::MAX, now), Duration::ZERO);
        assert_eq!(RateLimiter::new(Some(0)).rate(), Some(MIN_RATE));
        limiter.clone().set_rate(None);
        assert_eq!(limiter.reserve(u64::MAX, now), Duration::ZERO);
    }
}

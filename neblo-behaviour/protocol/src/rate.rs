//! Token buckets: limit how much may pass in a second, to all or to each peer.

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::Time;

/// Most buckets kept. Beyond that, full ones are removed, because they carry no information.
const MAX_BUCKETS: usize = 1_024;
/// Parts of a token, so that a microsecond earns at least one.
const PARTS: i128 = 1_000_000;

/// Tokens that may be used.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    /// New tokens in each second.
    pub per_second: u64,
    /// Most tokens in a bucket.
    pub burst: u64,
}

impl Limit {
    /// Allows a burst of one second's worth.
    pub(crate) fn per_second(per_second: u64) -> Self {
        Self { per_second, burst: per_second }
    }

    fn depth(self) -> i128 {
        i128::from(self.burst) * PARTS
    }
}

/// A token bucket. Callers pass the limit each time, so it may change.
#[derive(Clone, Debug)]
pub struct Bucket {
    /// Remaining tokens, in parts. It is negative while the bucket owes some.
    level: i128,
    filled: Time,
}

impl Bucket {
    /// Creates a full bucket.
    pub fn new(limit: Limit, now: Time) -> Self {
        Self { level: limit.depth(), filled: now }
    }

    /// Returns the tokens at this time, in parts.
    fn level(&self, now: Time, limit: Limit) -> i128 {
        let passed = i128::from(now.0.saturating_sub(self.filled.0));
        self.level.saturating_add(passed.saturating_mul(limit.per_second.into())).min(limit.depth())
    }

    fn refill(&mut self, now: Time, limit: Limit) {
        (self.level, self.filled) = (self.level(now, limit), now);
    }

    /// Takes `cost` tokens. Returns false if there are too few.
    pub fn take(&mut self, now: Time, limit: Limit, cost: u64) -> bool {
        self.refill(now, limit);
        let cost = i128::from(cost) * PARTS;
        // A full bucket always allows one message, even if it costs more than the burst.
        let fits = self.level >= cost || self.level == limit.depth();
        if fits {
            self.level = (self.level - cost).max(0);
        }
        fits
    }

    /// Takes up to `wanted` tokens. Returns how many.
    pub fn take_some(&mut self, now: Time, limit: Limit, wanted: u64) -> u64 {
        self.refill(now, limit);
        let taken = u64::try_from(self.level / PARTS).unwrap_or(0).min(wanted);
        self.level -= i128::from(taken) * PARTS;
        taken
    }

    /// Takes `cost` tokens, even if there are too few. Returns the time until the bucket owes nothing.
    pub fn borrow(&mut self, now: Time, limit: Limit, cost: u64) -> Duration {
        self.refill(now, limit);
        self.level -= i128::from(cost) * PARTS;
        let wait = u128::try_from(-self.level).unwrap_or(0).div_ceil(limit.per_second.max(1).into());
        Duration::from_micros(u64::try_from(wait).unwrap_or(u64::MAX))
    }

    /// Returns tokens that were not used.
    pub fn give_back(&mut self, tokens: u64) {
        self.level += i128::from(tokens) * PARTS;
    }
}

/// A token bucket for each key.
#[derive(Clone, Debug)]
pub(crate) struct Rates<K> {
    limit: Limit,
    buckets: BTreeMap<K, Bucket>,
}

impl<K: Ord + Copy> Rates<K> {
    pub(crate) fn new(limit: Limit) -> Self {
        Self { limit, buckets: BTreeMap::new() }
    }

    /// Returns whether `from` has a token, and takes none.
    pub(crate) fn has_one(&self, now: Time, from: K) -> bool {
        self.buckets.get(&from).is_none_or(|bucket| bucket.level(now, self.limit) >= PARTS)
    }

    /// Returns tokens to the bucket of `from`.
    pub(crate) fn give_back(&mut self, from: K, tokens: u64) {
        if let Some(bucket) = self.buckets.get_mut(&from) {
            bucket.give_back(tokens);
        }
    }

    /// Takes `cost` tokens for `from`. Returns false if there are too few.
    pub(crate) fn take(&mut self, now: Time, from: K, cost: u64) -> bool {
        let limit = self.limit;
        if self.buckets.len() >= MAX_BUCKETS && !self.buckets.contains_key(&from) {
            self.buckets.retain(|_, bucket| bucket.level(now, limit) < limit.depth());
        }
        self.buckets.entry(from).or_insert_with(|| Bucket::new(limit, now)).take(now, limit, cost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_neighbour_may_use_one_second_in_advance() {
        let mut rates = Rates::new(Limit::per_second(10 * 600));
        let mut taken = 0;
        for ms in 0..2_000u64 {
            taken += u32::from(rates.take(Time(ms * 1_000), 1u32, 600));
            if ms == 0 {
                assert!(rates.take(Time(0), 2, 600), "another has its own");
            }
        }
        assert_eq!(taken, 10 + 19);
        assert!(rates.take(Time(4_000_000), 1, 60_000), "a full bucket lets one pass, however long");
        assert!(!rates.take(Time(4_000_000), 1, 512));
    }

    #[test]
    fn has_one_takes_no_token() {
        let mut rates = Rates::new(Limit { per_second: 1, burst: 2 });
        for _ in 0..2 {
            assert!(rates.has_one(Time(0), 1u32) && rates.has_one(Time(0), 1));
            assert!(rates.take(Time(0), 1, 1));
        }
        assert!(!rates.has_one(Time(999_999), 1));
        assert!(rates.has_one(Time(1_000_000), 1) && rates.has_one(Time(0), 2));
    }
}

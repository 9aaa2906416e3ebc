//! Derives the latency between two peers from a hash of both. It never changes, and is the same in both directions.

use std::time::Duration;

/// Returns the one-way latency of a pair: at least `shortest`, and less than `span` more. Both are in microseconds.
pub fn between(a: u32, b: u32, (shortest, span): (u64, u64)) -> Duration {
    let mut hash = (u64::from(a.min(b)) << 32 | u64::from(a.max(b))).wrapping_add(0x9e37_79b9_7f4a_7c15);
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    Duration::from_micros(shortest + (hash ^ (hash >> 31)) % span.max(1))
}

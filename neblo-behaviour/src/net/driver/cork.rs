//! Lets small frames share a record when they come in quick succession. Each record takes at least 1 KiB of every relay's line.

use std::time::{Duration, Instant};

/// Records that are not full: so many may leave at once, and so many in each round trip. A further frame waits for a 16th of that at most.
const PARTIAL_RECORDS: u32 = 16;
/// The round trip until one is measured.
const ASSUMED_RTT: Duration = Duration::from_millis(100);

/// A token bucket for partial records.
#[derive(Debug, Default)]
pub(super) struct Cork {
    /// When the bucket is full again.
    refilled: Option<Instant>,
}

impl Cork {
    /// Takes a token, or returns when there is one.
    pub(super) fn reserve(&mut self, now: Instant, rtt: Option<Duration>) -> Option<Instant> {
        let (rtt, refilled) = (rtt.unwrap_or(ASSUMED_RTT), self.refilled.map_or(now, |at| at.max(now)));
        if refilled > now + rtt {
            return Some(refilled - rtt);
        }
        self.refilled = Some(refilled + rtt / PARTIAL_RECORDS);
        None
    }
}

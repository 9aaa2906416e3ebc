//! Lets a program's calls wait their turn, so that many at once do not crowd each other out.

use std::pin::pin;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::swarm::Clock;

/// Bytes that the calls of a store have under way, with all copies. A neighbour forwards 4 MiB at once.
const BYTES: u32 = 3 << 20;
/// The least that a call counts. An owner's queue has 64 places.
const MIN_COST: u32 = BYTES / 64;
/// What a read counts, whose answers have an unknown size. Those of all reads then fit into a neighbour's queue of 8 MiB.
pub(super) const READ_COST: usize = BYTES as usize / 32;

pub(super) struct Budget {
    bytes: Semaphore,
    clock: Clock,
    last_success: Mutex<Instant>,
}

impl Budget {
    pub(super) fn new(clock: Clock) -> Self {
        Self { bytes: Semaphore::new(BYTES as usize), last_success: Mutex::new(clock.now()), clock }
    }

    /// Waits for so many bytes, in the order of the calls. Returns `None` once no call has succeeded for `patience`.
    pub(super) async fn take(&self, cost: usize, patience: Duration) -> Option<SemaphorePermit<'_>> {
        let cost = u32::try_from(cost).unwrap_or(BYTES).clamp(MIN_COST, BYTES);
        let (mut taking, mut time_left) = (pin!(self.bytes.acquire_many(cost)), patience);
        while !time_left.is_zero() {
            if let Ok(permit) = self.clock.timeout(time_left, &mut taking).await {
                return permit.ok();
            }
            time_left = patience.saturating_sub(self.clock.elapsed(*self.last_success.lock()));
        }
        None
    }

    pub(super) fn note_success(&self) {
        *self.last_success.lock() = self.clock.now();
    }
}

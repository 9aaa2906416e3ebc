//! Limits the work that runs side by side, and lets many calls move in step.

use std::time::{Duration, Instant};

use neblo_behaviour::Clock;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::{deposits::MAX_DEPOSITS, reading::count_threads};

/// Most calls of one kind under way. Further ones wait. Each may hold a thread while the database syncs.
const MAX_CALLS: usize = 128;
/// From this number on, the calls under way wait for each other.
const MANY_CALLS: usize = 16;
/// Longest such wait. About a dozen small files are read in this time.
const GATHER_FOR: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Permits {
    pub(super) publishing: Calls,
    pub(super) unpublishing: Calls,
    /// For reading single small files. Together, they take no more memory than those of one folder.
    pub(super) reading: Semaphore,
    pub(super) depositing: Semaphore,
}

impl Default for Permits {
    fn default() -> Self {
        Self {
            publishing: Calls::new(),
            unpublishing: Calls::new(),
            reading: Semaphore::new(count_threads()),
            depositing: Semaphore::new(MAX_DEPOSITS),
        }
    }
}

/// The calls of one kind.
#[derive(Debug)]
pub(super) struct Calls {
    permits: Semaphore,
    /// When the waiting ones go on.
    gathered_at: Mutex<Option<Instant>>,
}

impl Calls {
    fn new() -> Self {
        Self { permits: Semaphore::new(MAX_CALLS), gathered_at: Mutex::default() }
    }

    /// Waits for room. The call counts until its permit is dropped.
    pub(super) async fn begin(&self) -> Option<SemaphorePermit<'_>> {
        self.permits.acquire().await.ok()
    }

    /// Waits a moment if many calls are under way, so that they go on together. They then share syncs, and packets to the leader.
    pub(super) async fn gather(&self, clock: &Clock) {
        if MAX_CALLS.saturating_sub(self.permits.available_permits()) >= MANY_CALLS {
            clock.sleep_until(self.choose_time(clock.now())).await;
        }
    }

    fn choose_time(&self, now: Instant) -> Instant {
        let mut gathered_at = self.gathered_at.lock();
        gathered_at.take_if(|time| *time <= now);
        *gathered_at.get_or_insert(now + GATHER_FOR)
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    #[test]
    fn many_calls_go_on_together_and_few_do_not_wait() {
        neblo_testing::run(async |net| {
            let calls = Calls::new();
            let run = async |delay: u64| {
                let (_permit, began) = (calls.begin().await, net.elapsed());
                net.clock().sleep(Duration::from_millis(delay)).await;
                calls.gather(net.clock()).await;
                net.elapsed() - began
            };
            assert!(join_all([run(0), run(5)]).await.iter().all(|time| *time < GATHER_FOR));
            let times = join_all((0..MANY_CALLS as u64).map(|number| run(1 + number / 2))).await;
            assert!(times.iter().all(|time| *time == times[0] && *time >= GATHER_FOR), "{times:?}");
        });
    }
}

//! Limits the work that runs side by side, and lets many calls move in step.

use std::time::{Duration, Instant};

use neblo_behaviour::Clock;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use super::{deposits::MAX_DEPOSITS, reading::count_threads};

/// Most calls of one kind under way. Further ones wait. Each may hold a thread while the database syncs.
const MAX_CALLS: usize = 128;
/// From this number on, the calls under way wait for each other.
const MANY_CALLS: usize = 16;
/// They go on in so many groups. While one waits at each step, the others keep the processor and the network busy.
const GROUPS: usize = 4;
/// Longest wait for a full group. That many small files are read in this time.
const GATHER_FOR: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct Permits {
    pub(super) publishing: Calls,
    pub(super) unpublishing: Calls,
    /// For reading small sources. Together, they take no more memory than those of one folder.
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

/// The step that calls take together.
#[derive(Clone, Copy, Debug)]
pub(super) enum SharedStep {
    /// They share a sync.
    Saving,
    /// Their requests share packets. Each stays a request of its own, on the path that it would take anyway.
    Announcing,
}

/// The calls that wait for each other.
#[derive(Clone, Debug)]
struct Group {
    size: usize,
    deadline: Instant,
    is_full: CancellationToken,
}

/// The calls of one kind.
#[derive(Debug)]
pub(super) struct Calls {
    permits: Semaphore,
    /// One for each [`SharedStep`].
    groups: [Mutex<Option<Group>>; 2],
}

impl Calls {
    fn new() -> Self {
        Self { permits: Semaphore::new(MAX_CALLS), groups: Default::default() }
    }

    /// Waits for room. The call counts until its permit is dropped.
    pub(super) async fn begin(&self) -> Option<SemaphorePermit<'_>> {
        self.permits.acquire().await.ok()
    }

    /// Waits a moment if many calls are under way, so that they take a step together.
    pub(super) async fn gather(&self, step: SharedStep, clock: &Clock) {
        let under_way = MAX_CALLS.saturating_sub(self.permits.available_permits());
        if under_way >= MANY_CALLS {
            let group = self.join_group(step, under_way / GROUPS, clock.now());
            let _is_late = clock.timeout_at(group.deadline, group.is_full.cancelled()).await;
        }
    }

    fn join_group(&self, step: SharedStep, full_size: usize, now: Instant) -> Group {
        let mut open = self.groups[step as usize].lock();
        open.take_if(|group| group.deadline <= now || group.is_full.is_cancelled());
        let begin = || Group { size: 0, deadline: now + GATHER_FOR, is_full: CancellationToken::new() };
        let group = open.get_or_insert_with(begin);
        group.size += 1;
        if group.size >= full_size {
            group.is_full.cancel();
        }
        group.clone()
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
                let began = net.elapsed();
                net.clock().sleep(Duration::from_millis(delay)).await;
                calls.gather(SharedStep::Saving, net.clock()).await;
                (net.elapsed() - began).as_millis()
            };
            let _few = join_all((1..MANY_CALLS).map(|_| calls.begin())).await;
            assert_eq!(join_all([0, 5].map(run)).await, [0, 5]);
            let _one_more = calls.begin().await;
            let late = 10 + GATHER_FOR.as_millis();
            assert_eq!(join_all([1, 2, 3, 8, 10, 20].map(run)).await, [8, 8, 8, 8, late, late]);
        });
    }
}

//! Limits the work that runs side by side, and lets many calls move in step.

use std::time::Duration;

use neblo_behaviour::Clock;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

use super::{deposits::MAX_DEPOSITS, reading::count_threads};
use crate::problem::NodeProblem;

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

/// The work of the calls that wait for each other.
#[derive(Default)]
struct Group(Mutex<Vec<Box<dyn FnOnce() + Send>>>);

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").finish_non_exhaustive()
    }
}

impl Group {
    /// Returns how many wait now.
    fn join(&self, work: impl FnOnce() + Send + 'static) -> usize {
        let mut waiting = self.0.lock();
        waiting.push(Box::new(work));
        waiting.len()
    }

    fn run(&self) {
        let waiting = std::mem::take(&mut *self.0.lock());
        waiting.into_iter().for_each(|work| work());
    }
}

/// The calls of one kind.
#[derive(Debug)]
pub(super) struct Calls {
    permits: Semaphore,
    /// One for each [`SharedStep`].
    groups: [Group; 2],
}

impl Calls {
    fn new() -> Self {
        Self { permits: Semaphore::new(MAX_CALLS), groups: Default::default() }
    }

    /// Waits for room. The call counts until its permit is dropped.
    pub(super) async fn begin(&self) -> Option<SemaphorePermit<'_>> {
        self.permits.acquire().await.ok()
    }

    /// Runs `work`, which must not block. If many calls are under way, it waits a moment, so that they take a step together.
    ///
    /// One task runs the work of a whole group. Otherwise, the swarm would run between any two, and send each request by itself.
    pub(super) async fn run_together<T: Send + 'static>(
        &self,
        step: SharedStep,
        clock: &Clock,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, NodeProblem> {
        let under_way = MAX_CALLS.saturating_sub(self.permits.available_permits());
        if under_way < MANY_CALLS {
            return Ok(work());
        }
        let (group, (sender, mut result)) = (&self.groups[step as usize], oneshot::channel());
        let size = group.join(move || {
            if !sender.is_closed() {
                let _has_gone = sender.send(work());
            }
        });
        if size >= under_way / GROUPS {
            group.run();
        }
        let result = match clock.timeout(GATHER_FOR, &mut result).await {
            Ok(result) => result,
            Err(_) => {
                group.run();
                result.await
            }
        };
        result.map_err(|_| NodeProblem::failed("a task stopped"))
    }

    /// Waits a moment if many calls are under way, so that they share a sync.
    pub(super) async fn gather(&self, clock: &Clock) -> Result<(), NodeProblem> {
        self.run_together(SharedStep::Saving, clock, || ()).await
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
                calls.gather(net.clock()).await.unwrap();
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

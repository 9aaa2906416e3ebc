//! Runs one async range handler, and calls it again after a failure (design D4).
//!
//! A migration always names all addresses that the node does not own. So one successful pass makes up for all earlier failures, and it
//! also moves data from an earlier run.

use std::error::Error;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::channel::oneshot;
use futures::future::{self, Either};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use neblo_protocol::address::{AddrRange, OverlayAddr};
use neblo_protocol::backoff::Backoff;
use neblo_protocol::interface::{Cause, MAX_COPIES, Migration, RangeWork, Regeneration, Role, originals};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::jobs::PendingRange;
use super::range_tasks::{MAX_JOBS, Position, RangeJob, RangeTask, TaskKind};
use super::running_migration::RunningMigration;
use crate::swarm::counters::count;
use crate::swarm::shared::Shared;

/// Pauses before a handler is called again.
const RETRY: Backoff = Backoff { first: Duration::from_secs(1), longest: Duration::from_secs(30) };
/// Failed attempts after which other nodes wait for this work no more. A migration is still repeated.
const AWAITED_ATTEMPTS: u32 = 5;
/// Wait for a migration after the range has changed. The new owner usually accepts sooner, which starts the migration.
const MIGRATE_AFTER_CHANGE: Duration = Duration::from_secs(2);
/// Regenerations that one handler runs at once.
pub(super) const MAX_REGENERATIONS: usize = 8;
/// Time for a handler to find that it has no data left, after the node has left.
pub(crate) const LEFTOVER_CHECK_WITHIN: Duration = Duration::from_secs(3);

/// The reason why the handler of [`Handle::handle_ranges`](crate::swarm::Handle::handle_ranges) is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RangeChange {
    /// The node's own range has changed. The first call is of this kind. Further calls wait for it, so return quickly.
    #[non_exhaustive]
    Owned {
        /// The places on the ring that it owns. `None` before it joins, for a client, and once it has given them away.
        range: Option<AddrRange>,
        /// Whether an old owner is still sending data into that range.
        is_receiving: bool,
    },
    /// Send all your data in this range to its owners. At each address in it, another node owns that copy.
    Migration(Migration),
    /// An owner has died. Send it your copies of its data.
    Regeneration(Regeneration),
}

/// A reason to migrate.
enum Trigger {
    At(Instant),
    /// A new owner waits for the data.
    Work(Arc<PendingRange>),
    /// The node has left.
    Check(oneshot::Sender<Result<(), Cause>>),
}

#[derive(Default)]
struct Progress {
    position: Position,
    /// The highest epoch so far.
    epoch: u64,
    /// The cause, if the last migration has failed.
    failure: Option<Cause>,
}

/// The receiving end of a [`RangeTask`]. Dropping it removes the handler.
pub(crate) struct RangeRunner {
    jobs: mpsc::Receiver<RangeJob>,
    shared: Arc<Shared>,
}

impl Drop for RangeRunner {
    fn drop(&mut self) {
        self.jobs.close();
        self.shared.note(|notes| notes.has_range_task_ended = true);
    }
}

impl RangeRunner {
    pub(crate) fn new(shared: Arc<Shared>, kind: TaskKind) -> (Self, RangeTask) {
        let (sender, jobs) = mpsc::channel(MAX_JOBS);
        (Self { jobs, shared }, RangeTask { kind, jobs: sender, sent_position: None })
    }

    /// Runs the handler until the node ends.
    pub(crate) async fn run<E: Into<Box<dyn Error + Send + Sync>>>(
        mut self,
        handler: impl AsyncFn(RangeChange) -> Result<(), E>,
    ) {
        let calls = Calls { handler, shared: self.shared.clone(), progress: Mutex::default() };
        let (triggers, trigger_queue) = mpsc::channel(MAX_JOBS);
        let (regenerations, regeneration_queue) = mpsc::channel(MAX_JOBS);
        let dispatching = calls.dispatch(&mut self.jobs, triggers, regenerations);
        let working = future::join(calls.keep_migrating(trigger_queue), calls.keep_regenerating(regeneration_queue));
        future::select(pin!(dispatching), pin!(working)).await;
    }
}

struct Calls<F> {
    handler: F,
    shared: Arc<Shared>,
    progress: Mutex<Progress>,
}

impl<F: AsyncFn(RangeChange) -> Result<(), E>, E: Into<Box<dyn Error + Send + Sync>>> Calls<F> {
    async fn call(&self, change: RangeChange) -> Result<(), Cause> {
        let calling = async { (self.handler)(change).await.map_err(Cause::new) };
        let result = AssertUnwindSafe(calling).catch_unwind().await.unwrap_or_else(|_| {
            count(&self.shared.counters.handler_panics);
            Err(Cause::new("the handler has panicked"))
        });
        result.inspect_err(|cause| tracing::debug!(%cause, "a range handler has failed"))
    }

    /// Reads the jobs in their order, so that the handler knows the new range before it migrates.
    async fn dispatch(
        &self,
        jobs: &mut mpsc::Receiver<RangeJob>,
        triggers: mpsc::Sender<Trigger>,
        regenerations: mpsc::Sender<(Regeneration, Arc<PendingRange>)>,
    ) {
        // A full queue of triggers causes a migration anyway. The node hands out less work than either queue holds.
        while let Some(job) = jobs.recv().await {
            match job {
                RangeJob::Position(position) => {
                    if let Some(delay) = self.on_position(position).await {
                        let _full = triggers.try_send(Trigger::At(self.shared.clock.now() + delay));
                    }
                }
                RangeJob::Work(RangeWork::Migration(migration), pending) => {
                    self.raise_epoch(migration.epoch);
                    let _full = triggers.try_send(Trigger::Work(pending));
                }
                RangeJob::Work(RangeWork::Regeneration(regeneration), pending) => {
                    let _full = regenerations.try_send((regeneration, pending));
                }
                RangeJob::CheckLeftovers(reply) => {
                    let _gone = reply.send(self.check_leftovers(&triggers).await);
                }
            }
        }
    }

    fn raise_epoch(&self, epoch: u64) {
        let mut progress = self.progress.lock();
        progress.epoch = progress.epoch.max(epoch);
    }

    /// Tells the handler of the new position. Returns after which time to migrate, if at all.
    async fn on_position(&self, position: Position) -> Option<Duration> {
        let Position { is_joined, range, epoch, is_receiving } = position;
        let _nothing_to_repeat = self.call(RangeChange::Owned { range, is_receiving }).await;
        self.raise_epoch(epoch);
        let former = std::mem::replace(&mut self.progress.lock().position, position);
        let address = |position: Position| position.range.map(|range| range.to);
        if !is_joined || former.is_joined && former.range == range {
            None
        } else if former.is_joined && address(former) == address(position) {
            Some(MIGRATE_AFTER_CHANGE)
        } else {
            Some(Duration::ZERO)
        }
    }

    /// Migrates once more. Nothing can be sent any more, so that succeeds only without data.
    async fn check_leftovers(&self, triggers: &mpsc::Sender<Trigger>) -> Result<(), Cause> {
        let (reply, answer) = oneshot::channel();
        let earlier_failure = self.progress.lock().failure.clone();
        let _full = triggers.try_send(Trigger::Check(reply));
        match self.shared.clock.timeout(LEFTOVER_CHECK_WITHIN, answer).await {
            Ok(Ok(Ok(()))) => Ok(()),
            Ok(Ok(Err(cause))) => Err(earlier_failure.unwrap_or(cause)),
            _ => Err(earlier_failure.unwrap_or_else(|| Cause::new("no other node has taken it in time"))),
        }
    }

    async fn keep_migrating(&self, mut triggers: mpsc::Receiver<Trigger>) {
        let clock = &self.shared.clock;
        let mut due: Option<Instant> = None;
        let mut awaited: Vec<Arc<PendingRange>> = Vec::new();
        let (mut checks, mut failures) = (Vec::new(), 0);
        loop {
            let trigger = match due {
                Some(due) => clock.timeout_at(due, triggers.recv()).await,
                None => Ok(triggers.recv().await),
            };
            let mut at = clock.now();
            match trigger {
                Ok(None) => return,
                Ok(Some(Trigger::At(time))) => at = time,
                Ok(Some(Trigger::Work(pending))) => {
                    awaited.push(pending);
                    failures = 0;
                }
                Ok(Some(Trigger::Check(reply))) => checks.push(reply),
                Err(_) => {}
            }
            let at = due.map_or(at, |due| due.min(at));
            due = Some(at);
            if at > clock.now() || !triggers.is_empty() {
                continue;
            }
            let result = self.migrate(!checks.is_empty()).await;
            for reply in checks.drain(..) {
                let _gone = reply.send(result.clone());
            }
            failures = if result.is_ok() { 0 } else { failures + 1 };
            let mut progress = self.progress.lock();
            let is_joined = progress.position.is_joined;
            if failures == 0 {
                awaited.clear();
            } else if failures >= AWAITED_ATTEMPTS || !is_joined {
                awaited.drain(..).for_each(|pending| pending.fail());
            }
            if failures == AWAITED_ATTEMPTS {
                tracing::warn!("data cannot be sent to its owners: this node keeps it, and tries again");
            }
            progress.failure = result.err();
            due = None;
            if is_joined && failures > 0 {
                due = Some(clock.now() + RETRY.after(failures - 1));
            }
        }
    }

    /// Calls the handler for each copy, with all addresses that the node does not own.
    ///
    /// A node that has left can send nothing, so only a check for leftovers calls the handler then.
    async fn migrate(&self, is_check: bool) -> Result<(), Cause> {
        let mut result = Ok(());
        for copy in 0..MAX_COPIES {
            let (position, epoch) = {
                let progress = self.progress.lock();
                (progress.position, progress.epoch)
            };
            if !position.is_joined && !is_check {
                return result.and(Err(Cause::new("no other node has taken it in time")));
            }
            let others = match position.range {
                Some(owned) if owned.after == owned.to => return result,
                Some(owned) => AddrRange { after: owned.to, to: owned.after },
                None => AddrRange::full(OverlayAddr::default()),
            };
            let migration = Migration { range: originals(others, copy), epoch, role: Role::of_copy(copy) };
            let _running = RunningMigration::record(&self.shared, &migration);
            let sent = self.call(RangeChange::Migration(migration)).await;
            result = result.and(sent);
        }
        result
    }

    async fn keep_regenerating(&self, mut queue: mpsc::Receiver<(Regeneration, Arc<PendingRange>)>) {
        // `for_each_concurrent` would keep the compiler from seeing that the whole future is `Send`.
        let mut running = FuturesUnordered::new();
        loop {
            let work = if running.is_empty() {
                queue.recv().await
            } else if running.len() >= MAX_REGENERATIONS {
                running.next().await;
                continue;
            } else if let Either::Left((work, _)) = future::select(pin!(queue.recv()), running.next()).await {
                work
            } else {
                continue;
            };
            let Some(work) = work else { return };
            running.push(self.regenerate(work));
        }
    }

    /// Other nodes wait until `_pending` is dropped.
    async fn regenerate(&self, (regeneration, _pending): (Regeneration, Arc<PendingRange>)) {
        for failures in 0..AWAITED_ATTEMPTS {
            if self.call(RangeChange::Regeneration(regeneration)).await.is_ok() {
                return;
            }
            self.shared.clock.sleep(RETRY.after(failures)).await;
        }
        tracing::warn!("the data of a dead owner could not be restored");
    }
}

//! Limits what one program holds, and counts its buffers in the node's memory budget.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use futures::stream::{BoxStream, unfold};
use futures::{Stream, StreamExt};
use neblo_behaviour::internal::MemoryBudgetExt;
use neblo_behaviour::{Clock, MemoryBudget, internal::budget::Charge};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::problem::{ProgramProblem, Reason};

/// A call that waits its turn is refused if no place has come free for this long. The program then seems to keep what it has.
const PATIENCE: Duration = Duration::from_secs(5);

/// The events of a long call. An error is the last one. Dropping the stream ends the call.
pub(crate) type EventStream<E> = BoxStream<'static, Result<E, ProgramProblem>>;

/// Something that a program holds.
#[derive(Clone, Copy)]
pub(super) enum Resource {
    Listener,
    DialledConnection,
    AcceptedConnection,
    Stream,
    Watch,
    Post,
    WaitingCall,
}

struct Limit {
    name: &'static str,
    count: usize,
    /// The buffers of one, with those of HTTP.
    kibibytes: u32,
}

/// The limits, in the order of [`Resource`].
const LIMITS: [Limit; 7] = [
    Limit { name: "listeners", count: 16, kibibytes: 32 },
    Limit { name: "dialled connections", count: 64, kibibytes: 32 },
    Limit { name: "accepted connections", count: 256, kibibytes: 32 },
    Limit { name: "streams", count: 512, kibibytes: 144 },
    // HTTP queues up to 16 posts for a slow reader.
    Limit { name: "readers of topics, listeners or states", count: 32, kibibytes: 208 },
    // Most of them only wait their turn in the framework.
    Limit { name: "posts and withdrawals under way", count: 1_024, kibibytes: 48 },
    Limit { name: "waiting calls", count: 1_024, kibibytes: 32 },
];

/// The limit that all programs share.
#[derive(Clone, Debug)]
pub(super) struct Quotas {
    budget: MemoryBudget,
    /// Half of the budget. The rest is for the bytes that peers send.
    kibibytes: Arc<Semaphore>,
    stopping: CancellationToken,
}

impl Quotas {
    pub(super) fn new(budget: MemoryBudget, stopping: CancellationToken) -> Self {
        Self { kibibytes: Semaphore::new(budget.limit() / 2 / 1024).into(), budget, stopping }
    }

    /// Opens the quota of a program. Each of its permits keeps that `owner` alive.
    pub(super) fn open(&self, id: [u8; 32], owner: Weak<dyn Send + Sync>) -> Quota {
        let counts = LIMITS.map(|limit| Semaphore::new(limit.count).into());
        Quota { id, owner, counts, turns: Default::default(), shared: self.clone(), revoked: CancellationToken::new() }
    }
}

/// The limits of one program.
pub(super) struct Quota {
    id: [u8; 32],
    owner: Weak<dyn Send + Sync>,
    counts: [Arc<Semaphore>; LIMITS.len()],
    /// Counts the calls that have got their turn for each resource.
    turns: [AtomicU64; LIMITS.len()],
    shared: Quotas,
    revoked: CancellationToken,
}

impl Quota {
    /// Takes a permit, or refuses at once.
    pub(super) fn take(&self, resource: Resource) -> Result<Permit, ProgramProblem> {
        let place = self.counts[resource as usize].clone().try_acquire_owned().map_err(|_| explain_count(resource))?;
        let memory = self.shared.kibibytes.clone().try_acquire_many_owned(LIMITS[resource as usize].kibibytes);
        Ok(self.create_permit(place, memory.map_err(|_| self.explain_memory())?))
    }

    /// Waits for a permit as long as the calls ahead get theirs.
    pub(super) async fn take_in_turn(&self, resource: Resource, clock: &Clock) -> Result<Permit, ProgramProblem> {
        let turns = &self.turns[resource as usize];
        let mut waiting = pin!(self.wait_for(resource));
        loop {
            let turns_before = turns.load(Ordering::Relaxed);
            if let Ok(permit) = clock.timeout(PATIENCE, &mut waiting).await {
                turns.fetch_add(1, Ordering::Relaxed);
                return permit;
            }
            if turns.load(Ordering::Relaxed) == turns_before {
                let has_memory = self.shared.kibibytes.available_permits() > 0;
                return Err(if has_memory { explain_count(resource) } else { self.explain_memory() });
            }
        }
    }

    fn explain_memory(&self) -> ProgramProblem {
        let mebibytes = (self.shared.budget.limit() / 2) >> 20;
        ProgramProblem::limit(format!(
            "programs hold all {mebibytes} MiB that the node has for them, which is half of limits.memory: try again when a call has ended"
        ))
    }

    /// Waits for a permit. Accepting does so, because a busy caller must not make a server fail.
    pub(super) async fn wait_for(&self, resource: Resource) -> Result<Permit, ProgramProblem> {
        let place = self.counts[resource as usize].clone().acquire_owned().await.map_err(|_| explain_stop())?;
        let memory = self.shared.kibibytes.clone().acquire_many_owned(LIMITS[resource as usize].kibibytes).await;
        Ok(self.create_permit(place, memory.map_err(|_| explain_stop())?))
    }

    fn create_permit(&self, place: OwnedSemaphorePermit, memory: OwnedSemaphorePermit) -> Permit {
        let mut charge = self.shared.budget.open_anonymous(self.id).open_charge();
        charge.set(memory.num_permits() * 1024);
        Permit {
            charge,
            revoked: self.revoked.clone(),
            stopping: self.shared.stopping.clone(),
            _held: [place, memory],
            _owner: self.owner.upgrade(),
        }
    }

    /// Ends all calls and streams of the program.
    pub(super) fn revoke(&self) {
        self.revoked.cancel();
    }
}

fn explain_count(resource: Resource) -> ProgramProblem {
    let Limit { name, count, .. } = LIMITS[resource as usize];
    ProgramProblem::limit(format!(
        "this program has {count} {name} already, which is its limit: try again when one has ended"
    ))
}

pub(super) fn explain_stop() -> ProgramProblem {
    ProgramProblem::new(Reason::NotRunning, "the node is stopping")
}

/// Counts one resource until it is dropped.
pub(super) struct Permit {
    charge: Charge,
    revoked: CancellationToken,
    stopping: CancellationToken,
    _held: [OwnedSemaphorePermit; 2],
    _owner: Option<Arc<dyn Send + Sync>>,
}

impl Permit {
    /// Runs `work` until the token is taken back, the node stops, or the budget cuts this resource off.
    pub(super) async fn run<T>(&self, work: impl Future<Output = T>) -> Result<T, ProgramProblem> {
        let cut_off = poll_fn(|cx| self.charge.account().watch(cx).map_or(Poll::Ready(()), |()| Poll::Pending));
        tokio::select! {
            biased;
            () = self.revoked.cancelled() => Err(ProgramProblem::forbidden("the token has been taken back")),
            () = self.stopping.cancelled() => Err(explain_stop()),
            () = cut_off => Err(ProgramProblem::limit("the node has reached limits.memory, and this program held most: try again with less at once")),
            done = work => Ok(done),
        }
    }

    /// Does the same for a stream of events. `resource` is dropped when that ends.
    pub(super) fn run_stream<E: Send + 'static>(
        self,
        events: impl Stream<Item = Result<E, ProgramProblem>> + Send + 'static,
        resource: impl Send + 'static,
    ) -> EventStream<E> {
        let stream = unfold(Some((self, events.boxed(), resource)), async |state| {
            let (permit, mut events, resource) = state?;
            let event = permit.run(events.next()).await.unwrap_or_else(|problem| Some(Err(problem)))?;
            let state = event.is_ok().then_some((permit, events, resource));
            Some((event, state))
        });
        stream.boxed()
    }
}

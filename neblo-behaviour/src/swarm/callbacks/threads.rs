//! The threads that run closures: one for each port, and one for ranges. Each reads a queue of jobs.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;

use super::fair_queue::{FairQueue, MAX_QUEUED, Next};
use super::jobs::Job;
use super::slot::Slot;
use crate::swarm::counters::count;
use crate::swarm::handle::Handle;
use crate::swarm::shared::Shared;

/// Range work that may wait for its handler. Ranges come from this node itself, and dropping one loses data.
const MAX_RANGE_WORK: usize = 1_024;

/// A program's handler. It gets only the jobs of its slot.
pub(crate) type Closure = Box<dyn FnMut(&Handle, Job) + Send>;

/// Closures set or removed since the thread last checked; the latest of each slot.
type Changes = Mutex<BTreeMap<Slot, Option<Closure>>>;

/// Dropping this ends the thread after its current job.
pub(super) struct Worker {
    pub(super) queue: Arc<FairQueue<(Slot, Job)>>,
    changes: Arc<Changes>,
}

impl Worker {
    /// Starts the thread of a port, or that of ranges.
    pub(super) fn start(port: Option<u16>, handle: Handle, shared: Arc<Shared>) -> Option<Self> {
        let (name, cap) = match port {
            Some(port) => (format!("neblo-port-{port}"), MAX_QUEUED),
            None => ("neblo-ranges".to_owned(), MAX_RANGE_WORK),
        };
        let worker =
            Self { queue: Arc::new(FairQueue::for_thread(cap, shared.clock.clone())), changes: Arc::default() };
        let (queue, changes) = (worker.queue.clone(), worker.changes.clone());
        let spawned = thread::Builder::new().name(name).spawn(move || run(&queue, &changes, &handle, &shared));
        spawned.inspect_err(|error| tracing::error!(%error, "no thread for a handler")).ok().map(|_| worker)
    }

    /// Sets or removes a closure. The new one also gets the queued jobs.
    pub(super) fn set(&self, slot: Slot, closure: Option<Closure>) {
        self.changes.lock().insert(slot, closure);
        self.queue.interrupt();
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.queue.close();
    }
}

fn run(queue: &FairQueue<(Slot, Job)>, changes: &Changes, handle: &Handle, shared: &Shared) {
    let mut closures = BTreeMap::new();
    loop {
        match queue.wait() {
            Next::Closed => return,
            Next::Interrupted => {
                let changes = std::mem::take(&mut *changes.lock());
                for (slot, closure) in changes {
                    let old = closures.insert(slot, closure);
                    catch_panic(shared, || drop(old));
                }
            }
            Next::Item((slot, job)) => {
                let Some(Some(closure)) = closures.get_mut(&slot) else { continue };
                let pending = if let Job::Range(_, pending) = &job { Some(pending.clone()) } else { None };
                let has_returned = catch_panic(shared, || closure(handle, job));
                let Some(pending) = pending else { continue };
                if !has_returned && slot == Slot::Migration {
                    pending.fail();
                }
                handle.release_range_work(pending);
            }
        }
    }
}

/// Runs the program's code, and counts and contains its panics. Returns whether it has ended without one.
fn catch_panic(shared: &Shared, work: impl FnOnce()) -> bool {
    let has_returned = catch_unwind(AssertUnwindSafe(work)).is_ok();
    if !has_returned {
        count(&shared.counters.handler_panics);
        tracing::error!("a handler panicked");
    }
    has_returned
}

//! The threads that run closures: one for each port. Each reads a queue of jobs.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;

use super::Slot;
use super::fair_queue::{FairQueue, Next};
use super::jobs::Job;
use crate::swarm::counters::count;
use crate::swarm::handle::Handle;
use crate::swarm::shared::Shared;

/// A program's handler. It gets only the jobs of its slot.
pub(crate) type Closure = Box<dyn FnMut(&Handle, Job) + Send>;

/// Closures that were added since the thread last checked.
type NewClosures = Mutex<BTreeMap<Slot, Closure>>;

/// Dropping this ends the thread after its current job.
pub(super) struct Worker {
    pub(super) queue: Arc<FairQueue<(Slot, Job)>>,
    added: Arc<NewClosures>,
}

impl Worker {
    /// Starts the thread of a port.
    pub(super) fn start(port: u16, handle: Handle, shared: Arc<Shared>) -> Option<Self> {
        let worker = Self { queue: Arc::new(FairQueue::for_thread(shared.clock.clone())), added: Arc::default() };
        let (queue, added) = (worker.queue.clone(), worker.added.clone());
        start_thread(format!("neblo-port-{port}"), move || run(&queue, &added, &handle, &shared))?;
        Some(worker)
    }

    pub(super) fn add(&self, slot: Slot, closure: Closure) {
        self.added.lock().insert(slot, closure);
        self.queue.interrupt();
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.queue.close();
    }
}

pub(super) fn start_thread(name: String, work: impl FnOnce() + Send + 'static) -> Option<()> {
    let spawned = thread::Builder::new().name(name).spawn(work);
    spawned.inspect_err(|error| tracing::error!(%error, "no thread for a handler")).ok().map(drop)
}

fn run(queue: &FairQueue<(Slot, Job)>, added: &NewClosures, handle: &Handle, shared: &Shared) {
    let mut closures = BTreeMap::new();
    loop {
        match queue.wait() {
            Next::Closed => return,
            Next::Interrupted => closures.append(&mut added.lock()),
            Next::Item((slot, job)) => {
                if let Some(closure) = closures.get_mut(&slot) {
                    catch_panic(shared, || closure(handle, job));
                }
            }
        }
    }
}

/// Runs the program's code, and counts and contains its panics. Returns whether it has ended without one.
pub(super) fn catch_panic(shared: &Shared, work: impl FnOnce()) -> bool {
    let has_returned = catch_unwind(AssertUnwindSafe(work)).is_ok();
    if !has_returned {
        count(&shared.counters.handler_panics);
        tracing::error!("a handler panicked");
    }
    has_returned
}

//! Delivers messages, requests and range work to the application, through handlers or streams.
//!
//! A port has five independent handlers (NEBLO paper §4.2), and ranges have two. Each handler is a queue of jobs. A task reads it as a
//! stream, or a thread reads it and calls closures. The closures of one port share a thread and its queue.
//!
//! Ranges may also have any number of async handlers, which `range_tasks` feeds and `range_runner` runs.
//!
//! The event loop never waits for the application. Each queue has 64 places for messages, 64 for requests and 64 for traffic to forward,
//! shared fairly among neighbours. When a queue is full, messages are dropped and counted; requests and forwarded traffic fail as
//! overloaded.

mod fair_queue;
mod handlers;
mod jobs;
mod range_runner;
mod range_tasks;
mod running_migration;
mod slot;
mod threads;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use libp2p_identity::PeerId;
use neblo_protocol::interface::{Command, Event, Failure, HandlerKind, Ownership, Passing, RangeWork, placement};
use neblo_protocol::ring::Ring;

use crate::swarm::counters::count;
use crate::swarm::handle::Handle;
use crate::swarm::shared::Shared;

use self::fair_queue::{FairQueue, Neighbour};
pub use self::handlers::{Forwarder, MessageReceiver, MigrationHandler, RegenerationHandler, RequestReceiver};
use self::jobs::PendingTransit;
pub(crate) use self::jobs::{Arrival, Job, PendingRange};
pub use self::jobs::{Ask, Delivery, Responder, Transit};
pub use self::range_runner::RangeChange;
pub(crate) use self::range_runner::{LEFTOVER_CHECK_WITHIN, RangeRunner};
pub(crate) use self::range_tasks::{LeftoverChecks, Position, RangeTask, RangeTasks};
pub(crate) use self::running_migration::RunningMigration;
pub(crate) use self::slot::Slot;
use self::threads::{Closure, Worker};

/// Ports with a thread. Closures on further ports are refused as overloaded.
const MAX_WORKERS: usize = 256;

pub(crate) type JobQueue = Arc<FairQueue<(Slot, Job)>>;

/// The reader of a slot's jobs.
pub(crate) enum Reader {
    Closure(Closure),
    /// A stream, with the number of its registration.
    Stream(u64, JobQueue),
}

/// The way to the reader of a slot.
struct Route {
    queue: JobQueue,
    /// The number of its stream. `None` for a closure.
    stream: Option<u64>,
}

impl Drop for Route {
    fn drop(&mut self) {
        if self.stream.is_some() {
            self.queue.close();
        }
    }
}

/// The handlers of all ports and ranges.
pub(super) struct Callbacks {
    routes: BTreeMap<Slot, Route>,
    /// The threads by port. The thread for ranges has no port.
    workers: HashMap<Option<u16>, Worker>,
    pub(super) range_tasks: RangeTasks,
    handle: Handle,
    shared: Arc<Shared>,
}

impl Callbacks {
    pub(super) fn new(handle: Handle, shared: Arc<Shared>) -> Self {
        Self { routes: BTreeMap::new(), workers: HashMap::new(), range_tasks: RangeTasks::default(), handle, shared }
    }

    pub(super) fn has_migration_closure(&self) -> bool {
        self.routes.contains_key(&Slot::Migration)
    }

    /// Returns the command that tells the node whether a slot has a handler. An async range handler serves both slots of ranges.
    pub(super) fn describe_slot(&self, slot: Slot) -> Command<PeerId> {
        let has_task = slot.port().is_none() && !self.range_tasks.is_empty();
        let is_on = has_task || self.routes.contains_key(&slot);
        if slot == Slot::Migration {
            self.shared.migrates_data.store(is_on, Ordering::Relaxed);
        }
        slot.to_command(is_on)
    }

    /// Sets the reader of a slot, in place of an earlier one. Returns the command that informs the node.
    pub(super) fn register(&mut self, slot: Slot, reader: Reader) -> Result<Command<PeerId>, Failure> {
        let port = slot.port();
        match reader {
            Reader::Closure(closure) => {
                let worker = match self.workers.remove(&port) {
                    None if port.is_some() && self.workers.keys().flatten().count() >= MAX_WORKERS => None,
                    None => Worker::start(port, self.handle.clone(), self.shared.clone()),
                    running => running,
                };
                let worker = worker.ok_or(Failure::Overloaded)?;
                worker.set(slot, Some(closure));
                self.routes.insert(slot, Route { queue: worker.queue.clone(), stream: None });
                self.workers.insert(port, worker);
            }
            Reader::Stream(id, queue) => {
                self.routes.insert(slot, Route { queue, stream: Some(id) });
                if !self.routes.iter().any(|(other, route)| other.port() == port && route.stream.is_none()) {
                    self.workers.remove(&port);
                } else if let Some(worker) = self.workers.get(&port) {
                    worker.set(slot, None);
                }
            }
        }
        Ok(self.describe_slot(slot))
    }

    /// Removes all handlers of a port, or those of ranges.
    pub(super) fn clear(&mut self, port: Option<u16>) -> Vec<Command<PeerId>> {
        self.workers.remove(&port);
        self.remove_routes(|slot, _| slot.port() == port)
    }

    /// Removes the registration of a dropped stream.
    pub(super) fn unregister(&mut self, id: u64) -> Vec<Command<PeerId>> {
        self.remove_routes(|_, route| route.stream == Some(id))
    }

    fn remove_routes(&mut self, is_meant: impl Fn(Slot, &Route) -> bool) -> Vec<Command<PeerId>> {
        let meant = self.routes.iter().filter(|(slot, route)| is_meant(**slot, route));
        let removed: Vec<Slot> = meant.map(|(slot, _)| *slot).collect();
        self.routes.retain(|slot, _| !removed.contains(slot));
        removed.into_iter().map(|slot| self.describe_slot(slot)).collect()
    }

    /// Passes an event to its handler. Returns events that are not for the application's handlers.
    pub(super) fn dispatch(&self, event: Event<PeerId>, ring: &Ring<PeerId>) -> Option<Event<PeerId>> {
        match event {
            Event::Delivered { port, to, copy, payload, from } => {
                let job = Job::Message(Delivery { port, to, copy, payload });
                self.queue(Slot::Port(port, HandlerKind::MessageReceiver), from, job);
            }
            Event::Asked { ask, port, to, copy, payload, from } => {
                let place = placement(to, copy);
                let ownership = self.shared.correct_ownership(place, ring.ownership(place));
                let arrival = Arrival { place, was_owned: ownership == Ownership::Yes };
                let responder = Responder::new(ask, arrival, self.shared.clone());
                let job = Job::Request(Ask { port, to, copy, payload }, responder);
                self.queue(Slot::Port(port, HandlerKind::RequestReceiver), from, job);
            }
            Event::Passing { pass, kind, port, to, copy, payload, from } => {
                let handler = match kind {
                    Passing::Message => HandlerKind::MessageForwarder,
                    Passing::Request => HandlerKind::RequestForwarder,
                    Passing::Response => HandlerKind::ResponseForwarder,
                };
                let transit = Transit { kind, port, to, copy, payload };
                let job = Job::Transit(PendingTransit { pass: Some(pass), transit, shared: self.shared.clone() });
                self.queue(Slot::Port(port, handler), Some(from), job);
            }
            Event::RangeWork { work, what } => {
                let slot = if matches!(what, RangeWork::Migration(_)) { Slot::Migration } else { Slot::Regeneration };
                let pending = PendingRange::new(work, self.shared.clone());
                self.range_tasks.send_work(what, &pending);
                self.queue(slot, None, Job::Range(what, pending));
            }
            other => return Some(other),
        }
        None
    }

    /// Queues a job. Without a handler, it drops the job.
    fn queue(&self, slot: Slot, from: Neighbour, job: Job) {
        let lost = match self.routes.get(&slot) {
            Some(route) => route.queue.push(job.lane(), from, (slot, job)).map(|(_, lost)| lost),
            None => Some(job).filter(|job| matches!(job, Job::Message(_))),
        };
        if let Some(lost) = lost {
            lost.fail_overloaded();
            count(&self.shared.counters.application_dropped);
        }
    }
}

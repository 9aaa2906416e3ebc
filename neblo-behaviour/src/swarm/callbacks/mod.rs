//! Delivers messages, requests and range work to the application, through handlers or streams.
//!
//! A port has five independent handlers (NEBLO paper §4.2). Each handler is a queue of jobs. A task reads it as a stream, or a thread
//! reads it and calls closures. The closures of one port share a thread and its queue.
//!
//! Ranges have any number of async handlers, which `range_tasks` feeds and `range_runner` runs. `range_closures` makes such a handler of
//! each of the paper's two closures.
//!
//! The event loop never waits for the application. Each queue has 64 places for messages, 64 for requests and 64 for traffic to forward,
//! shared fairly among neighbours. When a queue is full, messages are dropped and counted; requests and forwarded traffic fail as
//! overloaded.

mod fair_queue;
mod handlers;
mod jobs;
mod range_closures;
mod range_runner;
mod range_tasks;
mod running_migration;
mod threads;
mod unanswered;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use libp2p_identity::PeerId;
use neblo_protocol::interface::{Command, Event, Failure, HandlerKind, Limit, Ownership, Passing, placement};
use neblo_protocol::ring::Ring;

use crate::swarm::counters::count;
use crate::swarm::handle::Handle;
use crate::swarm::shared::Shared;

use self::fair_queue::{FairQueue, Neighbour};
pub use self::handlers::{Forwarder, MessageReceiver, MigrationHandler, RegenerationHandler, RequestReceiver};
pub(crate) use self::jobs::{Arrival, Job};
pub use self::jobs::{Ask, Delivery, Responder, Transit};
use self::jobs::{PendingRange, PendingTransit};
pub(crate) use self::range_closures::ClosureAdapter;
pub use self::range_runner::RangeChange;
pub(crate) use self::range_runner::{LEFTOVER_CHECK_WITHIN, RangeRunner};
pub(crate) use self::range_tasks::{LeftoverChecks, Position, RangeTask, RangeTasks, TaskKind};
use self::threads::{Closure, Worker};
pub(crate) use self::unanswered::{Unanswered, UnansweredRequest};

/// Ports with a thread. Closures on further ports are refused.
const MAX_WORKERS: usize = 256;
const NO_THREAD: Limit =
    Limit::Held { what: "threads for handlers, or fewer if the system refuses one", max: MAX_WORKERS };

/// The place of one handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot {
    pub(crate) port: u16,
    pub(crate) kind: HandlerKind,
}

impl Slot {
    /// Returns the command that tells the node whether this slot has a handler.
    fn to_command(self, on: bool) -> Command<PeerId> {
        Command::SetHandler { port: self.port, kind: self.kind, on }
    }
}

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
    /// The threads by port.
    workers: HashMap<u16, Worker>,
    pub(super) range_tasks: RangeTasks,
    handle: Handle,
    shared: Arc<Shared>,
}

impl Callbacks {
    pub(super) fn new(handle: Handle, shared: Arc<Shared>) -> Self {
        Self { routes: BTreeMap::new(), workers: HashMap::new(), range_tasks: RangeTasks::default(), handle, shared }
    }

    /// Returns the command that tells the node whether ranges have handlers.
    pub(super) fn describe_range_tasks(&self) -> Command<PeerId> {
        let migrates = self.range_tasks.has_other_than(TaskKind::RegenerationClosure);
        let regenerates = self.range_tasks.has_other_than(TaskKind::MigrationClosure);
        self.shared.migrates_data.store(migrates, Ordering::Relaxed);
        Command::SetRangeHandlers { migration: Some(migrates), regeneration: Some(regenerates) }
    }

    /// Sets the reader of a free slot. Returns the command that informs the node.
    pub(super) fn register(&mut self, slot: Slot, reader: Reader) -> Result<Command<PeerId>, Failure> {
        // A dropped stream closes its queue at once. Its note may come after this request.
        if self.routes.get(&slot).is_some_and(|route| !route.queue.is_closed()) {
            return Err(Failure::Invalid("a store or another handler uses this port already"));
        }
        let route = match reader {
            Reader::Closure(closure) => {
                let worker = self.start_worker(slot.port).ok_or(NO_THREAD)?;
                worker.add(slot, closure);
                Route { queue: worker.queue.clone(), stream: None }
            }
            Reader::Stream(id, queue) => Route { queue, stream: Some(id) },
        };
        self.routes.insert(slot, route);
        Ok(slot.to_command(true))
    }

    /// Starts the thread of a port, unless it runs.
    fn start_worker(&mut self, port: u16) -> Option<&Worker> {
        if !self.workers.contains_key(&port) && self.workers.len() < MAX_WORKERS {
            self.workers.insert(port, Worker::start(port, self.handle.clone(), self.shared.clone())?);
        }
        self.workers.get(&port)
    }

    /// Removes all handlers of a port.
    pub(super) fn clear(&mut self, port: u16) -> Vec<Command<PeerId>> {
        self.workers.remove(&port);
        self.remove_routes(|slot, _| slot.port == port)
    }

    /// Removes the registration of a dropped stream.
    pub(super) fn unregister(&mut self, id: u64) -> Vec<Command<PeerId>> {
        self.remove_routes(|_, route| route.stream == Some(id))
    }

    fn remove_routes(&mut self, is_meant: impl Fn(Slot, &Route) -> bool) -> Vec<Command<PeerId>> {
        let meant = self.routes.iter().filter(|(slot, route)| is_meant(**slot, route));
        let removed: Vec<Slot> = meant.map(|(slot, _)| *slot).collect();
        self.routes.retain(|slot, _| !removed.contains(slot));
        removed.into_iter().map(|slot| slot.to_command(false)).collect()
    }

    /// Passes an event to its handler. Returns events that are not for the application's handlers.
    pub(super) fn dispatch(&self, event: Event<PeerId>, ring: &Ring<PeerId>) -> Option<Event<PeerId>> {
        match event {
            Event::Delivered { port, to, copy, payload, from } => {
                let job = Job::Message(Delivery { port, to, copy, payload });
                self.queue(Slot { port, kind: HandlerKind::MessageReceiver }, from, job);
            }
            Event::Asked { ask, port, to, copy, payload, from } => {
                let place = placement(to, copy);
                let ownership = self.shared.correct_ownership(place, ring.ownership(place));
                let arrival = Arrival { place, was_owned: ownership == Ownership::Yes };
                let responder = Responder::new(ask, arrival, self.shared.clone());
                let job = Job::Request(Ask { port, to, copy, payload }, responder);
                self.queue(Slot { port, kind: HandlerKind::RequestReceiver }, from, job);
            }
            Event::Passing { pass, kind, port, to, copy, payload, from } => {
                let handler = match kind {
                    Passing::Message => HandlerKind::MessageForwarder,
                    Passing::Request => HandlerKind::RequestForwarder,
                    Passing::Response => HandlerKind::ResponseForwarder,
                };
                let transit = Transit { kind, port, to, copy, payload };
                let job = Job::Transit(PendingTransit { pass: Some(pass), transit, shared: self.shared.clone() });
                self.queue(Slot { port, kind: handler }, Some(from), job);
            }
            Event::RangeWork { work, what } => {
                self.range_tasks.send_work(what, &PendingRange::new(work, self.shared.clone()));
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

//! State that the behaviour shares with connection handlers and handles, and the notes that they leave for it.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use libp2p_identity::PeerId;
use neblo_protocol::address::{AddrRange, OverlayAddr};
use neblo_protocol::context::Time;
use neblo_protocol::interface::{Failure, Hit, Ownership, Passage, PublicationId, Refusal, ShelfRow, Token};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use tokio::sync::Notify;

use crate::budget::MemoryBudget;
use crate::swarm::callbacks::Arrival;
use crate::swarm::catalogue::CatalogueCopy;
use crate::swarm::counters::Counters;
use crate::swarm::crowd::Crowd;
use crate::swarm::offers::Offers;
use crate::swarm::open_connections::OpenConnections;
use crate::swarm::outdated_peers::OutdatedPeers;
use crate::swarm::posts::{Drafts, PostIndex, UnsavedPosts};
use crate::swarm::queues::Queues;
use crate::swarm::rate_limit::RateLimiter;
use crate::swarm::stream::OpenStream;
use crate::swarm::tasks::Task;
use crate::swarm::{Clock, SwarmConfig};

/// Reads which member serves a hit in the open.
pub(crate) type ServerReader = fn(&Hit) -> Option<PeerId>;

/// Notes for the behaviour from code that cannot wait, such as `drop`. A list holds at most one for each live stream, command, request or
/// receiver.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    /// Ended streams, with the bytes they carried.
    pub(crate) ended: Vec<(u64, u64)>,
    /// Streams that peers have granted to commands.
    pub(crate) opened: Vec<(Token, OpenStream)>,
    /// Refused streams of commands, with the reason.
    pub(crate) refused: Vec<(Token, u64, Refusal)>,
    /// Commands whose callers stopped waiting.
    pub(crate) cancelled: Vec<Token>,
    /// Responses to requests.
    pub(crate) responses: Vec<(u64, Arrival, Result<Vec<u8>, Failure>)>,
    /// Decisions of forwarders.
    pub(crate) passages: Vec<(u64, Result<Passage, Failure>)>,
    /// Range work that has ended or has no handler, each with whether it has failed.
    pub(crate) work_done: Vec<(u64, bool)>,
    /// The future of an async range handler has been dropped.
    pub(crate) has_range_task_ended: bool,
    /// The matching rows of each search.
    pub(crate) search_results: Vec<(u64, Vec<u64>)>,
    /// Registrations of dropped receivers.
    pub(crate) unregistered: Vec<u64>,
    /// The streams with some neighbour carry more than before.
    pub(crate) has_stream_load_risen: bool,
    /// A new listener needs all rows of the directory.
    pub(crate) replay_rows: bool,
    /// The program wants the catalogue, and has these shards of an earlier run.
    pub(crate) follow_catalogue: Option<Vec<(OverlayAddr, Vec<ShelfRow>)>>,
    /// New background tasks.
    pub(super) tasks: Vec<Task>,
}

/// State shared by the behaviour, its handlers and its handles.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) counters: Counters,
    /// A copy of the protocol's counters, from the end of the last poll.
    #[cfg(feature = "metrics")]
    pub(crate) node_counters: Mutex<Vec<(&'static str, u64)>>,
    pub(crate) limiter: RateLimiter,
    pub(crate) queues: Queues,
    pub(crate) catalogue: Mutex<CatalogueCopy>,
    /// False with the paper's paths. The catalogue then stays empty.
    pub(crate) has_catalogue: bool,
    pub(crate) posts: Mutex<PostIndex>,
    pub(crate) drafts: Mutex<Drafts>,
    pub(crate) unsaved_posts: Mutex<UnsavedPosts>,
    pub(crate) clock: Clock,
    pub(crate) budget: MemoryBudget,
    /// The ports of the module `net`. Each lives as long as its listener or one of its connections.
    pub(crate) ports: Mutex<BTreeMap<PublicationId, Weak<dyn Any + Send + Sync>>>,
    pub(crate) connections: OpenConnections,
    /// Wakes the watchers before their channel does. The channel's order is random, so no seed would repeat it.
    pub(crate) wake_order: Arc<Notify>,
    /// When the node's time was 0.
    start: Instant,
    /// Makes the random choices of handles.
    pub(crate) rng: Mutex<StdRng>,
    /// Seconds that the network is ahead of this computer's clock.
    pub(crate) clock_ahead: AtomicI64,
    /// Whether the program has a handler for migrations.
    pub(crate) migrates_data: AtomicBool,
    /// The places whose data a running migration sends away, by its number. There is at most one for each handler of migrations.
    pub(crate) migrating: Mutex<BTreeMap<u64, AddrRange>>,
    pub(super) offers: Mutex<Offers>,
    /// It is up to date while anybody watches the node, or offers something.
    pub(crate) crowd: Mutex<Crowd>,
    /// Wakes the listeners when the crowd changes. They may be thousands, so no other change of the node does.
    pub(crate) crowd_changes: Arc<Notify>,
    pub(super) outdated_peers: Mutex<OutdatedPeers>,
    pub(super) server_reader: OnceLock<ServerReader>,
    /// Takes the calls to this node's exit.
    pub(super) exit_service: Mutex<Option<futures::channel::mpsc::Sender<super::handle::ExitEvent>>>,
    /// Wakes the behaviour.
    pub(crate) waker: AtomicWaker,
    /// `None` once the behaviour has ended.
    notes: Mutex<Option<Notes>>,
    last_number: AtomicU64,
    /// Commands sent without waiting that the behaviour has not read yet.
    permits: AtomicUsize,
}

#[cfg(test)]
impl Default for Shared {
    fn default() -> Self {
        Self::new(&SwarmConfig::default())
    }
}

impl Shared {
    pub(crate) fn new(config: &SwarmConfig) -> Self {
        Self {
            counters: Counters::default(),
            #[cfg(feature = "metrics")]
            node_counters: Mutex::default(),
            limiter: RateLimiter::new(config.relay_rate),
            queues: Queues::new(&config.clock),
            catalogue: Mutex::default(),
            has_catalogue: true,
            posts: Mutex::default(),
            drafts: Mutex::default(),
            unsaved_posts: Mutex::default(),
            clock: config.clock.clone(),
            budget: config.budget.clone().unwrap_or_default(),
            ports: Mutex::default(),
            connections: OpenConnections::default(),
            wake_order: Arc::default(),
            start: config.clock.now(),
            rng: config.create_rng().into(),
            clock_ahead: AtomicI64::new(0),
            outdated_peers: Mutex::default(),
            server_reader: OnceLock::new(),
            exit_service: Mutex::default(),
            migrates_data: AtomicBool::new(false),
            migrating: Mutex::default(),
            offers: Offers::new(config.clock.clone()).into(),
            crowd: Mutex::default(),
            crowd_changes: Arc::default(),
            waker: AtomicWaker::new(),
            notes: Mutex::new(Some(Notes::default())),
            last_number: AtomicU64::new(0),
            permits: AtomicUsize::new(0),
        }
    }

    /// Returns the node's time.
    pub(crate) fn now(&self) -> Time {
        Time(u64::try_from(self.clock.elapsed(self.start).as_micros()).unwrap_or(u64::MAX))
    }

    /// Corrects the ring's verdict on a place that has come back to this node. An earlier migration may still be sending its data.
    pub(crate) fn correct_ownership(&self, place: OverlayAddr, ownership: Ownership) -> Ownership {
        if ownership == Ownership::Yes && self.migrating.lock().values().any(|range| range.contains(place)) {
            return Ownership::Changing;
        }
        ownership
    }

    /// Returns a number that was not used before.
    pub(crate) fn next_number(&self) -> u64 {
        self.last_number.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Reserves one of `max` places for commands sent without waiting.
    pub(crate) fn permit(self: &Arc<Self>, max: usize) -> Option<Permit> {
        let more = |permits: usize| (permits < max).then_some(permits + 1);
        self.permits.try_update(Ordering::AcqRel, Ordering::Acquire, more).ok().map(|_| Permit(self.clone()))
    }

    /// Leaves a note and wakes the behaviour.
    pub(crate) fn note(&self, note: impl FnOnce(&mut Notes)) {
        self.notes.lock().as_mut().map(note);
        self.waker.wake();
    }

    /// Lets the behaviour run a task. If it has ended, the task is dropped.
    pub(crate) fn spawn(&self, task: BoxFuture<'static, ()>) {
        // Dropping a task may leave a note, so that happens outside the lock.
        let mut task = Some(task);
        self.note(|notes| notes.tasks.extend(task.take().map(Task)));
    }

    pub(crate) fn take_notes(&self) -> Notes {
        self.notes.lock().as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Drops all notes when the behaviour ends. Nobody then waits forever for an answer held in one.
    pub(crate) fn close(&self) {
        let left = self.notes.lock().take();
        drop(left);
        self.offers.lock().close();
        self.catalogue.lock().close();
        self.posts.lock().close();
        self.unsaved_posts.lock().close();
    }
}

/// A place in the queue of commands. Dropping this frees it.
#[derive(Debug)]
pub(crate) struct Permit(Arc<Shared>);

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.permits.fetch_sub(1, Ordering::AcqRel);
    }
}

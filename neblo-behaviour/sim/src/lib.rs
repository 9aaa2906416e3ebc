//! The simulator: many [`Node`]s and one event queue, without clocks or sockets.
//!
//! A run depends only on its seed and on the calls that a test makes. [`Simulation::trace`] returns a hash over all events, which is
//! the same on every machine. Hosts exchange frames without encoding them, and use fake keys ([`StandInKeys`]).
//!
//! [`Simulation::run`] continues for some simulated time. [`Simulation::step`] handles a single event, so that tests can check
//! invariants after each. Long runs should call [`Simulation::take_events`] and [`Simulation::take_answers`] to free memory.
//!
//! | the simulator | in |
//! |---|---|
//! | passes events to nodes, and carries out their outputs | `due`, `queue` |
//! | connects hosts and delivers frames | `network`, `connections`, `latency` |
//! | delivers multicast messages and streams | `multicast`, `streams` |
//! | stands in for the application | `application` |
//! | saves time in long runs | `idle_links`, `ideal_ring` |
//! | reads recorded latencies | `traces` |
//!
//! Three kinds of experiments build on it:
//!
//! | module | measures |
//! |---|---|
//! | [`paths`] | the paper's paths alone, among thousands of peers that behave as a [`world`] says |
//! | [`nodes`] | whole nodes in such a world |
//! | [`anonymity`] | what colluding peers learn |

#![deny(missing_docs)]

pub mod anonymity;
mod application;
mod connections;
mod draws;
mod due;
mod ideal_ring;
mod idle_links;
#[doc(hidden)]
pub mod latency;
mod multicast;
mod network;
pub mod nodes;
pub mod paths;
mod queue;
mod streams;
pub mod traces;
pub mod world;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;
use rand_chacha::ChaCha8Rng;

pub use application::Application;
use connections::Connections;
pub use ideal_ring::IdealRing;
use idle_links::IdleLinks;
use multicast::{MulticastMessage, MulticastState};
pub use neblo_fuzz as fuzz;
#[doc(inline)]
pub use neblo_protocol::stand_in::StandInKeys;
#[doc(hidden)]
pub use neblo_protocol::stand_in::Trace;
pub use network::Conditions;
use queue::Due;
#[doc(hidden)]
pub use queue::Queue;
pub use streams::SimStream;

use neblo_protocol::context::{Contact, Time};
use neblo_protocol::interface::{Answer, Command, Event, Token};
use neblo_protocol::node::{Frame, Input, Output};
use neblo_protocol::{Config, Node};

/// Default start of a run, in seconds since 1970.
pub const BEGINS: u64 = 1_800_000_000;

/// A simulated peer.
struct Host {
    node: Node<u32>,
    /// Counts restarts, so that timers from before a restart do not fire.
    life: u32,
    /// A small generator, because every event uses it.
    rng: Xoshiro256PlusPlus,
    alive: bool,
    frozen: bool,
    /// When it was last suspended.
    frozen_at: Time,
    /// Seconds by which its date is ahead.
    clock_offset: i64,
    /// Connected peers that died and restarted, and do not know this connection.
    stale: BTreeSet<u32>,
    multicast: MulticastState,
    /// Inputs that arrived while the host was suspended.
    missed: Vec<Input<u32>>,
    /// Rows that its application has stored.
    rows: BTreeMap<u64, Vec<u8>>,
    idle_links: IdleLinks,
}

/// A sent frame.
#[derive(Debug)]
pub struct Sent<'a> {
    /// When it was sent.
    pub at: Time,
    /// The sender.
    pub from: u32,
    /// The receiver.
    pub to: u32,
    /// The frame.
    pub frame: &'a Frame<u32>,
}

/// Observes every frame.
type Watcher = Box<dyn FnMut(Sent<'_>)>;

/// Decides whether a frame is delivered.
type Filter = Box<dyn FnMut(&Sent<'_>) -> bool>;

/// A network of nodes under simulated conditions.
pub struct Simulation {
    now: Time,
    queue: Queue<Due>,
    rng: ChaCha8Rng,
    /// The last number of a command, stream or multicast message.
    last_number: u64,

    // The network
    hosts: Vec<Host>,
    connections: Connections,
    conditions: Conditions,
    /// Transport addresses that tests have given to hosts.
    origins: BTreeMap<u32, Vec<u8>>,
    streams: BTreeMap<u64, SimStream>,
    /// The number of each stream, by its id at a hop.
    streams_by_hop_id: BTreeMap<u64, u64>,
    /// Multicast messages in transit.
    multicasts: BTreeMap<u64, MulticastMessage>,
    application: Option<Box<dyn Application>>,
    /// Commands that applications gave without delay.
    immediate_inputs: VecDeque<(u32, Input<u32>)>,

    // Settings
    seed: u64,
    /// Seconds from 1970 to the start of the run.
    start: u64,
    keeps_events: bool,
    counts_bytes: bool,
    models_links: bool,
    requires_proofs: bool,
    finds_proofs: Arc<AtomicBool>,
    watcher: Option<Watcher>,
    filter: Option<Filter>,

    // Results
    trace: Trace,
    events: Vec<(Time, u32, Event<u32>)>,
    answers: BTreeMap<(u32, Token), Vec<Answer>>,
    /// Hosts whose node handled an input in this step.
    touched: Vec<u32>,
    /// Bytes sent, by kind of frame.
    pub bytes: BTreeMap<&'static str, u64>,
    /// Frames sent, by kind.
    pub frames: BTreeMap<&'static str, u64>,

    /// Reused buffers for outputs.
    spare_outputs: Vec<Vec<Output<u32>>>,
}

impl std::fmt::Debug for Simulation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Simulation").field("now", &self.now).field("hosts", &self.hosts.len()).finish_non_exhaustive()
    }
}

impl Simulation {
    /// Creates an empty network.
    pub fn new(seed: u64, conditions: Conditions) -> Self {
        Self {
            now: Time(0),
            queue: Queue::default(),
            rng: ChaCha8Rng::seed_from_u64(seed),
            last_number: 0,

            hosts: Vec::new(),
            connections: Connections::default(),
            conditions,
            origins: BTreeMap::new(),
            streams: BTreeMap::new(),
            streams_by_hop_id: BTreeMap::new(),
            multicasts: BTreeMap::new(),
            application: None,
            immediate_inputs: VecDeque::new(),

            seed,
            start: BEGINS,
            keeps_events: true,
            counts_bytes: true,
            models_links: false,
            requires_proofs: false,
            finds_proofs: Arc::new(AtomicBool::new(true)),
            watcher: None,
            filter: None,

            trace: Trace::default(),
            events: Vec::new(),
            answers: BTreeMap::new(),
            touched: Vec::new(),
            bytes: BTreeMap::new(),
            frames: BTreeMap::new(),

            spare_outputs: Vec::new(),
        }
    }

    /// Adds a host that has not joined a ring.
    pub fn add(&mut self, config: Config) -> u32 {
        let peer = self.hosts.len() as u32;
        let mut rng =
            Xoshiro256PlusPlus::seed_from_u64(self.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ u64::from(peer));
        let (config, keys) = self.config_and_keys(peer, config);
        let node = Node::new(peer, config, keys, &mut rng);
        self.connections.add();
        self.hosts.push(Host {
            node,
            life: 0,
            rng,
            alive: true,
            frozen: false,
            frozen_at: Time(0),
            clock_offset: 0,
            stale: BTreeSet::new(),
            multicast: MulticastState::default(),
            missed: Vec::new(),
            rows: BTreeMap::new(),
            idle_links: IdleLinks::default(),
        });
        self.input(peer, Input::Addresses(vec![peer.to_be_bytes().to_vec()]));
        peer
    }

    /// Restarts a dead host with the same identity and place, and no other state.
    ///
    /// If it died without closing its connections, its peers notice the restart when it contacts them, or after 10 s.
    pub fn restart(&mut self, peer: u32, config: Config) {
        if self.hosts[peer as usize].alive {
            self.kill(peer);
        }
        self.mark_connections_stale(peer);
        let (config, mut keys) = self.config_and_keys(peer, config);
        let host = &mut self.hosts[peer as usize];
        keys.place = host.node.address();
        host.node = Node::new(peer, config, keys, &mut host.rng);
        host.life += 1;
        host.alive = true;
        host.frozen = false;
        host.multicast = MulticastState::default();
        host.missed.clear();
        host.rows.clear();
        self.input(peer, Input::Addresses(vec![peer.to_be_bytes().to_vec()]));
    }

    /// Adds a host that joins a ring through `known`.
    pub fn join(&mut self, config: Config, known: &[u32]) -> u32 {
        let peer = self.add(config);
        let known = known.iter().map(|known| contact(*known)).collect();
        self.command(peer, |token| Command::Subscribe { token, known });
        peer
    }

    /// Sets whether new hosts compute and demand the proof of work of [`Config::join_cost`]. Default off, because it takes real time.
    pub fn pay_to_join(&mut self, on: bool) {
        self.requires_proofs = on;
    }

    /// Sets whether hosts find their proofs of work, or are still searching.
    pub fn find_proofs(&mut self, found: bool) {
        self.finds_proofs.store(found, Ordering::Relaxed);
    }

    /// Sets the start of the run, in seconds since 1970.
    pub fn begin_at(&mut self, unix: u64) {
        self.start = unix;
    }

    /// Returns the simulated date, in seconds since 1970.
    pub fn unix(&self) -> u64 {
        self.start + self.now.0 / 1_000_000
    }

    /// Sets a host's date ahead by so many seconds. Unlike a real node, it does not correct that by the clocks of its peers.
    pub fn set_clock_offset(&mut self, peer: u32, seconds: i64) {
        self.hosts[peer as usize].clock_offset = seconds;
    }

    /// Replaces the simulator's own application on all hosts.
    pub fn set_application(&mut self, application: Box<dyn Application>) {
        self.application = Some(application);
    }

    /// Sends a command to a host. [`answers`](Self::answers) returns its answers.
    pub fn command(&mut self, peer: u32, command: impl FnOnce(Token) -> Command<u32>) -> Token {
        let token = self.next_number();
        self.input(peer, Input::Command(command(token)));
        token
    }

    /// Returns the answers to a command so far.
    pub fn answers(&self, peer: u32, token: Token) -> &[Answer] {
        self.answers.get(&(peer, token)).map(Vec::as_slice).unwrap_or_default()
    }

    /// Removes and returns all answers since the last call.
    pub fn take_answers(&mut self) -> BTreeMap<(u32, Token), Vec<Answer>> {
        std::mem::take(&mut self.answers)
    }

    /// Removes and returns the answers to one command, those of the first host first.
    #[doc(hidden)]
    pub fn take_next_answers(&mut self) -> Option<((u32, Token), Vec<Answer>)> {
        self.answers.pop_first()
    }

    /// Removes and returns all events since the last call.
    pub fn take_events(&mut self) -> Vec<(Time, u32, Event<u32>)> {
        std::mem::take(&mut self.events)
    }

    /// Sets whether events are stored. Default on. An [`Application`] gets them in any case.
    pub fn keep_events(&mut self, on: bool) {
        self.keeps_events = on;
    }

    /// Sets whether frames are encoded to count their bytes. Default on. This is most of the cost of a frame.
    pub fn count_bytes(&mut self, on: bool) {
        self.counts_bytes = on;
    }

    /// Calls `watcher` for every sent frame, lost or not.
    pub fn watch_frames(&mut self, watcher: impl FnMut(Sent<'_>) + 'static) {
        self.watcher = Some(Box::new(watcher));
    }

    /// Delivers only frames for which `passes` is true. This simulates hosts that withhold frames.
    pub fn filter_frames(&mut self, passes: impl FnMut(&Sent<'_>) -> bool + 'static) {
        self.filter = Some(Box::new(passes));
    }

    /// Returns all events since the last [`take_events`](Self::take_events).
    pub fn events(&self) -> &[(Time, u32, Event<u32>)] {
        &self.events
    }

    /// Returns the node of a host.
    pub fn node(&self, peer: u32) -> &Node<u32> {
        &self.hosts[peer as usize].node
    }

    /// Returns all hosts that are alive.
    pub fn living(&self) -> Vec<u32> {
        (0..self.hosts.len() as u32).filter(|peer| self.hosts[*peer as usize].alive).collect()
    }

    /// Delivers a frame to a host as if a neighbour had sent it.
    pub fn inject(&mut self, from: u32, to: u32, frame: Frame<u32>) {
        self.input(to, Input::Received { from, frame: Box::new(frame) });
    }

    /// Passes any input to a host's node.
    pub fn hand_in(&mut self, to: u32, input: Input<u32>) {
        self.input(to, input);
    }

    /// Returns the simulated time.
    pub fn now(&self) -> Time {
        self.now
    }

    /// Returns all streams by number, open and ended.
    pub fn streams(&self) -> &BTreeMap<u64, SimStream> {
        &self.streams
    }

    /// Returns a hash over all events so far.
    pub fn trace(&self) -> u64 {
        self.trace.value()
    }

    /// Returns the current conditions.
    pub fn conditions(&self) -> &Conditions {
        &self.conditions
    }

    /// Changes the conditions from now on.
    pub fn set_conditions(&mut self, conditions: Conditions) {
        self.conditions = conditions;
    }

    /// Kills a host. Its connections close.
    pub fn kill(&mut self, peer: u32) {
        self.vanish(peer);
        self.close_connections(peer);
    }

    /// Closes all connections of a host, as when its peers time out after it died silently.
    pub fn close_connections(&mut self, peer: u32) {
        for other in self.connections.take(peer) {
            self.disconnect(peer, other);
        }
    }

    /// Kills a host without closing its connections, like a power failure.
    pub fn vanish(&mut self, peer: u32) {
        self.hosts[peer as usize].alive = false;
        if self.models_links {
            self.resume_timers_to(peer);
        }
        self.break_streams(|stream| stream.hops.contains(&peer));
    }

    /// Suspends or resumes a host. Its connections stay open.
    pub fn freeze(&mut self, peer: u32, frozen: bool) {
        let now = self.now;
        let host = &mut self.hosts[peer as usize];
        let was_frozen = std::mem::replace(&mut host.frozen, frozen);
        if frozen && !was_frozen {
            host.frozen_at = now;
        }
        if !frozen {
            let late = now.since(host.frozen_at);
            if was_frozen {
                self.input(peer, Input::Late(late));
            }
            for input in std::mem::take(&mut self.hosts[peer as usize].missed) {
                self.input(peer, input);
            }
        }
    }

    /// Runs until `done` is true, but at most for `time`. Returns whether it became true.
    pub fn run_until(&mut self, time: Duration, mut done: impl FnMut(&Self) -> bool) -> bool {
        let end = self.now + time;
        // Check every 10 ms of simulated time, not after every event.
        let mut look = self.now;
        loop {
            if self.now >= look {
                if done(self) {
                    return true;
                }
                look = self.now + Duration::from_millis(10);
            }
            if !self.step(end) {
                return done(self);
            }
        }
    }

    /// Runs for some simulated time.
    pub fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.step(end) {}
    }

    /// Handles the next event before `end`. If there is none, it advances the time to `end` and returns false.
    pub fn step(&mut self, end: Time) -> bool {
        self.touched.clear();
        match self.queue.pop(end) {
            Some((at, due)) => {
                self.now = at;
                self.handle(due);
                true
            }
            None => {
                self.now = end;
                false
            }
        }
    }

    /// Returns the hosts whose node has handled an input since the last step began.
    pub fn touched(&self) -> &[u32] {
        &self.touched
    }

    /// Returns the settings and keys of a new node.
    fn config_and_keys(&self, peer: u32, config: Config) -> (Config, Box<StandInKeys>) {
        let join_cost = if self.requires_proofs { config.join_cost() } else { 0 };
        let keys = StandInKeys::with_proofs(peer, self.finds_proofs.clone());
        (config.with_join_cost(join_cost), Box::new(keys))
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

/// Returns the contact of a simulated host.
#[doc(hidden)]
pub fn contact(peer: u32) -> Contact<u32> {
    Contact::new(peer, vec![peer.to_be_bytes().to_vec()])
}

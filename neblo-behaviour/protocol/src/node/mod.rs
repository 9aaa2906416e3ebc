//! [`Node`] joins the parts. It alone knows them all.
//!
//! ```text
//! Input ─▶ Node::process ─▶ part ─▶ frames and timers ─▶ Output
//!              ▲             │
//!              └── events ───┘
//! ```
//!
//! A part reports events. `Node` passes each one to another part, or to the application.
//!
//! Three files say who gets what:
//!
//! | the parts hear from | in |
//! |---|---|
//! | other nodes, timers and connections | `dispatch`; then `upkeep` for the ring, `ports` for messages, `anonymity` for paths |
//! | the application | `commands` |
//! | each other | `events` |
//!
//! The other files do what concerns several parts:
//!
//! | a node | in |
//! |---|---|
//! | joins and leaves the ring | `subscription`, `known_peers` |
//! | uses the ring without owning a range | `ring_client` |
//! | holds back the frames of strangers to its circle | `admission` |
//! | stays in the ring | `upkeep`, `other_rings` |
//! | moves data when a range gets another owner | `ranges` |
//! | sends requests, and answers them | `ports`, `ring_port` |
//! | hides the sender of a program's messages | `flights` |
//! | learns who is in its subgroups | `members` |
//! | hides its user | `anonymity`; under the paper's policy, `paper` |
//! | serves and fetches without hiding | `open` |
//! | keeps the catalogue | `catalogue` |
//! | spreads posts | `topics` |
//! | rotates its key for sealed messages | `sealing_keys` |
//! | compares its leader's key with other members | `leader_keys` |
//! | tells its application when a row is gone | `withdrawals` |
//! | measures its line | `line` |
//! | learns which members it reaches directly | `connectivity` |
//! | holds the connections that it needs | `connections` |
//! | does without the peers that limits or bans keep from it | `obstacles` |
//! | begins and ends all state for a peer | `link_lifetime` |
//! | shows its state | `status`, `census`, `log` |

mod admission;
mod anonymity;
mod catalogue;
mod census;
mod commands;
mod connections;
mod connectivity;
mod consent;
mod dispatch;
mod events;
mod flights;
mod frame;
mod input;
mod inspection;
mod known_peers;
mod leader_keys;
mod line;
mod link_lifetime;
mod log;
mod members;
mod obstacles;
mod open;
mod other_rings;
mod output;
mod paper;
mod ports;
mod ranges;
mod ring_client;
mod ring_port;
mod sealing_keys;
mod sink;
mod status;
mod subscription;
mod topics;
mod upkeep;
mod withdrawals;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use rand::Rng;

use super::catalogue::Catalogue;
use super::circle::People;
use super::client::Client;
use super::config::Config;
use super::connectivity::Connectivity;
use super::context::{Contact, Peer, Time};
use super::directory::Directory;
use super::flight::Flights;
use super::interface::{Consent, Event};
use super::line::Line;
use super::link::Links;
use super::messaging::Messaging;
use super::paper::Paper;
use super::path::{PathConfig, Paths};
use super::policy::PathPolicy;
use super::rate::{Limit, Rates};
use super::ring::{Fingers, Ring};
use super::seal::Keys;
use super::subgroup::Subgroups;
use super::topics::Topics;
use crate::address::OverlayAddr;
use admission::HeldFrames;
use anonymity::{Anonymity, HardenedPaths};
use census::CensusCache;
use connections::Connections;
pub use frame::{Frame, Hello};
pub use input::Input;
use known_peers::KnownPeers;
use members::{other_leaders, subgroup_config};
use obstacles::Obstacles;
use other_rings::OtherRings;
pub use output::Output;
use paper::PaperPaths;
#[doc(hidden)]
pub use ports::check_port;
use ports::{Handlers, ReplyTo};
use ranges::Ranges;
use ring_client::RingClient;
#[doc(hidden)]
pub use ring_port::{FingerAsk, Locate, RegenerateAsk, RingRequest};
use sink::PartEvent;
pub use sink::Timer;
use subscription::Subscription;
use upkeep::Upkeep;

/// The port for locating owners and fingers.
const PORT_RING: u16 = 0;
/// The port of the registry.
const PORT_REGISTRY: u16 = 1;
/// Time from the first probe until the node knows that two neighbours in a row have died silently.
const DEATHS_NOTICED_WITHIN: Duration = Duration::from_secs(15);
/// Ranges that one neighbour may offer. Tuned by hand: it repeats an unanswered offer once a second.
const OFFERS_PER_NEIGHBOUR: Limit = Limit { per_second: 1, burst: 8 };

/// Everything that a node needs to handle one input. Parts get the same as a [`Ctx`](super::context::Ctx).
struct Step<'a, P> {
    now: Time,
    unix: u64,
    rng: &'a mut dyn Rng,
    out: &'a mut Vec<Output<P>>,
}

/// Calls a part. Its frames and timers become outputs at once, and its events wait in the node's queue.
///
/// The parts for the ring, links and messages run without the node's keys: `part!(self, step, keyless |ctx| ..)`. Client and directory
/// also get this peer's paths: `part!(self, step, over_paths |ctx| ..)`.
macro_rules! part {
    ($node:ident, $step:ident, keyless |$ctx:ident| $body:expr) => {
        part!(@ $node, $step, $ctx, $body, $crate::context::Ctx {})
    };
    ($node:ident, $step:ident, over_paths |$ctx:ident| $body:expr) => {
        part!(@ $node, $step, $ctx, $body, $crate::path::PathUserCtx {
            keys: &*$node.keys,
            me: &$node.me,
            paths: &mut $node.paths,
        })
    };
    ($node:ident, $step:ident, |$ctx:ident| $body:expr) => {
        part!(@ $node, $step, $ctx, $body, $crate::seal::KeyCtx { keys: &*$node.keys, me: &$node.me })
    };
    (@ $node:ident, $step:ident, $ctx:ident, $body:expr, $($context:ident)::+ { $($keys:tt)* }) => {{
        let random = $step.rng.next_u64();
        let me = $node.me.peer;
        let mut sink = $crate::node::sink::NodeSink { me, out: &mut *$step.out, queue: &mut $node.queue, random };
        let $ctx = &mut $($context)::+ {
            now: $step.now,
            unix: $step.unix,
            rng: &mut *$step.rng,
            out: &mut sink,
            $($keys)*
        };
        $body
    }};
}
use part;

/// A complete NEBLO node without sockets or clock.
///
/// Call [`Node::process`] for each frame, expired timer and command. Before the next call, carry out everything that it has added to
/// `out`, in order. The libp2p binding and the simulator do this.
///
/// In this example, two nodes join one ring without a network. The loop delivers their frames and keeps the time:
///
/// ```
/// use std::{collections::BTreeMap, time::Duration};
///
/// use neblo_protocol::context::{Contact, Time};
/// use neblo_protocol::node::{Input, Output};
/// use neblo_protocol::{Config, Node, interface::Command, stand_in::StandInKeys};
/// use rand::{SeedableRng, rngs::StdRng};
///
/// const LATENCY: Duration = Duration::from_millis(10);
/// let mut rng = StdRng::seed_from_u64(1);
/// // Inputs by time and number, each with the node that gets it.
/// let (mut nodes, mut inputs) = (BTreeMap::new(), BTreeMap::new());
/// for peer in [1_u32, 2] {
///     // The first node knows nobody and creates a ring.
///     let known = nodes.keys().copied().map(Contact::bare).collect();
///     let subscribe = Input::Command(Command::Subscribe { token: 1, known });
///     inputs.insert((Time(u64::from(peer) * 1_000_000), 0), (peer, subscribe));
///     let config = Config::default().with_subgroups(false);
///     // Real nodes use the `SwarmKeys` of `neblo_behaviour`.
///     nodes.insert(peer, Node::new(peer, config, Box::new(StandInKeys::new(peer)), &mut rng));
/// }
/// let mut number = 0;
/// while let Some(((now, _), (peer, input))) = inputs.pop_first() && now < Time(10_000_000) {
///     let (unix, mut out) = (1_800_000_000 + now.0 / 1_000_000, Vec::new());
///     nodes.get_mut(&peer).unwrap().process(now, unix, &mut rng, input, &mut out);
///     for output in out {
///         let (to, after, input) = match output {
///             Output::Send { to, frame, .. } => (to.peer, LATENCY, Input::Received { from: peer, frame }),
///             Output::Arm { after, timer } => (peer, after, Input::Expired(timer)),
///             _ => continue,
///         };
///         number += 1;
///         inputs.insert((now + after, number), (to, input));
///     }
/// }
/// assert!(nodes.values().all(|node| node.status().successors == 1));
/// ```
pub struct Node<P: Peer> {
    config: Config,
    me: Contact<P>,
    keys: Box<dyn Keys<P>>,
    sealing: sealing_keys::SealingKeys,
    /// The key of the leader of each of its subgroups.
    leader_keys: BTreeMap<crate::address::OverlayAddr, leader_keys::LeaderKey<P>>,
    awaited_withdrawals: withdrawals::AwaitedWithdrawals,
    /// All nodes of a network hide their users in the same way.
    mechanism: &'static dyn Anonymity<P>,

    // The parts
    links: Links<P>,
    ring: Ring<P>,
    fingers: Fingers<P>,
    messaging: Messaging<P>,
    flights: Flights<P>,
    subgroups: Subgroups<P>,
    paths: Paths<P>,
    directory: Directory<P>,
    client: Client<P>,
    /// The client for what this node does without hiding.
    open_client: Client<P>,
    catalogue: Catalogue<P>,
    line: Line<P>,
    connectivity: Connectivity<P>,
    topics: Topics<P>,
    /// Replaces paths, directory and client under the paper's policy.
    paper: Paper<P>,
    /// Events of the parts that no other part has received yet.
    queue: VecDeque<PartEvent<P>>,

    // The ring
    subscription: Subscription<P>,
    known_peers: KnownPeers<P>,
    other_rings: OtherRings<P>,
    ring_client: RingClient<P>,
    upkeep: Upkeep,
    ranges: Ranges,
    /// Limits offers of ranges, because this peer may pass each one on to its predecessor.
    offer_rates: Rates<P>,

    // Subgroups
    /// Whether this peer is a guest elsewhere only until its own subgroup is large enough.
    guest_for_now: bool,
    /// Among whom the application accepts weak anonymity for all its commands.
    consent: Option<Consent>,
    /// The circle at the last change of members.
    people_before: People<P>,
    /// Members that the application wants no first relay from.
    avoided_by_application: Vec<P>,
    /// Members that have said that they serve without hiding.
    open_servers: BTreeSet<P>,
    /// All members of this peer's subgroups, in order.
    fellow_members: Vec<P>,
    census: CensusCache<P>,
    held_frames: HeldFrames<P>,
    /// When the catalogue last heard of a change among the leaders.
    leaders_changed_at: Time,
    /// Peers with a direct connection at a public address.
    distant_peers: BTreeSet<P>,

    /// The connections that the parts need.
    connections: Connections<P>,
    obstacles: Obstacles<P>,
    /// The peers to which this node has a link.
    linked_peers: BTreeSet<P>,
    /// The handlers that the application has set.
    handlers: Handlers,
    /// Requests without a response so far.
    open_requests: BTreeMap<u64, ReplyTo<P>>,
    /// Whether a timer runs after which hidden messages leave.
    is_departure_due: bool,
    /// The time of the last input.
    now: Time,
    /// The last number of a request or timer.
    last_number: u64,
    /// The home subgroup that the log last showed.
    logged_subgroup: Option<OverlayAddr>,
    /// Counts for monitoring, by name.
    counters: BTreeMap<&'static str, u64>,
}

impl<P: Peer> std::fmt::Debug for Node<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("ring", &self.ring).field("subgroups", &self.subgroups).finish_non_exhaustive()
    }
}

impl<P: Peer> Node<P> {
    /// Creates a node that has not joined yet. `rng` draws its key for sealed messages.
    pub fn new(me: P, config: Config, keys: Box<dyn Keys<P>>, rng: &mut dyn Rng) -> Self {
        let (secret, public) = keys.generate(rng);
        let path_config = PathConfig {
            p: config.path_policy.p,
            search_anew: config.path_policy.search_anew,
            max_streams: config.max_streams,
            max_streams_per_neighbour: config.max_streams_per_neighbour,
            carry_rate: config.carry_rate,
        };
        let PathPolicy { acknowledged_within, second_path, .. } = config.path_policy;
        let mut subgroups = Subgroups::new(subgroup_config(&config), me, public);
        if let Some(circle) = &config.circle {
            subgroups.enter_circle(&*keys, circle);
        }
        let mut paths = Paths::new(path_config, me);
        let people_before = subgroups.people();
        paths.set_people(subgroups.people());
        Self {
            keys,
            sealing: sealing_keys::SealingKeys::new(secret, public),
            leader_keys: BTreeMap::new(),
            awaited_withdrawals: BTreeMap::new(),
            mechanism: if config.path_policy.is_paper() { &PaperPaths } else { &HardenedPaths },

            links: Links::new(config.probe_after),
            ring: Ring::new(config.probe_after + DEATHS_NOTICED_WITHIN),
            fingers: Fingers::new(config.delta),
            messaging: Messaging::new(config.return_way, config.carry_rate),
            flights: Flights::new(config.carry_rate),
            subgroups,
            paths,
            directory: Directory::new(me, acknowledged_within),
            client: Client::new(acknowledged_within, second_path),
            open_client: Client::without_anonymity(acknowledged_within),
            catalogue: Catalogue::new(me, public),
            line: Line::new(config.resources.bandwidth.filter(|_| !config.path_policy.is_paper())),
            connectivity: Connectivity::default(),
            topics: Topics::new(me, secret, config.batch_schedule),
            paper: paper::create_paper(config.path_policy, me),
            queue: VecDeque::new(),

            subscription: Subscription::default(),
            known_peers: KnownPeers::default(),
            other_rings: OtherRings::default(),
            ring_client: RingClient::default(),
            upkeep: Upkeep::default(),
            ranges: Ranges::default(),
            offer_rates: Rates::new(OFFERS_PER_NEIGHBOUR),

            guest_for_now: false,
            consent: None,
            people_before,
            avoided_by_application: Vec::new(),
            open_servers: BTreeSet::new(),
            fellow_members: Vec::new(),
            census: CensusCache::default(),
            held_frames: HeldFrames::default(),
            leaders_changed_at: Time(0),
            distant_peers: BTreeSet::new(),

            connections: Connections::default(),
            obstacles: Obstacles::default(),
            linked_peers: BTreeSet::new(),
            handlers: Handlers::default(),
            open_requests: BTreeMap::new(),
            is_departure_due: false,
            now: Time(0),
            last_number: 0,
            logged_subgroup: None,
            counters: BTreeMap::new(),

            config,
            me: Contact::bare(me),
        }
    }

    fn send(step: &mut Step<'_, P>, to: Contact<P>, frame: Frame<P>) {
        step.out.push(Output::Send { to, lane: frame.lane(), frame: Box::new(frame) });
    }

    fn emit(step: &mut Step<'_, P>, event: Event<P>) {
        step.out.push(Output::Event(event));
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn count(&mut self, what: &'static str) {
        *self.counters.entry(what).or_insert(0) += 1;
    }
}

fn arm<P>(step: &mut Step<'_, P>, after: Duration, timer: Timer<P>) {
    step.out.push(Output::Arm { after, timer });
}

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
//! | other nodes, timers and connections | this file; then `upkeep` for the ring, `ports` for messages, `anonymity` for paths |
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
//! | shows its state | `status`, `log` |

mod admission;
mod anonymity;
mod catalogue;
mod commands;
mod connections;
mod connectivity;
mod consent;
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
use super::link::{DialFailure, Links};
use super::messaging::Messaging;
use super::paper::Paper;
use super::path::{PathConfig, Paths};
use super::policy::PathPolicy;
use super::rate::{Limit, Rates};
use super::ring::{Fingers, Ring};
use super::seal::Keys;
use super::subgroup::{SubgroupMessage, Subgroups};
use super::topics::Topics;
use crate::address::OverlayAddr;
use admission::HeldFrames;
use anonymity::{Anonymity, HardenedPaths};
use connections::Connections;
use frame::{ClaimConnection, Parting};
pub use frame::{Frame, Hello};
pub use input::Input;
use known_peers::KnownPeers;
use link_lifetime::LinkEnd;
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
/// A timer this late means that some peers may have stopped waiting for an answer.
const PAUSED_AFTER: Duration = Duration::from_secs(1);
/// A timer this late means that the program or the machine was suspended. Tuned by hand: two rounds. Others declare a silent
/// neighbour dead only later.
const SUSPENDED_AFTER: Duration = Duration::from_secs(4);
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

    /// Handles one input, and adds the resulting outputs to `out`.
    ///
    /// `now` must never go back. `unix` is the time in seconds since 1970.
    pub fn process(&mut self, now: Time, unix: u64, rng: &mut dyn Rng, input: Input<P>, out: &mut Vec<Output<P>>) {
        self.now = now;
        let mut step = Step { now, unix, rng, out };
        let step = &mut step;
        match input {
            Input::Received { from, frame } => self.on_frame(step, from, *frame),
            Input::Expired(timer) => self.on_timer(step, timer),
            Input::Late(late) => self.on_late(step, late),
            Input::Heard { from, at } => self.links.record_traffic(at, from),
            Input::LinkBegan(peer) => self.begin_link(step, peer),
            Input::LacksFlights(peer) => self.flights.record_outdated(peer),
            Input::LinkReset(peer) => self.end_link(step, peer, LinkEnd::Reset),
            Input::Route { peer, is_direct } => {
                part!(self, step, keyless | ctx | self.connectivity.on_connection(ctx, peer, is_direct));
                self.obstacles.review_soon();
            }
            Input::KeepAlive { peer, has_keep_alive } => {
                part!(self, step, keyless | ctx | self.links.record_keep_alive(ctx, peer, has_keep_alive));
            }
            Input::Remote { peer, address } => {
                self.paths.record_connection(&address);
                self.subgroups.record_origin(peer, &address);
                self.distant_peers.insert(peer);
                self.measure_line(step);
            }
            Input::Disconnected(peer) => self.on_disconnected(step, peer),
            Input::Restarted(peer) => self.end_link(step, peer, LinkEnd::Dead),
            Input::ConnectionLost(peer) => part!(self, step, keyless | ctx | self.links.suspect(ctx, peer)),
            Input::Unreachable(peer) => self.end_link(step, peer, LinkEnd::DialFailed(DialFailure::Unreachable)),
            Input::NoRoom(peer) => self.end_link(step, peer, LinkEnd::DialFailed(DialFailure::NoRoom)),
            Input::Obstacle { peer, obstacle } => self.on_obstacle(step, peer, obstacle),
            Input::Room { has_room } => {
                self.obstacles.record_room(has_room);
                self.refresh_soon(step);
            }
            Input::MaxPeers(max_peers) => part!(self, step, |ctx| self.subgroups.set_max_peers(ctx, max_peers)),
            Input::ConnectionShed(peer) => Self::send(step, Contact::bare(peer), Frame::Parting(Parting {})),
            Input::ConnectionShared(peer) => {
                Self::send(step, Contact::bare(peer), Frame::ClaimConnection(ClaimConnection {}));
            }
            Input::NetworkChanged => {
                self.line.forget_speed();
                self.measure_line(step);
            }
            Input::Addresses(addresses) => self.on_addresses(step, addresses),
            Input::CircuitRelays(relays) => self.set_circuit_relays(step, relays),
            Input::Multicast { message, from, bytes } => {
                let verdict = self.mechanism.on_multicast(self, step, &bytes);
                step.out.push(Output::MulticastVerdict { message, from, verdict });
            }
            Input::StreamAsked { stream, from, header } => {
                self.mechanism.on_stream_request(self, step, stream, from, &header);
                self.refresh_soon(step);
            }
            Input::StreamEnded { stream, .. } => {
                for peer in self.paths.on_stream_ended(stream) {
                    part!(self, step, keyless | ctx | self.links.suspect(ctx, peer));
                }
                self.refresh_soon(step);
            }
            Input::StreamRefused { token, reason } if self.open_client.has_stream(token) => {
                self.call_open_client(step, |client, ctx| client.on_stream_refused(ctx, token, reason));
            }
            Input::StreamRefused { token, reason } => {
                part!(self, step, over_paths | ctx | self.client.on_stream_refused(ctx, token, reason));
            }
            Input::StreamLoad { peer, load } => self.record_stream_load(step, peer, load),
            Input::StreamHeldBack => self.line.record_held_back(),
            Input::Command(command) => self.on_command(step, command),
        }
        self.pass_events(step);
        self.review_obstacles(step);
        self.end_wait_for_guest_place(step);
        self.pass_events(step);
        self.watch_leaders(step);
    }

    fn on_frame(&mut self, step: &mut Step<'_, P>, from: P, frame: Frame<P>) {
        let Some(frame) = self.admit(step, from, frame) else { return };
        if self.admits(from) {
            self.links.record_traffic(step.now, from);
        }
        match frame {
            Frame::Hello(_) => {}
            Frame::Link(message) => self.on_link_message(step, from, message),
            Frame::Ring(message) => self.on_ring_message(step, from, message),
            Frame::Messaging(message) => self.on_messaging_message(step, from, message),
            Frame::Flight(message) => self.on_flight_message(step, from, message),
            Frame::Subgroup(SubgroupMessage::Line(message)) => {
                part!(self, step, keyless | ctx | self.line.on_message(ctx, from, &message));
            }
            // A leader needs a connection to each member. One that stays keeps its subgroup if this goes unanswered.
            Frame::Subgroup(SubgroupMessage::Lead(lead)) if !lead.leaving && self.obstacles.is_full() => {
                self.count("handovers declined for lack of room");
            }
            Frame::Subgroup(message) => {
                if let SubgroupMessage::Compare(root) = &message {
                    self.record_shown_root(step, from, root);
                }
                part!(self, step, |ctx| self.subgroups.on_message(ctx, from, message));
            }
            frame @ (Frame::Path(_) | Frame::Directory(_) | Frame::Paper(_)) => {
                self.mechanism.on_frame(self, step, from, frame);
            }
            Frame::Connectivity(report) => {
                if self.connectivity.record_report(from, &report) {
                    self.update_routes();
                }
            }
            Frame::Closing(message) => {
                part!(self, step, |ctx| self.subgroups.on_closing_message(ctx, from, message));
            }
            Frame::Topics(message) => {
                part!(self, step, |ctx| self.topics.on_message(ctx, from, message));
            }
            Frame::SizeLimit(limit) => {
                part!(self, step, |ctx| self.subgroups.on_size_limit(ctx, from, limit));
            }
            Frame::OpenServer(_) => self.record_open_server(step, from),
            Frame::Parting(_) => Self::emit(step, Event::Parting(from)),
            Frame::ClaimConnection(_) => Self::emit(step, Event::ConnectionClaimed(from)),
            Frame::Stranded(report) => self.on_stranded(from, &report),
            Frame::CompareHeads(compare) => {
                part!(self, step, |ctx| self.catalogue.on_compare_heads(ctx, from, &compare));
            }
            Frame::Detour(message) => {
                part!(self, step, |ctx| self.paths.on_detour_message(ctx, from, message));
                self.refresh_soon(step);
            }
        }
    }

    /// Handles late timers. Others may have declared this node dead while it did not run.
    fn on_late(&mut self, step: &mut Step<'_, P>, late: Duration) {
        if late > PAUSED_AFTER {
            part!(self, step, |ctx| self.subgroups.greet_linked_leaders(ctx));
        }
        if late > SUSPENDED_AFTER {
            self.subgroups.on_resumed(step.now);
            part!(self, step, |ctx| self.topics.on_resumed(ctx));
            self.hurry_upkeep(step);
        }
    }

    /// Updates this peer's own addresses.
    fn on_addresses(&mut self, step: &mut Step<'_, P>, addresses: Vec<Vec<u8>>) {
        self.me = Contact::new(self.me.peer, addresses);
        part!(self, step, keyless | ctx | self.ring.set_contact(ctx, self.me.clone()));
        part!(self, step, |ctx| self.subgroups.on_addresses(ctx));
        self.mechanism.on_addresses(self, step);
        self.emit_exit_contact(step);
        // This machine may be back on a network.
        self.upkeep.search_soon();
        // The members of a small ring learn the addresses in the next rounds.
        self.hurry_upkeep(step);
    }

    fn on_timer(&mut self, step: &mut Step<'_, P>, timer: Timer<P>) {
        match timer {
            Timer::Ring(timer) => self.on_ring_timer(step, timer),
            Timer::Link(timer) => self.on_link_timer(step, timer),
            Timer::Messaging(timer) => {
                self.messaging(step, |messaging, ctx, router| messaging.on_timer(ctx, router, timer));
            }
            Timer::Flight(timer) => part!(self, step, |ctx| self.flights.on_timer(ctx, timer)),
            Timer::Depart => self.depart(step),
            Timer::Subgroup(timer) => part!(self, step, |ctx| self.subgroups.on_timer(ctx, timer)),
            Timer::Path(timer) => {
                part!(self, step, |ctx| self.paths.on_timer(ctx, timer));
                self.refresh_soon(step);
            }
            Timer::Directory(timer) => {
                let now = step.now;
                let others = || other_leaders(&self.subgroups, now);
                part!(self, step, over_paths | ctx | self.directory.on_timer(ctx, &others, timer));
            }
            Timer::Client(timer) => part!(self, step, over_paths | ctx | self.client.on_timer(ctx, timer)),
            Timer::Catalogue(timer) => part!(self, step, |ctx| self.catalogue.on_timer(ctx, timer)),
            Timer::Line(timer) => self.on_line_timer(step, timer),
            Timer::Paper(timer) => part!(self, step, |ctx| self.paper.on_timer(ctx, timer)),
            Timer::RunUpkeep(generation) => self.run_upkeep(step, generation),
            Timer::RefreshConnections => self.refresh_connections(step),
            Timer::AskWitnesses => self.review_leader_keys(step),
            Timer::AnswerLeave => self.answer_leave(step),
            Timer::RetryInterval(interval) => self.retry_interval(step, interval),
            Timer::Connectivity(timer) => {
                part!(self, step, keyless | ctx | self.connectivity.on_timer(ctx, timer))
            }
            Timer::Topics(timer) => part!(self, step, |ctx| self.topics.on_timer(ctx, timer)),
            Timer::OpenClient(timer) => self.call_open_client(step, |client, ctx| client.on_timer(ctx, timer)),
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

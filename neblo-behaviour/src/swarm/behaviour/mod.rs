//! [`Behaviour`]: feeds a [`Node`] with the swarm's events and carries out its outputs.
//!
//! | the behaviour | in |
//! |---|---|
//! | receives events and frames from the swarm | `network_behaviour` |
//! | receives commands from handles, and answers them | `commands` |
//! | takes calls from the event loop | `calls` |
//! | carries out the node's decisions | `outputs` |
//! | begins and ends the link to a peer, and passes frames over it | `link_lifetime`, `link`, `frames` |
//! | dials peers, and picks a connection for frames and one for streams | `dialling`, `connections`, `peer`, `addresses` |
//! | lives within the limits of its swarm and of relays | `guest` |
//! | gives up what takes too long | `deadlines` |
//! | opens, accepts and refuses streams | `streams` |
//! | waits for peers whose link has stalled before | `unsteady_links` |
//! | finds nodes with the same identity | `duplicate_ids` |
//! | runs timers, and estimates the network's time | `timers`, `network_time` |
//! | notices that it is slow itself, or has slept | `local_health`, `sleep_detector` |
//!
//! A *relayed* connection runs through a circuit relay of libp2p, not through the relays of a path.

mod addresses;
mod calls;
mod commands;
mod config;
mod connections;
mod deadlines;
mod dialling;
mod duplicate_ids;
mod frames;
mod guest;
mod joining;
mod link;
mod link_lifetime;
mod local_health;
mod network_behaviour;
mod network_time;
mod outputs;
mod peer;
mod sleep_detector;
mod stream_loads;
mod streams;
mod timers;
mod unsteady_links;
mod watchers;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

#[cfg(test)]
use bytes::Bytes;
use futures::channel::mpsc;
use libp2p_identity::{Keypair, PeerId};
use libp2p_swarm::{ConnectionId, StreamProtocol, THandlerInEvent, ToSwarm};
use neblo_protocol::cost::{JoinCost, week_at};
use neblo_protocol::interface::{Command, MAX_FRAME, StreamLoad, Token};
use neblo_protocol::node::{Hello, Input, Output};
use neblo_protocol::seal::Keys;
use neblo_protocol::{Config, Node};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

pub use self::config::SwarmConfig;
pub use self::guest::{BanCost, Mode};

use self::addresses::OwnAddresses;
use self::deadlines::PROBE_TIMEOUT;
use self::duplicate_ids::DuplicateIds;
use self::guest::Guest;
use self::link::LinkNumbers;
use self::network_time::NetworkTime;
use self::peer::PeerState;
use self::sleep_detector::SleepDetector;
use self::streams::Streams;
use self::timers::Timers;
use self::unsteady_links::UnsteadyLinks;
use super::callbacks::Callbacks;
use super::connection::upgrade::{ProtocolNames, SubstreamKind};
use super::connection::{BatchGuard, IdleTimeouts};
use super::event::Event;
use super::handle::{DirectoryQueue, Handle, IncomingQueues, MAX_COMMANDS, Pending, Request};
use super::keys::SwarmKeys;
use super::multicast::Multicast;
use super::shared::Shared;
use super::stream::header::ANSWER_TIMEOUT;
use super::tasks::Tasks;

/// A NEBLO node as part of a libp2p swarm.
///
/// Create it with the swarm's key, and take its [`handle`](Self::handle) before the swarm moves into its task:
///
/// ```no_run
/// use libp2p::swarm::NetworkBehaviour;
/// use libp2p::{identity::Keypair, ping};
/// use neblo_behaviour::{Behaviour, Config, Handle};
///
/// #[derive(NetworkBehaviour)]
/// struct Mine {
///     neblo: Behaviour,
///     ping: ping::Behaviour,
/// }
///
/// fn create(key: &Keypair) -> (Mine, Handle) {
///     let neblo = Behaviour::new(key, Config::default().with_network("mine"));
///     let handle = neblo.handle();
///     (Mine { neblo, ping: ping::Behaviour::default() }, handle)
/// }
/// # fn main() {}
/// ```
///
/// The [first page](crate) has whole programs. The behaviour reports changes of the node's state as [`Event`]s; messages and streams arrive
/// at the handle.
///
/// - **Other behaviours:** it works alone, beside others, or under a `Toggle`.
/// - **Connections:** it dials the peers that it needs, within the swarm's limits. If it gives a peer up, it ends only its own substreams,
///   and dials again when the old connection stays silent. It closes only circuits and surplus connections that it has dialled itself, unless
///   [`SwarmConfig::with_closing_connections`] allows more.
/// - **Sleep:** it notices when the machine has slept, and checks each connection before it uses that again.
/// - **Speed:** `Version::V1Lazy` saves a round trip for each substream. Set it with
///   `libp2p_swarm::Config::with_substream_upgrade_protocol_override`. Over `libp2p-quic`, it can lose identify's pushes.
pub struct Behaviour {
    node: Node<PeerId>,
    me: PeerId,
    rng: StdRng,
    timers: Timers,
    pub(super) sleep: SleepDetector,
    /// How often the machine has slept.
    sleeps: u64,
    watchers: watchers::Watchers,
    /// Protocol names for the substreams of this network.
    names: ProtocolNames,
    /// Template for the first frame on each lane.
    greeting: Hello,
    /// Whether a peer's `Hello` must say that it renames tickets.
    needs_link_tickets: bool,
    link_numbers: LinkNumbers,
    /// Whether the swarm's owner lets NEBLO close connections.
    pub(super) closes_connections: bool,
    guest: Guest,
    /// The last command to leave, until its answer.
    leave_token: Option<Token>,
    joining: Option<joining::Joining>,
    time: NetworkTime,
    /// How long an idle connection stays open after its last frame if the node does not hold it.
    pub(super) idle_timeouts: IdleTimeouts,
    /// Time for a peer's answer to our request for a stream, and for the node's decision on a peer's request.
    pub(super) answer_within: Duration,
    /// Time for the answer to the probe on a connection that the peer has left.
    pub(super) probe_within: Duration,
    pub(super) shared: Arc<Shared>,
    directory: Arc<DirectoryQueue>,
    incoming: Arc<IncomingQueues>,

    /// Inputs that the node has not handled yet.
    inputs: VecDeque<Input<PeerId>>,
    /// Memory for the node's decisions, kept for the next input.
    outputs: Vec<Output<PeerId>>,
    /// Events and commands for the swarm.
    events: VecDeque<ToSwarm<Event, THandlerInEvent<Self>>>,
    /// Batches that the node has not handled yet. Their connections pause reading until then.
    batches: Vec<BatchGuard>,
    /// Peers to report as unreachable, after all other inputs.
    unreachable: BTreeSet<PeerId>,
    /// Peers whose link has ended, while the node has not heard that yet.
    unreported_ends: BTreeSet<PeerId>,

    pub(super) peers: HashMap<PeerId, PeerState>,
    /// Connections that we are closing. Their events are ignored.
    pub(super) closing: BTreeMap<ConnectionId, PeerId>,
    /// Peers whose connections the node wants to keep, connected or not.
    held: BTreeSet<PeerId>,
    /// The incarnation of each held peer when its last connection closed.
    last_incarnations: BTreeMap<PeerId, u64>,
    duplicate_ids: DuplicateIds,
    unsteady: UnsteadyLinks,
    /// Peers whose last connection was relayed, and that got no direct one in time.
    indirect: BTreeSet<PeerId>,
    /// Peers for which something waits that has a deadline.
    with_deadlines: BTreeSet<PeerId>,
    streams: Streams,
    /// The loads that the node knows, except heavy ones.
    stream_loads: BTreeMap<PeerId, StreamLoad>,
    addresses: OwnAddresses,
    pub(super) multicast: Option<Multicast>,
    callbacks: Callbacks,
    tasks: Tasks,
    /// Unanswered commands of handles.
    pub(super) pending: HashMap<Token, Pending>,
    commands: mpsc::Receiver<Request>,
    handle: Handle,
    /// Records inputs instead of passing them to a node.
    #[cfg(test)]
    pub(super) recorded_inputs: Option<Vec<Input<PeerId>>>,
    /// Replaces the Hello.
    #[cfg(test)]
    pub(super) first_frame: Option<Bytes>,
}

impl fmt::Debug for Behaviour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Behaviour").field("peers", &self.peers.len()).finish_non_exhaustive()
    }
}

impl Behaviour {
    /// Creates a node with the swarm's key, which must be Ed25519 or secp256k1. Call [`Handle::subscribe`] to join a network.
    ///
    /// With any other key, or as a swarm's second circle, joining fails and says why.
    pub fn new(keypair: &Keypair, config: Config) -> Self {
        Self::with_swarm_config(keypair, config, SwarmConfig::default())
    }

    /// Creates a node like [`new`](Self::new), with settings of the libp2p binding.
    pub fn with_swarm_config(keypair: &Keypair, config: Config, swarm: SwarmConfig) -> Self {
        let network = config.network_hash();
        let me = keypair.public().to_peer_id();
        let mut shared = Shared::new(&swarm);
        shared.has_catalogue = !config.path_policy().is_paper();
        let shared = Arc::new(shared);
        let mut rng = StdRng::from_rng(&mut *shared.rng.lock());
        let greeting = Hello {
            versions: Hello::VERSION_1,
            features: Hello::LINK_TICKETS | Hello::FLIGHTS,
            incarnation: rng.next_u64(),
            max_frame: MAX_FRAME as u32,
            ..Hello::default()
        };
        // Circles have always renamed tickets, and the paper's paths have none.
        let needs_link_tickets = config.circle().is_none() && config.subgroups() && !config.path_policy().is_paper();
        let link_numbers = LinkNumbers::new(rng.next_u64());
        let directory = Arc::<DirectoryQueue>::default();
        let incoming = Arc::<IncomingQueues>::default();
        let (sender, commands) = mpsc::channel(MAX_COMMANDS);
        let keys = SwarmKeys::with_clock(keypair.clone(), swarm.clock.clone());
        let seed = keys.service_seed(&network);
        let handle = Handle::new(sender, shared.clone(), directory.clone(), incoming.clone(), me, seed);
        let callbacks = Callbacks::new(handle.clone(), shared.clone());
        // Only subgroups have leaders.
        let multicast = config.subgroups().then(|| Multicast::new(&network, &swarm.clock)).and_then(|multicast| {
            multicast.inspect_err(|error| tracing::error!(%error, "the leaders' multicast cannot be set up")).ok()
        });
        let streams = Streams::new(&config);
        let idle_timeouts = IdleTimeouts::new(config.probe_after());
        if config.subgroups() {
            // Start the proof of work now, so that it is ready when the node has joined a ring.
            keys.find_join_proof(
                &JoinCost::new(config.network().to_owned(), config.join_cost()),
                week_at(swarm.clock.unix_seconds()),
            );
        }
        // Every member passes all posts on. So none shows that its program reads them.
        let has_topics = config.has_topics();
        shared.posts.lock().configure(&config);
        let guest = Guest::new(keypair, &config, &swarm);
        let node = Node::new(me, config, Box::new(keys), &mut rng);
        Self {
            me,
            timers: Timers::new(shared.clone()),
            sleep: SleepDetector::new(&swarm.clock),
            sleeps: 0,
            watchers: watchers::Watchers::default(),
            names: ProtocolNames::new(&network),
            greeting,
            needs_link_tickets,
            link_numbers,
            closes_connections: swarm.closes_connections,
            guest,
            leave_token: None,
            joining: None,
            time: NetworkTime::default(),
            idle_timeouts,
            answer_within: ANSWER_TIMEOUT,
            probe_within: PROBE_TIMEOUT,
            handle,
            shared,
            directory,
            incoming,
            rng,
            node,
            inputs: has_topics.then_some(Input::Command(Command::StartTopics)).into_iter().collect(),
            outputs: Vec::new(),
            events: VecDeque::new(),
            batches: Vec::new(),
            unreachable: BTreeSet::new(),
            unreported_ends: BTreeSet::new(),
            peers: HashMap::new(),
            closing: BTreeMap::new(),
            held: BTreeSet::new(),
            last_incarnations: BTreeMap::new(),
            duplicate_ids: DuplicateIds::default(),
            unsteady: UnsteadyLinks::default(),
            indirect: BTreeSet::new(),
            with_deadlines: BTreeSet::new(),
            streams,
            stream_loads: BTreeMap::new(),
            addresses: OwnAddresses::default(),
            multicast,
            callbacks,
            tasks: Tasks::default(),
            pending: HashMap::new(),
            commands,
            #[cfg(test)]
            recorded_inputs: None,
            #[cfg(test)]
            first_frame: None,
        }
    }

    /// Returns a handle, through which the program uses this node.
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Returns true if a peer with these protocols is a node of this network. Peers name their protocols with libp2p's identify.
    ///
    /// All circles have the same protocols. In a circle, ask [`Node::admits`] too.
    pub fn is_spoken_by(&self, protocols: &[StreamProtocol]) -> bool {
        protocols.contains(&self.names.name(SubstreamKind::Stream))
    }

    /// Returns true if this connection carries the node's frames or streams. [`list_peers`](Self::list_peers) says how much that matters.
    pub fn uses(&self, peer: &PeerId, connection: ConnectionId) -> bool {
        self.peers.get(peer).is_some_and(|state| state.uses(connection))
    }

    /// Returns true if the node is closing this connection. It may take minutes if the peer is dead.
    pub fn is_closing(&self, connection: ConnectionId) -> bool {
        self.closing.contains_key(&connection)
    }

    /// Keeps streams away from a relayed connection. Call it when the swarm reports the connection.
    ///
    /// Streams wait for another connection, and fail if none comes. The node does so by itself for relays with limits, unless you have set
    /// [`SwarmConfig::with_limited_circuits`].
    pub fn spare_circuit(&mut self, peer: &PeerId, connection: ConnectionId) {
        if let Some(connection) = self.peers.get_mut(peer).and_then(|state| state.connections.get_mut(&connection)) {
            connection.is_spared = connection.is_circuit;
        }
    }

    /// Tells the node about the machine's interfaces and routes. `neblo-host` calls it.
    pub(crate) fn set_network(&mut self, network: Arc<crate::swarm::address_policy::Network>) {
        if self.addresses.set_network(network) {
            self.inputs.push_back(Input::NetworkChanged);
        }
    }

    /// Tells the node which of its listeners' addresses it may name. `neblo-host` calls it.
    pub(crate) fn set_disclosure(&mut self, disclosure: Option<crate::swarm::address_policy::Disclosure>) {
        self.addresses.set_disclosure(disclosure);
    }

    /// Returns how often the machine has slept. Other behaviours may have dead connections when this number grows.
    pub fn count_sleeps(&self) -> u64 {
        self.sleeps
    }

    /// Lists the peers for which frames wait, each with the bytes of those frames.
    pub fn list_queued(&self) -> impl Iterator<Item = (PeerId, usize)> {
        self.peers.iter().map(|(peer, state)| (*peer, state.link.lanes.count_bytes())).filter(|(_, bytes)| *bytes > 0)
    }

    /// Returns the protocol's state, for tests and measurements.
    pub fn node(&self) -> &Node<PeerId> {
        &self.node
    }
}

impl Drop for Behaviour {
    fn drop(&mut self) {
        self.directory.close();
        self.incoming.close();
        self.shared.close();
    }
}

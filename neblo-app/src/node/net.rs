//! The task that owns the swarm, and the state it shares with other tasks.

mod events;
mod listen;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use libp2p::{Multiaddr, PeerId, Swarm, multiaddr::Protocol};
use neblo_behaviour::protocol::interface::Purpose;
use neblo_behaviour::swarm::address::{ip, is_at, is_link_local, is_loopback};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, timeout};
use tokio_util::sync::CancellationToken;

use self::{
    events::record_event,
    listen::{is_any_v6, listen},
};
use super::{
    behaviour::Behaviour,
    datadir::DataDir,
    reach::{AddressManager, Meeting},
    router::Router,
};
use crate::{
    api::{Direction, Peer, ReachNotes, Reachability},
    config::{Config, Ipfs, bootstrap_peer},
    problem::Problem,
    tasks,
};

/// Interval between checks of the node's reachability. Swarm events trigger further checks.
const POLL_EVERY: Duration = Duration::from_millis(500);

/// Time after the last report of a twin until the node counts as alone again. Peers report one again whenever they connect,
/// and for two minutes after it has ended.
const TWIN_LASTS: Duration = Duration::from_secs(180);

/// Time for closing all connections. Tuned by hand: only a message to each peer has to leave.
const DISCONNECT_WITHIN: Duration = Duration::from_millis(500);

/// Time for the router to close the forwarded ports.
const PORTS_CLOSED_WITHIN: Duration = Duration::from_secs(2);

/// The reason for a dial that has timed out.
pub(super) const NO_ANSWER: &str = "no answer";

/// A request to the task that owns the swarm. It drops the sender when it is done.
#[derive(Debug)]
enum Request {
    /// Connect to these peers, and wait until others can reach this node.
    MakeReachable(Vec<Multiaddr>, oneshot::Sender<()>),
    /// Close the ports that the router forwards.
    ClosePorts(oneshot::Sender<()>),
    /// Close all connections.
    Disconnect(oneshot::Sender<()>),
}

/// A snapshot of the swarm, readable without waiting for its task.
#[derive(Debug)]
pub struct Net {
    peer_id: PeerId,
    network: String,
    state: Mutex<SwarmState>,
    requests: mpsc::Sender<Request>,
}

#[derive(Debug, Default)]
struct SwarmState {
    listen: Vec<Multiaddr>,
    /// Addresses at which others dial this node directly.
    public_addresses: Vec<Multiaddr>,
    /// Dialable addresses of connected peers that relay.
    relays: Vec<Multiaddr>,
    /// This machine's address on the home network.
    home: Option<Ipv4Addr>,
    peers: BTreeMap<PeerId, Connected>,
    dial_errors: BTreeMap<PeerId, String>,
    /// The network's hash of each peer that this node joins through, once it has told it. Strangers have no entry.
    networks: BTreeMap<PeerId, Option<String>>,
    reachability: Reachability,
    notes: ReachNotes,
    /// Whether this node meets its friends through IPFS.
    meets: bool,
    /// Addresses of the public relays that keep a place for this node.
    public_places: Vec<Multiaddr>,
    /// Friends that the DHT has led to.
    found: Vec<Multiaddr>,
    /// Nodes found on the home network.
    neighbours: BTreeSet<Multiaddr>,
    paths_lost: u64,
    /// Cancelled and replaced when paths have become faster.
    faster_paths: CancellationToken,
    /// When a connection last opened.
    connected_at: Option<Instant>,
    /// When peers last reported another node with this identity.
    twin_reported: Option<Instant>,
}

impl SwarmState {
    /// Lists the connected peers, without the hosts of IPFS.
    fn list_peers(&self) -> impl Iterator<Item = (&PeerId, &Connected)> {
        self.peers.iter().filter(|(_, connected)| !self.meets || connected.network.is_some())
    }
}

#[derive(Debug)]
struct Connected {
    address: Multiaddr,
    direction: Direction,
    /// Whether all connections to it go through a relay.
    relayed: bool,
    connections: u32,
    since: Instant,
    /// The hash of its network, once it has told it.
    network: Option<String>,
}

impl Net {
    /// The node's identity.
    pub fn peer_id(&self) -> PeerId {
        self.peer_id
    }

    /// Addresses to join through, with `/p2p/<peer id>`. Public ones come first, then the one on the home network.
    /// Loopback comes last.
    pub fn addresses(&self) -> Vec<Multiaddr> {
        let state = self.state();
        let mut addresses = state.public_addresses.clone();
        let others = state
            .listen
            .iter()
            .filter(|address| !state.public_addresses.contains(address) && !ip(address).is_some_and(is_link_local));
        let mut others: Vec<_> = others.cloned().collect();
        others.sort_by_key(|address| !is_at(address, state.home));
        addresses.extend(others);
        addresses.sort_by_key(is_loopback);
        let full = addresses.into_iter().map(|address| address.with(Protocol::P2p(self.peer_id)));
        full.collect()
    }

    /// Connected peers.
    pub fn peers(&self) -> Vec<Peer> {
        let state = self.state();
        let peers = state.list_peers().map(|(peer, connected)| Peer {
            peer_id: peer.to_string(),
            address: connected.address.to_string(),
            direction: connected.direction,
            transport: name_transport(&connected.address).to_owned(),
            connections: connected.connections,
            seconds: connected.since.elapsed().as_secs(),
        });
        peers.collect()
    }

    /// Number of connected peers.
    pub fn connected(&self) -> usize {
        self.state().list_peers().count()
    }

    /// Describes how others reach this node.
    pub fn reachability(&self) -> Reachability {
        self.state().reachability.clone()
    }

    pub(crate) fn notes(&self) -> ReachNotes {
        self.state().notes.clone()
    }

    /// Whether this node meets its friends through IPFS.
    pub(super) fn meets(&self) -> bool {
        self.state().meets
    }

    /// Addresses of this node at public relays, without its own peer id.
    pub(super) fn public_circuits(&self) -> Vec<Multiaddr> {
        self.state().public_places.iter().map(|relay| relay.clone().with(Protocol::P2pCircuit)).collect()
    }

    pub(super) fn public_addresses(&self) -> Vec<Multiaddr> {
        self.state().public_addresses.clone()
    }

    /// Dialable addresses of connected peers that relay.
    pub(super) fn relays(&self) -> Vec<Multiaddr> {
        self.state().relays.clone()
    }

    /// Nodes found on the home network or through IPFS.
    pub(super) fn list_found(&self) -> Vec<Multiaddr> {
        let state = self.state();
        state.neighbours.iter().chain(&state.found).cloned().collect()
    }

    /// Connects to some of these peers. Returns once others can reach this node, or after a few seconds. Members dial a
    /// newcomer as soon as it joins.
    pub(super) async fn make_reachable(&self, peers: Vec<Multiaddr>) {
        let (reply, ready) = oneshot::channel();
        if self.requests.send(Request::MakeReachable(peers, reply)).await.is_ok() {
            let _stopped = ready.await;
        }
    }

    /// Closes all connections, so that peers notice at once that this node has gone. Over QUIC, they would otherwise wait for seconds.
    pub(super) async fn disconnect(&self) {
        let (reply, closed) = oneshot::channel();
        if self.requests.send(Request::Disconnect(reply)).await.is_ok() {
            let _late = timeout(DISCONNECT_WITHIN, closed).await;
        }
    }

    /// Closes the ports that the router forwards. Some routers would keep them for ever.
    pub(super) async fn close_ports(&self) {
        let (reply, closed) = oneshot::channel();
        if self.requests.send(Request::ClosePorts(reply)).await.is_ok() {
            let _late = timeout(PORTS_CLOSED_WITHIN, closed).await;
        }
    }

    /// Paths lost since the start.
    pub fn paths_lost(&self) -> u64 {
        self.state().paths_lost
    }

    /// Returns a token that is cancelled as soon as a new stream may be faster than one that opens now.
    pub(crate) fn watch_faster_paths(&self) -> CancellationToken {
        self.state().faster_paths.clone()
    }

    /// Whether a peer has answered within this time.
    pub(super) fn was_connected(&self, within: Duration) -> bool {
        let state = self.state();
        state.list_peers().next().is_some() || state.connected_at.is_some_and(|at| at.elapsed() < within)
    }

    /// Whether another node runs with this identity.
    pub(super) fn has_twin(&self) -> bool {
        self.state().twin_reported.is_some_and(|reported| reported.elapsed() < TWIN_LASTS)
    }

    /// The reason why the last dial of `peer` failed.
    pub fn dial_error(&self, peer: &PeerId) -> Option<String> {
        self.state().dial_errors.get(peer).cloned()
    }

    /// The hash of another network, if a peer that this node joins through has one, and no other peer has the `own` hash.
    pub(super) fn find_other_network(&self, own: &str) -> Option<String> {
        let state = self.state();
        let connected = state.peers.values().map(|peer| &peer.network);
        let is_right = connected.chain(state.networks.values()).flatten().any(|hash| hash == own);
        state.networks.values().flatten().next().filter(|_| !is_right).cloned()
    }

    fn state(&self) -> MutexGuard<'_, SwarmState> {
        self.state.lock()
    }
}

fn name_transport(address: &Multiaddr) -> &'static str {
    let quic = address.iter().any(|part| matches!(part, Protocol::QuicV1));
    if quic { "quic" } else { "tcp" }
}

/// Listens on the configured addresses and starts the task that owns the swarm. Aborting the task closes every socket
/// at once, like a crash.
pub(super) async fn start(
    mut swarm: Swarm<Behaviour>,
    config: &Config,
    ipfs: &Ipfs,
    data: Arc<DataDir>,
) -> Result<(Arc<Net>, JoinHandle<()>), Problem> {
    let (requests, received) = mpsc::channel(4);
    let (peer_id, network) = (*swarm.local_peer_id(), config.network.clone());
    let known = data.remembered().known.get(&network).cloned().unwrap_or_default();
    let friends = config.bootstrap.iter().chain(&known).filter_map(|address| bootstrap_peer(address).ok());
    let networks = friends.map(|peer| (peer, None)).collect();
    // A node that listens only on loopback needs no port forwarding.
    let router = if config.listen.iter().all(is_loopback) { None } else { Some(Router::start(&data.identity()?)) };
    let entries = [ipfs.bootstrap.clone(), data.remembered().ipfs_hosts].concat();
    let meeting = ipfs.is_on().then(|| Meeting::new(&config.full_network(), entries));
    let notes = ReachNotes { is_pending: router.is_some() || meeting.is_some(), ..ReachNotes::default() };
    let state = SwarmState { networks, notes, meets: meeting.is_some(), ..SwarmState::default() };
    let net = Arc::new(Net { peer_id, network, state: state.into(), requests });
    let mut reach = AddressManager::new(config, router, meeting);
    let mut is_open = false;
    for address in &config.listen {
        let listening = listen(&mut swarm, &net, &mut reach, address, &data).await;
        // A host without IPv6 still works over IPv4.
        if !is_any_v6(address) || !is_open {
            listening?;
        }
        is_open = true;
    }
    for address in &config.announce {
        reach.announce(&mut swarm, address.clone());
    }
    let task = tasks::spawn(run_swarm(swarm, net.clone(), reach, data, received));
    Ok((net, task))
}

/// Polls the swarm, records its events, and keeps the node reachable.
async fn run_swarm(
    mut swarm: Swarm<Behaviour>,
    net: Arc<Net>,
    mut reach: AddressManager,
    data: Arc<DataDir>,
    mut requests: mpsc::Receiver<Request>,
) {
    let mut timer = tokio::time::interval(POLL_EVERY);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut sleeps = 0;
    let mut disconnecting = None;
    loop {
        if swarm.connected_peers().next().is_none() {
            drop(disconnecting.take());
        }
        tokio::select! {
            event = swarm.select_next_some() => {
                let changes = reach.on_swarm_event(&mut swarm, &event);
                record_event(&net, &data, event);
                if !changes {
                    continue;
                }
            }
            Some(request) = requests.recv() => match request {
                Request::MakeReachable(peers, reply) => reach.make_reachable(&mut swarm, peers, reply),
                Request::ClosePorts(reply) => reach.close_ports(reply),
                Request::Disconnect(reply) => {
                    disconnect_all(&mut swarm);
                    disconnecting = Some(reply);
                }
            },
            _ = timer.tick() => {}
        }
        if swarm.behaviour().neblo.count_sleeps() != sleeps {
            sleeps = swarm.behaviour().neblo.count_sleeps();
            // The protocol has closed only its own connections. The router may have closed the forwarded ports meanwhile.
            disconnect_all(&mut swarm);
            reach.ask_again();
        }
        reach.maintain(&mut swarm);
        let mut state = net.state();
        state.reachability = reach.describe();
        let public = reach.list_public();
        if state.reachability.is_tested && !public.is_empty() && state.public_addresses != public {
            data.remember(|remembered| _ = remembered.outside.insert(net.network.clone(), public.clone()));
        }
        (state.public_addresses, state.relays, state.home) = (public, reach.list_relays(), reach.report.home);
        let places = reach.list_public_places();
        if state.public_places != places {
            data.remember(|remembered| remembered.add_ipfs_hosts(&places));
        }
        (state.public_places, state.found, state.notes) = (places, reach.list_found(), reach.explain());
    }
}

/// Closes all connections.
fn disconnect_all(swarm: &mut Swarm<Behaviour>) {
    let peers: Vec<_> = swarm.connected_peers().copied().collect();
    // An error means that the connection is closed already.
    peers.into_iter().for_each(|peer| _ = swarm.disconnect_peer_id(peer));
}

/// Name of a path's purpose in JSON.
pub(super) fn name_purpose(purpose: Purpose) -> String {
    match purpose {
        Purpose::Publishing => "publishing",
        Purpose::Searching => "searching",
        Purpose::Downloading => "downloading",
        Purpose::PublishingAgain => "publishing again",
    }
    .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_home_network_comes_before_those_of_containers() {
        let parse = |all: &[&str]| all.iter().map(|address| address.parse().unwrap()).collect::<Vec<Multiaddr>>();
        let (requests, _received) = mpsc::channel(1);
        let state = SwarmState {
            listen: parse(&["/ip4/127.0.0.1/tcp/1", "/ip4/172.17.0.1/tcp/1", "/ip4/192.168.1.7/tcp/1"]),
            public_addresses: parse(&["/ip4/203.0.113.7/tcp/1"]),
            home: Some([192, 168, 1, 7].into()),
            ..SwarmState::default()
        };
        let net = Net { peer_id: PeerId::random(), network: "n".into(), state: state.into(), requests };
        let hosts =
            net.addresses().into_iter().map(|address| address.to_string().split('/').nth(2).unwrap().to_owned());
        assert!(hosts.eq(["203.0.113.7", "192.168.1.7", "172.17.0.1", "127.0.0.1"]));
    }
}

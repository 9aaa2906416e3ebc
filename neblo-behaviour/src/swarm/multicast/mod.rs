//! The leaders' multicast: gossipsub, restricted to connections between leaders (design D13).
//!
//! On other connections gossipsub would keep the connection open and reveal who leads. Each connection therefore has a [`Gate`], which
//! refuses gossipsub until the node names the neighbour as a leader.
//!
//! gossipsub's timers follow only the system's clock. On any other, leaders flood their messages, which needs no timer.

mod gate;
mod scores;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p_core::{ConnectedPoint, Endpoint, transport::PortUse};
use libp2p_gossipsub as gossipsub;
use libp2p_identity::PeerId;
use libp2p_swarm::behaviour::{ConnectionClosed, ConnectionEstablished};
use libp2p_swarm::{ConnectionId, FromSwarm, NetworkBehaviour, NotifyHandler, THandlerInEvent, ToSwarm};
use neblo_protocol::catalogue_rpc::is_catalogue_news;
use neblo_protocol::context::Time;
use neblo_protocol::interface::Verdict;

use self::gate::InnerOut;
pub(crate) use self::gate::{Gate, GateIn};
use super::clock::Clock;
use super::counters::count;
use super::shared::Shared;

/// Largest message: twice the size of an envelope around a sealed 16 KiB record.
const MAX_MESSAGE: usize = 32 * 1024;
/// Messages that wait for the node's verdict. Beyond this, the oldest is ignored.
const MAX_UNDECIDED: usize = 1024;
/// Shorter than gossipsub's default of 1 s, because lookups wait for leaders that have just joined the mesh.
const HEARTBEAT: Duration = Duration::from_millis(700);
/// Replaces gossipsub's times when leaders flood. No test runs that long.
const OUT_OF_REACH: Duration = Duration::from_secs(24 * 3600);
/// Seconds for which gossipsub drops a repeated message.
const DUPLICATE_SECONDS: u64 = 60;
/// Time after the last link to a leader for which gossipsub's heartbeat goes on. Its backoffs and caches are empty by then.
const HEARTBEAT_LINGER: Duration = Duration::from_secs(300);

struct GateState {
    endpoint: ConnectedPoint,
    /// gossipsub knows only connections with an open gate.
    is_open: bool,
    /// The connection may be dead, so its gate stays closed.
    is_silent: bool,
}

/// gossipsub behind its gates.
pub(crate) struct Multicast {
    inner: gossipsub::Behaviour,
    topic: gossipsub::IdentTopic,
    /// Carries the news of the catalogue.
    news: gossipsub::IdentTopic,
    gates: HashMap<PeerId, BTreeMap<ConnectionId, GateState>>,
    leaders: BTreeSet<PeerId>,
    /// Messages that wait for the node's verdict.
    undecided: BTreeMap<u64, (gossipsub::MessageId, PeerId)>,
    /// Number of the last message.
    last_message: u64,
    requests: Vec<MulticastRequest>,
    /// Whether all leaders get each message, and not only those in the mesh.
    floods: bool,
    /// When another leader was last linked.
    linked_at: Option<Time>,
}

/// A request from the multicast to the behaviour.
pub(crate) enum MulticastRequest {
    Notify(PeerId, ConnectionId, GateIn),
    Message { message: u64, from: PeerId, bytes: Vec<u8> },
}

/// gossipsub's settings. The simulator floods messages instead.
fn settings(network_hash: &str, clock: &Clock) -> Result<gossipsub::Config, String> {
    let mut config = gossipsub::ConfigBuilder::default();
    config
        .protocol_id_prefix(format!("/neblo/1/{network_hash}/meshsub"))
        .validation_mode(gossipsub::ValidationMode::Anonymous)
        .message_id_fn(|message| gossipsub::MessageId::from(blake3::hash(&message.data).as_bytes().to_vec()))
        .validate_messages()
        .max_transmit_size(MAX_MESSAGE)
        .flood_publish(true)
        .heartbeat_initial_delay(HEARTBEAT)
        .heartbeat_interval(HEARTBEAT);
    if !clock.is_system() {
        let clock = clock.clone();
        // The cache of duplicates would not forget a message for days of this clock.
        let identify = move |message: &gossipsub::Message| {
            let period = (clock.unix_seconds() / DUPLICATE_SECONDS).to_be_bytes();
            gossipsub::MessageId::from([&blake3::hash(&message.data).as_bytes()[..], &period].concat())
        };
        config
            .message_id_fn(identify)
            .heartbeat_initial_delay(OUT_OF_REACH)
            .heartbeat_interval(OUT_OF_REACH)
            .publish_queue_duration(OUT_OF_REACH)
            .forward_queue_duration(OUT_OF_REACH);
    }
    config.build().map_err(|error| error.to_string())
}

impl Multicast {
    pub(crate) fn new(network_hash: &str, clock: &Clock) -> Result<Self, String> {
        let (config, floods) = (settings(network_hash, clock)?, !clock.is_system());
        let (topic, news) = (gossipsub::IdentTopic::new("leaders"), gossipsub::IdentTopic::new("shelves"));
        let mut inner = gossipsub::Behaviour::new(gossipsub::MessageAuthenticity::Anonymous, config)?;
        let mut params = scores::params([&topic, &news]);
        if floods {
            params.decay_interval = OUT_OF_REACH;
        }
        inner.with_peer_score(params, scores::thresholds())?;
        Ok(Self {
            inner,
            topic,
            news,
            gates: HashMap::new(),
            leaders: BTreeSet::new(),
            undecided: BTreeMap::new(),
            last_message: 0,
            requests: Vec::new(),
            floods,
            linked_at: None,
        })
    }

    /// Returns the neighbours to which this leader forwards messages.
    #[cfg(test)]
    pub(crate) fn mesh(&self) -> Vec<PeerId> {
        let topic = self.topic.hash();
        if self.floods {
            return self
                .inner
                .all_peers()
                .filter(|(_, topics)| topics.contains(&&topic))
                .map(|(peer, _)| *peer)
                .collect();
        }
        self.inner.mesh_peers(&topic).copied().collect()
    }

    /// Takes the requests that the other methods have queued. [`poll`](Self::poll) returns its own.
    pub(crate) fn take_requests(&mut self) -> Vec<MulticastRequest> {
        std::mem::take(&mut self.requests)
    }

    /// Joins the multicast, or leaves it and closes all gates.
    pub(crate) fn set_member(&mut self, on: bool) {
        if on {
            let _ = [&self.topic, &self.news].map(|topic| self.inner.subscribe(topic));
        } else {
            let _ = [&self.topic, &self.news].map(|topic| self.inner.unsubscribe(topic));
            for peer in self.leaders.iter().copied().collect::<Vec<_>>() {
                self.set_link(peer, false);
            }
        }
    }

    fn choose_topic(&self, bytes: &[u8]) -> gossipsub::TopicHash {
        if is_catalogue_news(bytes) { self.news.hash() } else { self.topic.hash() }
    }

    pub(crate) fn publish(&mut self, bytes: Vec<u8>, shared: &Shared) {
        match self.inner.publish(self.choose_topic(&bytes), bytes) {
            // Neither a lack of peers nor a duplicate is a fault.
            Ok(_) | Err(gossipsub::PublishError::NoPeersSubscribedToTopic | gossipsub::PublishError::Duplicate) => {}
            Err(error) => {
                count(&shared.counters.multicast_dropped);
                tracing::debug!(%error, "the leaders' multicast dropped a message");
            }
        }
    }

    pub(crate) fn report_verdict(&mut self, message: u64, from: PeerId, verdict: Verdict) {
        let Some((id, _)) = self.undecided.remove(&message) else { return };
        let acceptance = match verdict {
            Verdict::Accept => gossipsub::MessageAcceptance::Accept,
            Verdict::Reject => gossipsub::MessageAcceptance::Reject,
            Verdict::Ignore => gossipsub::MessageAcceptance::Ignore,
        };
        self.inner.report_message_validation_result(&id, &from, acceptance);
    }

    /// Opens or closes the gates of all connections to a peer.
    pub(crate) fn set_link(&mut self, peer: PeerId, on: bool) {
        let unchanged = if on { !self.leaders.insert(peer) } else { !self.leaders.remove(&peer) };
        if unchanged {
            return;
        }
        let connections: Vec<_> = self.gates.get(&peer).into_iter().flat_map(|gates| gates.keys().copied()).collect();
        for connection in connections {
            if on {
                self.open(peer, connection);
            } else {
                self.close(peer, connection);
            }
        }
    }

    pub(crate) fn on_connected(&mut self, peer: PeerId, connection: ConnectionId, endpoint: &ConnectedPoint) {
        let gate = GateState { endpoint: endpoint.clone(), is_open: false, is_silent: false };
        self.gates.entry(peer).or_default().insert(connection, gate);
        if self.leaders.contains(&peer) {
            self.open(peer, connection);
        }
    }

    pub(crate) fn on_disconnected(&mut self, peer: PeerId, connection: ConnectionId) {
        self.report_closed(peer, connection);
        if let Some(gates) = self.gates.get_mut(&peer) {
            gates.remove(&connection);
            if gates.is_empty() {
                self.gates.remove(&peer);
            }
        }
    }

    /// Keeps gossipsub off a connection that may be dead, or lets it back on.
    pub(crate) fn set_silent(&mut self, peer: PeerId, connection: ConnectionId, is_silent: bool) {
        let Some(gate) = self.gates.get_mut(&peer).and_then(|gates| gates.get_mut(&connection)) else { return };
        gate.is_silent = is_silent;
        if is_silent {
            self.close(peer, connection);
        } else if self.leaders.contains(&peer) {
            self.open(peer, connection);
        }
    }

    fn close(&mut self, peer: PeerId, connection: ConnectionId) {
        if self.report_closed(peer, connection) {
            self.requests.push(MulticastRequest::Notify(peer, connection, GateIn::Close));
        }
    }

    /// Opens the gate of a connection, and reports the connection to gossipsub.
    fn open(&mut self, peer: PeerId, connection: ConnectionId) {
        let Some(gates) = self.gates.get_mut(&peer) else { return };
        let other_established = gates.values().filter(|gate| gate.is_open).count();
        let Some(gate) = gates.get_mut(&connection).filter(|gate| !gate.is_open && !gate.is_silent) else { return };
        let handler = match &gate.endpoint {
            ConnectedPoint::Dialer { address, .. } => self.inner.handle_established_outbound_connection(
                connection,
                peer,
                address,
                Endpoint::Dialer,
                PortUse::Reuse,
            ),
            ConnectedPoint::Listener { local_addr, send_back_addr } => {
                self.inner.handle_established_inbound_connection(connection, peer, local_addr, send_back_addr)
            }
        };
        let Ok(handler) = handler else { return };
        gate.is_open = true;
        self.requests.push(MulticastRequest::Notify(peer, connection, GateIn::Open(Box::new(handler))));
        self.inner.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
            peer_id: peer,
            connection_id: connection,
            endpoint: &gate.endpoint,
            failed_addresses: &[],
            other_established,
        }));
        if self.floods {
            self.inner.add_explicit_peer(&peer);
        }
    }

    /// Reports a connection to gossipsub as closed. False if gossipsub does not know it.
    fn report_closed(&mut self, peer: PeerId, connection: ConnectionId) -> bool {
        let Some(gates) = self.gates.get_mut(&peer) else { return false };
        let established = gates.values().filter(|gate| gate.is_open).count();
        let Some(gate) = gates.get_mut(&connection).filter(|gate| gate.is_open) else { return false };
        gate.is_open = false;
        self.inner.on_swarm_event(FromSwarm::ConnectionClosed(ConnectionClosed {
            peer_id: peer,
            connection_id: connection,
            endpoint: &gate.endpoint,
            cause: None,
            remaining_established: established - 1,
        }));
        if self.floods && established == 1 {
            self.inner.remove_explicit_peer(&peer);
        }
        true
    }

    /// Passes a gate's event to gossipsub. Late events of a closed gate are dropped.
    pub(crate) fn on_gate_event(&mut self, peer: PeerId, connection: ConnectionId, event: InnerOut) {
        if self.gates.get(&peer).and_then(|gates| gates.get(&connection)).is_some_and(|gate| gate.is_open) {
            self.inner.on_connection_handler_event(peer, connection, event);
        }
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, shared: &Shared) -> Poll<MulticastRequest> {
        if !self.leaders.is_empty() {
            self.linked_at = Some(shared.now());
        } else if self.linked_at.is_none_or(|at| shared.now().since(at) > HEARTBEAT_LINGER) {
            // Without polls, its timers stop.
            return Poll::Pending;
        }
        while let Poll::Ready(event) = self.inner.poll(cx) {
            match event {
                ToSwarm::GenerateEvent(gossipsub::Event::Message { propagation_source, message_id, message }) => {
                    if message.topic != self.choose_topic(&message.data) {
                        let reject = gossipsub::MessageAcceptance::Reject;
                        self.inner.report_message_validation_result(&message_id, &propagation_source, reject);
                        continue;
                    }
                    while self.undecided.len() >= MAX_UNDECIDED
                        && let Some((_, (id, from))) = self.undecided.pop_first()
                    {
                        count(&shared.counters.multicast_dropped);
                        self.inner.report_message_validation_result(&id, &from, gossipsub::MessageAcceptance::Ignore);
                    }
                    self.last_message += 1;
                    self.undecided.insert(self.last_message, (message_id, propagation_source));
                    return Poll::Ready(MulticastRequest::Message {
                        message: self.last_message,
                        from: propagation_source,
                        bytes: message.data,
                    });
                }
                ToSwarm::NotifyHandler { peer_id, handler, event } => {
                    let connection = match handler {
                        NotifyHandler::One(connection) => Some(connection),
                        NotifyHandler::Any => self.gates.get(&peer_id).and_then(|gates| {
                            gates.iter().find(|(_, gate)| gate.is_open).map(|(connection, _)| *connection)
                        }),
                    };
                    let event: THandlerInEvent<gossipsub::Behaviour> = event;
                    if let Some(connection) = connection {
                        return Poll::Ready(MulticastRequest::Notify(peer_id, connection, GateIn::Inner(event)));
                    }
                }
                // The node decides whom to dial and when to disconnect.
                _ => {}
            }
        }
        Poll::Pending
    }
}

//! Punches holes through routers, to replace circuits by direct connections (DCUtR).
//!
//! Both ends of a circuit tell each other from where their packets come. Then they dial each other at the same moment. libp2p's behaviour
//! names the addresses that the node knew when the circuit opened, and gives up after three tries. If one end had only used TCP until then
//! and the other one only QUIC, the two never met. So this one creates a new handler of libp2p for each try, with the current addresses,
//! and goes on as long as the circuit stays open.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use libp2p::core::{ConnectedPoint, Endpoint, transport::PortUse};
use libp2p::swarm::behaviour::NewExternalAddrCandidate;
use libp2p::swarm::derive_prelude::Either;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::handler::{ConnectionEvent, FullyNegotiatedInbound};
use libp2p::swarm::{
    ConnectionDenied, ConnectionHandler, ConnectionHandlerEvent, ConnectionId, FromSwarm, NetworkBehaviour,
    NotifyHandler, SubstreamProtocol, THandler, THandlerInEvent, THandlerOutEvent, ToSwarm, dummy,
};
use libp2p::{Multiaddr, PeerId, dcutr};
use neblo_behaviour::Clock;
use neblo_behaviour::internal::address::is_tcp;
use neblo_protocol::backoff::Backoff;

/// Pauses after tries. Over QUIC, a try takes up to 5 s. Some pairs of routers let no hole through, and each try costs them
/// some dozen packets.
const PAUSE: Backoff = Backoff { first: Duration::from_secs(4), longest: Duration::from_secs(600) };
/// Shortest time between two tries that the other end of a circuit begins. Else it could make this node dial without end.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);

/// libp2p's handler. It tries once.
type Inner = THandler<dcutr::Behaviour>;

/// A circuit that hole punching may replace.
struct Circuit {
    peer: PeerId,
    endpoint: ConnectedPoint,
    /// The next try that this node begins. `None` if it has a direct connection, or if only the other end may begin.
    next: Option<Instant>,
    /// Tries that this node has begun.
    tries: u32,
    /// Whether the other end has begun a try, and waits for this node's addresses.
    is_asked: bool,
    last_answer: Option<Instant>,
}

impl Circuit {
    fn must_answer(&self, now: Instant) -> bool {
        self.is_asked && self.last_answer.is_none_or(|last| now >= last + SHORTEST_PAUSE)
    }

    fn is_due(&self, now: Instant) -> bool {
        self.must_answer(now) || self.next.is_some_and(|next| now >= next)
    }

    /// Begins again with short pauses. Only the end that the circuit was opened to begins a try.
    fn schedule(&mut self, next: Instant) {
        (self.next, self.tries) = (self.endpoint.is_listener().then_some(next), 0);
    }
}

/// Replaces circuits by direct connections; see the module.
pub(crate) struct HolePunching {
    me: PeerId,
    clock: Clock,
    circuits: BTreeMap<ConnectionId, Circuit>,
    direct: BTreeMap<ConnectionId, PeerId>,
    /// Dials in progress.
    dials: BTreeMap<ConnectionId, PeerId>,
    queue: VecDeque<ToSwarm<AddressesNeeded, NextTry>>,
}

/// The other end of a circuit has begun a try. It waits for [`HolePunching::punch`].
#[derive(Debug)]
pub(crate) struct AddressesNeeded;

impl HolePunching {
    pub(crate) fn new(me: PeerId, clock: Clock) -> Self {
        let (circuits, direct, dials) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { me, clock, circuits, direct, dials, queue: VecDeque::new() }
    }

    /// Whether a try waits for this node's addresses.
    pub(crate) fn needs_addresses(&self, now: Instant) -> bool {
        self.circuits.values().any(|circuit| circuit.is_due(now))
    }

    /// Lists when this node begins its next tries, and when it may answer those of others.
    pub(crate) fn list_deadlines(&self) -> impl Iterator<Item = Instant> {
        let asked = self.circuits.values().filter(|circuit| circuit.is_asked);
        let answers = asked.filter_map(|circuit| Some(circuit.last_answer? + SHORTEST_PAUSE));
        self.circuits.values().filter_map(|circuit| circuit.next).chain(answers)
    }

    /// Starts all tries that are due. Others see this node at `addresses`.
    pub(crate) fn punch(&mut self, addresses: &[Multiaddr], now: Instant) {
        for (connection, circuit) in self.circuits.iter_mut().filter(|(_, circuit)| circuit.is_due(now)) {
            if circuit.must_answer(now) {
                (circuit.is_asked, circuit.last_answer) = (false, Some(now));
            }
            if circuit.next.is_some_and(|next| now >= next) {
                circuit.next = Some(now + PAUSE.after(circuit.tries));
                circuit.tries = circuit.tries.saturating_add(1);
            }
            if let Ok(handler) = create_handler(self.me, *connection, circuit, addresses) {
                let (handler, event) = (NotifyHandler::One(*connection), NextTry(handler));
                self.queue.push_back(ToSwarm::NotifyHandler { peer_id: circuit.peer, handler, event });
            }
        }
    }

    /// Dials over QUIC too, if a try has failed before.
    ///
    /// The end that begins a try only opens its router, and waits. If this router changes ports, the other end cannot find the hole. But
    /// the other router may let anybody in.
    fn dial_too(&mut self, peer: PeerId, addresses: &[Multiaddr]) {
        let quic: Vec<_> = addresses.iter().filter(|address| !is_tcp(address)).cloned().collect();
        if !quic.is_empty() && self.circuits.values().any(|circuit| circuit.peer == peer && circuit.tries > 1) {
            let opts = DialOpts::peer_id(peer).condition(PeerCondition::Always).addresses(quic).build();
            self.queue.push_back(ToSwarm::Dial { opts });
        }
    }

    fn on_connected(&mut self, peer: PeerId, connection: ConnectionId, endpoint: &ConnectedPoint, now: Instant) {
        self.dials.remove(&connection);
        if !endpoint.is_relayed() {
            self.direct.insert(connection, peer);
            self.circuits.values_mut().filter(|circuit| circuit.peer == peer).for_each(|circuit| circuit.next = None);
            return;
        }
        // Two peers may open circuits to each other at once. Over TCP, a try fails if both begin one at the same moment.
        let crosses = self.dials.values().any(|dialled| *dialled == peer)
            || self.circuits.values().any(|circuit| circuit.peer == peer && circuit.endpoint.is_dialer());
        let wait = if crosses && self.me < peer { PAUSE.first / 2 } else { Duration::ZERO };
        let mut circuit =
            Circuit { peer, endpoint: endpoint.clone(), next: None, tries: 0, is_asked: false, last_answer: None };
        circuit.schedule(now + wait);
        self.circuits.insert(connection, circuit);
    }

    fn on_disconnected(&mut self, peer: PeerId, connection: ConnectionId, now: Instant) {
        self.circuits.remove(&connection);
        if self.direct.remove(&connection).is_some() && self.direct.values().all(|other| *other != peer) {
            let circuits = self.circuits.values_mut().filter(|circuit| circuit.peer == peer);
            circuits.for_each(|circuit| circuit.schedule(now));
        }
    }
}

/// Creates libp2p's handler for the next try on a circuit.
fn create_handler(
    me: PeerId,
    connection: ConnectionId,
    circuit: &Circuit,
    addresses: &[Multiaddr],
) -> Result<Inner, ConnectionDenied> {
    let mut dcutr = dcutr::Behaviour::new(me);
    for addr in addresses {
        dcutr.on_swarm_event(FromSwarm::NewExternalAddrCandidate(NewExternalAddrCandidate { addr }));
    }
    match &circuit.endpoint {
        ConnectedPoint::Listener { local_addr, send_back_addr } => {
            dcutr.handle_established_inbound_connection(connection, circuit.peer, local_addr, send_back_addr)
        }
        ConnectedPoint::Dialer { address, role_override, port_use } => {
            dcutr.handle_established_outbound_connection(connection, circuit.peer, address, *role_override, *port_use)
        }
    }
}

impl NetworkBehaviour for HolePunching {
    type ConnectionHandler = Handler;
    type ToSwarm = AddressesNeeded;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<Handler, ConnectionDenied> {
        // libp2p's handler would begin at once.
        Ok(Handler::new(Either::Right(dummy::ConnectionHandler)))
    }

    fn handle_pending_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: Option<PeerId>,
        addresses: &[Multiaddr],
        role: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        self.dials.extend(peer.map(|peer| (connection, peer)));
        if let Some(peer) = peer.filter(|_| role == Endpoint::Listener) {
            self.dial_too(peer, addresses);
        }
        Ok(Vec::new())
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<Handler, ConnectionDenied> {
        let mut dcutr = dcutr::Behaviour::new(self.me);
        dcutr.handle_established_outbound_connection(connection, peer, address, role, port_use).map(Handler::new)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionEstablished(new) => {
                self.on_connected(new.peer_id, new.connection_id, new.endpoint, self.clock.now());
            }
            FromSwarm::ConnectionClosed(closed) => {
                self.on_disconnected(closed.peer_id, closed.connection_id, self.clock.now());
            }
            FromSwarm::DialFailure(failure) => _ = self.dials.remove(&failure.connection_id),
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, event: THandlerOutEvent<Self>) {
        match event {
            FromHandler::Asked => {
                if let Some(circuit) = self.circuits.get_mut(&connection) {
                    circuit.is_asked = true;
                    self.queue.push_back(ToSwarm::GenerateEvent(AddressesNeeded));
                }
            }
            FromHandler::Ended(event) => {
                // The behaviour asks for the dial. It must not count tries.
                let mut dcutr = dcutr::Behaviour::new(self.me);
                dcutr.on_connection_handler_event(peer, connection, event);
                let mut cx = Context::from_waker(std::task::Waker::noop());
                while let Poll::Ready(action) = dcutr.poll(&mut cx) {
                    if let ToSwarm::Dial { opts } = action {
                        self.queue.push_back(ToSwarm::Dial { opts });
                    }
                }
            }
        }
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        self.queue.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}

/// The handler for the next try.
pub(crate) struct NextTry(Inner);

impl fmt::Debug for NextTry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NextTry").finish_non_exhaustive()
    }
}

/// An event of a circuit.
#[derive(Debug)]
pub(crate) enum FromHandler {
    /// The other end has begun a try.
    Asked,
    /// Both ends know each other's addresses, or the try has failed.
    Ended(<Inner as ConnectionHandler>::ToBehaviour),
}

type Inbound = <Inner as ConnectionHandler>::InboundProtocol;
type InboundInfo = <Inner as ConnectionHandler>::InboundOpenInfo;
type Outbound = <Inner as ConnectionHandler>::OutboundProtocol;
type OutboundInfo = <Inner as ConnectionHandler>::OutboundOpenInfo;

/// Passes a connection's events to libp2p's handler, which [`NextTry`] replaces.
pub(crate) struct Handler {
    inner: Inner,
    /// A stream on which the other end has begun a try. It waits for the next handler.
    asked: Option<FullyNegotiatedInbound<Inbound, InboundInfo>>,
    /// Whether the behaviour has yet to hear of it.
    is_new: bool,
}

impl Handler {
    fn new(inner: Inner) -> Self {
        Self { inner, asked: None, is_new: false }
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = NextTry;
    type ToBehaviour = FromHandler;
    type InboundProtocol = Inbound;
    type OutboundProtocol = Outbound;
    type InboundOpenInfo = InboundInfo;
    type OutboundOpenInfo = OutboundInfo;

    fn listen_protocol(&self) -> SubstreamProtocol<Inbound, InboundInfo> {
        self.inner.listen_protocol()
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionHandlerEvent<Outbound, OutboundInfo, FromHandler>> {
        if std::mem::take(&mut self.is_new) {
            return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(FromHandler::Asked));
        }
        self.inner.poll(cx).map(|event| event.map_custom(FromHandler::Ended))
    }

    fn on_behaviour_event(&mut self, NextTry(next): NextTry) {
        self.inner = next;
        if let Some(asked) = self.asked.take() {
            self.inner.on_connection_event(ConnectionEvent::FullyNegotiatedInbound(asked));
        }
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<'_, Inbound, Outbound, InboundInfo, OutboundInfo>) {
        match event {
            ConnectionEvent::FullyNegotiatedInbound(asked) => (self.asked, self.is_new) = (Some(asked), true),
            event => self.inner.on_connection_event(event),
        }
    }
}

#[cfg(test)]
mod tests {
    use libp2p::swarm::behaviour::{ConnectionClosed, ConnectionEstablished};

    use super::*;

    /// Connects a node to a peer, directly or over a circuit that the peer has opened.
    fn connect(node: &mut HolePunching, peer: PeerId, id: usize, endpoint: &ConnectedPoint) {
        node.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
            peer_id: peer,
            connection_id: ConnectionId::new_unchecked(id),
            endpoint,
            failed_addresses: &[],
            other_established: 0,
        }));
    }

    fn endpoints() -> [ConnectedPoint; 2] {
        let at = |address: String| ConnectedPoint::Listener {
            local_addr: address.parse().unwrap(),
            send_back_addr: "/ip4/198.51.100.7/tcp/1".parse().unwrap(),
        };
        let relay = PeerId::random();
        [at("/ip4/192.168.1.7/tcp/1".into()), at(format!("/ip4/203.0.113.7/tcp/1/p2p/{relay}/p2p-circuit"))]
    }

    #[test]
    fn tries_go_on_with_longer_pauses_until_there_is_a_direct_connection() {
        let (mut node, peer, [direct, circuit]) =
            (HolePunching::new(PeerId::random(), Clock::system()), PeerId::random(), endpoints());
        connect(&mut node, peer, 1, &circuit);
        let mut now = Clock::system().now();
        let mut pauses = Vec::new();
        for _ in 0..10 {
            assert!(node.needs_addresses(now));
            node.punch(&[], now);
            assert!(!node.needs_addresses(now));
            let next = node.circuits.values().next().unwrap().next.unwrap();
            pauses.push(next.duration_since(now).as_secs());
            now = next;
        }
        assert_eq!(pauses, [4, 8, 16, 32, 64, 128, 256, 512, 600, 600]);
        connect(&mut node, peer, 2, &direct);
        assert!(!node.needs_addresses(now + PAUSE.longest));
        // It breaks, and the circuit is still there.
        node.on_swarm_event(FromSwarm::ConnectionClosed(ConnectionClosed {
            peer_id: peer,
            connection_id: ConnectionId::new_unchecked(2),
            endpoint: &direct,
            cause: None,
            remaining_established: 1,
        }));
        assert!(node.needs_addresses(Clock::system().now()));
    }

    #[test]
    fn one_of_two_peers_begins_if_their_circuits_cross() {
        let (one, other, [_, circuit]) = (PeerId::random(), PeerId::random(), endpoints());
        let begins_at_once = [(one, other), (other, one)].map(|(me, peer)| {
            let mut node = HolePunching::new(me, Clock::system());
            let dial = ConnectionId::new_unchecked(1);
            node.handle_pending_outbound_connection(dial, Some(peer), &[], Endpoint::Dialer).unwrap();
            connect(&mut node, peer, 2, &circuit);
            node.needs_addresses(Clock::system().now())
        });
        assert_eq!(begins_at_once.iter().filter(|begins| **begins).count(), 1);
    }

    #[test]
    fn a_peer_cannot_make_this_node_dial_without_end() {
        let (mut node, peer, [_, circuit]) =
            (HolePunching::new(PeerId::random(), Clock::system()), PeerId::random(), endpoints());
        connect(&mut node, peer, 1, &circuit);
        let now = Clock::system().now();
        node.punch(&[], now);
        let ask = |node: &mut HolePunching| {
            node.on_connection_handler_event(peer, ConnectionId::new_unchecked(1), FromHandler::Asked);
        };
        ask(&mut node);
        assert!(node.needs_addresses(now));
        node.punch(&[], now);
        ask(&mut node);
        assert!(!node.needs_addresses(now) && node.needs_addresses(now + SHORTEST_PAUSE));
    }
}

//! Relays frames for home nodes, while others can dial this node or it serves as a bridge.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use libp2p::core::ConnectedPoint;
use libp2p::swarm::behaviour::ExternalAddrConfirmed;
use libp2p::swarm::{FromSwarm, NetworkBehaviour};
use libp2p::{Multiaddr, PeerId, relay};
use parking_lot::Mutex;

use super::relay_client::NO_HOST;

type Inner = relay::Behaviour;

/// Hides circuits from libp2p's relay.
///
/// libp2p's relay tells every connection when it is switched on or off, and relayed connections panic at that.
pub(crate) struct RelayServer {
    relay: Inner,
    /// Number of reservations.
    pub(crate) max_reservations: usize,
    /// Peers that get no reservation, although some are free.
    refused: Arc<Mutex<BTreeSet<PeerId>>>,
}

impl RelayServer {
    /// Creates a relay and turns it off. By default it starts as soon as this node gets a reservation elsewhere.
    pub(crate) fn new(me: PeerId, mut config: relay::Config) -> Self {
        let refused = Arc::<Mutex<BTreeSet<PeerId>>>::default();
        let shared = refused.clone();
        let admits = move |peer: PeerId, _: &Multiaddr, _: Instant| !shared.lock().contains(&peer);
        config.reservation_rate_limiters.push(Box::new(admits));
        let mut server = Self { max_reservations: config.max_reservations, relay: Inner::new(me, config), refused };
        server.turn(false);
        server
    }

    /// Tells these peers, and no others, that the relay is full.
    pub(crate) fn refuse(&mut self, peers: BTreeSet<PeerId>) {
        *self.refused.lock() = peers;
    }

    /// Lets the relay grant reservations without a public address. libp2p's client refuses one that names no address.
    pub(crate) fn serve_without_address(&mut self) {
        let addr = &Multiaddr::empty().with(NO_HOST);
        self.relay.on_swarm_event(FromSwarm::ExternalAddrConfirmed(ExternalAddrConfirmed { addr }));
    }

    /// Turns the relay on or off. Existing circuits stay open.
    pub(crate) fn turn(&mut self, on: bool) {
        self.relay.set_status(Some(if on { relay::Status::Enable } else { relay::Status::Disable }));
    }
}

impl NetworkBehaviour for RelayServer {
    type ConnectionHandler = <Inner as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = relay::Event;

    delegate!(relay: handle_established_inbound_connection, handle_established_outbound_connection);
    delegate!(relay: on_connection_handler_event, poll);

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        let endpoint = match &event {
            FromSwarm::ConnectionEstablished(established) => Some(established.endpoint),
            FromSwarm::ConnectionClosed(closed) => Some(closed.endpoint),
            _ => None,
        };
        if !endpoint.is_some_and(ConnectedPoint::is_relayed) {
            self.relay.on_swarm_event(event);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use libp2p::core::{Endpoint, transport::PortUse};
    use libp2p::swarm::{ConnectionId, NotifyHandler, ToSwarm, behaviour::ConnectionEstablished};

    use super::*;

    #[test]
    fn no_circuit_hears_that_the_relay_is_on() {
        let peer = PeerId::random();
        let mut server = RelayServer::new(peer, relay::Config::default());
        let circuit = format!("/ip4/203.0.113.7/tcp/1/p2p/{peer}/p2p-circuit");
        for (id, address) in ["/ip4/203.0.113.7/tcp/1", &circuit].into_iter().enumerate() {
            let endpoint = ConnectedPoint::Dialer {
                address: address.parse().unwrap(),
                role_override: Endpoint::Dialer,
                port_use: PortUse::Reuse,
            };
            server.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
                peer_id: peer,
                connection_id: ConnectionId::new_unchecked(id),
                endpoint: &endpoint,
                failed_addresses: &[],
                other_established: id,
            }));
        }
        server.turn(true);
        let mut notified = Vec::new();
        while let Poll::Ready(action) = server.poll(&mut Context::from_waker(Waker::noop())) {
            let ToSwarm::NotifyHandler { handler: NotifyHandler::One(connection), .. } = action else { continue };
            notified.push(connection);
        }
        assert_eq!(notified, [ConnectionId::new_unchecked(0)]);
    }
}

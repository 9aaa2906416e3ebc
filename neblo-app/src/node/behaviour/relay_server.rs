//! Relays frames for home nodes, while others can dial this node.

use libp2p::core::ConnectedPoint;
use libp2p::relay;
use libp2p::swarm::{FromSwarm, NetworkBehaviour};

type Inner = relay::Behaviour;

/// Hides circuits from libp2p's relay.
///
/// libp2p reports each change of status to the handlers of all connections, and those of circuits panic.
pub(crate) struct RelayServer(Inner);

impl RelayServer {
    /// Wraps a relay and turns it off. By default it starts as soon as this node gets a reservation elsewhere.
    pub(crate) fn new(relay: Inner) -> Self {
        let mut server = Self(relay);
        server.turn(false);
        server
    }

    /// Turns the relay on or off. Existing circuits stay open.
    pub(in crate::node) fn turn(&mut self, on: bool) {
        self.0.set_status(Some(if on { relay::Status::Enable } else { relay::Status::Disable }));
    }
}

impl NetworkBehaviour for RelayServer {
    type ConnectionHandler = <Inner as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = relay::Event;

    delegate!(0: handle_established_inbound_connection, handle_established_outbound_connection);
    delegate!(0: on_connection_handler_event, poll);

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        let endpoint = match &event {
            FromSwarm::ConnectionEstablished(established) => Some(established.endpoint),
            FromSwarm::ConnectionClosed(closed) => Some(closed.endpoint),
            _ => None,
        };
        if !endpoint.is_some_and(ConnectedPoint::is_relayed) {
            self.0.on_swarm_event(event);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use libp2p::PeerId;
    use libp2p::core::{Endpoint, transport::PortUse};
    use libp2p::swarm::{ConnectionId, NotifyHandler, ToSwarm, behaviour::ConnectionEstablished};

    use super::*;

    #[test]
    fn no_circuit_hears_that_the_relay_is_on() {
        let peer = PeerId::random();
        let mut server = RelayServer::new(Inner::new(peer, relay::Config::default()));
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

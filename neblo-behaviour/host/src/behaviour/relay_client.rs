//! Reaches other nodes through relays, and lets them reach this node.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context, Poll};

use libp2p::swarm::{ConnectionId, NetworkBehaviour, THandlerInEvent, THandlerOutEvent, ToSwarm};
use libp2p::{Multiaddr, PeerId, multiaddr::Protocol, relay};

type Inner = relay::client::Behaviour;

/// Stands for the host of a relay that is connected, but that nobody can dial. libp2p demands one.
pub(super) const NO_HOST: Protocol<'static> = Protocol::Memory(0);

/// Writes the address of circuits through such a relay.
pub(crate) fn write_bridge_address(bridge: PeerId) -> Multiaddr {
    [NO_HOST, Protocol::P2p(bridge), Protocol::P2pCircuit].into_iter().collect()
}

/// libp2p's client, but it advertises no reservation at a relay that nobody can dial.
///
/// It also keeps this node running when a relay renews a reservation that the node has ended. libp2p's client panics then, and a relay
/// can delay its answer on purpose.
pub(crate) struct RelayClient(Inner);

impl RelayClient {
    pub(crate) fn new(client: Inner) -> Self {
        Self(client)
    }
}

impl NetworkBehaviour for RelayClient {
    type ConnectionHandler = <Inner as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = relay::client::Event;

    delegate!(0: handle_established_inbound_connection, handle_established_outbound_connection, on_swarm_event);

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        loop {
            match self.0.poll(cx) {
                Poll::Ready(ToSwarm::ExternalAddrConfirmed(address)) if address.iter().next() == Some(NO_HOST) => {}
                polled => return polled,
            }
        }
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, event: THandlerOutEvent<Self>) {
        // The client panics before it changes anything, so it can go on.
        let handle = AssertUnwindSafe(|| self.0.on_connection_handler_event(peer, connection, event));
        if catch_unwind(handle).is_err() {
            tracing::debug!(target: "neblo", "a relay has renewed a reservation that this node has ended");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::{AsyncWriteExt, StreamExt};
    use libp2p::{SwarmBuilder, noise, swarm::SwarmEvent, tcp, yamux};

    use neblo_behaviour::Clock;

    use super::*;

    /// Encodes the answer of a relay that grants a reservation for two seconds.
    fn encode_grant(relay: &Multiaddr) -> Vec<u8> {
        let expires = Clock::system().unix_seconds() + 2;
        let expires = (0..5).map(|at| ((expires >> (7 * at)) & 0x7f) as u8 | if at < 4 { 0x80 } else { 0 });
        let address = relay.to_vec();
        let mut reservation = vec![0x08];
        reservation.extend(expires);
        reservation.extend([0x12, address.len() as u8]);
        reservation.extend(address);
        let mut answer = vec![0x08, 2, 0x1a, reservation.len() as u8];
        answer.extend(reservation);
        answer.extend([0x28, 100]);
        answer.insert(0, answer.len() as u8);
        answer
    }

    #[tokio::test]
    async fn a_relay_may_renew_a_reservation_that_has_ended() {
        let mut relay = SwarmBuilder::with_new_identity()
            .with_tokio()
            .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)
            .unwrap()
            .with_behaviour(|_| libp2p_stream::Behaviour::new())
            .unwrap()
            .build();
        let mut requests = relay.behaviour().new_control().accept(relay::HOP_PROTOCOL_NAME).unwrap();
        relay.listen_on("/ip4/127.0.0.1/tcp/0".parse().unwrap()).unwrap();
        let address = loop {
            if let SwarmEvent::NewListenAddr { address, .. } = relay.select_next_some().await {
                break address;
            }
        };
        let circuit = address.clone().with(Protocol::P2p(*relay.local_peer_id())).with(Protocol::P2pCircuit);
        tokio::spawn(relay.for_each(|_| std::future::ready(())));
        let mut home = SwarmBuilder::with_new_identity()
            .with_tokio()
            .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)
            .unwrap()
            .with_relay_client(noise::Config::new, yamux::Config::default)
            .unwrap()
            .with_behaviour(|_, client| RelayClient::new(client))
            .unwrap()
            .with_swarm_config(|config| config.with_idle_connection_timeout(Duration::ZERO))
            .build();
        let listener = home.listen_on(circuit).unwrap();
        let mut streams = Vec::new();
        let ends = async {
            loop {
                tokio::select! {
                    Some((_, mut stream)) = requests.next() => {
                        if streams.is_empty() {
                            stream.write_all(&encode_grant(&address)).await.unwrap();
                            stream.flush().await.unwrap();
                        } else {
                            assert!(home.remove_listener(listener));
                        }
                        streams.push(stream);
                    }
                    event = home.select_next_some() => match event {
                        SwarmEvent::ListenerClosed { .. } => {
                            let [_, renewal] = &mut streams[..] else { panic!("the relay has granted no reservation") };
                            renewal.write_all(&encode_grant(&address)).await.unwrap();
                            renewal.flush().await.unwrap();
                        }
                        // The client has read the answer, and needs the connection no longer.
                        SwarmEvent::ConnectionClosed { .. } => break,
                        _ => {}
                    },
                }
            }
        };
        Clock::system().timeout(Duration::from_secs(30), ends).await.expect("the node goes on");
        assert_eq!(streams.len(), 2);
    }
}

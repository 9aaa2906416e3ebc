//! Tells others whether they are dialable (AutoNAT v2), if others can dial this node.
//!
//! libp2p's server dials any address that a client names. This one dials only public addresses. It answers only while
//! others can dial this node. It does not serve its own home network, because many routers let nobody at home dial the ports that they
//! forward.

use std::collections::BTreeMap;
use std::io;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::FutureExt;
use libp2p::autonat::v2::server;
use libp2p::core::{Endpoint, transport::PortUse};
use libp2p::swarm::derive_prelude::Either;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, DialError, DialFailure, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent,
    ToSwarm, dummy,
};
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::Clock;
use neblo_behaviour::{internal::address_policy::is_public_endpoint, swarm::clock::Sleep};

/// Time for a client's address to answer. Libp2p's client waits for less than 10 s.
///
/// Many routers drop packets silently, and the dial itself then takes 10 s. The client would repeat the test for ever, and send up to
/// 100 kB each time.
const ANSWERS_WITHIN: Duration = Duration::from_secs(5);

/// An AutoNAT server that serves only from dialable nodes; see the module.
#[derive(Default)]
pub(crate) struct DialBack {
    server: server::Behaviour,
    /// Whether others can dial this node.
    pub(crate) serves: bool,
    /// Dials of clients' addresses, with their start.
    dials: BTreeMap<ConnectionId, Instant>,
    /// Expires when the oldest of those becomes slow.
    timer: Option<Sleep>,
    clock: Clock,
}

type Inner = server::Behaviour;

impl DialBack {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, ..Self::default() }
    }

    /// Fails slow dials, so that their clients get an answer.
    fn fail_slow_dials(&mut self, now: Instant) {
        let slow = self.dials.iter().filter(|(_, since)| now >= **since + ANSWERS_WITHIN);
        let slow: Vec<_> = slow.map(|(dial, _)| *dial).collect();
        for connection_id in slow {
            let failure = DialFailure { peer_id: None, error: &DialError::Aborted, connection_id };
            self.on_swarm_event(FromSwarm::DialFailure(failure));
        }
    }
}

impl NetworkBehaviour for DialBack {
    type ConnectionHandler = <Inner as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = <Inner as NetworkBehaviour>::ToSwarm;

    delegate!(server: on_connection_handler_event);

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        if !self.serves || !is_public_endpoint(remote) {
            return Ok(Either::Left(Either::Right(dummy::ConnectionHandler)));
        }
        self.server.handle_established_inbound_connection(connection, peer, local, remote)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        connection: ConnectionId,
        _: Option<PeerId>,
        addresses: &[Multiaddr],
        _: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        if self.dials.contains_key(&connection) && !addresses.iter().all(is_public_endpoint) {
            return Err(ConnectionDenied::new(io::Error::other("not a public address")));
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
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.dials.remove(&connection);
        self.server.handle_established_outbound_connection(connection, peer, address, role, port_use)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        if let FromSwarm::DialFailure(DialFailure { connection_id, .. }) = &event {
            self.dials.remove(connection_id);
        }
        self.server.on_swarm_event(event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        let now = self.clock.now();
        self.fail_slow_dials(now);
        self.timer = self.dials.values().min().map(|since| self.clock.sleep(*since + ANSWERS_WITHIN - now));
        if self.timer.as_mut().is_some_and(|timer| timer.poll_unpin(cx).is_ready()) {
            cx.waker().wake_by_ref();
        }
        let polled = self.server.poll(cx);
        if let Poll::Ready(ToSwarm::Dial { opts }) = &polled {
            self.dials.insert(opts.connection_id(), now);
        }
        polled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_client_need_not_wait_for_a_dial_that_nobody_answers() {
        let mut server = DialBack::default();
        let now = server.clock.now();
        let [slow, new] = [0, 1].map(ConnectionId::new_unchecked);
        server.dials =
            [(slow, now + Duration::from_millis(50) - ANSWERS_WITHIN), (new, now + 10 * ANSWERS_WITHIN)].into();
        // Nothing but its own timer wakes it.
        let has_failed = std::future::poll_fn(|cx| {
            assert!(server.poll(cx).is_pending());
            if server.dials.contains_key(&slow) { Poll::Pending } else { Poll::Ready(()) }
        });
        tokio::select! {
            biased;
            () = Clock::system().sleep(2 * ANSWERS_WITHIN) => panic!("the slow dial has not failed"),
            () = has_failed => assert!(server.dials.contains_key(&new)),
        }
    }

    /// This only asks the behaviour. It has no transport, so nothing is dialled.
    #[test]
    fn only_a_public_client_is_served_and_only_its_public_addresses_are_dialled() {
        let mut server = DialBack { serves: true, ..DialBack::default() };
        let dial = ConnectionId::new_unchecked(0);
        server.dials.insert(dial, server.clock.now());
        for (host, is_public) in [("203.0.113.7", true), ("192.168.1.7", false), ("127.0.0.1", false)] {
            let address: Multiaddr = format!("/ip4/{host}/tcp/1").parse().unwrap();
            let handler = server.handle_established_inbound_connection(dial, PeerId::random(), &address, &address);
            assert_eq!(matches!(handler, Ok(Either::Right(_))), is_public, "a client at {host}");
            let verdict = server.handle_pending_outbound_connection(dial, None, &[address], Endpoint::Dialer);
            assert_eq!(verdict.is_ok(), is_public, "a dial of {host}");
        }
    }
}

//! Asks other nodes whether they can dial this one (AutoNAT v2).
//!
//! libp2p's client tests each address only once. So this node starts a new client to test an address again.

use std::collections::BTreeSet;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use libp2p::autonat::v2::client;
use libp2p::swarm::behaviour::NewExternalAddrCandidate;
use libp2p::swarm::{ConnectionId, FromSwarm, NetworkBehaviour, THandlerInEvent, THandlerOutEvent, ToSwarm};
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::Clock;

/// Interval at which the client starts tests of new addresses.
const PROBE_EVERY: Duration = Duration::from_secs(2);
/// Time after its last news for which the client goes on looking. On a busy machine, its timer can be seconds late.
const PROBES_LAST: Duration = Duration::from_secs(30);

/// Most tests in an hour. Libp2p repeats a test that breaks. Over a slow uplink each one breaks, after sending up to 100 kB.
const MAX_TESTS: usize = 100;
const HOUR: Duration = Duration::from_secs(3_600);

type Inner = client::Behaviour;

/// An AutoNAT client that can start again.
pub(crate) struct DialTests {
    client: Inner,
    /// Connections made since the client started. It panics on events of others.
    connections: BTreeSet<ConnectionId>,
    /// Tests in the hour that began at `since`.
    tests: usize,
    since: Instant,
    clock: Clock,
    /// If not, the client starts no test, and its real timer never wakes the swarm.
    is_enabled: bool,
    /// When the client last had news, until it has had the time to start their tests. After that, its timer stops.
    news_at: Option<Instant>,
}

impl DialTests {
    pub(crate) fn new(clock: Clock, is_enabled: bool) -> Self {
        let config = client::Config::default().with_probe_interval(PROBE_EVERY);
        let client = Inner::new(rand::make_rng(), config);
        Self { client, connections: BTreeSet::new(), tests: 0, since: clock.now(), clock, is_enabled, news_at: None }
    }

    /// Starts a new client that tests these addresses. It asks only peers that this node dials from now on.
    pub(crate) fn restart<'a>(&mut self, addresses: impl Iterator<Item = &'a Multiaddr>) {
        *self = Self::new(self.clock.clone(), self.is_enabled);
        for addr in addresses {
            self.client.on_swarm_event(FromSwarm::NewExternalAddrCandidate(NewExternalAddrCandidate { addr }));
        }
    }

    /// Counts a test. Returns whether it may start.
    fn count_test(&mut self, now: Instant) -> bool {
        if now.saturating_duration_since(self.since) >= HOUR {
            (self.tests, self.since) = (0, now);
        }
        self.tests = self.tests.saturating_add(1);
        self.tests <= MAX_TESTS
    }
}

impl NetworkBehaviour for DialTests {
    type ConnectionHandler = <Inner as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = <Inner as NetworkBehaviour>::ToSwarm;

    delegate!(client: handle_established_inbound_connection, handle_established_outbound_connection);

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match &event {
            FromSwarm::ConnectionEstablished(new) => _ = self.connections.insert(new.connection_id),
            FromSwarm::ConnectionClosed(closed) if !self.connections.remove(&closed.connection_id) => return,
            FromSwarm::NewExternalAddrCandidate(_) => self.news_at = Some(self.clock.now()),
            _ => {}
        }
        self.client.on_swarm_event(event);
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, event: THandlerOutEvent<Self>) {
        if self.connections.contains(&connection) {
            self.news_at = Some(self.clock.now());
            self.client.on_connection_handler_event(peer, connection, event);
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        if !self.is_enabled || self.news_at.is_none() {
            return Poll::Pending;
        }
        loop {
            match self.client.poll(cx) {
                // The client waits for the result, so it does not test this address again.
                Poll::Ready(ToSwarm::NotifyHandler { .. }) if !self.count_test(self.clock.now()) => {}
                Poll::Pending => {
                    self.news_at.take_if(|at| self.clock.is_system() && self.clock.elapsed(*at) > PROBES_LAST);
                    return Poll::Pending;
                }
                polled => return polled,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use libp2p::core::{ConnectedPoint, Endpoint, transport::PortUse};
    use libp2p::swarm::behaviour::{ConnectionClosed, ConnectionEstablished};

    use super::*;

    #[test]
    fn a_test_that_always_breaks_is_not_repeated_for_ever() {
        let mut tests = DialTests::new(Clock::system(), true);
        let now = tests.since;
        assert_eq!((0..1_000).filter(|_| tests.count_test(now)).count(), MAX_TESTS);
        assert!(tests.count_test(now + HOUR));
    }

    #[test]
    fn a_new_client_does_not_hear_of_older_connections() {
        let address: Multiaddr = "/ip4/203.0.113.7/tcp/1".parse().unwrap();
        let endpoint = &ConnectedPoint::Dialer {
            address: address.clone(),
            role_override: Endpoint::Dialer,
            port_use: PortUse::Reuse,
        };
        let (peer_id, mut tests) = (PeerId::random(), DialTests::new(Clock::system(), true));
        let [old, new] = [0, 1].map(ConnectionId::new_unchecked);
        let open = |tests: &mut DialTests, connection_id| {
            tests.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
                peer_id,
                connection_id,
                endpoint,
                failed_addresses: &[],
                other_established: 0,
            }));
        };
        open(&mut tests, old);
        tests.restart([&address].into_iter());
        open(&mut tests, new);
        // The client panics if it does not know the connection.
        for connection_id in [old, new] {
            tests.on_swarm_event(FromSwarm::ConnectionClosed(ConnectionClosed {
                peer_id,
                connection_id,
                endpoint,
                cause: None,
                remaining_established: 0,
            }));
        }
        assert!(tests.connections.is_empty());
    }

    #[tokio::test]
    async fn a_hidden_home_names_no_address_for_a_test() {
        for is_hidden in [false, true] {
            let (builder, _dir) = crate::host::tests::open_builder();
            let (mut behaviour, _) = crate::behaviour::build_behaviour(&builder.with_hidden_home(is_hidden)).unwrap();
            behaviour.autonat.restart([].into_iter());
            assert_eq!(behaviour.autonat.is_enabled, !is_hidden);
        }
    }
}

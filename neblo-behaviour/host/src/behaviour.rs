//! The libp2p behaviours of a node.
//!
//! This folder changes some of libp2p's behaviours, so that they work behind home routers. `reach` drives them.
//!
//! | a node | in |
//! |---|---|
//! | asks others to test its ports | `autonat` |
//! | dials others through relays | `relay_client`, `circuit_queue` |
//! | relays for others, and tells them whether they are dialable | `relay_server`, `relay_limits`, `dial_back` |
//! | replaces circuits by direct connections | `hole_punching` |
//! | dials from another port if its listen port is refused | `shared_port` |
//! | dials no private address that a stranger names | `public_only` |
//! | calls libp2p's behaviours where it changes nothing | `delegate` |

#![allow(unreachable_code, reason = "libp2p's derive forwards events that cannot occur")]

#[macro_use]
mod delegate;

mod autonat;
mod circuit_queue;
mod dial_back;
mod hole_punching;
mod public_only;
mod relay_client;
mod relay_limits;
mod relay_server;
mod shared_port;

use std::num::NonZeroUsize;
use std::time::Duration;

use libp2p::{
    PeerId, connection_limits, identify,
    kad::{self, store::MemoryStore},
    mdns, ping, relay,
    swarm::{NetworkBehaviour, behaviour::toggle::Toggle},
};
use neblo_behaviour::internal::SwarmConfigExt;
use neblo_behaviour::swarm::SwarmConfig;

use self::autonat::DialTests;
use self::dial_back::DialBack;
use self::hole_punching::HolePunching;
use self::public_only::PublicOnly;
use self::relay_client::RelayClient;
use self::relay_limits::relay_config;
use self::relay_server::RelayServer;
use crate::Cause;
use crate::{builder::Builder, error::Error};

pub(crate) use self::circuit_queue::CircuitQueue;
pub(crate) use self::circuit_queue::find_relay;
pub(crate) use self::relay_client::write_bridge_address;
pub(crate) use self::shared_port::SharedPort;

/// A client of the DHT of IPFS.
pub(crate) type Dht = kad::Behaviour<MemoryStore>;

/// How often a connection repeats libp2p's identify, and its ping. Peers push changes, and the protocol has probes of its own.
///
/// With libp2p's 5 minutes and 15 s, they take more than all frames of an idle node.
const REPEATED_AFTER: Duration = Duration::from_secs(3600);
/// How often a node pings if it meets through IPFS. Public relays do not answer the protocol's probes, and many homes get a new address
/// each night. Two pings without an answer close a connection, after 100 s at most.
const PING_RELAYS_EVERY: Duration = Duration::from_secs(30);
/// Time limit of a walk through the DHT. Each step with dead hosts takes 10 s, and other clients need up to 3 minutes.
const WALK_WITHIN: Duration = Duration::from_secs(180);
/// Hosts that a walk asks at once, as in kubo. With libp2p's 3, a few dead hosts stop it.
const WALK_PARALLELISM: NonZeroUsize = NonZeroUsize::new(10).unwrap();
/// Most bytes of a reply in the DHT. kubo names 20 hosts with up to 8 KiB each, and the notes.
const MAX_DHT_REPLY: usize = 256 * 1024;
/// Connections to one peer. Both sides may dial at once, over TCP, over QUIC and through relays.
const CONNECTIONS_PER_PEER: u32 = 8;

#[derive(NetworkBehaviour)]
pub(crate) struct Behaviour {
    /// Denies connections above the cap. It comes first, so the other behaviours never see them.
    pub limits: connection_limits::Behaviour,
    /// The protocol.
    pub neblo: neblo_behaviour::Behaviour,
    /// Connects through relays when no direct connection works.
    pub relay_client: RelayClient,
    /// Relays traffic for others.
    pub relay: RelayServer,
    /// Punches holes through routers, to replace circuits by direct connections.
    pub dcutr: PublicOnly<HolePunching>,
    /// Asks others whether they can dial this node.
    pub autonat: DialTests,
    /// Tells others whether this node can dial them.
    pub dial_back: DialBack,
    /// Finds friends and public relays, if the user wants to meet through IPFS.
    pub dht: Toggle<PublicOnly<Dht>>,
    /// Finds other nodes on the home network.
    pub mdns: Toggle<mdns::tokio::Behaviour>,
    /// Tells stock libp2p nodes the protocols, but hides the listen addresses.
    pub identify: PublicOnly<identify::Behaviour>,
    /// Answers pings from stock libp2p nodes.
    pub ping: ping::Behaviour,
}

impl std::fmt::Debug for Behaviour {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Behaviour").finish_non_exhaustive()
    }
}

/// Returns the behaviours, and the transport of their circuits.
pub(crate) fn build_behaviour(builder: &Builder) -> Result<(Behaviour, relay::client::Transport), Error> {
    let clock = &builder.clock;
    let (key, connections, meets) = (&builder.identity, builder.max_connections, builder.ipfs.is_some());
    let mut binding = SwarmConfig::default().with_relay_rate(builder.relay_rate).with_clock(clock.clone());
    binding = binding.with_memory_budget(builder.budget.clone()).for_host();
    if let Some(seed) = builder.seed {
        binding = binding.with_insecure_seed(seed);
    }
    let neblo = neblo_behaviour::Behaviour::with_swarm_config(key, builder.protocol.clone(), binding);
    // Incoming connections fill at most three quarters, so the node can always dial peers it needs.
    let incoming = connections - connections / 4;
    let limits = connection_limits::ConnectionLimits::default()
        .with_max_established(Some(connections))
        .with_max_established_incoming(Some(incoming))
        .with_max_pending_incoming(Some(connections))
        .with_max_pending_outgoing(Some(connections))
        .with_max_established_per_peer(Some(CONNECTIONS_PER_PEER));
    let identify = identify::Config::new("/neblo/1".into(), key.public())
        // The same for all nodes, so that it identifies none.
        .with_agent_version("neblo".into())
        .with_hide_listen_addrs(true)
        .with_interval(REPEATED_AFTER);
    let ping_every = if meets { PING_RELAYS_EVERY } else { REPEATED_AFTER };
    let peer = key.public().to_peer_id();
    let mdns = if builder.uses_mdns {
        Some(
            mdns::tokio::Behaviour::new(mdns::Config::default(), peer)
                .map_err(|error| Error::Transport(Cause::new(error)))?,
        )
    } else {
        None
    };
    // There, AutoNAT's real timer would change the order of tasks, and a seed would not repeat its test.
    let is_simulated = !builder.uses_sockets && builder.seed.is_some();
    let (circuits, relay_client) = relay::client::new(peer);
    let behaviour = Behaviour {
        limits: connection_limits::Behaviour::new(limits),
        neblo,
        relay_client: RelayClient::new(relay_client),
        // Off until others can dial this node.
        relay: RelayServer::new(peer, relay_config(connections, builder.relay_rate)),
        dcutr: PublicOnly::new(HolePunching::new(peer, clock.clone())),
        autonat: DialTests::new(clock.clone(), !is_simulated && !builder.hides_home),
        dial_back: DialBack::new(clock.clone()),
        dht: meets.then(|| PublicOnly::new(build_dht(peer))).into(),
        mdns: mdns.into(),
        identify: PublicOnly::new(identify::Behaviour::new(identify)),
        ping: ping::Behaviour::new(ping::Config::new().with_interval(ping_every)),
    };
    Ok((behaviour, circuits))
}

pub(crate) fn build_dht(peer: PeerId) -> Dht {
    let mut config = kad::Config::new(kad::PROTOCOL_NAME);
    config.set_query_timeout(WALK_WITHIN).set_parallelism(WALK_PARALLELISM).set_max_packet_size(MAX_DHT_REPLY);
    // The node's own searches keep its table fresh.
    config.set_periodic_bootstrap_interval(None);
    let mut dht = Dht::with_config(peer, MemoryStore::new(peer), config);
    // It answers nobody, and stores nothing for others.
    dht.set_mode(Some(kad::Mode::Client));
    dht
}

#[cfg(test)]
mod tests {
    use libp2p::Multiaddr;
    use libp2p::core::{ConnectedPoint, Endpoint, transport::PortUse};
    use libp2p::swarm::behaviour::{ConnectionEstablished, ExternalAddrConfirmed};
    use libp2p::swarm::{ConnectionId, FromSwarm};

    use super::*;

    #[tokio::test]
    async fn callers_leave_a_quarter_of_the_connections_for_own_dials() {
        let (builder, _dir) = crate::host::tests::open_builder();
        let mut limits = build_behaviour(&builder.with_max_connections(16)).unwrap().0.limits;
        let address: Multiaddr = "/memory/1".parse().unwrap();
        let endpoint = ConnectedPoint::Listener { local_addr: address.clone(), send_back_addr: address.clone() };
        for number in 0..16 {
            let connection_id = ConnectionId::new_unchecked(number);
            let peer_id = PeerId::random();
            let answer = limits.handle_established_inbound_connection(connection_id, peer_id, &address, &address);
            assert_eq!(answer.is_ok(), number < 12, "caller {number}");
            if answer.is_ok() {
                limits.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
                    peer_id,
                    connection_id,
                    endpoint: &endpoint,
                    failed_addresses: &[],
                    other_established: 0,
                }));
            }
        }
        let own = ConnectionId::new_unchecked(16);
        let dialled = limits.handle_established_outbound_connection(
            own,
            PeerId::random(),
            &address,
            Endpoint::Dialer,
            PortUse::New,
        );
        assert!(dialled.is_ok());
    }

    /// Dials 32 times with a limit of 16 connections, and counts those that the node admits.
    fn count_admitted_dials(choose_peer: impl Fn() -> PeerId) -> usize {
        let (builder, _dir) = crate::host::tests::open_builder();
        let mut limits = build_behaviour(&builder.with_max_connections(16)).unwrap().0.limits;
        let (address, role, port_use) = (Multiaddr::empty(), Endpoint::Dialer, PortUse::New);
        let endpoint = &ConnectedPoint::Dialer { address: address.clone(), role_override: role, port_use };
        for number in 0..32 {
            let (connection_id, peer_id) = (ConnectionId::new_unchecked(number), choose_peer());
            if limits.handle_established_outbound_connection(connection_id, peer_id, &address, role, port_use).is_err()
            {
                return number;
            }
            let established =
                ConnectionEstablished { peer_id, connection_id, endpoint, failed_addresses: &[], other_established: 0 };
            limits.on_swarm_event(FromSwarm::ConnectionEstablished(established));
        }
        32
    }

    #[tokio::test]
    async fn connections_are_limited_in_all_and_for_each_peer() {
        let peer = PeerId::random();
        assert_eq!([count_admitted_dials(PeerId::random), count_admitted_dials(|| peer)], [16, 8]);
    }

    #[tokio::test]
    async fn unfinished_handshakes_are_limited_in_both_directions() {
        let (builder, _dir) = crate::host::tests::open_builder();
        let mut limits = build_behaviour(&builder.with_max_connections(16)).unwrap().0.limits;
        let address = Multiaddr::empty();
        for number in 0..17 {
            let [inbound, outbound] = [number, 100 + number].map(ConnectionId::new_unchecked);
            let accepted = limits.handle_pending_inbound_connection(inbound, &address, &address);
            let dialled = limits.handle_pending_outbound_connection(outbound, None, &[], Endpoint::Dialer);
            assert_eq!([accepted.is_ok(), dialled.is_ok()], [number < 16; 2], "handshake {number}");
        }
    }

    #[tokio::test]
    async fn a_node_with_a_confirmed_address_still_answers_nobody_in_the_dht() {
        let mut dht = build_dht(PeerId::random());
        let addr = &"/memory/1".parse().unwrap();
        dht.on_swarm_event(FromSwarm::ExternalAddrConfirmed(ExternalAddrConfirmed { addr }));
        assert_eq!(dht.mode(), kad::Mode::Client);
    }
}

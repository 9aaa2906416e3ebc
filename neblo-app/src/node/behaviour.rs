//! The libp2p behaviours and transports of a node.
//!
//! This folder changes some of libp2p's behaviours, so that they work behind home routers. `node/reach` drives them.
//!
//! | a node | in |
//! |---|---|
//! | asks others to test its ports | `dial_tests` |
//! | dials others through relays | `relay_client`, `circuit_queue` |
//! | relays for others, and tells them whether they are dialable | `relay_server`, `relay_limits`, `dial_back` |
//! | replaces circuits by direct connections | `hole_punching` |
//! | dials from another port if its listen port is refused | `shared_port` |
//! | looks up host names through the system | `host_names` |
//! | dials no private address that a stranger names | `public_only`, `host_names` |
//! | calls libp2p's behaviours where it changes nothing | `delegate` |

#[macro_use]
mod delegate;

mod circuit_queue;
mod dial_back;
mod dial_tests;
mod hole_punching;
mod host_names;
mod public_only;
mod relay_client;
mod relay_limits;
mod relay_server;
mod shared_port;

use std::time::Duration;

use futures::future::Either;
use libp2p::{
    PeerId, Swarm, SwarmBuilder, connection_limits,
    core::{Transport, muxing::StreamMuxerBox, upgrade::Version},
    identify,
    identity::Keypair,
    kad::{self, store::MemoryStore},
    mdns, noise, ping, quic, relay,
    swarm::{NetworkBehaviour, behaviour::toggle::Toggle},
    tcp, yamux,
};
use neblo_behaviour::swarm::address::is_loopback;

use neblo_behaviour::{
    protocol::subgroup::Resources,
    swarm::{QuicWindows, SwarmConfig, circle::Circle},
};

use self::circuit_queue::CircuitQueue;
use self::dial_back::DialBack;
use self::dial_tests::DialTests;
use self::hole_punching::HolePunching;
use self::host_names::HostNames;
use self::public_only::PublicOnly;
use self::relay_client::RelayClient;
use self::relay_limits::relay_config;
use self::relay_server::RelayServer;
use self::shared_port::SharedPort;
use super::muxer::MuxerConfig;
use crate::{config::Config, problem::Problem};

pub(super) use self::circuit_queue::find_relay;
pub(super) use self::relay_client::write_bridge_address;

/// A client of the DHT of IPFS.
pub(super) type Dht = kad::Behaviour<MemoryStore>;

/// Most Yamux streams on one connection. Each takes 256 KiB of the connection's 1 GiB, so the windows together can grow by 32 MiB.
const YAMUX_STREAMS: usize = 3968;
/// Streams a peer may open on one QUIC connection. Two control, 32 data and 64 circuit streams fit, with those of
/// identify and ping.
const QUIC_STREAMS: u32 = 256;
/// Idle time before a QUIC connection sends a packet, so that home routers do not forget it. Many forget UDP after 30 s.
const QUIC_KEEP_ALIVE: Duration = Duration::from_secs(25);
/// Time after which a silent QUIC connection ends. Tuned by hand: a lost packet of those above is repeated several times.
const QUIC_SILENT: Duration = Duration::from_secs(40);
/// How often a connection repeats libp2p's identify, and its ping. Peers push changes, and the protocol has probes of its own.
///
/// Tuned by hand: with libp2p's 5 minutes and 15 s, they take more than all frames of an idle node.
const REPEATED_AFTER: Duration = Duration::from_secs(3600);
/// How often a node pings if it meets through IPFS. Public relays do not answer the protocol's probes, and many homes get a new address
/// each night. Two pings without an answer close a connection, after 100 s at most.
const PING_RELAYS_EVERY: Duration = Duration::from_secs(30);
/// An idle connection closes after this time.
const IDLE: Duration = Duration::from_secs(15);
/// Connections to one peer. Both sides may dial at once, over TCP, over QUIC and through relays.
const CONNECTIONS_PER_PEER: u32 = 8;

#[derive(NetworkBehaviour)]
pub(super) struct Behaviour {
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

pub(super) fn build_swarm(
    key: Keypair,
    config: &Config,
    circle: Option<Circle>,
    meets: bool,
) -> Result<Swarm<Behaviour>, Problem> {
    let failed = |error: &dyn std::fmt::Display| Problem::failed(format!("cannot set up the transports: {error}"));
    let relaying = SwarmConfig::default().with_relay_rate(config.limits.relayed_rate.bytes());
    let mut protocol = configure_protocol(config);
    protocol.circle = circle;
    let windows = QuicWindows::of(&protocol);
    let neblo = neblo_behaviour::Behaviour::with_swarm_config(&key, protocol, relaying);
    // Incoming connections fill at most three quarters, so the node can always dial peers it needs.
    let incoming = config.limits.connections - config.limits.connections / 4;
    let limits = connection_limits::ConnectionLimits::default()
        .with_max_established(Some(config.limits.connections))
        .with_max_established_incoming(Some(incoming))
        .with_max_pending_incoming(Some(config.limits.connections))
        .with_max_pending_outgoing(Some(config.limits.connections))
        .with_max_established_per_peer(Some(CONNECTIONS_PER_PEER));
    let identify = identify::Config::new("/neblo/1".into(), key.public())
        // The same for all nodes, so that it identifies none.
        .with_agent_version("neblo".into())
        .with_hide_listen_addrs(true)
        .with_interval(REPEATED_AFTER);
    let ping_every = if meets { PING_RELAYS_EVERY } else { REPEATED_AFTER };
    let peer = key.public().to_peer_id();
    let is_local = config.listen.iter().all(is_loopback);
    let mdns = if config.lan {
        Some(mdns::tokio::Behaviour::new(mdns::Config::default(), peer).map_err(|error| failed(&error))?)
    } else {
        None
    };
    let (circuits, relay_client) = relay::client::new(peer);
    let circuits = CircuitQueue::new(circuits)
        .upgrade(Version::V1Lazy)
        .authenticate(noise::Config::new(&key).map_err(|error| failed(&error))?)
        .multiplex(yamux_config());
    let names = build_name_transport(&key, windows, is_local).map_err(|error| failed(&error))?;
    let others = circuits.or_transport(names).map(|connected, _| match connected {
        Either::Left((peer, connection)) => (peer, StreamMuxerBox::new(connection)),
        Either::Right(connected) => connected,
    });
    let tcp = SharedPort::new(tcp_config())
        .upgrade(Version::V1Lazy)
        .authenticate(noise::Config::new(&key).map_err(|error| failed(&error))?)
        .multiplex(yamux_config());
    let swarm = SwarmBuilder::with_existing_identity(key)
        .with_tokio()
        .with_quic_config(|config| quic_config(config, windows))
        .with_other_transport(|_| tcp)
        .map_err(|error| failed(&error))?
        // TCP and QUIC leave circuits and names to them.
        .with_other_transport(|_| others)
        .map_err(|error| failed(&error))?
        .with_behaviour(|_| Behaviour {
            limits: connection_limits::Behaviour::new(limits),
            neblo,
            relay_client: RelayClient::new(relay_client),
            // Off until others can dial this node.
            relay: RelayServer::new(peer, relay_config(&config.limits)),
            dcutr: PublicOnly::new(HolePunching::new(peer)),
            autonat: DialTests::default(),
            dial_back: DialBack::default(),
            dht: meets.then(|| PublicOnly::new(build_dht(peer))).into(),
            mdns: mdns.into(),
            identify: PublicOnly::new(identify::Behaviour::new(identify)),
            ping: ping::Behaviour::new(ping::Config::new().with_interval(ping_every)),
        })
        .map_err(|error| failed(&error))?
        .with_swarm_config(|config| {
            config
                .with_idle_connection_timeout(IDLE)
                // Saves a round trip on each substream.
                .with_substream_upgrade_protocol_override(Version::V1Lazy)
        })
        .build();
    Ok(swarm)
}

fn build_dht(peer: PeerId) -> Dht {
    let mut config = kad::Config::new(kad::PROTOCOL_NAME);
    // The node's own searches keep its table fresh.
    config.set_periodic_bootstrap_interval(None);
    let mut dht = Dht::with_config(peer, MemoryStore::new(peer), config);
    // It answers nobody, and stores nothing for others.
    dht.set_mode(Some(kad::Mode::Client));
    dht
}

fn tcp_config() -> tcp::Config {
    tcp::Config::default().nodelay(true)
}

fn yamux_config() -> MuxerConfig {
    let mut config = yamux::Config::default();
    config.set_max_num_streams(YAMUX_STREAMS);
    MuxerConfig(config)
}

fn quic_config(mut config: quic::Config, windows: QuicWindows) -> quic::Config {
    config.max_concurrent_stream_limit = QUIC_STREAMS;
    config.keep_alive_interval = QUIC_KEEP_ALIVE;
    config.max_idle_timeout = u32::try_from(QUIC_SILENT.as_millis()).unwrap_or(u32::MAX);
    (config.max_stream_data, config.max_connection_data) = (windows.stream, windows.connection);
    config
}

/// Creates the transport that looks up host names, and dials them over TCP and QUIC.
fn build_name_transport(key: &Keypair, windows: QuicWindows, is_local: bool) -> Result<HostNames, noise::Error> {
    let tcp = tcp::tokio::Transport::new(tcp_config())
        .upgrade(Version::V1Lazy)
        .authenticate(noise::Config::new(key)?)
        .multiplex(yamux_config());
    let quic = quic::tokio::Transport::new(quic_config(quic::Config::new(key), windows));
    let both = tcp.or_transport(quic).map(|connected, _| match connected {
        Either::Left((peer, connection)) => (peer, StreamMuxerBox::new(connection)),
        Either::Right((peer, connection)) => (peer, StreamMuxerBox::new(connection)),
    });
    Ok(HostNames::new(both.boxed(), is_local))
}

/// The resources this node claims under the paper's policy.
fn claim_resources(config: &Config) -> Resources {
    let cpu = std::thread::available_parallelism().ok().and_then(|cpu| u32::try_from(cpu.get()).ok());
    let bandwidth = config.limits.relayed_rate.bytes().map(|rate| u32::try_from(rate / 1024).unwrap_or(u32::MAX));
    Resources { cpu, bandwidth }
}

fn configure_protocol(config: &Config) -> neblo_behaviour::Config {
    let mut protocol = neblo_behaviour::Config::default()
        .with_network(config.full_network())
        .with_subgroup_size(config.subgroup_size)
        .with_join_cost(config.join_cost)
        .with_path_policy(config.paths.policy())
        .with_resources(claim_resources(config));
    protocol.max_streams = config.limits.relayed_streams;
    protocol
}

//! The settings of QUIC endpoints and connections.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use libp2p::identity::Keypair;
use neblo_behaviour::{Clock, swarm::QuicWindows};
use noq::congestion::CubicConfig;
use noq::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use noq::rustls::client::Resumption;
use noq::{ClientConfig, Endpoint, EndpointConfig, MtuDiscoveryConfig, NoneTokenStore, ServerConfig, TransportConfig};
use socket2::Type;

use super::congestion::BbrFactory;
use crate::budget::QuicMuxer;
use crate::network_monitor::NetworkMonitor;
use crate::transport::MAX_STREAMS_PER_NEIGHBOUR;
use crate::transport::socket::open_socket;
use crate::udp_sockets::UdpSockets;

/// Streams a peer may open on one connection. Beside the data streams, two control and 64 circuit streams fit, with those of identify and ping.
const STREAMS: u32 = MAX_STREAMS_PER_NEIGHBOUR as u32 + 192;
/// Idle time before a connection sends a packet, so that home routers do not forget it. Many forget UDP after 30 s.
const KEEP_ALIVE: Duration = Duration::from_secs(25);
/// Time after which a silent connection ends. A lost packet of those above is repeated several times.
const SILENT: Duration = Duration::from_secs(40);
/// Most handshakes that wait for the swarm, and the bytes that each may hold. Further ones are dropped, and their peers repeat them.
const MAX_WAITING: usize = 256;
const WAITING_BYTES: u64 = 16 * 1024;
/// Largest packet within this machine, where the work for each packet limits the speed. An endpoint's receive buffer grows with it.
const LOOPBACK_PACKET: u16 = 4_000;
/// The receive buffer of a socket. With Linux's usual 208 KiB, a fast download overflows it hundreds of times.
const RECEIVE_BUFFER: usize = 2 << 20;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct QuicConfig {
    client: ClientConfig,
    server: ServerConfig,
    /// Replaces their settings for connections within this machine.
    loopback: Arc<TransportConfig>,
    pub(super) clock: Clock,
    pub(crate) monitor: NetworkMonitor,
    sockets: UdpSockets,
}

impl QuicConfig {
    pub(crate) fn new(identity: &Keypair, windows: QuicWindows, clock: Clock, sockets: UdpSockets) -> io::Result<Self> {
        let (mut transport, mut loopback) = (configure_connections(windows)?, configure_connections(windows)?);
        // Packets keep the 1,200 bytes that every path carries. Larger ones save 1 % of a line, but stall for seconds if the MTU falls.
        transport.mtu_discovery_config(None);
        let mut discovery = MtuDiscoveryConfig::default();
        discovery.upper_bound(LOOPBACK_PACKET);
        loopback.mtu_discovery_config(Some(discovery));
        // Within one machine, a delay means a busy processor. BBR would take it for a queue, and send only a few packets in each round trip.
        loopback.congestion_controller_factory(Arc::new(CubicConfig::default()));
        let (transport, loopback) = (Arc::new(transport), Arc::new(loopback));

        let tls = configure_client_tls(identity)?;
        let mut client = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).map_err(io::Error::other)?));
        // All peers have one name in TLS. So one peer would get the tokens of another.
        client.transport_config(transport.clone()).token_store(Arc::new(NoneTokenStore));

        let tls = libp2p_tls::make_server_config(identity).map_err(io::Error::other)?;
        let mut server =
            ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(tls).map_err(io::Error::other)?));
        server.transport_config(transport).max_incoming(MAX_WAITING).incoming_buffer_size(WAITING_BYTES);
        // A router that has forgotten a connection gives it another port.
        server.migration(true);
        Ok(Self { client, server, loopback, clock, monitor: NetworkMonitor::default(), sockets })
    }

    pub(super) fn choose_client(&self, to: IpAddr) -> ClientConfig {
        let mut client = self.client.clone();
        if to.is_loopback() {
            client.transport_config(self.loopback.clone());
        }
        client
    }

    pub(super) fn choose_server(&self, from: IpAddr) -> ServerConfig {
        let mut server = self.server.clone();
        if from.is_loopback() {
            server.transport_config(self.loopback.clone());
        }
        server
    }

    /// Opens a socket, and starts the task that serves it. That ends with the last use of the endpoint.
    pub(super) fn bind(&self, at: SocketAddr, is_listener: bool) -> io::Result<Endpoint> {
        let socket = open_socket(&self.monitor.snapshot(), at, Type::DGRAM)?;
        if socket.recv_buffer_size().is_ok_and(|size| size < RECEIVE_BUFFER) {
            // A system may grant less, or refuse. QUIC repeats what is lost then.
            let _refused = socket.set_recv_buffer_size(RECEIVE_BUFFER);
        }
        let mut config = EndpointConfig::default();
        config.supported_versions(vec![1]).max_udp_payload_size(LOOPBACK_PACKET).map_err(io::Error::other)?;
        Endpoint::new(config, is_listener.then(|| self.server.clone()), socket.into(), Arc::new(self.sockets.clone()))
    }
}

fn configure_client_tls(identity: &Keypair) -> io::Result<noq::rustls::ClientConfig> {
    let mut tls = libp2p_tls::make_client_config(identity, None).map_err(io::Error::other)?;
    // All peers have one name in TLS. So one peer would get the tickets of another.
    tls.resumption = Resumption::disabled();
    Ok(tls)
}

fn configure_connections(windows: QuicWindows) -> io::Result<TransportConfig> {
    let mut config = TransportConfig::default();
    // libp2p uses only streams in both directions.
    config.max_concurrent_bidi_streams(STREAMS.into()).max_concurrent_uni_streams(0u8.into());
    config.datagram_receive_buffer_size(None);
    config.keep_alive_interval(Some(KEEP_ALIVE)).max_idle_timeout(Some(SILENT.try_into().map_err(io::Error::other)?));
    // Fewer acknowledgements would save 2 % of a relay's uplink. But noq 1.6 panics if it repeats that request in a small probe.
    config.ack_frequency_config(None);
    // This bit would show the round trip to all who see the packets.
    config.allow_spin(false);
    config.stream_receive_window(windows.stream.into());
    QuicMuxer::set_first_windows(&mut config);
    config.congestion_controller_factory(Arc::new(BbrFactory));
    Ok(config)
}

#[cfg(test)]
mod tests;

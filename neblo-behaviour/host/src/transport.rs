//! The transports of a node: QUIC, TCP and circuits, to IP addresses and host names.

use std::time::Duration;

use futures::{AsyncRead, AsyncWrite};
use libp2p::core::transport::{Boxed, timeout::TransportTimeout};
use libp2p::core::{Transport, muxing::StreamMuxerBox, upgrade::Version};
use libp2p::{PeerId, noise, quic, relay, tcp};
use neblo_behaviour::swarm::QuicWindows;

use crate::Builder;
use crate::behaviour::{CircuitQueue, HostNames, SharedPort};
use crate::budget::QuicMuxer;
use crate::muxer::MuxerConfig;

/// Streams a peer may open on one QUIC connection. Two control, 448 data and 64 circuit streams fit, with those of
/// identify and ping.
const QUIC_STREAMS: u32 = 640;
/// Idle time before a QUIC connection sends a packet, so that home routers do not forget it. Many forget UDP after 30 s.
const QUIC_KEEP_ALIVE: Duration = Duration::from_secs(25);
/// Time after which a silent QUIC connection ends. A lost packet of those above is repeated several times.
const QUIC_SILENT: Duration = Duration::from_secs(40);
/// Time limit for a dial or an incoming handshake, as in libp2p's builder.
const CONNECTS_WITHIN: Duration = Duration::from_secs(10);

pub(crate) type BoxedTransport = Boxed<(PeerId, StreamMuxerBox)>;

/// A program's transport, with the settings of its swarm.
pub(crate) struct OwnTransport {
    pub(crate) transport: BoxedTransport,
    pub(crate) config: libp2p::swarm::Config,
}

impl std::fmt::Debug for OwnTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OwnTransport").finish_non_exhaustive()
    }
}

/// Adds circuits to the program's `own` transport, or to sockets.
pub(crate) fn build_transport(
    builder: &Builder,
    own: Option<BoxedTransport>,
    circuits: relay::client::Transport,
) -> Result<BoxedTransport, noise::Error> {
    let circuits = upgrade(CircuitQueue::new(circuits), builder)?;
    if let Some(own) = own {
        return Ok(join(circuits, own));
    }
    let tcp = tcp::Config::default().nodelay(true);
    let by_name = join(upgrade(tcp::tokio::Transport::new(tcp.clone()), builder)?, build_quic(builder));
    let by_name = HostNames::new(by_name, builder.is_local(), builder.clock.clone()).boxed();
    let by_number = join(build_quic(builder), upgrade(SharedPort::new(tcp), builder)?);
    // TCP and QUIC leave circuits and names to the others.
    let all = join(by_number, join(circuits, by_name));
    Ok(TransportTimeout::new(all, CONNECTS_WITHIN).boxed())
}

/// Uses the first transport for all addresses that it supports.
fn join(first: BoxedTransport, second: BoxedTransport) -> BoxedTransport {
    first.or_transport(second).map(|connected, _| connected.into_inner()).boxed()
}

/// Adds Noise and Yamux to a transport of bytes.
fn upgrade<T>(transport: T, builder: &Builder) -> Result<BoxedTransport, noise::Error>
where
    T: Transport<Dial: Send, ListenerUpgrade: Send, Error: Send + Sync> + Send + Unpin + 'static,
    T::Output: AsyncRead + AsyncWrite + Send + Unpin,
{
    let secure = transport.upgrade(Version::V1Lazy).authenticate(noise::Config::new(&builder.identity)?);
    let (budget, clock) = (builder.budget.clone(), builder.clock.clone());
    Ok(secure.multiplex_ext(move |peer, _| MuxerConfig { account: budget.open_for(*peer), clock }).boxed())
}

fn build_quic(builder: &Builder) -> BoxedTransport {
    let (mut config, windows) = (quic::Config::new(&builder.identity), QuicWindows::of(&builder.protocol));
    config.max_concurrent_stream_limit = QUIC_STREAMS;
    config.keep_alive_interval = QUIC_KEEP_ALIVE;
    config.max_idle_timeout = u32::try_from(QUIC_SILENT.as_millis()).unwrap_or(u32::MAX);
    (config.max_stream_data, config.max_connection_data) = (windows.stream, windows.connection);
    let budget = builder.budget.clone();
    let count = move |(peer, connection), _| {
        (peer, StreamMuxerBox::new(QuicMuxer::new(connection, windows.stream, budget.open_for(peer))))
    };
    quic::tokio::Transport::new(config).map(count).boxed()
}

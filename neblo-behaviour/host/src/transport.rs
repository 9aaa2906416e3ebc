//! The transports of a node: QUIC, TCP and circuits, to IP addresses and host names.

mod bound_tcp;
mod guarded;
mod quic;
mod socket;
mod wildcard;

use std::io;
use std::time::Duration;

use futures::{AsyncRead, AsyncWrite};
use libp2p::core::transport::{Boxed, timeout::TransportTimeout};
use libp2p::core::{Transport, muxing::StreamMuxerBox, upgrade::Version};
use libp2p::{PeerId, noise, relay, tcp};
use neblo_behaviour::internal::MemoryBudgetExt;
use neblo_behaviour::swarm::QuicWindows;

use self::bound_tcp::BoundTcp;
use self::guarded::GuardedTransport;
use self::quic::{QuicConfig, QuicTransport};
use self::wildcard::WildcardAddresses;
use crate::behaviour::{CircuitQueue, SharedPort};
use crate::budget::QuicMuxer;
use crate::builder::Builder;
use crate::muxer::MuxerConfig;
use crate::tcp_congestion as congestion;

/// Time limit for a dial or an incoming handshake, as in libp2p's builder.
const CONNECTS_WITHIN: Duration = Duration::from_secs(10);

/// Most streams with one neighbour over these transports. Each of a listener's 200 connections may cross one link five times.
pub(crate) const MAX_STREAMS_PER_NEIGHBOUR: usize = 1_088;

pub(crate) type BoxedTransport = Boxed<(PeerId, StreamMuxerBox)>;

/// Adds circuits to the program's `own` transport, or to sockets.
pub(crate) fn build_transport(
    builder: &Builder,
    own: Option<BoxedTransport>,
    circuits: relay::client::Transport,
) -> io::Result<BoxedTransport> {
    let circuits = upgrade(CircuitQueue::new(circuits), builder)?;
    if let Some(own) = own {
        return Ok(join(circuits, own));
    }
    let tcp = match builder.interface {
        Some(_) => build_tcp(BoundTcp::new(builder.monitor.clone(), builder.clock.clone()), builder)?,
        None => build_tcp(SharedPort::new(tcp::Config::default().nodelay(true)), builder)?,
    };
    let windows = QuicWindows::of(&builder.protocol);
    let sockets = builder.udp_sockets.clone().with_clock(&builder.clock);
    let mut quic = QuicConfig::new(&builder.identity, windows, builder.clock.clone(), sockets)?;
    quic.monitor = builder.monitor.clone();
    let sockets = WildcardAddresses::new(join(build_quic(builder, quic), tcp), builder.monitor.clone());
    let sockets = GuardedTransport::new(sockets.boxed(), builder);
    let all = join(sockets.boxed(), circuits);
    Ok(TransportTimeout::new(all, CONNECTS_WITHIN).boxed())
}

/// Uses the first transport for all addresses that it supports.
fn join(first: BoxedTransport, second: BoxedTransport) -> BoxedTransport {
    first.or_transport(second).map(|connected, _| connected.into_inner()).boxed()
}

/// Adds Noise and Yamux to a transport of bytes.
fn upgrade<T>(transport: T, builder: &Builder) -> io::Result<BoxedTransport>
where
    T: Transport<Dial: Send, ListenerUpgrade: Send, Error: Send + Sync> + Send + Unpin + 'static,
    T::Output: AsyncRead + AsyncWrite + Send + Unpin,
{
    let secure = transport
        .upgrade(Version::V1Lazy)
        .authenticate(noise::Config::new(&builder.identity).map_err(io::Error::other)?);
    let (budget, clock) = (builder.budget.clone(), builder.clock.clone());
    Ok(secure.multiplex_ext(move |peer, _| MuxerConfig { account: budget.open_for(*peer), clock }).boxed())
}

fn build_quic(builder: &Builder, config: QuicConfig) -> BoxedTransport {
    let (windows, budget, clock) = (QuicWindows::of(&builder.protocol), builder.budget.clone(), builder.clock.clone());
    let count = move |(peer, connection), _| {
        (peer, StreamMuxerBox::new(QuicMuxer::new(connection, windows, budget.open_for(peer), clock)))
    };
    QuicTransport::new(config).map(count).boxed()
}

/// Asks for BBR on each connection of a TCP transport, and upgrades it.
fn build_tcp<T>(transport: T, builder: &Builder) -> io::Result<BoxedTransport>
where
    T: Transport<Output = tcp::tokio::TcpStream, Error = io::Error, Dial: Send, ListenerUpgrade: Send>,
    T: Send + Unpin + 'static,
{
    let tuned = transport.map(|stream, _| {
        congestion::prefer_bbr(&stream.0);
        stream
    });
    upgrade(tuned, builder)
}

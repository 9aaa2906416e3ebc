//! QUIC as libp2p specifies it for `/quic-v1`, on noq.
//!
//! libp2p's own transport does not let a program choose the congestion control, change a window, or allow migration.
//!
//! | the transport | in |
//! |---|---|
//! | sets up TLS, time-outs and the size of packets | `config` |
//! | decides how fast to send | `congestion` |
//! | accepts connections, and reports its address | `listener` |
//! | reads and writes multiaddresses | `address` |
//!
//! Dials leave from a listener's port. So two nodes that dial each other at once punch a hole through both routers.

mod address;
mod config;
mod congestion;
mod listener;
#[cfg(test)]
mod tests;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::SelectAll};
use libp2p::core::transport::{DialOpts, ListenerId, PortUse, TransportError, TransportEvent};
use libp2p::{Multiaddr, PeerId, Transport};
use neblo_behaviour::Clock;
use noq::rustls::pki_types::CertificateDer;

use self::address::parse_address;
pub(super) use self::config::QuicConfig;
use self::listener::Listener;

/// Time limit for a handshake, as in libp2p. The pauses between hole punches rely on it.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(5);
/// TLS needs the name of a server, but nobody checks it. Other nodes of rust-libp2p send this one.
const SERVER_NAME: &str = "l";

type Handshake = BoxFuture<'static, io::Result<(PeerId, noq::Connection)>>;

pub(super) struct QuicTransport {
    config: QuicConfig,
    listeners: SelectAll<Listener>,
    /// The ports for dials while no listener fits: one for IPv4, and one for IPv6.
    diallers: [Option<noq::Endpoint>; 2],
    /// Polls the listeners.
    task: Waker,
}

impl QuicTransport {
    pub(super) fn new(config: QuicConfig) -> Self {
        Self { config, listeners: SelectAll::new(), diallers: [None, None], task: Waker::noop().clone() }
    }

    /// Returns the endpoint from which to dial a host.
    fn choose_endpoint(&mut self, to: IpAddr, port_use: PortUse) -> io::Result<noq::Endpoint> {
        let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let bind = || self.config.bind(SocketAddr::new(any, 0), false);
        if port_use == PortUse::New {
            return bind();
        }
        // Always the same one, so that all peers see one port.
        let listener = self.listeners.iter().filter(|it| it.reaches(to)).min_by_key(|it| it.rank());
        match (listener, &mut self.diallers[usize::from(to.is_ipv6())]) {
            (Some(listener), _) => Ok(listener.endpoint().clone()),
            // Such a socket dies with its interface.
            (None, _) if self.config.monitor.snapshot().bound_interface.is_some() => bind(),
            (None, Some(dialler)) => Ok(dialler.clone()),
            (None, dialler) => Ok(dialler.insert(bind()?).clone()),
        }
    }
}

impl Transport for QuicTransport {
    type Output = (PeerId, noq::Connection);
    type Error = io::Error;
    type ListenerUpgrade = Handshake;
    type Dial = Handshake;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        let at = parse_address(&address).ok_or(TransportError::MultiaddrNotSupported(address))?;
        self.listeners.push(Listener::open(id, at, &self.config).map_err(TransportError::Other)?);
        self.task.wake_by_ref();
        Ok(())
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.listeners.iter_mut().any(|listener| listener.close_if(id))
    }

    fn dial(&mut self, address: Multiaddr, opts: DialOpts) -> Result<Handshake, TransportError<io::Error>> {
        let to = parse_address(&address).filter(|to| to.port() != 0 && !to.ip().is_unspecified());
        let to = to.ok_or(TransportError::MultiaddrNotSupported(address))?;
        // A dial in the role of a listener punches a hole, and that must lead to the listener's port.
        let port_use = if opts.role.is_listener() { PortUse::Reuse } else { opts.port_use };
        let endpoint = self.choose_endpoint(to.ip(), port_use).map_err(TransportError::Other)?;
        let (client, clock) = (self.config.choose_client(to.ip()), self.config.clock.clone());
        // The swarm creates more dials than it starts, so nothing is sent before the first poll.
        let dial = async move {
            let connecting = endpoint.connect_with(client, to, SERVER_NAME).map_err(io::Error::other)?;
            finish_handshake(connecting, clock).await
        };
        Ok(dial.boxed())
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Handshake, io::Error>> {
        self.task.clone_from(cx.waker());
        match self.listeners.poll_next_unpin(cx) {
            Poll::Ready(Some(event)) => Poll::Ready(event),
            _ => Poll::Pending,
        }
    }
}

/// Waits for a connection, and returns it with its peer. The swarm checks whether that is the one that it has dialled.
async fn finish_handshake(connecting: noq::Connecting, clock: Clock) -> io::Result<(PeerId, noq::Connection)> {
    let connected = clock.timeout(HANDSHAKE_WITHIN, connecting).await.map_err(|_| io::ErrorKind::TimedOut)?;
    let connection = connected.map_err(io::Error::other)?;
    let peer = find_peer(&connection).ok_or_else(|| io::Error::other("the peer has no certificate of libp2p"))?;
    Ok((peer, connection))
}

/// Reads the peer from its certificate, which TLS has verified.
fn find_peer(connection: &noq::Connection) -> Option<PeerId> {
    let chain = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    Some(libp2p_tls::certificate::parse(chain.first()?).ok()?.peer_id())
}

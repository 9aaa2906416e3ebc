//! One UDP port on which the node accepts QUIC connections.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt, future};
use if_watch::{IfEvent, tokio::IfWatcher};
use libp2p::core::transport::{ListenerId, TransportEvent};
use noq::Endpoint;

use super::address::write_address;
use super::{Handshake, QuicConfig, finish_handshake};

type Event = TransportEvent<Handshake, io::Error>;

/// The stream of a listener's events. It ends after the listener has closed.
pub(super) struct Listener {
    id: ListenerId,
    at: SocketAddr,
    endpoint: Endpoint,
    /// Reports the addresses at which it listens.
    addresses: BoxStream<'static, Event>,
    /// `None` after the last event.
    incoming: Option<BoxStream<'static, noq::Incoming>>,
    is_open: bool,
    config: QuicConfig,
}

impl Listener {
    pub(super) fn open(id: ListenerId, at: SocketAddr, config: &QuicConfig) -> io::Result<Self> {
        let endpoint = config.bind(at, true)?;
        let at = endpoint.local_addr()?;
        let accept = |endpoint: Endpoint| async move {
            let incoming = endpoint.accept().await?;
            Some((incoming, endpoint))
        };
        let (addresses, incoming) = (watch_addresses(id, at)?, Some(stream::unfold(endpoint.clone(), accept).boxed()));
        Ok(Self { id, at, endpoint, addresses, incoming, is_open: true, config: config.clone() })
    }

    pub(super) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Whether packets from this port can arrive at a host.
    pub(super) fn reaches(&self, host: IpAddr) -> bool {
        let own = self.at.ip();
        let has_route = own.is_unspecified() || own.is_loopback() == host.is_loopback();
        self.is_open && own.is_ipv4() == host.is_ipv4() && has_route
    }

    /// Orders listeners for dials. A wildcard address comes first, because it works in every network.
    pub(super) fn rank(&self) -> SocketAddr {
        self.at
    }

    /// Closes the listener and its connections if it has this id. Returns whether it did.
    pub(super) fn close_if(&mut self, id: ListenerId) -> bool {
        let closes = self.is_open && self.id == id;
        if closes {
            self.is_open = false;
            // This also ends `incoming`.
            self.endpoint.close(0u8.into(), &[]);
        }
        closes
    }

    fn accept(&self, incoming: noq::Incoming) -> Event {
        let local_addr = write_address(SocketAddr::new(incoming.local_ip().unwrap_or(self.at.ip()), self.at.port()));
        let send_back_addr = write_address(incoming.remote_address());
        let (server, clock) = (self.config.choose_server(incoming.remote_address().ip()), self.config.clock.clone());
        // The handshake begins only if the swarm has room for it. Dropping this refuses the peer.
        let upgrade = async move {
            finish_handshake(incoming.accept_with(server.into()).map_err(io::Error::other)?, clock).await
        };
        TransportEvent::Incoming { listener_id: self.id, upgrade: upgrade.boxed(), local_addr, send_back_addr }
    }
}

impl Stream for Listener {
    type Item = Event;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        if self.is_open
            && let Poll::Ready(Some(event)) = self.addresses.poll_next_unpin(cx)
        {
            return Poll::Ready(Some(event));
        }
        let Some(incoming) = &mut self.incoming else { return Poll::Ready(None) };
        Poll::Ready(Some(match ready!(incoming.poll_next_unpin(cx)) {
            Some(incoming) => self.accept(incoming),
            None => {
                (self.incoming, self.is_open) = (None, false);
                TransportEvent::ListenerClosed { listener_id: self.id, reason: Ok(()) }
            }
        }))
    }
}

/// Reports the address of a socket. A wildcard stands for all addresses of the machine, which come and go.
fn watch_addresses(listener_id: ListenerId, at: SocketAddr) -> io::Result<BoxStream<'static, Event>> {
    if !at.ip().is_unspecified() {
        return Ok(stream::iter([TransportEvent::NewAddress { listener_id, listen_addr: write_address(at) }]).boxed());
    }
    let complete =
        move |host: IpAddr| (host.is_ipv4() == at.is_ipv4()).then(|| write_address((host, at.port()).into()));
    let report = move |change: io::Result<IfEvent>| {
        Some(match change {
            Ok(IfEvent::Up(net)) => TransportEvent::NewAddress { listener_id, listen_addr: complete(net.addr())? },
            Ok(IfEvent::Down(net)) => {
                TransportEvent::AddressExpired { listener_id, listen_addr: complete(net.addr())? }
            }
            Err(error) => TransportEvent::ListenerError { listener_id, error },
        })
    };
    Ok(IfWatcher::new()?.filter_map(move |change| future::ready(report(change))).boxed())
}

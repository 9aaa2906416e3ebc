//! One UDP port on which the node accepts QUIC connections.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt};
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
    has_reported_address: bool,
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
        let incoming = Some(stream::unfold(endpoint.clone(), accept).boxed());
        Ok(Self { id, at, endpoint, has_reported_address: false, incoming, is_open: true, config: config.clone() })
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
        if self.is_open && !std::mem::replace(&mut self.has_reported_address, true) {
            let listen_addr = write_address(self.at);
            return Poll::Ready(Some(TransportEvent::NewAddress { listener_id: self.id, listen_addr }));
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

//! TCP for a node that is tied to one interface. libp2p's transport gives no access to a socket before it connects.

use std::collections::VecDeque;
use std::future::{Ready, ready};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::{FutureExt, future::BoxFuture};
use libp2p::core::transport::{DialOpts, ListenerId, PortUse, TransportError, TransportEvent};
use libp2p::{Multiaddr, Transport, multiaddr::Protocol, tcp::tokio::TcpStream};
use neblo_behaviour::Clock;
use neblo_behaviour::internal::address::ip;
use neblo_behaviour::internal::address_policy::Network;
use neblo_behaviour::swarm::clock::Sleep;
use socket2::Type;
use tokio::net::{TcpListener, TcpSocket};

use super::socket::open_socket;
use crate::network_monitor::NetworkMonitor;

/// Connections that wait to be accepted, as in libp2p. The system drops further ones.
const BACKLOG: i32 = 1024;
/// Pause after an error in accepting, as in libp2p. Without it, a process with too many open files would spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

type Accepted = Ready<io::Result<TcpStream>>;

struct Listener {
    id: ListenerId,
    at: SocketAddr,
    socket: TcpListener,
}

pub(super) struct BoundTcp {
    monitor: NetworkMonitor,
    listeners: Vec<Listener>,
    /// At most two for each listener.
    events: VecDeque<TransportEvent<Accepted, io::Error>>,
    task: Waker,
    pause: Option<Sleep>,
    clock: Clock,
}

impl BoundTcp {
    pub(super) fn new(monitor: NetworkMonitor, clock: Clock) -> Self {
        Self {
            monitor,
            listeners: Vec::new(),
            events: VecDeque::new(),
            task: Waker::noop().clone(),
            pause: None,
            clock,
        }
    }

    fn listen(&mut self, id: ListenerId, at: SocketAddr) -> io::Result<()> {
        let socket = open_socket(&self.monitor.snapshot(), at, Type::STREAM)?;
        socket.listen(BACKLOG)?;
        let socket = TcpListener::from_std(socket.into())?;
        let at = socket.local_addr()?;
        self.listeners.push(Listener { id, at, socket });
        self.events.push_back(TransportEvent::NewAddress { listener_id: id, listen_addr: write_address(at) });
        self.task.wake_by_ref();
        Ok(())
    }
}

impl Transport for BoundTcp {
    type Output = TcpStream;
    type Error = io::Error;
    type ListenerUpgrade = Accepted;
    type Dial = BoxFuture<'static, io::Result<TcpStream>>;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        let at = parse_address(&address).ok_or(TransportError::MultiaddrNotSupported(address))?;
        self.listen(id, at).map_err(TransportError::Other)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        let Some(at) = self.listeners.iter().position(|listener| listener.id == id) else { return false };
        self.listeners.remove(at);
        self.events.push_back(TransportEvent::ListenerClosed { listener_id: id, reason: Ok(()) });
        self.task.wake_by_ref();
        true
    }

    fn dial(&mut self, address: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        let to = parse_address(&address).ok_or(TransportError::MultiaddrNotSupported(address))?;
        let listener = self.listeners.iter().find(|listener| listener.at.is_ipv4() == to.is_ipv4());
        let port = listener.filter(|_| opts.port_use == PortUse::Reuse).map_or(0, |listener| listener.at.port());
        let network = self.monitor.snapshot();
        let dial = async move {
            match connect(&network, port, to).await {
                // Another connection to this peer has the listener's port.
                Err(error) if matches!(error.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::AddrNotAvailable) => {
                    connect(&network, 0, to).await
                }
                connected => connected,
            }
        };
        Ok(dial.boxed())
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Accepted, io::Error>> {
        self.task.clone_from(cx.waker());
        if let Some(event) = self.events.pop_front() {
            return Poll::Ready(event);
        }
        if let Some(pause) = &mut self.pause {
            std::task::ready!(pause.poll_unpin(cx));
            self.pause = None;
        }
        for listener in &self.listeners {
            match listener.socket.poll_accept(cx) {
                Poll::Ready(Ok((stream, from))) => {
                    return Poll::Ready(TransportEvent::Incoming {
                        listener_id: listener.id,
                        upgrade: ready(stream.set_nodelay(true).map(|()| TcpStream(stream))),
                        local_addr: write_address(listener.at),
                        send_back_addr: write_address(from),
                    });
                }
                Poll::Ready(Err(error)) => {
                    tracing::debug!(target: "neblo", %error, "cannot accept a connection");
                    self.pause = Some(self.clock.sleep(ACCEPT_PAUSE));
                    cx.waker().wake_by_ref();
                    break;
                }
                Poll::Pending => {}
            }
        }
        Poll::Pending
    }
}

async fn connect(network: &Network, own_port: u16, to: SocketAddr) -> io::Result<TcpStream> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = open_socket(network, SocketAddr::new(any, own_port), Type::STREAM)?;
    socket.set_tcp_nodelay(true)?;
    TcpSocket::from_std_stream(socket.into()).connect(to).await.map(TcpStream)
}

fn parse_address(address: &Multiaddr) -> Option<SocketAddr> {
    match address.iter().collect::<Vec<_>>()[..] {
        [_, Protocol::Tcp(port)] | [_, Protocol::Tcp(port), Protocol::P2p(_)] => {
            Some(SocketAddr::new(ip(address)?, port))
        }
        _ => None,
    }
}

fn write_address(at: SocketAddr) -> Multiaddr {
    Multiaddr::from(at.ip()).with(Protocol::Tcp(at.port()))
}

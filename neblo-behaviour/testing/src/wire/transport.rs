//! The libp2p transport of a machine. It trusts the peer ids that machines state, and encrypts nothing.

use std::future::{Ready, pending, poll_fn, ready};
use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade};
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId, Transport, yamux};
use tokio::sync::mpsc;
use tokio::time::{sleep, sleep_until, timeout};

use super::pipe::connect;
use super::{Endpoint, to_link};

/// Time limit of a dial, as in libp2p's builder.
const DIAL_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections that wait for a swarm. Further ones are refused.
const BACKLOG: usize = 128;
/// Streams on one connection. Their first windows take all of Yamux's 1 GiB, so that it cannot enlarge one by measuring real time.
const MAX_STREAMS: usize = 4096;
const YAMUX: &str = "/yamux/1.0.0";

type Connection = (PeerId, StreamMuxerBox);

/// Returns the address with this port. It has the form of a real one, because codes and hosts accept no other.
pub(super) fn to_address(port: u16) -> Multiaddr {
    Multiaddr::from(Ipv4Addr::LOCALHOST).with(Protocol::Tcp(port))
}

/// Each name that ends with `.test` stands for the kit's network.
fn to_port(address: &Multiaddr) -> Option<u16> {
    match address.iter().collect::<Vec<_>>()[..] {
        [Protocol::Ip4(Ipv4Addr::LOCALHOST), Protocol::Tcp(port), ref rest @ ..] => {
            matches!(rest, [] | [Protocol::P2p(_)]).then_some(port)
        }
        [Protocol::Dns4(ref name), Protocol::Tcp(port), ref rest @ ..] if name.ends_with(".test") => {
            matches!(rest, [] | [Protocol::P2p(_)]).then_some(port)
        }
        _ => None,
    }
}

/// The way to the swarm that listens on a machine.
#[derive(Clone, Debug)]
pub(super) struct Listener {
    endpoint: Endpoint,
    peer: PeerId,
    backlog: mpsc::Sender<(u16, Connection)>,
    waker: Arc<AtomicWaker>,
}

impl Listener {
    /// Lets the swarm look at its machine's address.
    pub(super) fn wake(&self) {
        self.waker.wake();
    }
}

#[derive(Debug)]
pub(crate) struct VirtualTransport {
    here: Endpoint,
    peer: PeerId,
    /// The listener, and new connections with the port of the machine that has dialled.
    listening: Option<(ListenerId, mpsc::Receiver<(u16, Connection)>)>,
    /// The swarm does not know yet that this listener has opened or closed.
    news: Option<TransportEvent<Ready<io::Result<Connection>>, io::Error>>,
    /// The port that the swarm has heard of last.
    port: u16,
    waker: Arc<AtomicWaker>,
}

impl VirtualTransport {
    pub(crate) fn new(here: Endpoint, peer: PeerId) -> Self {
        Self { port: here.port(), here, peer, listening: None, news: None, waker: Arc::default() }
    }

    fn report(&mut self, news: TransportEvent<Ready<io::Result<Connection>>, io::Error>) {
        self.news = Some(news);
        self.waker.wake();
    }
}

fn configure_yamux() -> yamux::Config {
    let mut config = yamux::Config::default();
    config.set_max_num_streams(MAX_STREAMS);
    config
}

/// Connects to the machine that has a port, in one round trip.
async fn dial(here: Endpoint, peer: PeerId, port: u16) -> io::Result<Connection> {
    let machine = here.wire.ports.lock().get(&port).copied().unwrap_or(port);
    let (wire, link) = (&here.wire, to_link(here.machine, machine));
    let travel = async || {
        sleep(wire.delay(link)).await;
        poll_fn(|cx| wire.poll_up(cx, link)).await;
    };
    travel().await;
    let listener = wire.listeners.lock().get(&machine).cloned();
    let accepting = async {
        if let Some(listener) = &listener {
            sleep_until(listener.endpoint.clock.stalled_until()).await;
        }
        if wire.former_ports.lock().contains(&port) {
            pending::<()>().await;
        }
        let listener = listener.ok_or(ErrorKind::ConnectionRefused)?;
        let (near, far) = connect(&here, &listener.endpoint);
        let far = StreamMuxerBox::new(configure_yamux().upgrade_inbound(far, YAMUX).await?);
        listener.backlog.try_send((here.port(), (peer, far))).map_err(|_| ErrorKind::ConnectionRefused)?;
        Ok((listener.peer, StreamMuxerBox::new(configure_yamux().upgrade_outbound(near, YAMUX).await?)))
    };
    let accepted = accepting.await;
    travel().await;
    sleep_until(here.clock.stalled_until()).await;
    accepted
}

impl Transport for VirtualTransport {
    type Output = Connection;
    type Error = io::Error;
    type ListenerUpgrade = Ready<io::Result<Connection>>;
    type Dial = BoxFuture<'static, io::Result<Connection>>;

    /// Takes the machine's address, also from an earlier swarm that still has it.
    fn listen_on(&mut self, listener_id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        if to_port(&address) != Some(self.here.port()) {
            return Err(TransportError::MultiaddrNotSupported(address));
        }
        if self.listening.is_some() {
            return Err(TransportError::Other(ErrorKind::AddrInUse.into()));
        }
        let (backlog, connections) = mpsc::channel(BACKLOG);
        let listener = Listener { endpoint: self.here.clone(), peer: self.peer, backlog, waker: self.waker.clone() };
        self.here.wire.listeners.lock().insert(self.here.machine, listener);
        self.listening = Some((listener_id, connections));
        self.port = self.here.port();
        self.report(TransportEvent::NewAddress { listener_id, listen_addr: to_address(self.port) });
        Ok(())
    }

    fn remove_listener(&mut self, listener_id: ListenerId) -> bool {
        let is_removed = self.listening.take_if(|(id, _)| *id == listener_id).is_some();
        if is_removed {
            self.report(TransportEvent::ListenerClosed { listener_id, reason: Ok(()) });
        }
        is_removed
    }

    fn dial(&mut self, address: Multiaddr, _: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        let port = to_port(&address).ok_or(TransportError::MultiaddrNotSupported(address))?;
        let dialling = dial(self.here.clone(), self.peer, port);
        Ok(async { timeout(DIAL_TIMEOUT, dialling).await? }.boxed())
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        if let Some(news) = self.news.take() {
            return Poll::Ready(news);
        }
        self.waker.register(cx.waker());
        let Self { here, listening: Some((listener_id, connections)), news, port, .. } = &mut *self else {
            return Poll::Pending;
        };
        if *port != here.port() {
            let former = to_address(std::mem::replace(port, here.port()));
            *news = Some(TransportEvent::NewAddress { listener_id: *listener_id, listen_addr: to_address(*port) });
            return Poll::Ready(TransportEvent::AddressExpired { listener_id: *listener_id, listen_addr: former });
        }
        let Poll::Ready(Some((from, connection))) = connections.poll_recv(cx) else { return Poll::Pending };
        Poll::Ready(TransportEvent::Incoming {
            listener_id: *listener_id,
            upgrade: ready(Ok(connection)),
            local_addr: to_address(*port),
            send_back_addr: to_address(from),
        })
    }
}

/// A listener leads back to the wire, which would then never be freed.
impl Drop for VirtualTransport {
    fn drop(&mut self) {
        self.listening = None;
        self.here.wire.listeners.lock().retain(|_, listener| !listener.backlog.is_closed());
    }
}

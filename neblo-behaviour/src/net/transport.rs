//! A libp2p transport over anonymous connections.

mod muxer;

use std::collections::HashMap;
use std::error::Error;
use std::fmt;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::future::{BoxFuture, ready};
use futures::stream::{AbortHandle, BoxStream, SelectAll, abortable, once, unfold};
use futures::{FutureExt, StreamExt};
use libp2p_core::Endpoint;
use libp2p_core::multiaddr::{Multiaddr, Protocol};
use libp2p_core::muxing::StreamMuxerBox;
use libp2p_core::transport::{DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p_core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade};
use libp2p_identity::{Keypair, PeerId};

use self::muxer::Muxer;
use super::address::SUFFIX;
use super::{Address, Connection, ListenOptions, Listener, Pause};
use crate::swarm::Handle;

/// Time limit for proving the keys of both swarms. That takes a round trip and a half.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);
/// The name of the protocol. libp2p's Noise takes it, and does not use it.
const NOISE: &str = "/noise";

type Upgrade = BoxFuture<'static, io::Result<(PeerId, StreamMuxerBox)>>;
type Event = TransportEvent<Upgrade, io::Error>;

/// Carries a second libp2p swarm anonymously. Its behaviours need no change.
///
/// ```no_run
/// use libp2p::{SwarmBuilder, ping};
/// use neblo_behaviour::net::Transport;
///
/// # fn example(neblo: neblo_behaviour::Handle) -> Result<(), Box<dyn std::error::Error>> {
/// let mut swarm = SwarmBuilder::with_new_identity()
///     .with_tokio()
///     .with_other_transport(|key| Transport::new(&neblo, key))?
///     .with_behaviour(|_| ping::Behaviour::default())?
///     .build();
/// swarm.listen_on("/unix/ping.neblo".parse()?)?;
/// # Ok(())
/// # }
/// ```
///
/// Listen on `/unix/NAME.neblo`, with any name. The listener waits for enough people, however long that takes. The swarm then reports
/// the [address](Address::to_multiaddr) that others dial. It is [unlisted](ListenOptions::unlisted), and follows from the name and the
/// swarm's key. Callers have an empty address. [`discovery`](super::discovery) finds the other swarms.
///
/// Kademlia serves only with an external address. `discovery` confirms one; without it, call `set_mode`. go-multiaddr refuses these addresses.
///
/// # What the inner swarm can give away
///
/// The transport dials no IP address, and tells none. All else is up to the swarm:
///
/// - **Its key is a pseudonym.** Peers link all that it does under one key. `with_new_identity` takes a new one for each run. Never use a
///   key that some swarm also shows in the open.
/// - **Give it no second transport,** and no mDNS, UPnP or relay client. A peer could make it dial an IP address of that peer's choice.
/// - **Signed gossipsub tells when its sender started,** because it numbers messages from that moment's clock. Members see who joined
///   then. Use `MessageAuthenticity::Anonymous` or `RandomAuthor`.
/// - **identify** tells peers the program's name, version and protocols, and all addresses of the swarm. With a second transport, those
///   include IP addresses.
///
/// # Time limits
///
/// A dial takes about eight round trips over anonymous paths, and a connection pauses for seconds when a relay leaves. `SwarmBuilder` gives
/// a dial 10 s. On slow lines, raise that with `with_connection_timeout`, and the time limits of your behaviours too.
pub struct Transport {
    handle: Handle,
    noise: libp2p_noise::Config,
    /// The addresses of its listeners derive from this.
    secret: [u8; 32],
    pause: Option<Pause>,
    events: SelectAll<BoxStream<'static, Event>>,
    listeners: HashMap<ListenerId, AbortHandle>,
    waker: Waker,
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").finish_non_exhaustive()
    }
}

impl Transport {
    /// Creates the transport of the swarm with this key. The result fits `SwarmBuilder::with_other_transport`.
    ///
    /// # Errors
    ///
    /// The key is that of the node itself, which all members know. Or it is an RSA key.
    pub fn new(neblo: &Handle, key: &Keypair) -> Result<Self, Box<dyn Error + Send + Sync>> {
        if key.public().to_peer_id() == neblo.peer_id {
            return Err("the node's own key would tell everybody who calls: give the inner swarm a new key".into());
        }
        let secret = key.derive_secret(b"neblo 1 transport").ok_or("the inner swarm cannot use an RSA key")?;
        let (noise, waker) = (libp2p_noise::Config::new(key)?, Waker::noop().clone());
        let (events, listeners) = (SelectAll::new(), HashMap::new());
        Ok(Self { handle: neblo.clone(), noise, secret, pause: None, events, listeners, waker })
    }

    /// Lets its listeners [pause](Pause) in this way below four people, whatever the user has agreed to.
    #[must_use]
    pub fn with_pause(self, pause: Pause) -> Self {
        Self { pause: Some(pause), ..self }
    }

    /// Returns the events of one listener. It ends with `ListenerClosed` if it fails.
    fn listen(&self, listener_id: ListenerId, name: String) -> BoxStream<'static, Event> {
        let (handle, noise) = (self.handle.clone(), self.noise.clone());
        let options = self.pause.map(ListenOptions::waiting).unwrap_or_default().unlisted().with_secret(self.secret);
        let close = move |failure: crate::Failure| Event::ListenerClosed { listener_id, reason: Err(failure.into()) };
        let listening = async move {
            let reachable = async {
                let listener = handle.listen_at_once(&name, options)?;
                listener.ready().await.map(|()| listener)
            };
            let listener = match reachable.await {
                Ok(listener) => listener,
                Err(failure) => return once(ready(close(failure))).boxed(),
            };
            let first = Event::NewAddress { listener_id, listen_addr: listener.address().to_multiaddr() };
            let accept = move |listener: Option<Listener>| {
                let (handle, noise) = (handle.clone(), noise.clone());
                async move {
                    let mut listener = listener?;
                    let connection = match listener.accept().await {
                        Ok(connection) => connection,
                        Err(failure) => return Some((close(failure), None)),
                    };
                    let (address, send_back_addr) = (listener.address().clone(), Multiaddr::empty());
                    let local_addr = address.to_multiaddr();
                    let upgrade = authenticate(handle, noise, address, connection, Endpoint::Listener).boxed();
                    Some((Event::Incoming { listener_id, upgrade, local_addr, send_back_addr }, Some(listener)))
                }
            };
            once(ready(first)).chain(unfold(Some(listener), accept)).boxed()
        };
        listening.flatten_stream().boxed()
    }
}

/// Lets both swarms prove their keys, with Noise on the first stream. The connection is encrypted already, so no other stream needs it.
async fn authenticate(
    handle: Handle,
    noise: libp2p_noise::Config,
    address: Address,
    connection: Connection,
    role: Endpoint,
) -> io::Result<(PeerId, StreamMuxerBox)> {
    // Without the listener's key in it, a listener could pass the handshake on to another swarm, and so pose as that one.
    let noise = noise.with_prologue([&b"neblo 1 transport"[..], &address.key()].concat());
    let handshake = async {
        let proved = match role {
            Endpoint::Dialer => noise.upgrade_outbound(connection.open_stream().await?, NOISE).await,
            Endpoint::Listener => noise.upgrade_inbound(connection.accept_stream().await?, NOISE).await,
        };
        proved.map(|(peer, _)| peer).map_err(io::Error::other)
    };
    let peer = handle.clock().timeout(HANDSHAKE_TIMEOUT, handshake).await.map_err(|_| io::ErrorKind::TimedOut)??;
    Ok((peer, StreamMuxerBox::new(Muxer::new(connection))))
}

/// Reads `/unix/NAME.neblo`.
fn read_name(multiaddr: &Multiaddr) -> Option<String> {
    let mut parts = multiaddr.iter();
    let (Some(Protocol::Unix(text)), None) = (parts.next(), parts.next()) else { return None };
    // To listen on an address would give another address.
    text.strip_suffix(SUFFIX).filter(|_| text.parse::<Address>().is_err()).map(str::to_owned)
}

impl libp2p_core::Transport for Transport {
    type Output = (PeerId, StreamMuxerBox);
    type Error = io::Error;
    type ListenerUpgrade = Upgrade;
    type Dial = Upgrade;

    fn listen_on(&mut self, id: ListenerId, multiaddr: Multiaddr) -> Result<(), TransportError<io::Error>> {
        let name = read_name(&multiaddr).ok_or(TransportError::MultiaddrNotSupported(multiaddr))?;
        let (events, listener) = abortable(self.listen(id, name));
        self.events.push(events.boxed());
        self.listeners.insert(id, listener);
        self.waker.wake_by_ref();
        Ok(())
    }

    fn remove_listener(&mut self, listener_id: ListenerId) -> bool {
        let Some(listener) = self.listeners.remove(&listener_id) else { return false };
        listener.abort();
        self.events.push(once(ready(Event::ListenerClosed { listener_id, reason: Ok(()) })).boxed());
        self.waker.wake_by_ref();
        true
    }

    fn dial(&mut self, multiaddr: Multiaddr, _: DialOpts) -> Result<Upgrade, TransportError<io::Error>> {
        let address = Address::try_from(&multiaddr).map_err(|_| TransportError::MultiaddrNotSupported(multiaddr))?;
        let (handle, noise) = (self.handle.clone(), self.noise.clone());
        Ok(Box::pin(async move {
            let connection = handle.dial(&address).await?;
            authenticate(handle, noise, address, connection, Endpoint::Dialer).await
        }))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Event> {
        self.waker.clone_from(cx.waker());
        let Poll::Ready(Some(event)) = self.events.poll_next_unpin(cx) else { return Poll::Pending };
        if let Event::ListenerClosed { listener_id, .. } = &event {
            self.listeners.remove(listener_id);
        }
        Poll::Ready(event)
    }
}

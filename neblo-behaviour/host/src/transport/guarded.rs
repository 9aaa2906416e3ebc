//! Stands between the swarm and its sockets. It looks up names, passes NAT64, and asks the address policy about each route.
//!
//! Members announce host names, because the address of a home changes. But anybody can point a name at a private address.
//! Names that the user types may lead anywhere. The node looks those up when it joins, and dials what it finds.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, DialOpts, ListenerId, Transport, TransportError, TransportEvent};
use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use neblo_behaviour::Clock;
use neblo_behaviour::internal::address::{ip, is_circuit};
use neblo_behaviour::internal::address_policy::{Scope, Veto, classify, is_named};
use parking_lot::Mutex;

use crate::address::{can_listen, find_peer};
use crate::builder::Builder;
use crate::error::DialCause;
use crate::name_lookup::{ResolvedNames, look_up_names, look_up_nat64};
use crate::network_monitor::{NetworkMonitor, find_source};

/// Head start of a peer's other addresses if the wrong node answers at one. libp2p ends the whole dial at the first answer, and many
/// homes use the same private addresses.
const WRONG_PEER_DELAY: Duration = Duration::from_secs(3);

/// Most private hosts that the transport remembers. The oldest makes way.
const MAX_NEIGHBOURS: usize = 16;

type Connected = (PeerId, StreamMuxerBox);
type Inner = Boxed<Connected>;

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct GuardedTransport {
    /// Dials share it, because they use it after their lookup.
    inner: Arc<Mutex<Inner>>,
    /// Whether this node and its peers are all on this machine.
    is_local: bool,
    /// A user who announces an address wants connections there, even beside a VPN.
    has_announcements: bool,
    monitor: NetworkMonitor,
    resolved_names: ResolvedNames,
    /// The latest peers in private networks. A name may lead into those networks.
    neighbours: Arc<Mutex<Vec<Neighbour>>>,
    clock: Clock,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Neighbour {
    host: IpAddr,
    /// This node's address towards it. With another one, the machine has moved to another network.
    source: Option<IpAddr>,
}

impl GuardedTransport {
    pub(super) fn new(inner: Inner, builder: &Builder) -> Self {
        Self {
            inner: Arc::new(Mutex::new(inner)),
            is_local: builder.is_local(),
            has_announcements: !builder.announce.is_empty(),
            monitor: builder.monitor.clone(),
            resolved_names: builder.resolved_names.clone(),
            neighbours: Arc::default(),
            clock: builder.clock.clone(),
        }
    }

    fn find_source(&self, host: IpAddr) -> Option<IpAddr> {
        let network = self.monitor.snapshot();
        if network.bound_interface.is_some() { network.choose_source(host.is_ipv6()) } else { find_source(host) }
    }

    fn judge_route(&self, host: IpAddr) -> Result<(), Veto> {
        self.monitor.snapshot().judge_route(host, self.find_source(host))
    }

    fn record_neighbour(&self, address: &Multiaddr) {
        let Some(host) = ip(address).filter(|_| classify(address) == Some(Scope::Private)) else { return };
        let neighbour = Neighbour { host, source: self.find_source(host) };
        let mut neighbours = self.neighbours.lock();
        neighbours.retain(|earlier| *earlier != neighbour);
        neighbours.truncate(MAX_NEIGHBOURS - 1);
        neighbours.insert(0, neighbour);
    }

    fn list_neighbours(&self) -> Vec<IpAddr> {
        let mut neighbours = self.neighbours.lock().clone();
        neighbours.retain(|neighbour| neighbour.source == self.find_source(neighbour.host));
        neighbours.into_iter().map(|neighbour| neighbour.host).collect()
    }

    async fn dial_name(self, named: Multiaddr, opts: DialOpts) -> io::Result<Connected> {
        let found = look_up_names(&self.clock, &self.monitor.snapshot(), std::slice::from_ref(&named)).await;
        let dials = found.into_iter().map(|address| self.clone().dial_found(named.clone(), address, opts));
        let mut dials: FuturesUnordered<_> = dials.collect();
        // The last failure says most: an address without a route fails at once.
        let mut failure = io::Error::other(DialCause::UnknownName);
        while let Some(result) = dials.next().await {
            match result {
                Ok(connected) => return Ok(connected),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    async fn dial_found(self, named: Multiaddr, found: Multiaddr, opts: DialOpts) -> io::Result<Connected> {
        let verdict = self.monitor.snapshot().judge_lookup(&found, &self.list_neighbours(), self.is_local);
        verdict.map_err(io::Error::other)?;
        let connected = self.clone().dial_ip(found.clone(), opts).await?;
        self.resolved_names.record(named, found);
        Ok(connected)
    }

    async fn dial_ip(self, address: Multiaddr, opts: DialOpts) -> io::Result<Connected> {
        let host = self.choose_host(&address).await.map_err(io::Error::other)?;
        let routed = [host.into()].into_iter().chain(address.iter().skip(1)).collect();
        let dial = self.inner.lock().dial(routed, opts).map_err(|error| match error {
            TransportError::MultiaddrNotSupported(_) => io::Error::other(DialCause::Unsupported),
            TransportError::Other(error) => error,
        })?;
        let (peer, muxer) = dial.await?;
        self.record_neighbour(&address);
        if !host.is_loopback() && find_peer(&address).is_some_and(|expected| expected != peer) {
            self.clock.sleep(WRONG_PEER_DELAY).await;
        }
        Ok((peer, muxer))
    }

    /// Returns the host of an address, or its translation on a network with NAT64.
    async fn choose_host(&self, address: &Multiaddr) -> Result<IpAddr, Veto> {
        let host = ip(address).filter(|host| !host.is_unspecified()).ok_or(Veto::Undialable)?;
        let network = self.monitor.snapshot();
        match (host, self.judge_route(host)) {
            (IpAddr::V4(host), Err(Veto::NoIpv4)) if network.choose_source(true).is_some() => {
                let translated = look_up_nat64(&self.clock, &network, host).await.ok_or(Veto::NoIpv4)?;
                self.judge_route(translated).map(|()| translated)
            }
            (_, verdict) => verdict.map(|()| host),
        }
    }

    /// Whether to answer a caller. Friends remember the home's address from before a VPN, and an answer would confirm it.
    fn may_answer(&self, own: &Multiaddr, caller: &Multiaddr) -> bool {
        let Some((own, caller)) = ip(own).filter(|own| !own.is_unspecified()).zip(ip(caller)) else { return true };
        let verdict = self.monitor.snapshot().judge_route(caller, Some(own));
        verdict.is_ok() || self.has_announcements && verdict == Err(Veto::BesideVpn)
    }
}

impl Transport for GuardedTransport {
    type Output = Connected;
    type Error = io::Error;
    type ListenerUpgrade = <Inner as Transport>::ListenerUpgrade;
    type Dial = <Inner as Transport>::Dial;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.inner.lock().listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.lock().remove_listener(id)
    }

    fn dial(&mut self, address: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        let endpoint = address.iter().filter(|part| !matches!(part, Protocol::P2p(_))).collect();
        if can_listen(&endpoint) {
            Ok(self.clone().dial_ip(address, opts).boxed())
        } else if is_named(&address) && !is_circuit(&address) {
            Ok(self.clone().dial_name(address, opts).boxed())
        } else {
            Err(TransportError::MultiaddrNotSupported(address))
        }
    }

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        match ready!(Pin::new(&mut *self.inner.lock()).poll(cx)) {
            TransportEvent::Incoming { local_addr, send_back_addr, .. }
                if !self.may_answer(&local_addr, &send_back_addr) =>
            {
                cx.waker().wake_by_ref();
                Poll::Pending
            }
            event => {
                if let TransportEvent::Incoming { send_back_addr, .. } = &event {
                    self.record_neighbour(send_back_addr);
                }
                Poll::Ready(event)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use libp2p::core::{Endpoint, transport::PortUse, upgrade::Version};
    use libp2p::{identity::Keypair, noise, tcp, yamux};
    use neblo_behaviour::internal::address_policy::Network;
    use tokio::net::TcpListener;

    use super::*;

    const OPTS: DialOpts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };

    fn over_tcp(is_local: bool) -> GuardedTransport {
        let tcp = tcp::tokio::Transport::new(tcp::Config::default());
        let security = noise::Config::new(&Keypair::generate_ed25519()).unwrap();
        let inner = tcp.upgrade(Version::V1Lazy).authenticate(security).multiplex(yamux::Config::default());
        let (builder, _dir) = crate::host::tests::open_builder();
        GuardedTransport { is_local, ..GuardedTransport::new(inner.boxed(), &builder) }
    }

    /// The system answers `localhost` itself, so no query leaves this machine.
    #[tokio::test]
    async fn a_name_leads_to_this_machine_only_if_all_nodes_are_here() {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = server.local_addr().unwrap().port();
        for is_local in [false, true] {
            let mut names = over_tcp(is_local);
            let dial = names.dial(format!("/dns4/localhost/tcp/{port}").parse().unwrap(), OPTS).unwrap();
            let is_connected = async {
                tokio::select! {
                    failed = dial => {
                        let error = failed.err().unwrap().to_string();
                        assert!(error.contains("private address"), "{error}");
                        false
                    }
                    accepted = server.accept() => accepted.is_ok(),
                }
            };
            assert_eq!(Clock::system().timeout(Duration::from_secs(20), is_connected).await, Ok(is_local));
        }
    }

    #[tokio::test]
    async fn a_node_that_has_lost_its_vpn_dials_nothing() {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = server.local_addr().unwrap().port();
        for needs_vpn in [true, false] {
            let mut network = Network::default();
            network.needs_vpn = needs_vpn;
            let mut transport = GuardedTransport { monitor: NetworkMonitor::fix(network), ..over_tcp(true) };
            let dial = transport.dial(format!("/ip4/127.0.0.1/tcp/{port}").parse().unwrap(), OPTS).unwrap();
            let is_connected = tokio::select! {
                _ = dial => false,
                accepted = server.accept() => accepted.is_ok(),
            };
            assert_eq!(is_connected, !needs_vpn);
        }
    }
}

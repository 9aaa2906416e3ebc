//! Dials host names. It looks them up through the system, and checks where they lead before it connects.
//!
//! Members announce host names, because the address of a home changes. But anybody can point a name at a private address.
//! Others would then connect to their own machines, or to hosts behind them.
//!
//! Names that the user types may lead anywhere. The node looks them up itself (see `name_lookup.rs`), and dials what it finds.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::select_ok;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, DialOpts, ListenerId, Transport, TransportError, TransportEvent};
use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use neblo_behaviour::Clock;
use neblo_behaviour::swarm::address::{has_later_host, ip, is_circuit, is_link_local, is_public_ip};
use parking_lot::Mutex;

use crate::name_lookup::{find_source, look_up_names};

type Inner = Boxed<(PeerId, StreamMuxerBox)>;

/// A transport for host names. Private addresses behind them must be in a network of this node.
pub(crate) struct HostNames {
    /// Dials share it, because they use it after their lookup.
    inner: Arc<Mutex<Inner>>,
    /// Whether this node and its peers are all on this machine.
    is_local: bool,
    clock: Clock,
}

impl HostNames {
    /// Creates a transport that dials over `inner`. A node that listens only on its own machine sets `is_local`.
    pub(crate) fn new(inner: Inner, is_local: bool, clock: Clock) -> Self {
        Self { inner: Arc::new(Mutex::new(inner)), is_local, clock }
    }
}

/// Whether this node may dial an address that a name has led to.
fn may_dial(address: &Multiaddr, is_local: bool) -> bool {
    let to = ip(address).filter(|_| !has_later_host(address)).map(|to| to.to_canonical());
    to.is_some_and(|to| is_public_ip(to) || find_source(to).is_some_and(|own| may_lead_to(to, own, is_local)))
}

/// Whether a name may lead to a private address. `source` is the own address from which this node would connect.
fn may_lead_to(private: IpAddr, source: IpAddr, is_local: bool) -> bool {
    if source.is_loopback() { is_local } else { !is_public_ip(source) && !is_link_local(private) }
}

impl Transport for HostNames {
    type Output = <Inner as Transport>::Output;
    type Error = io::Error;
    type ListenerUpgrade = <Inner as Transport>::ListenerUpgrade;
    type Dial = <Inner as Transport>::Dial;

    fn listen_on(&mut self, _: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        Err(TransportError::MultiaddrNotSupported(address))
    }

    fn remove_listener(&mut self, _: ListenerId) -> bool {
        false
    }

    fn dial(&mut self, address: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        use Protocol::{Dns, Dns4, Dns6, Dnsaddr};
        if !matches!(address.iter().next(), Some(Dns(_) | Dns4(_) | Dns6(_) | Dnsaddr(_))) || is_circuit(&address) {
            return Err(TransportError::MultiaddrNotSupported(address));
        }
        let (inner, is_local, clock) = (self.inner.clone(), self.is_local, self.clock.clone());
        Ok(Box::pin(async move {
            let mut found = look_up_names(&clock, &[address]).await;
            if found.is_empty() {
                return Err(io::Error::other("the name has no address"));
            }
            found.retain(|address| may_dial(address, is_local));
            if found.is_empty() {
                return Err(io::Error::other("the name leads to a private address"));
            }
            let dials: Vec<_> = found.into_iter().filter_map(|to| inner.lock().dial(to, opts).ok()).collect();
            if dials.is_empty() {
                return Err(io::Error::other("no transport for this kind of address"));
            }
            select_ok(dials).await.map(|(connected, _)| connected)
        }))
    }

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut *self.inner.lock()).poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use libp2p::core::{Endpoint, transport::PortUse, upgrade::Version};
    use libp2p::{identity::Keypair, noise, tcp, yamux};
    use tokio::net::TcpListener;

    use super::*;

    const OPTS: DialOpts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };

    fn over_tcp(is_local: bool) -> HostNames {
        let tcp = tcp::tokio::Transport::new(tcp::Config::default());
        let security = noise::Config::new(&Keypair::generate_ed25519()).unwrap();
        let inner = tcp.upgrade(Version::V1Lazy).authenticate(security).multiplex(yamux::Config::default());
        HostNames::new(inner.boxed(), is_local, Clock::system())
    }

    #[test]
    fn names_lead_to_private_addresses_only_from_private_networks() {
        let may = |to: &str, source: &str| may_lead_to(to.parse().unwrap(), source.parse().unwrap(), false);
        assert!(may("192.168.1.1", "192.168.1.7") && may("10.0.0.1", "192.168.1.7") && may("fd00::1", "fd00::7"));
        assert!(!may("10.0.0.1", "203.0.113.7") && !may("fd00::1", "2001:db8::7"));
        assert!(!may("127.0.0.1", "127.0.0.1") && !may("::1", "::1"));
        assert!(!may("169.254.1.1", "192.168.1.7") && !may("fe80::1", "fe80::7"));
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
        assert!(!may_dial(&"/ip4/203.0.113.7/ip4/127.0.0.1/tcp/1".parse().unwrap(), true));
    }
}

//! Checks where host names lead before this node connects there.
//!
//! Members announce host names, because the address of a home changes. But anybody can point a name at a private address.
//! Others would then connect to their own machines, or to hosts behind them.
//!
//! Names that the user types may lead anywhere. The node looks them up itself (see `name_lookup.rs`), and dials what it finds.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::pin::Pin;
use std::task::{Context, Poll};

use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, DialOpts, ListenerId, Transport, TransportError, TransportEvent};
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::swarm::address::{has_later_host, ip, is_link_local, is_public_ip};

type Inner = Boxed<(PeerId, StreamMuxerBox)>;

/// A transport for the addresses behind host names. Private ones must be in a network of this node.
pub(crate) struct HostNames {
    inner: Inner,
    /// Whether this node and its peers are all on this machine.
    is_local: bool,
}

impl HostNames {
    /// Creates a transport that dials over `inner`. A node that listens only on its own machine sets `is_local`.
    pub(crate) fn new(inner: Inner, is_local: bool) -> Self {
        Self { inner, is_local }
    }
}

/// Whether a name may lead to a private address. `source` is the own address from which this node would connect.
fn may_lead_to(private: IpAddr, source: IpAddr, is_local: bool) -> bool {
    if source.is_loopback() { is_local } else { !is_public_ip(source) && !is_link_local(private) }
}

/// Returns the own address from which this machine would connect to `to`. This chooses a route, and sends nothing.
pub(super) fn find_source(to: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((to, 1)).ok()?;
    Some(socket.local_addr().ok()?.ip())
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
        let to = ip(&address).filter(|_| !has_later_host(&address)).map(|to| to.to_canonical());
        let may_dial = |to| is_public_ip(to) || find_source(to).is_some_and(|own| may_lead_to(to, own, self.is_local));
        if to.is_some_and(may_dial) {
            self.inner.dial(address, opts)
        } else {
            Err(TransportError::Other(io::Error::other("the name leads to a private address")))
        }
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hickory_resolver::config::{ResolverConfig, ResolverOpts};
    use libp2p::core::{Endpoint, transport::PortUse, upgrade::Version};
    use libp2p::{dns, identity::Keypair, noise, tcp, yamux};
    use tokio::{net::TcpListener, time::timeout};

    use super::*;

    const OPTS: DialOpts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };

    fn over_tcp(is_local: bool) -> HostNames {
        let tcp = tcp::tokio::Transport::new(tcp::Config::default());
        let security = noise::Config::new(&Keypair::generate_ed25519()).unwrap();
        let inner = tcp.upgrade(Version::V1Lazy).authenticate(security).multiplex(yamux::Config::default());
        HostNames::new(inner.boxed(), is_local)
    }

    #[test]
    fn names_lead_to_private_addresses_only_from_private_networks() {
        let may = |to: &str, source: &str| may_lead_to(to.parse().unwrap(), source.parse().unwrap(), false);
        assert!(may("192.168.1.1", "192.168.1.7") && may("10.0.0.1", "192.168.1.7") && may("fd00::1", "fd00::7"));
        assert!(!may("10.0.0.1", "203.0.113.7") && !may("fd00::1", "2001:db8::7"));
        assert!(!may("127.0.0.1", "127.0.0.1") && !may("::1", "::1"));
        assert!(!may("169.254.1.1", "192.168.1.7") && !may("fe80::1", "fe80::7"));
    }

    /// The resolver answers `localhost` itself, so no query leaves this machine.
    #[tokio::test]
    async fn a_name_leads_to_this_machine_only_if_all_nodes_are_here() {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = server.local_addr().unwrap().port();
        for is_local in [false, true] {
            let no_servers = ResolverConfig::from_parts(None, Vec::new(), Vec::new());
            let mut names = dns::tokio::Transport::custom(over_tcp(is_local), no_servers, ResolverOpts::default());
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
            assert_eq!(timeout(Duration::from_secs(20), is_connected).await, Ok(is_local));
        }
        let hidden = format!("/ip4/127.0.0.1/ip4/127.0.0.1/tcp/{port}").parse().unwrap();
        assert!(over_tcp(true).dial(hidden, OPTS).is_err());
    }
}

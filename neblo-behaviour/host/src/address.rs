//! The addresses that a host has transports for.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use neblo_behaviour::internal::address_policy::{Scope, classify};
use serde::{Deserialize, Serialize};

/// The place from which an address is reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[expect(clippy::exhaustive_enums, reason = "programs match on all of its cases")]
#[serde(rename_all = "snake_case")]
pub enum Reach {
    /// Only from this machine.
    Machine,
    /// From the home network.
    Lan,
    /// From anywhere.
    Internet,
}

impl Reach {
    /// Judges an address by its form. `None` if it reaches nothing by itself.
    pub fn of(address: &Multiaddr) -> Option<Self> {
        classify(address).map(Self::from_scope)
    }

    pub(crate) fn from_scope(scope: Scope) -> Self {
        match scope {
            Scope::Machine => Self::Machine,
            Scope::Internet => Self::Internet,
            _ => Self::Lan,
        }
    }
}

/// Returns the default addresses to listen on: all interfaces, IPv4 and IPv6, TCP and QUIC, each with a free port.
pub fn default_listen() -> Vec<Multiaddr> {
    let all: [IpAddr; 2] = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    let both = all.map(|any| {
        let any = Multiaddr::from(any);
        [any.clone().with(Protocol::Tcp(0)), any.with(Protocol::Udp(0)).with(Protocol::QuicV1)]
    });
    both.concat()
}

/// Returns whether a host can listen on this address: an IP address with a port for TCP or QUIC.
pub fn can_listen(address: &Multiaddr) -> bool {
    match address.iter().collect::<Vec<_>>().as_slice() {
        [host, Protocol::Tcp(_)] | [host, Protocol::Udp(_), Protocol::QuicV1] => {
            matches!(host, Protocol::Ip4(_) | Protocol::Ip6(_))
        }
        _ => false,
    }
}

/// Returns the peer at the end of an address, if a host can dial it there, directly or through a relay.
pub fn find_dialable_peer(address: &Multiaddr) -> Option<PeerId> {
    match address.iter().collect::<Vec<_>>().as_slice() {
        [way @ .., Protocol::P2p(_), Protocol::P2pCircuit, Protocol::P2p(peer)] | [way @ .., Protocol::P2p(peer)] => {
            is_direct(way).then_some(*peer)
        }
        _ => None,
    }
}

/// Whether the parts name one host and one port, or a list of such addresses.
fn is_direct(parts: &[Protocol<'_>]) -> bool {
    match parts {
        [Protocol::Dnsaddr(_)] => true,
        [host, Protocol::Tcp(1..)] | [host, Protocol::Udp(1..), Protocol::QuicV1] => match host {
            Protocol::Ip4(ip) => !ip.is_unspecified(),
            Protocol::Ip6(ip) => !ip.is_unspecified(),
            host => matches!(host, Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_)),
        },
        _ => false,
    }
}

/// Returns the peer at the end of any address.
pub(crate) fn find_peer(address: &Multiaddr) -> Option<PeerId> {
    match address.iter().last() {
        Some(Protocol::P2p(peer)) => Some(peer),
        _ => None,
    }
}

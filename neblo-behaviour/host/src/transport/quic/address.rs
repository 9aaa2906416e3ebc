//! Converts between the addresses of sockets and those of libp2p.

use std::net::SocketAddr;

use libp2p::{Multiaddr, multiaddr::Protocol};
use neblo_behaviour::internal::address::ip;

/// Parses `/ip4/HOST/udp/PORT/quic-v1`, or the same with `ip6`. A peer may follow, but no circuit.
pub(super) fn parse_address(address: &Multiaddr) -> Option<SocketAddr> {
    let mut parts = address.iter();
    match (parts.next()?, parts.next()?, parts.next()?) {
        (Protocol::Ip4(_) | Protocol::Ip6(_), Protocol::Udp(port), Protocol::QuicV1) => {
            parts.all(|part| matches!(part, Protocol::P2p(_))).then_some(SocketAddr::new(ip(address)?, port))
        }
        _ => None,
    }
}

pub(super) fn write_address(at: SocketAddr) -> Multiaddr {
    Multiaddr::from(at.ip()).with(Protocol::Udp(at.port())).with(Protocol::QuicV1)
}

//! Reads transport addresses: their host, and whether it is public.

use std::net::{IpAddr, Ipv4Addr};

use libp2p_core::{Multiaddr, multiaddr::Protocol};
use libp2p_identity::PeerId;
use neblo_protocol::prefix::Prefix;

/// Returns the IP address in the first part.
pub fn ip(address: &Multiaddr) -> Option<IpAddr> {
    match address.iter().next()? {
        Protocol::Ip4(ip) => Some(ip.into()),
        Protocol::Ip6(ip) => Some(ip.into()),
        _ => None,
    }
}

/// Whether it begins with an IPv6 address.
pub fn is_v6(address: &Multiaddr) -> bool {
    matches!(ip(address), Some(IpAddr::V6(_)))
}

/// Whether the address has this IP address. False if `host` is unknown.
pub fn is_at(address: &Multiaddr, host: Option<Ipv4Addr>) -> bool {
    host.is_some() && ip(address) == host.map(IpAddr::from)
}

/// Whether it leads to this machine.
pub fn is_loopback(address: &Multiaddr) -> bool {
    ip(address).is_some_and(|ip| ip.is_loopback())
}

/// Whether the address is valid only on its own link.
pub fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

/// Returns its public network. Names, private hosts and circuits have none.
pub fn prefix(address: &Multiaddr) -> Option<Prefix> {
    Prefix::of(address.as_ref())
}

/// Whether the address is public. Only its form is checked.
pub fn is_public(address: &Multiaddr) -> bool {
    prefix(address).is_some() && !has_later_host(address)
}

/// Whether an IP address is public.
pub fn is_public_ip(ip: IpAddr) -> bool {
    prefix(&ip.into()).is_some()
}

/// Whether other hosts cannot dial it, because it is unspecified or link-local.
pub fn is_undialable(address: &Multiaddr) -> bool {
    ip(address).map(|ip| ip.to_canonical()).is_some_and(|ip| ip.is_unspecified() || is_link_local(ip))
}

/// Whether the host of an address is public. Names and relays without an address count as public, because the transport
/// checks where names lead.
pub fn has_public_host(address: &Multiaddr) -> bool {
    ip(address).is_none_or(is_public_ip) && !has_later_host(address)
}

/// Whether a host follows the first part. libp2p dials the last host, so a stranger could put a private one behind a public
/// one.
pub fn has_later_host(address: &Multiaddr) -> bool {
    use Protocol::{Dns, Dns4, Dns6, Dnsaddr, Ip4, Ip6};
    address.iter().skip(1).any(|part| matches!(part, Ip4(_) | Ip6(_) | Dns(_) | Dns4(_) | Dns6(_) | Dnsaddr(_)))
}

/// Whether the address leads through a circuit relay of libp2p.
pub fn is_circuit(address: &Multiaddr) -> bool {
    address.iter().any(|part| part == Protocol::P2pCircuit)
}

/// Returns the relay of a circuit address, if that names one.
pub(crate) fn find_relay(address: &Multiaddr) -> Option<PeerId> {
    let before = address.iter().take_while(|part| *part != Protocol::P2pCircuit);
    let relay = before.filter_map(|part| if let Protocol::P2p(relay) = part { Some(relay) } else { None }).last();
    relay.filter(|_| is_circuit(address))
}

/// Whether it uses TCP.
pub fn is_tcp(address: &Multiaddr) -> bool {
    address.iter().any(|part| matches!(part, Protocol::Tcp(_)))
}

/// Returns its first TCP or UDP port.
pub fn port(address: &Multiaddr) -> Option<Protocol<'_>> {
    address.iter().find(|part| matches!(part, Protocol::Tcp(_) | Protocol::Udp(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_private_host_hides_behind_a_public_one() {
        let check = |address: &str| {
            let address = address.parse().unwrap();
            (is_public(&address), has_public_host(&address))
        };
        let relay = PeerId::random();
        assert_eq!(check("/ip4/203.0.113.7/tcp/1"), (true, true));
        assert_eq!(check(&format!("/ip4/203.0.113.7/tcp/1/p2p/{relay}/p2p-circuit")), (false, true));
        assert_eq!(check("/dns4/example.org/tcp/1"), (false, true));
        for before in ["/ip4/203.0.113.7", "/ip4/203.0.113.7/udt", "/ip6zone/eth0", "/dns4/example.org"] {
            for host in ["/ip4/127.0.0.1", "/ip6/::1", "/dns4/localhost"] {
                assert_eq!(check(&format!("{before}{host}/tcp/80")), (false, false), "{before}{host}");
            }
        }
    }
}

//! Classifies an address by its form.

use std::net::IpAddr;

use libp2p_core::{Multiaddr, multiaddr::Protocol};

use crate::swarm::address::{has_later_host, ip, is_circuit, is_link_local, is_public_ip};

/// Endings of names that only a home's own name server knows.
const PRIVATE_DOMAINS: [&str; 6] = ["local", "lan", "home", "internal", "home.arpa", "fritz.box"];

/// The place from which an address can work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Scope {
    /// This machine.
    Machine,
    /// A home network or a mesh VPN.
    Private,
    /// Anywhere.
    Internet,
}

/// Returns the scope of an address's host. That of a circuit is its relay. `None` if nobody can dial it.
pub fn classify(address: &Multiaddr) -> Option<Scope> {
    if has_later_host(address) {
        return None;
    }
    let Some(name) = read_name(address) else { return classify_ip(ip(address)?) };
    let name = format!(".{}", name.trim_end_matches('.').to_ascii_lowercase());
    let is_under = |domain: &str| name.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
    if is_under("localhost") {
        Some(Scope::Machine)
    } else if PRIVATE_DOMAINS.into_iter().any(is_under) {
        Some(Scope::Private)
    } else {
        Some(Scope::Internet)
    }
}

pub(super) fn classify_ip(ip: IpAddr) -> Option<Scope> {
    // An IPv6 address may contain an IPv4 address.
    let ip = ip.to_canonical();
    if ip.is_unspecified() || is_link_local(ip) {
        None
    } else if ip.is_loopback() {
        Some(Scope::Machine)
    } else if is_public_ip(ip) && !is_translator(ip) {
        Some(Scope::Internet)
    } else {
        Some(Scope::Private)
    }
}

pub(super) fn is_on_internet(ip: IpAddr) -> bool {
    classify_ip(ip) == Some(Scope::Internet)
}

/// Whether an address is a public IP address with a port, and so neither a name nor a circuit.
pub fn is_public_endpoint(address: &Multiaddr) -> bool {
    classify(address) == Some(Scope::Internet) && !is_named(address) && !is_circuit(address)
}

/// Whether a machine without IPv4 has given itself this address, to translate IPv4 into IPv6 (RFC 7335).
pub(super) fn is_translator(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V4(ip) if matches!(ip.octets(), [192, 0, 0, 0..8]))
}

/// Whether it lies in 100.64.0.0/10. Providers use that range behind their own routers, and so do mesh VPNs.
pub(super) fn is_shared_space(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V4(ip) if matches!(ip.octets(), [100, 64..128, ..]))
}

/// Whether it lies in 198.18.0.0/15. Labs use that range as their internet, and proxies such as Mihomo inside their tunnels.
pub(super) fn is_benchmark_space(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V4(ip) if matches!(ip.octets(), [198, 18 | 19, ..]))
}

/// Whether an address begins with a host name. Such an address survives a move.
pub fn is_named(address: &Multiaddr) -> bool {
    read_name(address).is_some()
}

pub(super) fn read_name(address: &Multiaddr) -> Option<std::borrow::Cow<'_, str>> {
    match address.iter().next()? {
        Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name) | Protocol::Dnsaddr(name) => Some(name),
        _ => None,
    }
}

/// Whether an address may work over IPv6, or else over IPv4. `/dns` and `/dnsaddr` may stand for both.
pub fn serves_version(address: &Multiaddr, is_v6: bool) -> bool {
    match address.iter().next() {
        Some(Protocol::Ip4(_) | Protocol::Dns4(_)) => !is_v6,
        Some(Protocol::Ip6(_) | Protocol::Dns6(_)) => is_v6,
        _ => true,
    }
}

/// Whether two addresses agree in their first `bits`.
pub(super) fn share_prefix(one: IpAddr, other: IpAddr, bits: u8) -> bool {
    let common = match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
        (IpAddr::V6(one), IpAddr::V6(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
        _ => return false,
    };
    common >= u32::from(bits)
}

/// Whether two private addresses lie in the same range, such as 10.0.0.0/8. A site may route between all its subnets there.
pub(super) fn share_private_range(one: IpAddr, other: IpAddr) -> bool {
    let bits = match one {
        IpAddr::V4(one) => match one.octets() {
            [10, ..] => 8,
            [100, ..] => 10,
            [172, ..] => 12,
            _ => 16,
        },
        IpAddr::V6(_) => 48,
    };
    share_prefix(one, other, bits)
}

/// Whether two addresses share a /24 or a /64, as those of most homes do.
pub(super) fn share_subnet(one: IpAddr, other: IpAddr) -> bool {
    share_prefix(one, other, if one.is_ipv4() { 24 } else { 64 })
}

//! Reads binary transport addresses: the network that they belong to, and whether they lead through a libp2p relay.
//!
//! A network is as large as one party is likely to own: /24 for IPv4, /48 for IPv6.

use std::net::{Ipv4Addr, Ipv6Addr};

use multiaddr::Protocol;

/// A public network: the first 3 bytes of an IPv4 address, or the first 6 of an IPv6 address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Prefix {
    /// An IPv4 network.
    V4([u8; 3]),
    /// An IPv6 network.
    V6([u8; 6]),
}

impl Prefix {
    /// Returns the public network of a binary multiaddr.
    ///
    /// Returns `None` for names and non-public addresses: loopback, private, link-local, carrier-shared or memory. Addresses
    /// through a relay also give `None`, because they say nothing about the peer.
    pub fn of(address: &[u8]) -> Option<Self> {
        if is_circuit(address) {
            return None;
        }
        match read_components(address).next()? {
            Protocol::Ip4(ip) => of_v4(ip),
            Protocol::Ip6(ip) => of_v6(ip),
            _ => None,
        }
    }
}

/// A version of the Internet Protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpVersion {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

/// Reads the IP version of a binary multiaddr. Returns `None` for names.
pub fn read_ip_version(address: &[u8]) -> Option<IpVersion> {
    match read_components(address).next()? {
        Protocol::Ip4(_) => Some(IpVersion::V4),
        Protocol::Ip6(_) => Some(IpVersion::V6),
        _ => None,
    }
}

/// Returns whether a binary multiaddr is a circuit: it leads through a relay to the peer.
pub fn is_circuit(address: &[u8]) -> bool {
    read_components(address).any(|component| component == Protocol::P2pCircuit)
}

/// Reads components up to the first that is unknown or damaged. So a peer cannot hide its network behind such a one.
fn read_components(mut rest: &[u8]) -> impl Iterator<Item = Protocol<'_>> {
    std::iter::from_fn(move || {
        let (component, after) = Protocol::from_bytes(rest).ok()?;
        rest = after;
        Some(component)
    })
}

fn of_v4(ip: Ipv4Addr) -> Option<Prefix> {
    let [a, b, c, _] = ip.octets();
    let is_carrier_shared = a == 100 && (64..128).contains(&b);
    let is_unicast = a != 0 && a < 224;
    let is_public = is_unicast && !(is_carrier_shared || ip.is_loopback() || ip.is_private() || ip.is_link_local());
    is_public.then_some(Prefix::V4([a, b, c]))
}

fn of_v6(ip: Ipv6Addr) -> Option<Prefix> {
    if let Some(ip) = ip.to_ipv4_mapped() {
        return of_v4(ip);
    }
    let is_unicast = !(ip.is_unspecified() || ip.is_multicast());
    let is_public = is_unicast && !(ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local());
    let [a, b, c, d, e, f, ..] = ip.octets();
    is_public.then_some(Prefix::V6([a, b, c, d, e, f]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};

    /// `/p2p/`, with an identity hash of three bytes.
    const RELAY_ID: &[u8] = &[0xa5, 0x03, 5, 0, 3, 1, 2, 3];

    fn v4(ip: [u8; 4], more: &[u8]) -> Vec<u8> {
        [&[4], &ip[..], more].concat()
    }

    fn v6(ip: &str, more: &[u8]) -> Vec<u8> {
        let ip: Ipv6Addr = ip.parse().unwrap();
        [&[41], &ip.octets()[..], more].concat()
    }

    #[test]
    fn only_public_addresses_have_a_prefix() {
        let tcp = [6, 0x10, 0x01];
        let quic = [0x91, 0x02, 0x10, 0x01, 0xcd, 0x03];
        for more in [&[][..], &tcp, &quic] {
            assert_eq!(Prefix::of(&v4([203, 0, 113, 7], more)), Some(Prefix::V4([203, 0, 113])));
            let six = Some(Prefix::V6([0x20, 0x01, 0x0d, 0xb8, 0x00, 0x07]));
            assert_eq!(Prefix::of(&v6("2001:db8:7:8::9", more)), six);
            assert_eq!(Prefix::of(&v6("::ffff:203.0.113.7", more)), Some(Prefix::V4([203, 0, 113])));
        }
        for ip in [
            [127, 0, 0, 1],
            [10, 1, 2, 3],
            [172, 31, 0, 1],
            [192, 168, 1, 1],
            [169, 254, 1, 1],
            [100, 64, 0, 1],
            [100, 127, 255, 1],
            [0, 0, 0, 0],
            [224, 0, 0, 1],
        ] {
            assert_eq!(Prefix::of(&v4(ip, &tcp)), None, "{ip:?}");
        }
        assert!(Prefix::of(&v4([100, 128, 0, 1], &tcp)).is_some() && Prefix::of(&v4([172, 32, 0, 1], &tcp)).is_some());
        for ip in ["::1", "::", "fe80::1", "fd00::1", "ff02::1", "::ffff:10.0.0.1"] {
            assert_eq!(Prefix::of(&v6(ip, &tcp)), None, "{ip}");
        }
        // A name, memory, and truncated addresses.
        for other in
            [&[54, 2, b'a', b'b'][..], &[0x89, 0x06, 0, 0, 0, 0, 0, 0, 0, 1], &[4, 1, 2, 3], &[41, 1], &[], &[0x84]]
        {
            assert_eq!(Prefix::of(other), None, "{other:?}");
        }
    }

    #[test]
    fn relayed_addresses_have_no_prefix_whatever_their_ports() {
        let peer = RELAY_ID.to_vec();
        let relayed = [&[6, 0x10, 0x01][..], &peer, &[0xa2, 0x02]].concat();
        assert_eq!(Prefix::of(&v4([203, 0, 113, 7], &relayed)), None);
        let named = [&[54, 2, b'a', b'b'][..], &relayed].concat();
        for address in [v4([203, 0, 113, 7], &relayed), v6("2001:db8::1", &relayed), named] {
            assert!(is_circuit(&address), "{address:?}");
        }
        for more in
            [&[6, 0xa2, 0x02][..], &[0xa5, 0x03, 2, 0xa2, 0x02], &[0xff, 0x07, 0xa2, 0x02], &[0xa5, 0x03, 200, 1]]
        {
            assert!(Prefix::of(&v4([203, 0, 113, 7], more)).is_some(), "{more:?}");
            assert!(!is_circuit(&v4([203, 0, 113, 7], more)), "{more:?}");
        }
    }

    #[test]
    fn circuits_differ_from_direct_addresses() {
        let hop = [RELAY_ID, &[0xa2, 0x02]].concat();
        let over_tcp = [&[6, 0x10, 0x01][..], &hop].concat();
        let over_quic = [&[0x91, 0x02, 0x10, 0x01, 0xcd, 0x03][..], &hop].concat();
        for more in [&over_tcp, &over_quic] {
            let direct = &more[..more.len() - 2];
            for (circuit, direct) in [
                (v4([10, 0, 0, 7], more), v4([10, 0, 0, 7], direct)),
                (v6("2001:db8::1", more), v6("2001:db8::1", direct)),
                ([&[54, 2, b'a', b'b'], &more[..]].concat(), [&[54, 2, b'a', b'b'], direct].concat()),
            ] {
                assert!(is_circuit(&circuit) && !is_circuit(&direct), "{circuit:?} {direct:?}");
            }
        }
        assert!(is_circuit(&hop));
        for none in [&[][..], &[4, 1, 2, 3], &[0, 0, 0, 7], &[54, 200, 0xa2, 0x02]] {
            assert!(!is_circuit(none), "{none:?}");
        }
    }

    /// An address with a network of its own is not a circuit.
    fn fuzz(run: Run) {
        let samples =
            [v4([203, 0, 113, 7], &[6, 0x10, 0x01]), v6("2001:db8::1", &[0x91, 0x02, 0x10, 0x01, 0xcd, 0x03])];
        run.fuzz("transport address", &samples, |bytes| {
            let has_network = Prefix::of(bytes).is_some();
            assert!(!(has_network && is_circuit(bytes)));
            has_network
        });
    }

    fuzz_tests!(fuzz);
}

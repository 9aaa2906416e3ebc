//! Reads binary transport addresses: the network that they belong to, and whether they lead through a libp2p relay.
//!
//! A network is as large as one party is likely to own: /24 for IPv4, /48 for IPv6.

use std::net::{Ipv4Addr, Ipv6Addr};

/// A public network: the first 3 bytes of an IPv4 address, or the first 6 of an IPv6 address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Prefix {
    /// An IPv4 network.
    V4([u8; 3]),
    /// An IPv6 network.
    V6([u8; 6]),
}

// Codes of multiaddr components (https://github.com/multiformats/multicodec).
const IP4: u64 = 4;
const IP6: u64 = 41;
/// `dns`, `dns4`, `dns6` and `dnsaddr`: names in place of an IP address.
const NAMES: [u64; 4] = [53, 54, 55, 56];
/// `p2p-circuit`.
const CIRCUIT: u64 = 290;
/// `tcp` and `udp`. Their value is a port of two bytes.
const PORTS: [u64; 2] = [6, 273];
/// `tls`, `noise`, `quic`, `quic-v1`, `webtransport`, `ws`, `wss`, `http` and `webrtc-direct`. They have no value.
const WITHOUT_VALUE: [u64; 9] = [448, 454, 460, 461, 465, 477, 478, 480, 280];
/// `p2p`, `sni` and `certhash`. The length of their value precedes it.
const LENGTH_PREFIXED: [u64; 3] = [421, 449, 466];

impl Prefix {
    /// Returns the public network of a binary multiaddr.
    ///
    /// Returns `None` for names and non-public addresses: loopback, private, link-local, carrier-shared or memory. Addresses
    /// through a relay also give `None`, because they say nothing about the peer.
    pub fn of(address: &[u8]) -> Option<Self> {
        let (code, rest) = varint(address)?;
        let (prefix, rest) = match code {
            IP4 => {
                let (ip, rest) = rest.split_first_chunk::<4>()?;
                (of_v4(Ipv4Addr::from(*ip))?, rest)
            }
            IP6 => {
                let (ip, rest) = rest.split_first_chunk::<16>()?;
                (of_v6(Ipv6Addr::from(*ip))?, rest)
            }
            _ => return None,
        };
        (!circuit_follows(rest)).then_some(prefix)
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
    match varint(address)?.0 {
        IP4 => Some(IpVersion::V4),
        IP6 => Some(IpVersion::V6),
        _ => None,
    }
}

/// Returns whether a binary multiaddr is a circuit: it leads through a relay to the peer.
pub fn is_circuit(address: &[u8]) -> bool {
    let Some((code, rest)) = varint(address) else { return false };
    let after_host = match code {
        IP4 => rest.get(4..),
        IP6 => rest.get(16..),
        code if NAMES.contains(&code) => skip_length_prefixed(rest),
        // The address of a relay may be its identity alone.
        _ => Some(address),
    };
    after_host.is_some_and(circuit_follows)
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

/// Returns whether a circuit follows. Unknown components end the search, so a peer cannot hide its network behind them.
fn circuit_follows(mut rest: &[u8]) -> bool {
    while let Some((code, after)) = varint(rest) {
        let next = match code {
            CIRCUIT => return true,
            code if PORTS.contains(&code) => after.get(2..),
            code if WITHOUT_VALUE.contains(&code) => Some(after),
            code if LENGTH_PREFIXED.contains(&code) => skip_length_prefixed(after),
            _ => None,
        };
        match next {
            Some(next) => rest = next,
            None => return false,
        }
    }
    false
}

/// Skips a value with a length prefix. Returns the rest.
fn skip_length_prefixed(bytes: &[u8]) -> Option<&[u8]> {
    let (len, after) = varint(bytes)?;
    after.get(usize::try_from(len).ok()?..)
}

/// Reads an unsigned varint of at most five bytes. Returns it and the rest.
fn varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut value = 0;
    for (nth, byte) in bytes.iter().enumerate().take(5) {
        value |= u64::from(byte & 0x7f) << (7 * nth);
        if byte & 0x80 == 0 {
            return Some((value, bytes.get(nth + 1..)?));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};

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
        let peer = [&[0xa5, 0x03, 3][..], &[1, 2, 3]].concat();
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
        let hop = [&[0xa5, 0x03, 3][..], &[1, 2, 3], &[0xa2, 0x02]].concat();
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

//! Decides whether a node may use a peer's address.
//!
//! Strangers state many addresses. They must not lead a node to its own machine, to hosts behind it, or past its VPN.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use libp2p_core::Multiaddr;

use super::facts::Facts;
use super::network::Network;
use super::scope::{
    Scope, classify, classify_ip, is_on_internet, is_shared_space, serves_version, share_prefix, share_private_range,
    share_subnet,
};
use crate::swarm::address::{has_later_host, ip, is_circuit};

/// The reason why a node does not use an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Veto {
    /// Nobody can dial it.
    Undialable,
    /// It is private, and no peer shares that network with this node.
    Private,
    /// This machine has no route to it over IPv4.
    NoIpv4,
    /// This machine has no route to it over IPv6.
    NoIpv6,
    /// Its route leads past the VPN.
    BesideVpn,
    /// The node's only interface or its VPN is down.
    InterfaceDown,
}

impl fmt::Display for Veto {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Undialable => "nobody can dial such an address",
            Self::Private => "it leads to a private address",
            Self::NoIpv4 => "this computer has no route over IPv4",
            Self::NoIpv6 => "this computer has no route over IPv6",
            Self::BesideVpn => "the route leads past the VPN",
            Self::InterfaceDown => "the node's interface or VPN is down",
        })
    }
}

impl std::error::Error for Veto {}

impl Veto {
    /// Returns whether it can go away by itself, with a change of the network.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::NoIpv4 | Self::NoIpv6 | Self::InterfaceDown)
    }
}

/// The way in which the protocol has learned an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// A member states it, and may have no other.
    Member,
    /// A peer of another home offers it in place of a circuit. Most homes use the same private addresses, so here it may be a printer's.
    Circuit,
    /// A peer of this node's home offers it in place of a circuit.
    Housemate,
}

/// Judges an address from identify, the DHT or a hole punch. Names are judged again after their lookup.
///
/// # Errors
///
/// Its host is not public.
pub fn judge_stranger(address: &Multiaddr) -> Result<(), Veto> {
    match classify(address) {
        Some(Scope::Internet) => Ok(()),
        Some(_) => Err(Veto::Private),
        None if ip(address).is_some() || has_later_host(address) => Err(Veto::Undialable),
        // A relay may have no address, and a program's own transport no host.
        None => Ok(()),
    }
}

impl Facts {
    /// Judges an address that a peer has named through the protocol.
    pub(crate) fn judge(&self, address: &Multiaddr, source: Source) -> Result<(), Veto> {
        let is_direct = classify(address).is_some() && !is_circuit(address);
        if has_later_host(address) || source != Source::Member && !is_direct {
            return Err(Veto::Undialable);
        }
        let Some(host) = ip(address).map(|host| host.to_canonical()) else { return Ok(()) };
        if is_on_internet(host) || source == Source::Member && self.given.contains(&host) {
            return Ok(());
        }
        let scope = classify_ip(host).ok_or(Veto::Undialable)?;
        let own: Vec<_> = self.list_direct().iter().filter_map(ip).collect();
        let is_near = own.iter().any(|own| self.network.is_near(*own, host));
        match source {
            Source::Member if scope == Scope::Private => self.network.judge_private(host, &self.neighbours),
            // Only a node that has nothing but loopback can have members there.
            Source::Member if own.iter().all(IpAddr::is_loopback) => Ok(()),
            Source::Housemate if is_near => Ok(()),
            Source::Circuit if is_near && (scope == Scope::Machine || self.network.is_in_mesh(host)) => Ok(()),
            // A network without the internet has no homes to compare.
            Source::Circuit if is_near && self.list_homes().is_empty() => {
                self.network.judge_private(host, &self.neighbours)
            }
            _ => Err(Veto::Private),
        }
    }

    /// False if this node and a peer with these addresses have no IP version in common. True if either has no address.
    pub(crate) fn shares_ip_version(&self, others: &[Multiaddr]) -> bool {
        let own = self.list_direct();
        let serves = |all: &[Multiaddr], is_v6| all.is_empty() || all.iter().any(|one| serves_version(one, is_v6));
        [false, true].into_iter().any(|is_v6| serves(&own, is_v6) && serves(others, is_v6))
    }
}

impl Network {
    /// Judges an address to which a peer's name has led. `is_local` says that this node listens only on loopback.
    ///
    /// # Errors
    ///
    /// The address is private, and none of the hosts in `neighbours` is in that network.
    pub fn judge_lookup(&self, address: &Multiaddr, neighbours: &[IpAddr], is_local: bool) -> Result<(), Veto> {
        let host = ip(address).ok_or(Veto::Undialable)?.to_canonical();
        match classify(address).ok_or(Veto::Undialable)? {
            Scope::Internet => Ok(()),
            Scope::Private => self.judge_private(host, neighbours),
            Scope::Machine if is_local => Ok(()),
            Scope::Machine => Err(Veto::Private),
        }
    }

    /// Allows a private host only in a mesh VPN, or in a network where a peer has been connected. Elsewhere, it may be a router or a printer.
    fn judge_private(&self, host: IpAddr, neighbours: &[IpAddr]) -> Result<(), Veto> {
        let has_neighbour = neighbours.iter().any(|neighbour| share_private_range(neighbour.to_canonical(), host));
        if has_neighbour || self.is_in_mesh(host) { Ok(()) } else { Err(Veto::Private) }
    }

    /// Whether a peer's host lies in a VPN of this machine. Members relay for each other there, because a firewall may block some.
    pub fn is_in_mesh(&self, host: IpAddr) -> bool {
        let overlays = self.interfaces.iter().filter(|interface| self.is_overlay(interface));
        let mut addresses = overlays.flat_map(|interface| &interface.addresses);
        classify_ip(host) == Some(Scope::Private) && addresses.any(|own| self.is_near(own.ip, host))
    }

    /// Whether a private host lies in the network of an own address.
    pub(super) fn is_near(&self, own: IpAddr, host: IpAddr) -> bool {
        let Some((interface, address)) = self.locate(own) else { return share_subnet(own, host) };
        // A mesh VPN gives each machine a single address, and routes the rest of its range.
        let range = if is_shared_space(own) { 10 } else { 48 };
        let is_in_mesh = self.is_overlay(interface) && share_prefix(own, host, range);
        is_in_mesh || share_subnet(own, host) || share_prefix(own, host, address.prefix_len)
    }

    /// Judges the route between a peer and the own address that the system has chosen for it.
    ///
    /// # Errors
    ///
    /// There is no route, or it would give this node away.
    pub fn judge_route(&self, peer: IpAddr, own: Option<IpAddr>) -> Result<(), Veto> {
        match own {
            _ if self.is_silenced() => Err(Veto::InterfaceDown),
            None if peer.is_ipv4() => Err(Veto::NoIpv4),
            None => Err(Veto::NoIpv6),
            Some(own) if is_on_internet(peer) && self.is_beside_vpn(own) => Err(Veto::BesideVpn),
            Some(_) => Ok(()),
        }
    }
}

/// Returns the IPv6 address that leads to a public IPv4 host through NAT64. `discovered` is an address of `ipv4only.arpa` (RFC 7050).
pub fn translate_for_nat64(host: Ipv4Addr, discovered: Ipv6Addr) -> Option<Ipv6Addr> {
    /// The bytes that hold the IPv4 address, for each length of the prefix (RFC 6052, 2.2).
    const LAYOUTS: [[usize; 4]; 6] =
        [[12, 13, 14, 15], [9, 10, 11, 12], [7, 9, 10, 11], [6, 7, 9, 10], [5, 6, 7, 9], [4, 5, 6, 7]];
    let mut bytes = discovered.octets();
    let layout = LAYOUTS.into_iter().find(|layout| matches!(layout.map(|at| bytes[at]), [192, 0, 0, 170 | 171]))?;
    for (at, byte) in layout.into_iter().zip(host.octets()) {
        bytes[at] = byte;
    }
    is_on_internet(host.into()).then(|| bytes.into())
}

//! Decides which own addresses a node may tell, map or punch. It tells only what a peer has already seen, or what its user has given out.
//!
//! No rule here depends on a guess about VPNs. So a VPN that the node does not recognise gives nothing away.

use std::net::IpAddr;

use libp2p_core::Multiaddr;

use super::facts::Facts;
use super::network::Mapping;
use super::own::Audience;
use super::scope::{is_on_internet, share_subnet};
use crate::swarm::address::ip;

/// The hosts of this node that others know already, and its user's choice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Disclosure {
    /// Whether the user hides the home. The node then names only announced addresses, and asks no router.
    pub hides_home: bool,
    /// Where connected peers have seen this node, on connections that it has dialled.
    pub reported: Vec<IpAddr>,
    /// Where connected members have dialled it, and the addresses that its housemates state. They count only while nothing is `reported`,
    /// because a node that everybody dials has no other evidence.
    pub known_to_members: Vec<IpAddr>,
    /// The hosts in the user's codes and messages.
    pub given_out: Vec<IpAddr>,
    /// Whether friends may depend on this node's port, because it has founded the network or has told them of a port before.
    pub is_way_in: bool,
}

impl Disclosure {
    fn list_known_hosts(&self) -> impl Iterator<Item = IpAddr> {
        let seen = if self.reported.is_empty() { &self.known_to_members } else { &self.reported };
        seen.iter().chain(&self.given_out).copied()
    }

    fn allows(&self, host: IpAddr) -> bool {
        if self.hides_home {
            return host.is_loopback();
        }
        !is_on_internet(host) || self.list_known_hosts().any(|known| is_same_home(known, host))
    }
}

/// Whether one public address gives the other away. All IPv6 addresses of a home share a /64.
fn is_same_home(one: IpAddr, other: IpAddr) -> bool {
    one == other || one.is_ipv6() && share_subnet(one, other)
}

/// Returns the bytes that all public addresses of a home have in common.
fn name_home(host: IpAddr) -> Vec<u8> {
    match host.to_canonical() {
        IpAddr::V4(host) => host.octets().to_vec(),
        IpAddr::V6(host) => host.octets()[..8].to_vec(),
    }
}

impl Facts {
    /// Names the homes from which this node reaches the internet, as far as it may tell them.
    pub(crate) fn list_homes(&self) -> Vec<Vec<u8>> {
        let disclosure = self.disclosure.iter().filter(|disclosure| !disclosure.hides_home);
        let reported = disclosure.flat_map(|disclosure| disclosure.reported.iter().copied());
        let told = self.tell(Audience::Circuit);
        let mut homes = Vec::new();
        for home in reported.chain(told.iter().filter_map(ip)).filter(|host| is_on_internet(*host)).map(name_home) {
            if !homes.contains(&home) {
                homes.push(home);
            }
        }
        homes
    }

    /// Whether the user hides the home.
    pub fn hides_home(&self) -> bool {
        self.disclosure.as_ref().is_some_and(|disclosure| disclosure.hides_home)
    }

    /// Whether the node may name one of its addresses to a peer.
    pub fn may_tell(&self, own: &Multiaddr) -> bool {
        let Some(disclosure) = &self.disclosure else { return true };
        self.announced.contains(own) || ip(own).is_some_and(|host| disclosure.allows(host))
    }

    /// Whether the node has a way to the internet over an IP version, and no peer has said where its packets come from.
    pub fn lacks_report(&self, is_v6: bool) -> bool {
        let Some(disclosure) = self.disclosure.as_ref().filter(|disclosure| !disclosure.hides_home) else {
            return false;
        };
        let Some(source) = self.network.choose_source(is_v6) else { return false };
        if is_v6 {
            let is_usable = is_on_internet(source) && !self.network.is_beside_vpn(source);
            is_usable && !disclosure.reported.iter().any(|seen| is_same_home(*seen, source))
        } else {
            !disclosure.reported.iter().any(IpAddr::is_ipv4)
        }
    }

    /// Lists the public IPv4 addresses at which a router may forward ports to this node. `None` allows any.
    ///
    /// A node through which friends come in keeps its port open at any address. Its user needs that for the next code or message.
    pub fn list_mappable_hosts(&self) -> Option<Vec<IpAddr>> {
        let disclosure = self.disclosure.as_ref()?;
        let is_wanted_by_user = !disclosure.given_out.is_empty() || !self.announced.is_empty();
        if is_wanted_by_user || disclosure.is_way_in && disclosure.reported.is_empty() {
            return None;
        }
        Some(disclosure.list_known_hosts().filter(IpAddr::is_ipv4).collect())
    }

    /// Chooses what to map for one IP version, if the node may ask its router at all.
    pub fn choose_mapping(&self, is_v6: bool) -> Option<Mapping> {
        let mapping = self.network.choose_mapping(is_v6).filter(|_| !self.hides_home())?;
        let is_allowed = match self.list_mappable_hosts() {
            None => true,
            Some(_) if is_v6 => self.may_tell(&mapping.host.into()),
            Some(hosts) => !hosts.is_empty(),
        };
        is_allowed.then_some(mapping)
    }
}

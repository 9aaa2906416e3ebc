//! Finds what keeps a node and its friends apart, as far as its own facts show.

use std::net::IpAddr;

use libp2p_core::Multiaddr;

use super::facts::Facts;
use super::reason::AddressReason;
use super::scope::{is_on_internet, read_name};
use crate::swarm::address::ip;

/// A fault of this machine's network, or of the addresses that its user announces.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    /// The node is tied to this interface, which is down or does not exist. It sends nothing meanwhile.
    InterfaceDown(String),
    /// The machine is in no network.
    Offline,
    /// This announced name has no address.
    UnknownName(String),
    /// This announced name or IP address does not lead to the address that the home has now.
    StaleAnnouncement(String, IpAddr),
    /// The node has joined through a VPN, and finds none now. It sends nothing meanwhile.
    VpnDown,
}

impl Facts {
    /// Returns the most basic obstacle.
    pub fn find_obstacle(&self) -> Option<Obstacle> {
        let network = &self.network;
        if network.lacks_bound_interface() {
            return network.bound_interface.clone().map(Obstacle::InterfaceDown);
        }
        let mut addresses = network.interfaces.iter().flat_map(|interface| &interface.addresses);
        if !network.interfaces.is_empty() && addresses.all(|own| self.judge_own(own.ip) > AddressReason::Temporary) {
            return Some(Obstacle::Offline);
        }
        if network.is_silenced() {
            return Some(Obstacle::VpnDown);
        }
        self.announced.iter().find_map(|announced| self.check_announced(announced))
    }

    fn check_announced(&self, announced: &Multiaddr) -> Option<Obstacle> {
        let (text, mut hosts) = match read_name(announced) {
            Some(name) => (name.into_owned(), self.lookups.iter().find(|(of, _)| of == announced)?.1.clone()),
            None => (ip(announced)?.to_string(), vec![ip(announced)?]),
        };
        if hosts.is_empty() {
            return Some(Obstacle::UnknownName(text));
        }
        // A home's own name server may answer with a private address, which shows nothing.
        let is_public_v4 = |host: &IpAddr| host.is_ipv4() && is_on_internet(*host);
        hosts.retain(is_public_v4);
        // Through a VPN, peers do not see the home's address.
        let seen = self.observed.iter().filter_map(ip).filter(|_| self.network.find_vpn().is_none());
        let actual: Vec<_> = self.evidence.find_router_address().into_iter().chain(seen).filter(is_public_v4).collect();
        let is_right = hosts.is_empty() || hosts.iter().any(|host| actual.contains(host) || self.listens_at(*host));
        (!is_right).then_some(Obstacle::StaleAnnouncement(text, *actual.first()?))
    }
}

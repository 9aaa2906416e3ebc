//! Weighs the evidence that others can dial a public address.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use libp2p_core::Multiaddr;

use super::reason::AddressReason;
use crate::swarm::address::{ip, is_tcp};

/// Most addresses that tests and the router confirmed.
const MAX_CONFIRMED: usize = 64;

/// The reason to believe that others can dial an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof {
    /// Another node dialled it.
    Tested,
    /// The router forwards it. Peers saw this node at this IPv4 address then.
    Forwarded(Option<Ipv4Addr>),
}

/// Remembers at which addresses others can dial this node, and why it believes so.
///
/// A confirmed IPv4 address counts only while others see this node in the same place. Laptops move, and many homes get a new address
/// every day.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    confirmed: BTreeMap<Multiaddr, Proof>,
    /// The IPv4 address at which others see this node.
    seen: Option<Ipv4Addr>,
}

impl Evidence {
    /// Adds an address that another node dialled.
    pub fn add_tested(&mut self, address: Multiaddr) {
        if !self.confirmed.contains_key(&address) {
            self.confirm(address, Proof::Tested);
        }
    }

    /// Adds an address that the router forwards to this node.
    pub fn add_forwarded(&mut self, address: Multiaddr) {
        self.confirm(address, Proof::Forwarded(self.seen));
    }

    fn confirm(&mut self, address: Multiaddr, proof: Proof) {
        if self.confirmed.len() >= MAX_CONFIRMED {
            let current = self.list();
            self.confirmed.retain(|address, _| current.iter().any(|(kept, _)| kept == address));
        }
        if self.confirmed.len() < MAX_CONFIRMED {
            self.confirmed.insert(address, proof);
        }
    }

    /// Removes an address that this machine no longer has, or that the router no longer forwards.
    pub fn expire(&mut self, address: &Multiaddr) {
        self.confirmed.remove(address);
    }

    /// Records at which IPv4 address others see this node. `votes` has one for each network.
    pub fn count_votes(&mut self, votes: impl IntoIterator<Item = Ipv4Addr>) {
        let mut counts = BTreeMap::<_, usize>::new();
        votes.into_iter().for_each(|ip| *counts.entry(ip).or_default() += 1);
        // A tie changes nothing.
        let most = counts.into_iter().max_by_key(|(ip, count)| (*count, self.seen == Some(*ip)));
        let Some((seen, _)) = most else { return };
        self.seen = Some(seen);
        for proof in self.confirmed.values_mut() {
            if *proof == Proof::Forwarded(None) {
                *proof = Proof::Forwarded(self.seen);
            }
        }
    }

    /// Returns the router's public IPv4 address, if it forwards a port.
    pub(super) fn find_router_address(&self) -> Option<IpAddr> {
        let forwarded = self.confirmed.iter().filter(|(_, proof)| **proof != Proof::Tested);
        forwarded.filter_map(|(address, _)| ip(address)).find(IpAddr::is_ipv4)
    }

    /// Returns the addresses that others can dial.
    pub(super) fn list(&self) -> Vec<(Multiaddr, AddressReason)> {
        let is_current = |(address, proof): &(&Multiaddr, &Proof)| match (ip(address), self.seen, proof) {
            (Some(IpAddr::V4(ip)), Some(seen), Proof::Tested) => ip == seen,
            // The router may forward a port before anybody has seen this node in its new place.
            (Some(IpAddr::V4(ip)), Some(seen), Proof::Forwarded(then)) => ip == seen || *then == Some(seen),
            _ => true,
        };
        let explain = |(address, proof): (&Multiaddr, &Proof)| match proof {
            Proof::Tested => (address.clone(), AddressReason::Tested),
            Proof::Forwarded(_) => (address.clone(), AddressReason::Mapped),
        };
        let confirmed = self.confirmed.iter().filter(is_current).map(explain);
        let (mut all, udp): (Vec<_>, Vec<_>) = confirmed.partition(|(address, _)| is_tcp(address));
        // Some routers briefly let anyone answer over UDP. An advertised address must work for everyone.
        let hosts: Vec<_> = all.iter().map(|(address, _)| ip(address)).collect();
        all.extend(udp.into_iter().filter(|(address, _)| hosts.contains(&ip(address))));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOME: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);
    const CAFE: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);

    fn parse(address: &str) -> Multiaddr {
        address.parse().unwrap()
    }

    fn list(evidence: &Evidence) -> Vec<String> {
        evidence.list().iter().map(|(address, _)| address.to_string()).collect()
    }

    #[test]
    fn a_udp_address_counts_once_tcp_works_too() {
        let mut evidence = Evidence::default();
        let (tcp, udp) = ("/ip4/203.0.113.7/tcp/1", "/ip4/203.0.113.7/udp/1/quic-v1");
        evidence.add_tested(parse(udp));
        assert!(list(&evidence).is_empty());
        evidence.add_tested(parse(tcp));
        assert_eq!(list(&evidence), [tcp, udp]);
        evidence.expire(&parse(tcp));
        assert!(list(&evidence).is_empty());
    }

    #[test]
    fn a_port_forwarded_in_a_new_place_counts_once_others_see_this_node_there() {
        let mut evidence = Evidence::default();
        evidence.count_votes([HOME]);
        let forwarded = format!("/ip4/{CAFE}/tcp/1");
        evidence.add_forwarded(parse(&forwarded));
        evidence.count_votes([CAFE]);
        assert_eq!(list(&evidence), [forwarded]);
    }

    #[test]
    fn addresses_count_only_where_they_were_confirmed() {
        let mut evidence = Evidence::default();
        let (tested, forwarded) = ("/ip4/203.0.113.7/tcp/1", "/ip4/203.0.113.8/tcp/1");
        evidence.add_tested(parse(tested));
        evidence.add_tested(parse(forwarded));
        evidence.add_forwarded(parse(forwarded));
        assert_eq!(list(&evidence), [tested, forwarded]);
        for (votes, expected) in [
            (vec![HOME], &[tested, forwarded][..]),
            (vec![CAFE, HOME], &[tested, forwarded]),
            (vec![CAFE, HOME, CAFE], &[]),
            (vec![], &[]),
            (vec![HOME, HOME], &[tested, forwarded]),
        ] {
            evidence.count_votes(votes.clone());
            assert_eq!(list(&evidence), expected, "{votes:?}");
        }
        // A liar claims to have reached this node at other addresses. They leave room for later ones.
        for port in 1..=MAX_CONFIRMED {
            evidence.add_tested(parse(&format!("/ip4/198.51.100.9/tcp/{port}")));
        }
        assert_eq!(list(&evidence), [tested, forwarded]);
        assert!(evidence.confirmed.len() < MAX_CONFIRMED);
    }
}

//! The addresses at which others dial this node directly.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use libp2p::Multiaddr;
use neblo_behaviour::swarm::address::{ip, is_tcp};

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
#[derive(Debug, Default)]
pub(super) struct ExternalAddresses {
    /// Addresses that the user named, and IPv6 ones of this host at which strangers connected.
    given: BTreeSet<Multiaddr>,
    confirmed: BTreeMap<Multiaddr, Proof>,
    /// The IPv4 address at which others see this node.
    seen: Option<Ipv4Addr>,
}

impl ExternalAddresses {
    pub(super) fn add_given(&mut self, address: Multiaddr) {
        self.given.insert(address);
    }

    /// Adds an address that another node dialled.
    pub(super) fn add_tested(&mut self, address: Multiaddr) {
        if !self.confirmed.contains_key(&address) {
            self.confirm(address, Proof::Tested);
        }
    }

    /// Adds an address that the router forwards to this node.
    pub(super) fn add_forwarded(&mut self, address: Multiaddr) {
        self.confirm(address, Proof::Forwarded(self.seen));
    }

    fn confirm(&mut self, address: Multiaddr, proof: Proof) {
        if self.confirmed.len() >= MAX_CONFIRMED {
            let current = self.list();
            self.confirmed.retain(|address, _| current.contains(address));
        }
        if self.confirmed.len() < MAX_CONFIRMED {
            self.confirmed.insert(address, proof);
        }
    }

    /// Removes an address that this host no longer has.
    pub(super) fn remove(&mut self, address: &Multiaddr) {
        self.given.remove(address);
        self.expire(address);
    }

    /// Removes an address that the router no longer forwards, unless the user named it.
    pub(super) fn expire(&mut self, address: &Multiaddr) {
        self.confirmed.remove(address);
    }

    /// Records at which IPv4 address others see this node. `votes` has one for each network.
    pub(super) fn count_votes(&mut self, votes: impl IntoIterator<Item = Ipv4Addr>) {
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

    /// Returns the addresses that others can dial.
    pub(super) fn list(&self) -> BTreeSet<Multiaddr> {
        let is_current = |(address, proof): &(&Multiaddr, &Proof)| match (ip(address), self.seen, proof) {
            (Some(IpAddr::V4(ip)), Some(seen), Proof::Tested) => ip == seen,
            // The router may forward a port before anybody has seen this node in its new place.
            (Some(IpAddr::V4(ip)), Some(seen), Proof::Forwarded(then)) => ip == seen || *then == Some(seen),
            _ => true,
        };
        let confirmed = self.confirmed.iter().filter(is_current).map(|(address, _)| address.clone());
        let (tcp, udp): (Vec<_>, Vec<_>) = confirmed.partition(is_tcp);
        let mut all: BTreeSet<_> = self.given.iter().cloned().chain(tcp).collect();
        // Some routers briefly let anyone answer over UDP. An advertised address must work for everyone.
        let ips: Vec<_> = all.iter().map(ip).collect();
        all.extend(udp.into_iter().filter(|address| ips.contains(&ip(address))));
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

    fn list(external: &ExternalAddresses) -> Vec<String> {
        external.list().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_udp_address_counts_once_tcp_works_too() {
        let mut external = ExternalAddresses::default();
        let (tcp, udp) = ("/ip4/203.0.113.7/tcp/1", "/ip4/203.0.113.7/udp/1/quic-v1");
        external.add_tested(parse(udp));
        assert!(list(&external).is_empty());
        external.add_tested(parse(tcp));
        assert_eq!(list(&external), [tcp, udp]);
        external.expire(&parse(tcp));
        assert!(list(&external).is_empty());
        external.add_given(parse(tcp));
        external.expire(&parse(tcp));
        assert_eq!(list(&external), [tcp, udp]);
        external.remove(&parse(tcp));
        assert!(list(&external).is_empty());
    }

    #[test]
    fn a_port_forwarded_in_a_new_place_counts_once_others_see_this_node_there() {
        let mut external = ExternalAddresses::default();
        external.count_votes([HOME]);
        let forwarded = format!("/ip4/{CAFE}/tcp/1");
        external.add_forwarded(parse(&forwarded));
        external.count_votes([CAFE]);
        assert_eq!(list(&external), [forwarded]);
    }

    #[test]
    fn addresses_count_only_where_they_were_confirmed() {
        let mut external = ExternalAddresses::default();
        let (given, tested, forwarded) = ("/ip4/1.2.3.4/tcp/1", "/ip4/203.0.113.7/tcp/1", "/ip4/203.0.113.8/tcp/1");
        external.add_given(parse(given));
        external.add_tested(parse(tested));
        external.add_tested(parse(forwarded));
        external.add_forwarded(parse(forwarded));
        assert_eq!(list(&external), [given, tested, forwarded]);
        for (votes, expected) in [
            (vec![HOME], &[given, tested, forwarded][..]),
            (vec![CAFE, HOME], &[given, tested, forwarded]),
            (vec![CAFE, HOME, CAFE], &[given]),
            (vec![], &[given]),
            (vec![HOME, HOME], &[given, tested, forwarded]),
        ] {
            external.count_votes(votes.clone());
            assert_eq!(list(&external), expected, "{votes:?}");
        }
        // A liar claims to have reached this node at other addresses. They leave room for later ones.
        for port in 1..=MAX_CONFIRMED {
            external.add_tested(parse(&format!("/ip4/198.51.100.9/tcp/{port}")));
        }
        assert_eq!(list(&external), [given, tested, forwarded]);
        assert!(external.confirmed.len() < MAX_CONFIRMED);
    }
}

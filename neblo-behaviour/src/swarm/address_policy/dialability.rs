//! Judges whether others can dial a node in a swarm of others. A public address alone proves nothing, because a firewall may block it.

use std::net::IpAddr;

use libp2p_core::Multiaddr;

use super::facts::Facts;
use super::own::{Audience, without_peer};
use super::scope::{Scope, classify, is_on_internet, is_public_endpoint, read_name, share_prefix, share_private_range};
use crate::swarm::address::{ip, is_circuit};

/// Length of the IPv6 prefix that providers usually give a home.
const HOME_PREFIX: u8 = 56;

/// Returns whether an address works only on one machine, or in a private network.
fn is_private(address: &Multiaddr) -> bool {
    matches!(classify(address), Some(Scope::Machine | Scope::Private))
}

/// Returns whether an own address is worth a try before it is confirmed. A machine with a public IPv4 address is behind no home router.
pub(crate) fn is_likely_open(own: &Multiaddr) -> bool {
    is_public_endpoint(own) && ip(own).is_some_and(|host| host.is_ipv4())
}

impl Facts {
    /// Confirms the public addresses at which a connection has come in from afar. QUIC names a wildcard as `own`.
    ///
    /// Over IPv6, a peer that this node has dialled proves nothing. That dial has opened the home router's firewall for it.
    pub(crate) fn record_caller(&mut self, own: &Multiaddr, from: &Multiaddr, was_dialled: bool) {
        let Some(own) = ip(own).filter(|_| !is_circuit(own)) else { return };
        if !ip(from).is_some_and(|from| self.is_far(from)) || own.is_ipv6() && was_dialled {
            return;
        }
        let is_reached = |host: IpAddr| host == own || own.is_unspecified() && host.is_ipv6() == own.is_ipv6();
        for address in self.listening.iter().filter(|address| is_public_endpoint(address)) {
            if ip(address).is_some_and(is_reached) && !self.reached.contains(address) {
                self.reached.push(address.clone());
            }
        }
    }

    /// Returns whether others can dial this node directly. Where no peer is public, all share a private network.
    pub(crate) fn is_dialable(&self, has_public_peer: bool) -> bool {
        let mut own = self.listening.iter().chain(&self.advertised);
        if !has_public_peer && own.any(|own| is_private(own) && !is_circuit(own)) {
            return true;
        }
        self.tell(Audience::Members).iter().any(|own| !is_circuit(own) && self.works_from_afar(own))
    }

    fn works_from_afar(&self, own: &Multiaddr) -> bool {
        match classify(own) {
            Some(Scope::Machine | Scope::Private) => false,
            Some(Scope::Internet) => self.advertised.iter().chain(&self.reached).any(|it| without_peer(it) == *own),
            // It belongs to a transport without IP, and so without firewalls.
            None => true,
        }
    }

    /// Returns whether a peer that was dialled at this address is on the internet. `stated` are its addresses in the member list.
    ///
    /// A swarm does not tell what a name has stood for. Containers and mesh VPNs have names too, and their peers state private addresses.
    pub(crate) fn is_public_peer(&self, dialled: &Multiaddr, stated: &[Multiaddr]) -> bool {
        if is_circuit(dialled) || classify(dialled) != Some(Scope::Internet) {
            return false;
        }
        let Some(name) = read_name(dialled) else { return ip(dialled).is_some_and(|host| self.is_far(host)) };
        let is_neighbour = !stated.is_empty() && stated.iter().all(|address| self.shares_private_network(address));
        name.contains('.') && !is_neighbour
    }

    fn shares_private_network(&self, address: &Multiaddr) -> bool {
        let Some(host) = ip(address).filter(|_| classify(address) == Some(Scope::Private)) else { return false };
        self.listening.iter().filter_map(ip).any(|own| share_private_range(own, host))
    }

    /// Returns whether a host is on the internet, and neither this machine nor in its home.
    fn is_far(&self, host: IpAddr) -> bool {
        let is_near = |own: IpAddr| own == host || own.is_ipv6() && share_prefix(own, host, HOME_PREFIX);
        is_on_internet(host) && !self.listening.iter().filter_map(ip).any(is_near)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOME_V6: &str = "/ip6/2a02:8100:1::7/tcp/1";
    const FAR_V6: &str = "/ip6/2600::1/tcp/1";

    fn parse(text: &str) -> Multiaddr {
        text.parse().unwrap()
    }

    fn listen_at(addresses: &[&str]) -> Facts {
        Facts { listening: addresses.iter().copied().map(parse).collect(), ..Facts::default() }
    }

    #[test]
    fn only_a_caller_who_has_passed_the_firewall_confirms_a_home() {
        for (own, from, was_dialled, confirms) in [
            (HOME_V6, FAR_V6, false, true),
            ("/ip6/::/udp/1/quic-v1", FAR_V6, false, true),
            (HOME_V6, FAR_V6, true, false),
            (HOME_V6, "/ip6/2a02:8100:1::8/tcp/1", false, false),
            ("/ip4/0.0.0.0/udp/1/quic-v1", "/ip4/5.6.7.8/udp/1/quic-v1", false, false),
        ] {
            let mut home = listen_at(&["/ip4/192.168.1.7/tcp/1", HOME_V6]);
            assert!(!home.is_dialable(true) && home.is_dialable(false));
            home.record_caller(&parse(own), &parse(from), was_dialled);
            assert_eq!(home.is_dialable(true), confirms, "at {own} from {from}");
        }
    }

    #[test]
    fn servers_that_dial_each_other_confirm_each_other() {
        let mut server = listen_at(&["/ip4/1.2.3.4/tcp/1"]);
        assert!(!server.is_dialable(true));
        server.record_caller(&parse("/ip4/1.2.3.4/tcp/1"), &parse("/ip4/1.2.3.5/tcp/1"), true);
        assert!(server.is_dialable(true));
    }

    #[test]
    fn a_peer_with_a_name_is_public_unless_it_is_a_neighbour() {
        let node = listen_at(&["/ip4/10.0.0.7/tcp/1", HOME_V6]);
        for (dialled, stated, is_public) in [
            ("/dns4/example.org/tcp/1", None, true),
            ("/dns4/example.org/tcp/1", Some("/ip4/172.31.0.1/tcp/1"), true),
            ("/dns4/peer.cluster/tcp/1", Some("/ip4/10.1.0.1/tcp/1"), false),
            ("/dns4/container/tcp/1", None, false),
            ("/dns4/printer.local/tcp/1", None, false),
            (FAR_V6, None, true),
            ("/ip6/2a02:8100:1::8/tcp/1", None, false),
        ] {
            assert_eq!(node.is_public_peer(&parse(dialled), stated.map(parse).as_slice()), is_public, "{dialled}");
        }
    }
}

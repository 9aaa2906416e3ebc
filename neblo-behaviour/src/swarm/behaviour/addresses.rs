//! The transport addresses at which this node can be reached.

use std::net::IpAddr;

use libp2p_core::Multiaddr;
use libp2p_core::multiaddr::Protocol;
use libp2p_identity::PeerId;
use libp2p_swarm::FromSwarm;

use crate::protocol::context::Contact;
use crate::swarm::address::{
    has_later_host, ip, is_circuit, is_loopback, is_public, is_public_ip, is_undialable, is_v6,
};

/// Addresses that the node announces to other peers.
const MAX_ADDRESSES: usize = 8;
/// Most addresses in each list.
const MAX_REMEMBERED: usize = 64;

/// Our own addresses as the swarm reports them. Candidates are left out, because any peer could invent them.
#[derive(Default)]
pub(super) struct OwnAddresses {
    confirmed: Vec<Multiaddr>,
    listening: Vec<Multiaddr>,
    /// Public addresses on which we listen, but which others can no longer dial. A firewall may block them.
    blocked: Vec<Multiaddr>,
    /// Private addresses of other nodes that the program gave us itself.
    given: Vec<Multiaddr>,
    dirty: bool,
    last_announced: Option<Vec<Vec<u8>>>,
}

fn remember(list: &mut Vec<Multiaddr>, address: &Multiaddr) {
    if !list.contains(address) && list.len() < MAX_REMEMBERED {
        list.push(address.clone());
    }
}

/// Removes a trailing `/p2p`.
fn transport(address: &Multiaddr) -> Multiaddr {
    let mut address = address.clone();
    if matches!(address.iter().last(), Some(Protocol::P2p(_))) {
        address.pop();
    }
    address
}

/// Whether an own address is public, or a host name.
fn is_public_or_named(address: &Multiaddr) -> bool {
    let named = matches!(address.iter().next(), Some(Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_)));
    is_public(address) || named && !is_circuit(address)
}

/// Whether two private addresses probably lie in one home network: they share a /24 (IPv4) or a /64 (IPv6).
fn are_near(one: IpAddr, other: IpAddr) -> bool {
    match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => one.octets()[..3] == other.octets()[..3],
        (IpAddr::V6(one), IpAddr::V6(other)) => one.octets()[..8] == other.octets()[..8],
        _ => false,
    }
}

impl OwnAddresses {
    pub(super) fn on_swarm_event(&mut self, event: &FromSwarm<'_>) {
        match event {
            FromSwarm::ExternalAddrConfirmed(event) => {
                remember(&mut self.confirmed, event.addr);
                self.blocked.retain(|address| address != event.addr);
            }
            FromSwarm::ExternalAddrExpired(event) => {
                self.confirmed.retain(|address| address != event.addr);
                if is_public_or_named(event.addr) && self.listening.contains(event.addr) {
                    remember(&mut self.blocked, event.addr);
                }
            }
            FromSwarm::NewListenAddr(event) => remember(&mut self.listening, event.addr),
            FromSwarm::ExpiredListenAddr(event) => {
                self.listening.retain(|address| address != event.addr);
                self.blocked.retain(|address| address != event.addr);
            }
            _ => return,
        }
        self.dirty = true;
    }

    /// The addresses to announce, if they have changed.
    ///
    /// A node with public or relayed addresses announces only those. Any other node announces all addresses it listens on, and loopback
    /// only if it has no others. A node whose public addresses are blocked announces none, so that others do not take it for a public node.
    pub(super) fn take_change(&mut self) -> Option<Vec<Vec<u8>>> {
        if !std::mem::take(&mut self.dirty) {
            return None;
        }
        let reached = |address: &&Multiaddr| is_circuit(address) || is_public_or_named(address);
        let mut all: Vec<_> = self.confirmed.iter().filter(reached).map(transport).collect();
        if all.is_empty() && self.blocked.is_empty() {
            all = self.dialable();
        }
        all.sort_by_key(is_circuit);
        let bytes: Vec<_> = all.iter().take(MAX_ADDRESSES).map(Multiaddr::to_vec).collect();
        if self.last_announced.as_ref() == Some(&bytes) {
            return None;
        }
        self.last_announced = Some(bytes.clone());
        Some(bytes)
    }

    /// The circuit relays in the confirmed addresses.
    pub(super) fn circuit_relays(&self) -> Vec<PeerId> {
        let relay = |address: &Multiaddr| {
            let before = address.iter().take_while(|part| *part != Protocol::P2pCircuit);
            before.filter_map(|part| if let Protocol::P2p(relay) = part { Some(relay) } else { None }).last()
        };
        let mut relays: Vec<_> =
            self.confirmed.iter().filter(|address| is_circuit(address)).filter_map(relay).collect();
        relays.sort_unstable();
        relays.dedup();
        relays
    }

    /// Addresses at which a peer that reached us through a relay may dial us, public ones first.
    ///
    /// Hosts may have many IPv6 addresses, or many IPv4 addresses for containers. So each IP version gets half of the places if it needs
    /// them.
    pub(super) fn direct(&self) -> Vec<Vec<u8>> {
        let mut all = self.dialable();
        all.sort_by_key(|address| !is_public_or_named(address));
        let (v6, mut others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_v6);
        others.truncate(MAX_ADDRESSES - v6.len().min(MAX_ADDRESSES / 2));
        others.iter().chain(&v6).take(MAX_ADDRESSES).map(Multiaddr::to_vec).collect()
    }

    /// Confirmed addresses, then listening ones, without relayed ones.
    fn dialable(&self) -> Vec<Multiaddr> {
        let mut all: Vec<Multiaddr> = Vec::new();
        for address in self.confirmed.iter().chain(&self.listening).map(transport) {
            if !is_undialable(&address) && !is_circuit(&address) && !all.contains(&address) {
                all.push(address);
            }
        }
        if all.iter().any(|address| !is_loopback(address)) {
            all.retain(|address| !is_loopback(address));
        }
        all
    }

    /// Records the private addresses that the program gave us itself. This node may always dial their hosts.
    pub(super) fn remember_given(&mut self, known: &[Contact<PeerId>]) {
        let given = known.iter().flat_map(|contact| contact.addresses());
        let is_private = |address: &Multiaddr| ip(address).is_some_and(|ip| !is_public_ip(ip.to_canonical()));
        for address in given.filter_map(|bytes| Multiaddr::try_from(bytes.to_vec()).ok()).filter(is_private) {
            remember(&mut self.given, &transport(&address));
        }
    }

    /// Whether this node may dial an address that a peer states.
    ///
    /// Private addresses need an own address that is not public. Loopback needs a node that listens on nothing else. Otherwise, strangers
    /// could make a public node connect to hosts behind it. Only the transport learns where host names lead, so it must check them.
    pub(super) fn may_dial(&self, address: &Multiaddr) -> bool {
        if has_later_host(address) {
            return false;
        }
        // An IPv6 address may contain an IPv4 address.
        let canonical = |address: &Multiaddr| ip(address).map(|ip| ip.to_canonical());
        let Some(to) = canonical(address).filter(|to| !is_public_ip(*to)) else { return true };
        if self.given.iter().any(|given| canonical(given) == Some(to)) {
            return true;
        }
        if is_undialable(address) {
            return false;
        }
        let own: Vec<_> = self.dialable().iter().filter_map(canonical).collect();
        own.is_empty() || own.iter().any(|own| !is_public_ip(*own) && (own.is_loopback() || !to.is_loopback()))
    }

    /// False if this node and a peer with these addresses have no IP version in common. True if either has no IP address.
    pub(super) fn shares_ip_version(&self, others: &[Multiaddr]) -> bool {
        let own: Vec<bool> = self.dialable().iter().filter_map(ip).map(|own| own.is_ipv6()).collect();
        let mut others = others.iter().filter_map(ip).map(|other| other.is_ipv6()).peekable();
        own.is_empty() || others.peek().is_none() || others.any(|version| own.contains(&version))
    }

    /// Whether it is worth dialling an address that a peer sent us through a relay.
    ///
    /// It must be public or lie in one of our own networks. Loopback counts only if this node listens on nothing else.
    pub(super) fn is_within_reach(&self, address: &Multiaddr) -> bool {
        if is_circuit(address) || is_undialable(address) || has_later_host(address) {
            return false;
        }
        let own = self.dialable();
        let near = |ip: IpAddr| own.iter().filter_map(self::ip).any(|own| are_near(own, ip));
        is_public(address) || ip(address).is_some_and(near)
    }
}

#[cfg(test)]
mod tests {
    use libp2p_core::transport::ListenerId;
    use libp2p_swarm::behaviour::{ExternalAddrConfirmed, ExternalAddrExpired, NewListenAddr};

    use super::*;

    fn parse(text: &str) -> Multiaddr {
        text.parse().unwrap()
    }

    fn listens(own: &mut OwnAddresses, address: &str) {
        let (listener_id, addr) = (ListenerId::next(), &parse(address));
        own.on_swarm_event(&FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }));
    }

    fn confirms(own: &mut OwnAddresses, address: &str) {
        own.on_swarm_event(&FromSwarm::ExternalAddrConfirmed(ExternalAddrConfirmed { addr: &parse(address) }));
    }

    fn expires(own: &mut OwnAddresses, address: &str) {
        own.on_swarm_event(&FromSwarm::ExternalAddrExpired(ExternalAddrExpired { addr: &parse(address) }));
    }

    fn announced(own: &mut OwnAddresses) -> Option<Vec<String>> {
        let text = |bytes: Vec<u8>| Multiaddr::try_from(bytes).unwrap().to_string();
        own.take_change().map(|all| all.into_iter().map(text).collect())
    }

    #[test]
    fn public_addresses_are_announced_alone_and_loopback_only_without_others() {
        let mut own = OwnAddresses::default();
        listens(&mut own, "/ip4/127.0.0.1/tcp/1");
        assert_eq!(announced(&mut own).unwrap(), ["/ip4/127.0.0.1/tcp/1"]);
        assert_eq!(announced(&mut own), None);
        listens(&mut own, "/ip4/10.0.0.1/tcp/1");
        listens(&mut own, "/ip6/fe80::1/tcp/1");
        assert_eq!(announced(&mut own).unwrap(), ["/ip4/10.0.0.1/tcp/1"]);
        let peer = libp2p_identity::PeerId::random();
        let external = format!("/ip4/1.2.3.4/tcp/1/p2p/{peer}");
        confirms(&mut own, &external);
        assert_eq!(announced(&mut own).unwrap(), ["/ip4/1.2.3.4/tcp/1"]);
        expires(&mut own, &external);
        assert_eq!(announced(&mut own).unwrap(), ["/ip4/10.0.0.1/tcp/1"]);
    }

    #[test]
    fn a_host_behind_a_firewall_announces_only_relays() {
        let mut own = OwnAddresses::default();
        let public = "/ip4/1.2.3.4/tcp/1";
        listens(&mut own, public);
        listens(&mut own, "/ip4/172.17.0.1/tcp/1");
        confirms(&mut own, public);
        assert_eq!(announced(&mut own).unwrap(), [public]);
        expires(&mut own, public);
        assert!(announced(&mut own).unwrap().is_empty());
        let circuit = format!("/ip4/5.6.7.8/tcp/1/p2p/{}/p2p-circuit", PeerId::random());
        confirms(&mut own, &circuit);
        assert_eq!(announced(&mut own).unwrap(), *std::slice::from_ref(&circuit));
        assert!(circuit.contains(&own.circuit_relays()[0].to_string()) && own.circuit_relays().len() == 1);
        expires(&mut own, &circuit);
        assert!(own.circuit_relays().is_empty());
        assert!(announced(&mut own).unwrap().is_empty());
        // The firewall lets others in again.
        confirms(&mut own, public);
        assert_eq!(announced(&mut own).unwrap(), [public]);
    }

    #[test]
    fn nodes_without_a_common_ip_version_wait_for_no_direct_connection() {
        let mut own = OwnAddresses::default();
        let (v4, v6) = (parse("/ip4/1.2.3.4/tcp/1"), parse("/ip6/2600::1/tcp/1"));
        assert!(own.shares_ip_version(std::slice::from_ref(&v6)));
        listens(&mut own, "/ip4/5.6.7.8/tcp/1");
        assert!(own.shares_ip_version(&[]) && own.shares_ip_version(&[v6.clone(), v4]));
        assert!(!own.shares_ip_version(&[v6]));
    }

    #[test]
    fn a_node_dials_private_addresses_only_from_private_networks() {
        let dials = |own: &[&str]| {
            let mut all = OwnAddresses::default();
            own.iter().for_each(|address| listens(&mut all, address));
            let stated =
                ["/ip4/192.168.1.1/tcp/80", "/ip4/10.0.0.1/tcp/80", "/ip6/fc00::1/tcp/80", "/ip4/127.0.0.1/tcp/80"];
            stated.map(|address| all.may_dial(&parse(address)))
        };
        let loopback = "/ip4/127.0.0.1/tcp/1";
        assert_eq!(dials(&[loopback, "/ip4/1.2.3.4/tcp/1"]), [false; 4]);
        assert_eq!(dials(&[loopback, "/ip4/192.168.1.7/tcp/1"]), [true, true, true, false]);
        assert_eq!(dials(&[loopback]), [true; 4]);
        let mut home = OwnAddresses::default();
        listens(&mut home, "/ip4/192.168.1.7/tcp/1");
        assert!(!home.may_dial(&parse("/ip6/::ffff:127.0.0.1/tcp/80")));
        // No node announces a link-local address.
        assert!(!home.may_dial(&parse("/ip4/169.254.1.1/tcp/80")) && !home.may_dial(&parse("/ip6/fe80::1/tcp/80")));
        let hidden = parse("/ip4/1.2.3.4/ip4/192.168.1.1/tcp/80");
        assert!(!home.may_dial(&hidden) && !home.is_within_reach(&hidden));
        let mut public = OwnAddresses::default();
        listens(&mut public, "/ip4/1.2.3.4/tcp/1");
        let relay = PeerId::random();
        assert!(!public.may_dial(&parse(&format!("/ip4/10.0.0.1/tcp/1/p2p/{relay}/p2p-circuit"))));
        let mut give = |address: &str| public.remember_given(&[Contact::new(relay, vec![parse(address).to_vec()])]);
        (0..MAX_REMEMBERED).for_each(|host| give(&format!("/ip4/5.6.7.{host}/tcp/1")));
        give("/ip4/127.0.0.1/tcp/5");
        assert!(public.may_dial(&parse("/ip4/127.0.0.1/tcp/6")) && !public.may_dial(&parse("/ip4/10.0.0.1/tcp/1")));
        assert!(public.may_dial(&parse("/ip4/5.6.7.8/tcp/1")) && public.may_dial(&parse("/dns/example.org/tcp/1")));
    }

    #[test]
    fn a_home_node_announces_relays_and_names_its_own_addresses_to_relayed_peers() {
        let mut own = OwnAddresses::default();
        listens(&mut own, "/ip4/192.168.1.7/tcp/1");
        let relay = PeerId::random();
        let circuit = format!("/ip4/1.2.3.4/tcp/1/p2p/{relay}/p2p-circuit");
        confirms(&mut own, &format!("{circuit}/p2p/{}", libp2p_identity::PeerId::random()));
        assert_eq!(announced(&mut own).unwrap(), *std::slice::from_ref(&circuit));
        assert_eq!(own.direct(), [parse("/ip4/192.168.1.7/tcp/1").to_vec()]);
        (1..10).for_each(|day| listens(&mut own, &format!("/ip6/2600::{day}/tcp/1")));
        assert_eq!(own.direct()[0], parse("/ip4/192.168.1.7/tcp/1").to_vec());
        (1..10).for_each(|container| listens(&mut own, &format!("/ip4/172.17.{container}.1/tcp/1")));
        assert_eq!(own.direct()[4], parse("/ip6/2600::1/tcp/1").to_vec());
        let reaches = |address: &str| own.is_within_reach(&parse(address));
        assert!(reaches("/ip4/5.6.7.8/tcp/1") && reaches("/ip4/192.168.1.9/udp/1/quic-v1"));
        assert!(!reaches("/ip4/192.168.2.9/tcp/1") && !reaches("/ip4/127.0.0.1/tcp/1") && !reaches(&circuit));
    }
}

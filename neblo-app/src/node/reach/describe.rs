//! Describes to users how others reach their node.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Instant;

use libp2p::multiaddr::Protocol;
use neblo_behaviour::swarm::address::{ip, is_public, is_tcp, is_v6, port};

use super::{AddressManager, is_public_tcp_v4};
use crate::api::{ReachNotes, Reachability, Reached};

/// The way out for friends who cannot open a port.
const MEET: &str =
    "let friends meet through IPFS, whose hosts then see your IP address: `neblo stop`, `neblo up --meet-through-ipfs`";

impl AddressManager {
    /// Describes the reachability for `neblo status`.
    pub(in crate::node) fn describe(&self) -> Reachability {
        let relays = [self.reservations.list_relays(), self.list_public_relays()].concat();
        let peers = |circuit: bool| {
            let of = self.connections.values().filter(|it| it.is_circuit == circuit).map(|it| it.peer);
            of.filter(|peer| !self.is_ipfs_host(peer)).collect::<BTreeSet<_>>()
        };
        let direct = peers(false);
        let relayed = peers(true).difference(&direct).count();
        let far = self.connections.values().any(|connection| connection.network.is_some());
        let on_host = self.public_addresses.iter().any(|own| self.is_on_host(own));
        let state = match (self.is_public(), relays.len()) {
            (true, _) if on_host => Reached::Public,
            (true, _) => Reached::Forwarded,
            (false, 1..) => Reached::Relayed,
            (false, 0) if !far => Reached::Local,
            (false, 0)
                if self.reservations.is_empty() && self.meeting.as_ref().is_none_or(|it| it.places.is_empty()) =>
            {
                Reached::Unreachable
            }
            (false, 0) => Reached::Checking,
        };
        // If the router changes ports, each peer sees this node at a different one. Routers leave IPv6 ports as they are.
        let dialled = self.connections.values().filter(|it| it.is_outbound && it.network.is_some());
        let observed = dialled.filter_map(|it| it.observed.as_ref());
        let over_udp = observed.filter(|address| !is_v6(address) && !is_tcp(address));
        let ports: BTreeSet<_> = over_udp.filter_map(port).map(|port| port.to_string()).collect();
        Reachability {
            state,
            relays: relays.len(),
            relay_ids: relays.iter().map(ToString::to_string).collect(),
            changes_ports: ports.len() > 1,
            direct: direct.len(),
            relayed,
            to_do: match state {
                // Its user has chosen IPFS instead of a port.
                Reached::Relayed if self.needs_public_relays() && self.bridges.count_cut_off(Instant::now()) == 0 => {
                    None
                }
                Reached::Relayed => self.advise(),
                Reached::Unreachable => self.advise().map(|advice| self.offer_meeting(advice)),
                Reached::Local => self.advise_first_node().map(|advice| self.offer_meeting(advice)),
                Reached::Public | Reached::Forwarded if !self.was_reached => self.advise_untested(on_host),
                _ => None,
            },
            is_tested: self.was_reached,
        }
    }

    /// Says what the router, the relays and IPFS have answered.
    pub(in crate::node) fn explain(&self) -> ReachNotes {
        ReachNotes {
            router: self.report.describe(),
            places: self.explain_places(),
            ipfs: self.explain_meeting(),
            is_pending: self.report.is_awaited()
                || self.needs_public_relays()
                    && self.list_public_relays().is_empty()
                    && self.meeting.as_ref().is_some_and(|meeting| meeting.is_answered != Some(false)),
        }
    }

    /// Says why this node has no place, or that it has none left for others.
    fn explain_places(&self) -> Option<String> {
        let has_place = !self.reservations.list_relays().is_empty() || !self.list_public_relays().is_empty();
        match self.reservations.count_full() {
            _ if self.places > 0 && self.guests.count() >= self.places => Some(format!(
                "all {} places for friends behind routers are taken; raise limits.connections for more",
                self.places
            )),
            full if full == 0 || has_place || self.is_public_over_v4() => None,
            1 => Some("the computer that could relay for you is full; another friend must open a port".to_owned()),
            full => {
                Some(format!("all {full} computers that could relay for you are full; another friend must open a port"))
            }
        }
    }

    fn explain_meeting(&self) -> Option<String> {
        let meeting = self.meeting.as_ref()?;
        let state = match (self.list_public_relays().len(), meeting.is_answered) {
            (1, _) => "a public relay keeps a place for you".to_owned(),
            (relays @ 2.., _) => format!("{relays} public relays keep a place for you"),
            (0, None) => "looking for its hosts".to_owned(),
            (0, Some(false)) => "none of its hosts answers; check the network, and `bootstrap` under [ipfs]".to_owned(),
            (0, Some(true)) if self.needs_public_relays() => "no public relay has given you a place yet".to_owned(),
            (0, Some(true)) => "friends find you there".to_owned(),
        };
        Some(match self.bridges.count_cut_off(Instant::now()) {
            0 => state,
            count => format!("{state}; no files get through to {count} of your friends' computers"),
        })
    }

    /// Adds IPFS to some advice, if that could help.
    fn offer_meeting(&self, advice: String) -> String {
        if self.is_closed && self.meeting.is_none() { format!("{advice}; or {MEET}") } else { advice }
    }

    /// Says how the user lets the router forward ports by itself.
    fn advise_switch(&self) -> &'static str {
        if self.report.is_refusing() { "allow this computer to open ports" } else { "turn on UPnP" }
    }

    /// Advises the user of a node with a public address that nobody has used yet.
    fn advise_untested(&self, on_host: bool) -> Option<String> {
        let way_in = match self.find_home() {
            Some(home) if !on_host => format!("your router forwards {} to {home}", self.list_ports(home.into())),
            _ => {
                let host = self.listening.iter().find(|own| is_public(own)).and_then(ip)?;
                format!("your firewall lets {} in", self.list_ports(host))
            }
        };
        Some(format!("if friends elsewhere cannot join, check that {way_in}"))
    }

    /// Lists the ports on which this node listens at an address.
    fn list_ports(&self, host: IpAddr) -> String {
        let ports = self.listening.iter().filter(|own| ip(own) == Some(host)).filter_map(port);
        let ports = ports.map(|port| match port {
            Protocol::Tcp(port) => format!("TCP {port}"),
            Protocol::Udp(port) => format!("UDP {port}"),
            port => port.to_string(),
        });
        ports.collect::<Vec<_>>().join(" and ")
    }

    /// Advises the user how to make this node dialable.
    fn advise(&self) -> Option<String> {
        let home = self.find_home().map(IpAddr::from);
        // Without a private address, there is no port to forward. Only a firewall can block IPv6.
        let public = self.listening.iter().find(|own| is_public(own)).and_then(ip).filter(|_| home.is_none());
        let firewalled = self.find_firewalled().or(public);
        let host = firewalled.or(home)?;
        let ports = self.list_ports(host);
        if firewalled.is_some() {
            return Some(format!(
                "let {ports} through the firewall of this machine or its network, and restart the node"
            ));
        }
        if self.report.is_private() {
            return Some(format!(
                "ask your internet provider for a public IPv4 address, or forward {ports} in both routers if you have two"
            ));
        }
        // Other nodes test an address only once.
        let switch = self.advise_switch();
        Some(format!("forward {ports} to {host} in your router and restart the node, or {switch} in the router"))
    }

    /// Advises the user of the first node how to let others in. There is nobody yet who could tell this node its public address.
    fn advise_first_node(&self) -> Option<String> {
        if self.report.is_private() || self.find_firewalled().is_some() {
            return self.advise();
        }
        let host = self.find_home()?;
        let mut tcp = self.listening.iter().filter(|own| ip(own) == Some(host.into()) && is_tcp(own));
        let Some(Protocol::Tcp(port)) = tcp.find_map(port) else { return None };
        let switch = self.advise_switch();
        Some(format!(
            "to invite people from elsewhere, {switch} in your router, or forward TCP {port} to {host} there, look up \
             PUBLIC-IP on its status page, and restart the node (`neblo stop`, `neblo up`) with --announce /ip4/PUBLIC-IP/tcp/{port}"
        ))
    }

    /// Finds a public address of this host that a firewall keeps others from dialling.
    fn find_firewalled(&self) -> Option<IpAddr> {
        self.listening.iter().find(|own| self.firewall.is_closed() && is_public_tcp_v4(own)).and_then(ip)
    }

    /// Finds the address to which the router should forward ports.
    fn find_home(&self) -> Option<Ipv4Addr> {
        let private = self.listening.iter().filter_map(|own| match ip(own)? {
            IpAddr::V4(ip) if ip.is_private() => Some(ip),
            _ => None,
        });
        private.min_by_key(|ip| self.report.home != Some(*ip))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Report;
    use super::super::observed::tests::connect;
    use super::*;

    #[test]
    fn nobody_is_told_to_forward_a_port_in_a_router_without_a_public_address() {
        let listening = ["/ip4/192.168.1.7/tcp/1", "/ip4/192.168.1.7/udp/2/quic-v1"];
        let listening = listening.iter().map(|address| address.parse().unwrap()).collect();
        let mut reach = AddressManager { listening, ..AddressManager::default() };
        assert!(reach.advise().unwrap().starts_with("forward TCP 1 and UDP 2 to 192.168.1.7"), "{:?}", reach.advise());
        reach.report = Report::private();
        assert!(reach.advise().unwrap().starts_with("ask your internet provider"));
        reach.report = Report::default();
        assert!(reach.advise_first_node().unwrap().ends_with("--announce /ip4/PUBLIC-IP/tcp/1"));
        // After the machine has moved, its new address comes after those of containers.
        reach.listening.insert(0, "/ip4/172.17.0.1/tcp/1".parse().unwrap());
        reach.report.home = Some([192, 168, 1, 7].into());
        assert!(reach.advise().unwrap().contains("to 192.168.1.7 in"));
    }

    #[test]
    fn the_user_of_a_firewalled_host_learns_which_ports_to_open() {
        let listening = ["/ip4/172.17.0.1/tcp/1", "/ip4/203.0.113.7/tcp/1", "/ip4/203.0.113.7/udp/2/quic-v1"];
        let listening = listening.iter().map(|address| address.parse().unwrap()).collect();
        let mut reach = AddressManager { listening, ..AddressManager::default() };
        (0..2).for_each(|_| reach.firewall.record_test(false, Instant::now()));
        for advice in [reach.advise(), reach.advise_first_node()] {
            assert!(advice.unwrap().starts_with("let TCP 1 and UDP 2 through the firewall"));
        }
    }

    #[test]
    fn the_user_of_a_host_with_ipv6_alone_learns_which_ports_to_open() {
        let listening = ["/ip6/::1/tcp/1", "/ip6/2001:db8::7/tcp/1", "/ip6/2001:db8::7/udp/2/quic-v1"];
        let listening = listening.iter().map(|address| address.parse().unwrap()).collect();
        let reach = AddressManager { listening, ..AddressManager::default() };
        assert!(reach.advise().unwrap().starts_with("let TCP 1 and UDP 2 through the firewall"));
    }

    #[test]
    fn only_a_router_that_changes_ports_is_reported() {
        let mut reach = AddressManager::default();
        for (id, (observed, changes_ports)) in [
            ("/ip4/203.0.113.7/udp/1/quic-v1", false),
            ("/ip4/203.0.113.7/tcp/2", false),
            ("/ip6/2001:db8::7/udp/3/quic-v1", false),
            ("/ip4/203.0.113.7/udp/4/quic-v1", true),
        ]
        .into_iter()
        .enumerate()
        {
            connect(&mut reach, id, observed);
            assert_eq!(reach.describe().changes_ports, changes_ports, "{observed}");
        }
    }

    #[test]
    fn a_public_address_counts_as_tested_once_somebody_has_used_it() {
        let address: libp2p::Multiaddr = "/ip4/203.0.113.7/tcp/1".parse().unwrap();
        let public_addresses = [address.clone()].into();
        let mut reach = AddressManager { listening: vec![address], public_addresses, ..AddressManager::default() };
        let before = reach.describe();
        assert!(!before.is_tested && before.to_do.unwrap().ends_with("your firewall lets TCP 1 in"));
        reach.was_reached = true;
        assert_eq!((reach.describe().is_tested, reach.describe().to_do), (true, None));
    }
}

//! States how others reach this node, and what would improve that.

use std::collections::BTreeSet;
use std::net::IpAddr;

use neblo_behaviour::internal::address::{ip, is_tcp, is_v6, port};

use super::AddressManager;
use crate::reachability::{Advice, IpfsState, Reachability, Reached, RouterAnswer, Shortage};
use crate::router::list_ports;

impl AddressManager {
    pub(crate) fn describe(&self) -> Reachability {
        let relays = [self.reservations.list_relays(), self.list_public_relays()].concat();
        let peers = |circuit: bool| {
            let of = self.connections.values().filter(|it| it.is_circuit == circuit).map(|it| it.peer);
            of.filter(|peer| !self.is_ipfs_host(peer)).collect::<BTreeSet<_>>()
        };
        let direct = peers(false);
        let far = self.connections.values().any(|connection| connection.network.is_some());
        let public = self.list_public();
        let on_host = public.iter().filter_map(ip).any(|own| self.facts.listens_at(own));
        let has_callers =
            self.connections.values().any(|connection| !connection.is_outbound && connection.network.is_some());
        let asks_relay =
            !self.reservations.is_empty() || self.meeting.as_ref().is_some_and(|it| !it.reservations.is_empty());
        let state = match (!public.is_empty(), relays.len()) {
            (true, _) if on_host => Reached::Public,
            (true, _) => Reached::Forwarded,
            (false, 1..) => Reached::Relayed,
            (false, 0) if !far => Reached::Local,
            (false, 0) if asks_relay => Reached::Checking,
            (false, 0) => Reached::Unreachable,
        };
        // If the router changes ports, each peer sees this node at a different one. Routers leave IPv6 ports as they are.
        let observed = self.facts.observed.iter();
        let over_udp = observed.filter(|address| !is_v6(address) && !is_tcp(address));
        let ports: BTreeSet<_> = over_udp.filter_map(port).map(|port| port.to_string()).collect();
        let (ipfs, cut_off) = (self.describe_meeting(), self.bridges.count_cut_off(self.clock.now()));
        let awaits_reservation =
            self.needs_public_relays() && matches!(ipfs, Some(IpfsState::Searching | IpfsState::NoPlace));
        Reachability {
            state,
            changes_ports: ports.len() > 1,
            direct: direct.len(),
            relayed: peers(true).difference(&direct).count(),
            is_tested: self.was_reached,
            advice: match state {
                // Its user has chosen IPFS instead of a port.
                Reached::Relayed if self.needs_public_relays() && cut_off == 0 => None,
                Reached::Relayed if self.facts.hides_home() => None,
                Reached::Unreachable | Reached::Local if self.facts.hides_home() => Some(Advice::FindReachableFriend),
                Reached::Relayed | Reached::Unreachable | Reached::Local if self.plan.vpn.is_some() => {
                    Some(Advice::LeaveVpn)
                }
                Reached::Relayed | Reached::Unreachable => self.advise(),
                Reached::Local => self.advise_first_node(),
                Reached::Public | Reached::Forwarded if !self.was_reached || !far => self.advise_untested(on_host),
                _ => None,
            },
            router_v4: self.report.v4.describe(),
            router_v6: self.report.v6.describe(),
            shortage: self.find_shortage(!relays.is_empty()),
            ipfs,
            cut_off,
            awaits_address: self.awaits_router() || awaits_reservation,
            has_callers,
            obstacle: self.plan.obstacle.clone(),
            vpn: self.plan.vpn.clone(),
            addresses: self.plan.ranked.clone(),
            relays,
        }
    }

    fn awaits_router(&self) -> bool {
        self.report.v4 == RouterAnswer::Awaited
            || self.report.v6 == RouterAnswer::Awaited && self.list_public().is_empty()
    }

    fn find_shortage(&self, has_reservation: bool) -> Option<Shortage> {
        if self.max_reservations > 0 && self.relay_clients.count() >= self.max_reservations {
            return Some(Shortage::OwnPlacesTaken(self.max_reservations));
        }
        let full = self.reservations.count_full();
        (full > 0 && !has_reservation && !self.is_public_over_v4()).then_some(Shortage::RelaysFull(full))
    }

    fn describe_meeting(&self) -> Option<IpfsState> {
        let meeting = self.meeting.as_ref()?;
        Some(match (self.list_public_relays().len(), meeting.is_answered) {
            (relays @ 1.., _) => IpfsState::Relayed(relays),
            (0, None) => IpfsState::Searching,
            (0, Some(false)) => IpfsState::Unanswered,
            (0, Some(true)) if self.needs_public_relays() => IpfsState::NoPlace,
            (0, Some(true)) if meeting.is_findable() => IpfsState::Findable,
            (0, Some(true)) => IpfsState::Announcing,
        })
    }

    /// Advises the user of a node with a public address that nobody uses.
    fn advise_untested(&self, on_host: bool) -> Option<Advice> {
        match self.find_home() {
            Some(home) if !on_host => {
                Some(Advice::CheckForwarding(home, list_ports(&self.facts.listening, Some(home))))
            }
            _ => Some(Advice::CheckFirewall(list_ports(&self.facts.listening, Some(self.find_public()?)))),
        }
    }

    /// Advises the user how to make this node dialable.
    fn advise(&self) -> Option<Advice> {
        if matches!(self.report.v4, RouterAnswer::Unseen(_)) {
            return Some(Advice::AnnounceUnseen);
        }
        let home = self.find_home();
        // Without a private address, there is no port to forward. Only a firewall can block IPv6.
        let firewalled = self.find_firewalled().or(self.find_public().filter(|_| home.is_none()));
        let host = firewalled.or(home)?;
        let ports = list_ports(&self.facts.listening, Some(host));
        Some(match firewalled {
            Some(_) => Advice::OpenFirewall(ports),
            None if self.report.lacks_public_address() => Advice::GetPublicAddress(ports),
            None => Advice::ForwardPorts(host, ports),
        })
    }

    /// Advises the user of the first node how to let others in.
    fn advise_first_node(&self) -> Option<Advice> {
        if self.report.lacks_public_address() || self.find_firewalled().is_some() {
            return self.advise();
        }
        let Some(IpAddr::V4(home)) = self.find_home() else { return self.advise() };
        let tcp = list_ports(&self.facts.listening, Some(home.into())).into_iter().find(|port| port.is_tcp)?;
        Some(Advice::ForwardAndAnnounce(home, tcp.inside.port()))
    }

    fn find_public(&self) -> Option<IpAddr> {
        self.facts.list_public_listeners().iter().filter_map(ip).min()
    }

    /// Finds a public address of this host that a firewall keeps others from dialling.
    fn find_firewalled(&self) -> Option<IpAddr> {
        self.plan.firewall_probes.first().filter(|_| self.firewall.is_closed()).and_then(ip)
    }

    /// Finds the address to which the router should forward ports.
    fn find_home(&self) -> Option<IpAddr> {
        self.facts.find_forwarding_target()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::Report;
    use super::super::observed::tests::connect;
    use super::super::tests::listen_on;
    use neblo_behaviour::Clock;

    use super::*;
    use crate::reachability::Port;

    /// TCP 1 and UDP 2 of a host.
    fn list_both(host: &str) -> Vec<Port> {
        let host: IpAddr = host.parse().unwrap();
        [(1, true), (2, false)].map(|(port, is_tcp)| Port { inside: (host, port).into(), is_tcp }).into()
    }

    #[test]
    fn nobody_is_told_to_forward_a_port_in_a_router_without_a_public_address() {
        let listening = ["/ip4/192.168.1.7/tcp/1", "/ip4/192.168.1.7/udp/2/quic-v1"];
        let mut reach = listen_on(&listening);
        let (home, ports) = (Ipv4Addr::new(192, 168, 1, 7), list_both("192.168.1.7"));
        assert_eq!(reach.advise(), Some(Advice::ForwardPorts(home.into(), ports.clone())));
        reach.report = Report::private();
        assert_eq!(reach.advise(), Some(Advice::GetPublicAddress(ports.clone())));
        reach.report = Report::default();
        assert_eq!(reach.advise_first_node(), Some(Advice::ForwardAndAnnounce(home, 1)));
    }

    #[test]
    fn the_user_of_a_firewalled_host_learns_which_ports_to_open() {
        let listening = ["/ip4/172.17.0.1/tcp/1", "/ip4/203.0.113.7/tcp/1", "/ip4/203.0.113.7/udp/2/quic-v1"];
        let mut reach = listen_on(&listening);
        (0..2).for_each(|_| reach.firewall.record_test(false, Clock::system().now()));
        for advice in [reach.advise(), reach.advise_first_node()] {
            assert_eq!(advice, Some(Advice::OpenFirewall(list_both("203.0.113.7"))));
        }
    }

    #[test]
    fn the_user_of_a_host_with_ipv6_alone_learns_which_ports_to_open() {
        let listening = ["/ip6/::1/tcp/1", "/ip6/2001:db8::7/tcp/1", "/ip6/2001:db8::7/udp/2/quic-v1"];
        let reach = listen_on(&listening);
        assert_eq!(reach.advise(), Some(Advice::OpenFirewall(list_both("2001:db8::7"))));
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
        let mut reach = listen_on(&[&address.to_string()]);
        reach.public_addresses.insert(address);
        connect(&mut reach, 1, "/ip4/203.0.113.7/tcp/1");
        let before = reach.describe();
        assert!(!before.is_tested && matches!(before.advice, Some(Advice::CheckFirewall(ports)) if ports.len() == 1));
        reach.was_reached = true;
        assert_eq!((reach.describe().is_tested, reach.describe().advice), (true, None));
        reach.connections.clear();
        assert!(reach.describe().advice.is_some(), "a firewall may have come since");
    }
}

//! Keeps the ports of one IP version forwarded. Leases end, routers restart, and laptops move.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::pin::pin;
use std::time::Duration;

use futures::future::{join_all, maybe_done};
use libp2p::{Multiaddr, multiaddr::Protocol};
use neblo_behaviour::Clock;
use neblo_behaviour::internal::address::{ip, is_link_local, is_tcp, port};
use neblo_behaviour::internal::address_policy::{Mapping, choose_spare_port, is_public_endpoint};
use tokio::sync::watch;

use super::schedule::Schedule;
use super::{
    Answers, Failure, Lease, MappingRequest, PATIENT_TRIES, Port, Refusal, RouterAnswer, TRIES, nat_pmp, pcp, upnp,
};
use crate::network_monitor::find_source;

/// The address at which UPnP clients search for routers.
const ROUTERS: Ipv4Addr = Ipv4Addr::new(239, 255, 255, 250);
const SSDP_PORT: u16 = 1900;
/// Pause after each request. Addresses change in bursts.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);

/// A protocol, and the router that may speak it.
#[derive(Clone, Debug)]
enum Way {
    Pcp(SocketAddr),
    NatPmp(IpAddr),
    Upnp(Box<upnp::Service>),
}

impl Way {
    fn name(&self) -> &'static str {
        match self {
            Self::Pcp(_) => "PCP",
            Self::NatPmp(_) => "NAT-PMP",
            Self::Upnp(_) => "UPnP",
        }
    }

    /// Asks for a port. `outside` is the number that the node would like.
    async fn forward(
        &self,
        clock: &Clock,
        port: Port,
        outside: u16,
        secret: &[u8; 32],
        tries: u8,
    ) -> Result<Lease, Failure> {
        match self {
            Self::Pcp(router) => pcp::forward(clock, *router, port, outside, secret, tries).await,
            Self::NatPmp(router) => nat_pmp::forward(*router, port, outside, tries).await,
            Self::Upnp(router) => upnp::forward(clock, router, port, outside, secret).await,
        }
    }

    /// Asks for the spare port if the router has chosen one that friends cannot guess. With UPnP, the node itself chooses.
    async fn prefer_spare_port(&self, clock: &Clock, lease: Lease, secret: &[u8; 32]) -> Result<Lease, Failure> {
        let wanted = lease.port.inside.port();
        let spare = choose_spare_port(wanted).filter(|spare| ![wanted, *spare].contains(&lease.outside.port()));
        let Some(spare) = spare.filter(|_| !matches!(self, Self::Upnp(_))) else { return Ok(lease) };
        self.close(clock, lease, secret).await;
        self.forward(clock, lease.port, spare, secret, PATIENT_TRIES).await
    }

    /// Asks whether a lease still holds at its address.
    async fn confirm(&self, clock: &Clock, lease: Lease, secret: &[u8; 32]) -> bool {
        match self {
            Self::Upnp(router) => upnp::confirm(clock, router, lease).await,
            _ => {
                let renewed = self.forward(clock, lease.port, lease.outside.port(), secret, TRIES).await;
                renewed.is_ok_and(|renewed| renewed.outside == lease.outside)
            }
        }
    }

    async fn close(&self, clock: &Clock, lease: Lease, secret: &[u8; 32]) {
        match self {
            Self::Pcp(router) => pcp::close(clock, *router, lease.port, secret).await,
            Self::NatPmp(router) => nat_pmp::close(*router, lease.port).await,
            Self::Upnp(router) => upnp::close(clock, router, lease).await,
        }
    }
}

/// The forwarded ports of one IP version.
#[derive(Debug)]
pub(super) struct Forwarder {
    is_v6: bool,
    secret: [u8; 32],
    clock: Clock,
    /// Ports that the router may still forward. The node closes them when it stops or moves.
    held: Vec<(Way, Lease)>,
}

impl Forwarder {
    pub(super) fn new(is_v6: bool, secret: [u8; 32], clock: Clock) -> Self {
        Self { is_v6, secret, clock, held: Vec::new() }
    }

    /// Asks for the ports whenever that is due. Returns when nobody wants any.
    pub(super) async fn keep_forwarded(
        &mut self,
        mut requests: watch::Receiver<MappingRequest>,
        answers: &watch::Sender<Answers>,
    ) {
        let version = usize::from(self.is_v6);
        let mut asked = (None, Vec::new());
        let mut asked_round = 0;
        // The request for which the router has named an address that nobody has seen. Asking again would only open the port again.
        let mut unseen_for: Option<MappingRequest> = None;
        let mut schedule = Schedule::new(self.clock.now());
        loop {
            let request = requests.borrow_and_update().clone();
            let mapping = request.mappings[version];
            let ports = list_ports(&request.listening, mapping.map(|mapping| mapping.host));
            let tell = |answer| {
                let latest = (mapping, answer);
                answers
                    .send_if_modified(|answers| std::mem::replace(&mut answers[version], latest) != answers[version]);
            };
            if asked.0 != mapping || asked.1 != ports {
                tell(if ports.is_empty() { RouterAnswer::NotAsked } else { RouterAnswer::Awaited });
                if request.is_bound && !asked.0.is_some_and(is_routed) {
                    self.held.clear();
                }
                // A router refuses a port that it still forwards to another address.
                self.close_all_but(&ports).await;
                asked = (mapping, ports.clone());
                unseen_for = None;
                schedule = Schedule::new(self.clock.now());
            }
            if asked_round != request.round {
                asked_round = request.round;
                schedule.hurry(self.clock.now());
            }
            if unseen_for
                .take_if(|old| (&old.allowed_hosts, old.round) != (&request.allowed_hosts, request.round))
                .is_some()
            {
                schedule.hurry(self.clock.now());
            }
            if let Some(answer) = self.close_if_unseen(&request).await {
                tell(answer);
                unseen_for = Some(request.clone());
            }
            let Some(mapping) = mapping.filter(|_| !ports.is_empty() && unseen_for.is_none()) else {
                let Ok(()) = requests.changed().await else { return };
                continue;
            };
            if self.clock.now() >= schedule.next_look {
                let answer = if request.is_bound && !is_routed(mapping) {
                    Some(RouterAnswer::Silent)
                } else {
                    self.refresh(mapping, &ports, schedule.has_fresh_leases(self.clock.now()), request.is_cut_off).await
                };
                schedule.record(answer.as_ref(), ports.len(), request.is_cut_off, self.clock.now());
                if let Some(answer) = self.close_if_unseen(&request).await {
                    tell(answer);
                    unseen_for = Some(request.clone());
                } else {
                    answer.into_iter().for_each(tell);
                }
                self.clock.sleep(SHORTEST_PAUSE).await;
            }
            if let Ok(Err(_closed)) = self.clock.timeout_at(schedule.next_look, requests.changed()).await {
                return;
            }
        }
    }

    /// Closes all ports if the router forwards them at an address that is not allowed. PCP names its address only with a lease.
    async fn close_if_unseen(&mut self, request: &MappingRequest) -> Option<RouterAnswer> {
        let allowed = request.allowed_hosts.as_ref().filter(|_| !self.is_v6)?;
        let is_unseen = |outside: IpAddr| is_public_endpoint(&outside.into()) && !allowed.contains(&outside);
        let (way, _) = self.held.iter().find(|(_, lease)| is_unseen(lease.outside.ip()))?;
        let answer = RouterAnswer::Unseen(way.name());
        self.close().await;
        Some(answer)
    }

    /// Confirms the leases, or asks for new ones. Returns `None` if the last answer still holds.
    async fn refresh(
        &mut self,
        mapping: Mapping,
        ports: &[Port],
        has_fresh_leases: bool,
        is_cut_off: bool,
    ) -> Option<RouterAnswer> {
        let mut is_confirmed = has_fresh_leases;
        for (way, lease) in &self.held {
            is_confirmed = is_confirmed && way.confirm(&self.clock, *lease, &self.secret).await;
        }
        if is_confirmed {
            return None;
        }
        let answer = self.ask(mapping, ports).await;
        // A router that still carries connections is only busy.
        let is_busy = answer == RouterAnswer::Silent && has_fresh_leases && !is_cut_off;
        (!is_busy).then_some(answer)
    }

    /// Tries all protocols, until the router forwards ports in one.
    async fn ask(&mut self, mapping: Mapping, ports: &[Port]) -> RouterAnswer {
        let ways = list_ways(mapping);
        if !mapping.may_search {
            return self.ask_in_turn(ways, ports).await;
        }
        // The search for UPnP takes seconds if nobody answers, so it runs meanwhile.
        let search = upnp::search(self.clock.clone(), mapping.host, (ROUTERS, SSDP_PORT).into(), Some(mapping.gateway));
        let mut search = pin!(maybe_done(search));
        let first = {
            let mut asking = pin!(self.ask_in_turn(ways, ports));
            tokio::select! {
                answer = &mut asking => answer,
                () = &mut search => asking.await,
            }
        };
        if !first.list_leases().is_empty() {
            return first;
        }
        search.as_mut().await;
        let found = search.take_output().flatten().map(|router| Way::Upnp(Box::new(router)));
        let second = self.ask_in_turn(found.into_iter().collect(), ports).await;
        if second.rank() >= first.rank() { second } else { first }
    }

    async fn ask_in_turn(&mut self, ways: Vec<Way>, ports: &[Port]) -> RouterAnswer {
        let mut first = RouterAnswer::Silent;
        for way in ways {
            let answer = self.ask_over(way, ports).await;
            if !answer.list_leases().is_empty() {
                return answer;
            }
            if answer.rank() > first.rank() {
                first = answer;
            }
        }
        first
    }

    async fn ask_over(&mut self, way: Way, ports: &[Port]) -> RouterAnswer {
        let (mut leases, mut refusal) = (Vec::new(), None);
        for port in ports {
            // Codes contain the outside port, so it should stay.
            let before = self.held.iter().find(|(_, lease)| lease.port == *port);
            let outside = before.map_or(port.inside, |(_, lease)| lease.outside).port();
            let tries = if leases.is_empty() { TRIES } else { PATIENT_TRIES };
            let forwarded = match way.forward(&self.clock, *port, outside, &self.secret, tries).await {
                Ok(lease) if before.is_none() => way.prefer_spare_port(&self.clock, lease, &self.secret).await,
                forwarded => forwarded,
            };
            match forwarded {
                Ok(lease) => {
                    self.held.retain(|(_, old)| old.port != *port);
                    self.held.push((way.clone(), lease));
                    leases.push(lease);
                }
                Err(Failure::Silent) if leases.is_empty() && refusal.is_none() => return RouterAnswer::Silent,
                Err(Failure::Silent) => refusal = refusal.or(Some(Refusal::NoAnswer)),
                Err(Failure::Refused(why)) => refusal = refusal.or(Some(why)),
            }
        }
        RouterAnswer::Given(way.name(), leases, refusal)
    }

    pub(super) async fn close(&mut self) {
        self.close_all_but(&[]).await;
    }

    async fn close_all_but(&mut self, ports: &[Port]) {
        let old: Vec<_> = self.held.extract_if(.., |(_, lease)| !ports.contains(&lease.port)).collect();
        let mut closing = Vec::new();
        for (way, lease) in &old {
            closing.push(way.close(&self.clock, *lease, &self.secret));
        }
        join_all(closing).await;
    }
}

/// Whether packets to the router still take the mapping's interface. Not every protocol's socket can be tied to it.
fn is_routed(mapping: Mapping) -> bool {
    // A link-local address is used together with its interface.
    mapping.gateway.is_ipv6() && is_link_local(mapping.gateway) || find_source(mapping.gateway) == Some(mapping.host)
}

/// Lists the ports on which this node listens at an address.
pub(crate) fn list_ports(listening: &[Multiaddr], host: Option<IpAddr>) -> Vec<Port> {
    let read = |own: &Multiaddr| match (ip(own).filter(|ip| Some(*ip) == host)?, port(own)?) {
        (host, Protocol::Tcp(port) | Protocol::Udp(port)) => {
            Some(Port { inside: SocketAddr::new(host, port), is_tcp: is_tcp(own) })
        }
        _ => None,
    };
    let mut ports: Vec<_> = listening.iter().filter_map(read).collect();
    ports.sort_by_key(|port| (!port.is_tcp, port.inside));
    ports
}

/// Lists the ways to ask without a search.
fn list_ways(mapping: Mapping) -> Vec<Way> {
    let router = SocketAddr::new(mapping.gateway, pcp::ROUTER_PORT);
    match (mapping.host, mapping.gateway) {
        (IpAddr::V4(_), gateway) => vec![Way::Pcp(router), Way::NatPmp(gateway)],
        // Some routers listen only at a global address. They have the address 0 of their network (RFC 4291, 2.6.1), and many have 1.
        (IpAddr::V6(own), IpAddr::V6(gateway)) if gateway.is_unicast_link_local() => {
            let router = SocketAddrV6::new(gateway, pcp::ROUTER_PORT, 0, mapping.interface).into();
            let network = own.to_bits() & (u128::MAX << 64);
            let guess = |last| (Ipv6Addr::from_bits(network | last), pcp::ROUTER_PORT).into();
            [router, guess(0), guess(1)].map(Way::Pcp).into()
        }
        (IpAddr::V6(_), _) => vec![Way::Pcp(router)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_router_that_has_restarted_is_asked_again_within_fifteen_seconds() {
        let router = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let way = Way::Pcp(router.local_addr().unwrap());
        let ports = [Port { inside: "127.0.0.1:4001".parse().unwrap(), is_tcp: true }];
        let mut forwarder = Forwarder::new(false, [7; 32], Clock::system());
        // It grants the hour that the node asks for, and has another address after its restart.
        for outside in [[203, 0, 113, 7], [203, 0, 113, 8]] {
            let granting = async {
                loop {
                    let mut message = [0; 60];
                    let (_, from) = router.recv_from(&mut message).await.unwrap();
                    message[1] |= 0x80;
                    message[56..].copy_from_slice(&outside);
                    router.send_to(&message, from).await.unwrap();
                }
            };
            let answer = tokio::select! {
                answer = forwarder.ask_over(way.clone(), &ports) => answer,
                never = granting => never,
            };
            let lease = answer.list_leases()[0];
            assert_eq!((lease.outside, lease.lasts), ((outside, 4001).into(), Some(Duration::from_secs(3_600))));
            let now = Clock::system().now();
            let mut schedule = Schedule::new(now);
            schedule.record(Some(&answer), ports.len(), false, now);
            assert_eq!(schedule.next_look, now + Duration::from_secs(15));
        }
    }

    #[test]
    fn the_router_hears_of_one_address_alone() {
        let listening = ["/ip4/172.17.0.1/tcp/1", "/ip4/192.168.1.7/udp/2/quic-v1", "/ip4/192.168.1.7/tcp/1"];
        let listening = listening.map(|address| address.parse().unwrap());
        let ports = list_ports(&listening, Some([192, 168, 1, 7].into()));
        let expected = [("192.168.1.7:1", true), ("192.168.1.7:2", false)];
        assert_eq!(ports, expected.map(|(inside, is_tcp)| Port { inside: inside.parse().unwrap(), is_tcp }));
        assert!(list_ports(&listening, None).is_empty());
    }
}

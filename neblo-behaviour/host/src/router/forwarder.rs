//! Keeps the ports of one IP version forwarded. Leases end, routers restart, and laptops move.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::pin::pin;
use std::time::Duration;

use futures::future::{join_all, maybe_done};
use libp2p::{Multiaddr, multiaddr::Protocol};
use neblo_behaviour::Clock;
use neblo_behaviour::protocol::backoff::Backoff;
use neblo_behaviour::swarm::address::{ip, is_link_local, is_public, is_public_ip, is_tcp, is_v6, port};
use route_manager::RouteManager;
use tokio::sync::watch;

use super::{
    Failure, Lease, MappingRequest, PATIENT_TRIES, Port, Refusal, Report, RouterAnswer, TRIES, nat_pmp, pcp, upnp,
};
use crate::name_lookup::find_source;

/// The address at which UPnP clients search for routers.
const ROUTERS: Ipv4Addr = Ipv4Addr::new(239, 255, 255, 250);
const SSDP_PORT: u16 = 1900;
/// Addresses for documentation. They select the route to the internet, and nothing is sent to them.
const FAR_V4: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const FAR_V6: Ipv6Addr = Ipv6Addr::new(0x3fff, 0, 0, 0, 0, 0, 0, 1);
/// Interval between checks of this machine's address.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Pause after each request. Addresses change in bursts.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
/// Pauses while the router forwards too few ports. The first ones are shorter, because it may be starting.
const RETRY: Backoff = Backoff { first: Duration::from_secs(20), longest: Duration::from_secs(300) };
/// Longest time until a lease is renewed. A router that restarts forgets all of them, and the node does not hear its announcement.
const RENEWED_WITHIN: Duration = Duration::from_secs(300);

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
        mut mapping_requests: watch::Receiver<MappingRequest>,
        report: &watch::Sender<Report>,
    ) {
        if mapping_requests.wait_for(|wanted| !wanted.listening.is_empty()).await.is_err() {
            return;
        }
        let (mut asked, mut asked_round, mut due, mut failures) = (None, 0, self.clock.now(), 0);
        loop {
            let MappingRequest { listening, round } = mapping_requests.borrow_and_update().clone();
            let host = self.find_host(&listening);
            let ports = list_ports(&listening, host);
            let has_moved = asked.as_ref() != Some(&ports);
            if has_moved {
                self.tell(report, host, if ports.is_empty() { RouterAnswer::NotAsked } else { RouterAnswer::Awaited });
                // A router refuses a port that it still forwards to another address.
                self.close_all_but(&ports).await;
            }
            if has_moved || asked_round != round {
                (asked, asked_round, due, failures) = (Some(ports.clone()), round, self.clock.now(), 0);
            }
            if let Some(host) = host.filter(|_| !ports.is_empty() && self.clock.now() >= due) {
                let answer = self.ask(host, &ports).await;
                let is_complete = answer.list_leases().len() == ports.len();
                due = self.clock.now() + choose_pause(&answer, (!is_complete).then(|| RETRY.after(failures)));
                failures = if is_complete { 0 } else { failures.saturating_add(1) };
                self.tell(report, Some(host), answer);
                self.clock.sleep(SHORTEST_PAUSE).await;
            }
            if let Ok(Err(_closed)) = self.clock.timeout(CHECK_EVERY, mapping_requests.changed()).await {
                return;
            }
        }
    }

    fn tell(&self, report: &watch::Sender<Report>, host: Option<IpAddr>, answer: RouterAnswer) {
        report.send_modify(|report| match host {
            _ if self.is_v6 => report.v6 = answer,
            Some(IpAddr::V4(home)) => (report.home, report.v4) = (Some(home), answer),
            _ => (report.home, report.v4) = (None, answer),
        });
    }

    /// Returns this machine's address behind the router. The router gets no request for those of containers.
    fn find_host(&self, listening: &[Multiaddr]) -> Option<IpAddr> {
        if !self.is_v6 {
            return find_source(ROUTERS.into()).filter(|own| matches!(own, IpAddr::V4(own) if own.is_private()));
        }
        let is_server = listening.iter().any(|own| is_public(own) && !is_v6(own));
        find_source(FAR_V6.into()).filter(|own| is_public_ip(*own) && !is_server)
    }

    /// Tries all protocols, until the router forwards ports in one.
    async fn ask(&mut self, host: IpAddr, ports: &[Port]) -> RouterAnswer {
        let gateway = find_gateway(host).await;
        let (ways, gateway) = (list_ways(host, gateway), gateway.map(|gateway| gateway.ip()));
        // The search for UPnP takes seconds if nobody answers, so it runs meanwhile.
        let mut search = pin!(maybe_done(upnp::search(self.clock.clone(), host, (ROUTERS, SSDP_PORT).into(), gateway)));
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
            match way.forward(&self.clock, *port, outside, &self.secret, tries).await {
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

/// Returns the time until the node asks again. It wants to `retry` if a port is missing.
fn choose_pause(answer: &RouterAnswer, retry: Option<Duration>) -> Duration {
    let renewals = answer.list_leases().iter().filter_map(|lease| lease.lasts).map(|lasts| lasts / 2);
    renewals.chain(retry).fold(RENEWED_WITHIN, Duration::min)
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

/// Returns the router through which this machine reaches the internet.
async fn find_gateway(host: IpAddr) -> Option<SocketAddr> {
    let far: IpAddr = if host.is_ipv4() { FAR_V4.into() } else { FAR_V6.into() };
    let route = tokio::task::spawn_blocking(move || RouteManager::new()?.find_route(&far)).await;
    let route = route.ok()?.ok()??;
    Some(match route.gateway().filter(|gateway| !gateway.is_unspecified())? {
        IpAddr::V6(gateway) if gateway.is_unicast_link_local() => {
            SocketAddrV6::new(gateway, pcp::ROUTER_PORT, 0, route.if_index().unwrap_or_default()).into()
        }
        gateway => (gateway, pcp::ROUTER_PORT).into(),
    })
}

/// Lists the ways to ask without a search.
fn list_ways(host: IpAddr, gateway: Option<SocketAddr>) -> Vec<Way> {
    match (host, gateway) {
        (_, None) => Vec::new(),
        (IpAddr::V4(_), Some(router)) => vec![Way::Pcp(router), Way::NatPmp(router.ip())],
        // Some routers listen only at a global address. They have the address 0 of their network (RFC 4291, 2.6.1), and many have 1.
        (IpAddr::V6(own), Some(router)) if is_link_local(router.ip()) => {
            let network = own.to_bits() & (u128::MAX << 64);
            let guess = |last| (Ipv6Addr::from_bits(network | last), pcp::ROUTER_PORT).into();
            [router, guess(0), guess(1)].map(Way::Pcp).into()
        }
        (IpAddr::V6(_), Some(router)) => vec![Way::Pcp(router)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_router_that_has_restarted_is_asked_again_within_five_minutes() {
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
            assert_eq!(choose_pause(&answer, None), Duration::from_secs(300));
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

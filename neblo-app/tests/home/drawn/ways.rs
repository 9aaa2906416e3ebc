//! Finds out with plain sockets who can connect to whom. The probes use ports of their own, so no node notices them.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use super::draw::{Extra, Home};
use super::requests::request_port;
use super::world::World;
use crate::harness::choose_deadline;
use crate::miniupnpd::Protocol;
use crate::nodes::do_at_once;
use crate::person::Person;

/// The kernel answers a probe itself, so load hardly delays it. After an outage, routers need a second to find each other.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);
const RETRY_EVERY: Duration = Duration::from_millis(500);

/// The founder's ports for probes before and after the night. They differ, because a router may keep the first mapping.
pub(super) const EVENING_PORT: u16 = 5100;
pub(super) const MORNING_PORT: u16 = 5200;
/// It stands in for the node's port 443, and passes the same filters.
const WEB_PORT: u16 = 80;
/// All of these ports, as `nft` writes them.
pub(super) const PROBE_PORTS: &str = "80, 5100-5299";

/// The knowledge that a friend needs to connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Address {
    Ip(IpAddr),
    Name,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Way {
    from: usize,
    to: usize,
    address: Address,
}

/// The connections that have worked.
#[derive(Debug)]
pub(super) struct Ways(BTreeSet<Way>);

impl Ways {
    /// Listens on each host, asks its router for the port, and connects from all other hosts.
    pub(super) fn probe(world: &World, first_port: u16) -> Self {
        let everybody = 0..world.circle.people.len();
        // Housemates share a router, so each member has another port.
        let choose_port = |member: usize| first_port + member as u16;
        let mut listeners = Vec::new();
        let mut candidates = Vec::new();
        for to in everybody.clone() {
            let port = choose_port(to);
            listeners.extend([port, WEB_PORT].map(|port| listen(&world.circle.people[to], port)));
            open_port(world, to, port);
            for from in everybody.clone().filter(|from| *from != to) {
                let addresses = list_addresses(world, from, to);
                candidates.extend(addresses.into_iter().map(|address| Way { from, to, address }));
            }
        }
        let check = |way: &Way| try_way(world, way, choose_port(way.to)).then_some(*way);
        let results = do_at_once(candidates.len(), &candidates, check);
        Self(results.into_iter().flatten().collect())
    }

    /// Returns those ways that have had the same address before.
    pub(super) fn select_known(&self, before: &Self) -> Self {
        Self(self.0.intersection(&before.0).copied().collect())
    }

    /// Leaves out the ways to these addresses.
    pub(super) fn exclude(mut self, addresses: &[IpAddr]) -> Self {
        self.0.retain(|way| !addresses.iter().any(|address| way.address == Address::Ip(*address)));
        self
    }

    pub(super) fn has_way(&self, from: usize, to: usize) -> bool {
        from == to || self.0.iter().any(|way| way.from == from && way.to == to)
    }

    /// Finds the first of so many people whom all others reach.
    pub(super) fn find_way_in(&self, people: usize) -> Option<usize> {
        (0..people).find(|to| (0..people).all(|from| self.has_way(from, *to)))
    }
}

/// Forwards the ports of the probes as the founder forwards those of her node.
pub(super) fn forward_probes(world: &World) {
    let founder = &world.draw.members[0];
    let host = &world.circle.people[0].host;
    if matches!(founder.home, Home::DynDns(_)) {
        host.forward_port("tcp", EVENING_PORT, EVENING_PORT);
        host.forward_port("tcp", MORNING_PORT, MORNING_PORT);
    }
    if founder.has(Extra::Port443) {
        host.forward_port("tcp", WEB_PORT, WEB_PORT);
    }
}

/// Listens over both versions of IP.
fn listen(person: &Person, port: u16) -> TcpListener {
    person.host.inside(move || TcpListener::bind((Ipv6Addr::UNSPECIFIED, port))).expect("a free port")
}

fn open_port(world: &World, number: usize, port: u16) {
    let owner = world.draw.find_router_owner(number);
    let host = &world.circle.people[number].host;
    let Some(router) = world.equipment[owner].router.as_ref().filter(|_| world.equipment[number].vpn.is_none()) else {
        return;
    };
    if world.draw.members[owner].home != Home::DsLite {
        request_port(host, router, (host.address, port).into());
    }
    if let Some(address) = host.ipv6.filter(|_| router.protocol == Protocol::Pcp) {
        request_port(host, router, (address, port).into());
    }
}

/// Lists the addresses of one member that another may try. A way beside a VPN does not count.
fn list_addresses(world: &World, from: usize, to: usize) -> Vec<Address> {
    let draw = world.draw;
    let host = &world.circle.people[to].host;
    let mut addresses = Vec::from_iter(world.equipment[to].mesh_address.map(Address::Ip));
    let owner = draw.find_router_owner(to);
    if draw.find_router_owner(from) == owner {
        addresses.push(Address::Ip(host.address));
    }
    if matches!(draw.members[to].home, Home::DynDns(_)) {
        addresses.push(Address::Name);
    } else if world.equipment[to].vpn.is_none() {
        addresses.push(Address::Ip(world.circle.people[owner].host.public));
        if let Some(address) = host.ipv6.filter(|_| world.equipment[from].vpn.is_none()) {
            addresses.push(Address::Ip(address.into()));
        }
    }
    addresses
}

fn try_way(world: &World, way: &Way, port: u16) -> bool {
    let person = &world.circle.people[way.from];
    let mut targets = Vec::new();
    match way.address {
        Address::Ip(address) => targets.push(SocketAddr::new(address, port)),
        Address::Name => {
            for address in look_up(person, world.name()) {
                targets.extend([port, WEB_PORT].map(|port| SocketAddr::new(address, port)));
            }
        }
    }
    if world.equipment[way.from].vpn.is_some() {
        targets.retain(SocketAddr::is_ipv4);
    }
    let results = do_at_once(targets.len(), &targets, |target| connect(person, *target));
    results.contains(&true)
}

/// Looks a name up with the C library, as most programs do.
fn look_up(person: &Person, name: &str) -> BTreeSet<IpAddr> {
    let deadline = choose_deadline(Instant::now() + Duration::from_secs(10));
    let found = person.run_program("getent", &["ahosts", name], deadline).stdout;
    found.split_whitespace().filter_map(|word| word.parse().ok()).collect()
}

fn connect(person: &Person, target: SocketAddr) -> bool {
    let dial = move || {
        let deadline = Instant::now() + CONNECT_WITHIN;
        while TcpStream::connect_timeout(&target, RETRY_EVERY).is_err() {
            if Instant::now() > deadline {
                return false;
            }
            thread::sleep(RETRY_EVERY);
        }
        true
    };
    // The new thread stays in the host's network, and lets other probes run meanwhile.
    let probe = person.host.inside(move || thread::spawn(dial));
    probe.join().expect("the probe does not panic")
}

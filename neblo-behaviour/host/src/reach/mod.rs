//! Makes this node reachable, at its own address or through relays.
//!
//! A dialable node relays frames for nodes behind home routers. Every other node keeps reservations at two such relays,
//! and advertises their addresses as its own (design D23).
//!
//! In this folder, a *relay* is a circuit relay of libp2p, not a relay of a path.
//!
//! | a node | in |
//! |---|---|
//! | records what its swarm reports | `events` |
//! | finds the addresses at which others dial it | `external`, `firewall` |
//! | reserves slots at relays if nobody can dial it | `reservations` |
//! | relays only for members, and fairly | `relay_clients` |
//! | meets its friends through IPFS if nobody can be dialled | `meeting`, `public_relays`, `bridges` |
//! | learns where others see it, to punch holes | `observed` |
//! | delays joining until others can reach it | `waiting` |
//! | states how others reach it | `describe` |
//!
//! It drives the libp2p behaviours in `behaviour`, and `router`.

mod bridges;
mod describe;
mod events;
mod external;
mod firewall;
mod meeting;
mod observed;
mod public_relays;
mod relay_clients;
mod reservations;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use libp2p::multiaddr::Protocol;
use libp2p::swarm::ConnectionId;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::swarm::address::{ip, is_public, is_tcp, is_v6};
use neblo_behaviour::{Clock, protocol::prefix::Prefix};
use rand::seq::IndexedRandom;
use tokio::sync::oneshot;

use self::bridges::Bridges;
use self::external::ExternalAddresses;
use self::firewall::Firewall;
use self::relay_clients::RelayClients;
use self::reservations::{Need, Over, Reservations};
use self::waiting::Callers;
use crate::address::can_listen;
use crate::router::{Report, Router};
use crate::swarm::AnySwarm;

pub(crate) use self::meeting::Meeting;

/// Reservations of a node that others cannot dial, as in go-libp2p.
const RELAYS: usize = 2;
/// IPv6 addresses that a node advertises, each for TCP and QUIC.
const MAX_V6: usize = 2;
/// Time for both sides to move their frames from a circuit to a new direct connection.
const CIRCUIT_KEPT: Duration = Duration::from_secs(15);
/// The same at a public relay, which allows a node only 16 circuits. Frames move within 5 s.
const LIMITED_KEPT: Duration = Duration::from_secs(6);
/// Time for which a crowded node keeps a peer's second connection. The peer needs it only to learn where others see it.
const SECOND_KEPT: Duration = Duration::from_secs(3);

#[derive(Debug)]
struct Connection {
    peer: PeerId,
    is_circuit: bool,
    /// Whether it is a circuit through a public relay.
    is_limited_relay: bool,
    /// Whether this node dialled the peer.
    is_outbound: bool,
    /// The peer's network, if it is on the internet, outside this machine and home network.
    network: Option<Prefix>,
    /// This node's address as the peer sees it.
    observed: Option<Multiaddr>,
    since: Instant,
}

/// Manages the addresses at which others reach this node: its own, and those at relays.
#[derive(Debug, Default)]
pub(crate) struct AddressManager {
    /// Whether this node relays for others while it is dialable.
    relays: bool,
    reservations: Reservations,
    meeting: Option<Meeting>,
    bridges: Bridges,
    /// Number of reservations at this node's relay.
    max_reservations: usize,
    relay_clients: RelayClients,
    /// Addresses of this host, the latest last.
    listening: Vec<Multiaddr>,
    external: ExternalAddresses,
    firewall: Firewall,
    /// Addresses that the user announces.
    announced_addresses: BTreeSet<Multiaddr>,
    /// Addresses at which others dial this node directly. It advertises them.
    public_addresses: BTreeSet<Multiaddr>,
    /// The same and those at relays, as connected peers know them.
    stated_addresses: BTreeSet<Multiaddr>,
    router: Option<Router>,
    /// The router's answers.
    pub(crate) report: Report,
    /// Whether this node has ever reached the internet.
    was_online: bool,
    /// Whether anybody from another network has ever reached this node directly.
    was_reached: bool,
    connections: BTreeMap<ConnectionId, Connection>,
    /// Since when this node asks relays where they see it.
    learns_since: Option<Instant>,
    callers: Callers,
    clock: Clock,
}

impl AddressManager {
    pub(crate) fn new(relays: bool, router: Option<Router>, meeting: Option<Meeting>, clock: Clock) -> Self {
        Self { relays, router, meeting, clock, ..Self::default() }
    }

    /// Asks the router and the DHT again, because this machine has been away.
    pub(crate) fn ask_again(&mut self) {
        self.router.iter().for_each(Router::ask_again);
        self.meeting.iter_mut().for_each(Meeting::search_soon);
    }

    /// Closes the forwarded ports, and then drops `reply`.
    pub(crate) fn close_ports(&mut self, reply: oneshot::Sender<()>) {
        if let Some(router) = &mut self.router {
            router.close(reply);
        }
    }

    /// Returns the reservations at members, and those at public relays.
    fn list_reservations(&mut self) -> impl Iterator<Item = &mut Reservations> {
        [&mut self.reservations].into_iter().chain(self.meeting.as_mut().map(|meeting| &mut meeting.reservations))
    }

    /// Advertises an address at which others reach this node, as configured by its user.
    pub(crate) fn announce(&mut self, swarm: &mut dyn AnySwarm, address: Multiaddr) {
        self.announced_addresses.insert(address.clone());
        self.external.add_given(address.clone());
        if self.public_addresses.insert(address.clone()) {
            swarm.add_external_address(address);
        }
    }

    /// Connects to some of `peers`. Answers once others can reach this node, or if it needs no relay for that.
    pub(crate) fn make_reachable(
        &mut self,
        swarm: &mut dyn AnySwarm,
        peers: Vec<Multiaddr>,
        reply: oneshot::Sender<()>,
    ) {
        let mut dialled = BTreeMap::<PeerId, Vec<Multiaddr>>::new();
        for mut address in peers {
            if let Some(Protocol::P2p(peer)) = address.pop() {
                dialled.entry(peer).or_default().push(address);
            }
        }
        self.callers.add(dialled.keys().copied().collect(), reply, self.clock.now());
        for (peer, addresses) in dialled {
            if !swarm.is_connected(&peer) {
                // A failure arrives as an event, if there is anything to dial.
                let _no_dial = swarm.dial(DialOpts::peer_id(peer).addresses(addresses).build());
            }
        }
    }

    fn is_public(&self) -> bool {
        !self.public_addresses.is_empty()
    }

    fn is_public_over_v4(&self) -> bool {
        !self.public_addresses.iter().all(is_v6)
    }

    /// Whether this host itself has the address. Otherwise it belongs to a router that forwards ports.
    fn is_on_host(&self, own: &Multiaddr) -> bool {
        self.listening.iter().any(|here| ip(here) == ip(own))
    }

    fn has_direct(&self, peer: &PeerId) -> bool {
        self.connections.values().any(|connection| connection.peer == *peer && !connection.is_circuit)
    }

    /// Turns this node's relay on or off, reserves slots at others, closes unused circuits, and answers callers.
    pub(crate) fn maintain(&mut self, swarm: &mut dyn AnySwarm) {
        let now = self.clock.now();
        self.read_router();
        if self.firewall.take_due_test(now) {
            self.test_firewall(swarm);
        }
        self.advertise(swarm);
        self.serve(swarm);
        let need = self.find_need();
        self.leave_dead_relays(swarm);
        self.reservations.maintain(swarm, need, now);
        self.meet(swarm, need.over, now);
        for stranger in self.relay_clients.take_strangers(now, |peer| swarm.behaviour().neblo.node().admits(peer)) {
            swarm.disconnect(stranger);
        }
        self.punch_holes(swarm, now);
        self.close_circuits(swarm, now);
        self.make_room(swarm, now);
        let has_reservation = !self.reservations.list_relays().is_empty() || !self.list_public_relays().is_empty();
        let awaits_relay = !self.reservations.is_empty() || self.needs_public_relays();
        self.callers.answer(need.relays == 0 || has_reservation, awaits_relay, now);
    }

    /// Tells the router's task where this node listens, and takes its latest answers.
    fn read_router(&mut self) {
        let Some(router) = &mut self.router else { return };
        router.set_listening(&self.listening);
        let Some(report) = router.take_report() else { return };
        let forwarded = report.list_forwarded();
        self.report.list_forwarded().difference(&forwarded).for_each(|lost| self.external.expire(lost));
        forwarded.into_iter().for_each(|address| self.external.add_forwarded(address));
        self.report = report;
    }

    /// Gives up relays that NEBLO has declared dead.
    ///
    /// Their connections may take seconds to close, because a dead relay does not read what this node has sent.
    fn leave_dead_relays(&mut self, swarm: &dyn AnySwarm) {
        let neblo = &swarm.behaviour().neblo;
        for relay in self.reservations.list_relays() {
            let mut direct = self.connections.iter().filter(|(_, it)| it.peer == relay && !it.is_circuit);
            if direct.all(|(id, _)| neblo.is_closing(*id)) {
                self.reservations.on_disconnected(&relay);
            }
        }
    }

    /// Asks another node to dial this host's public IPv4 addresses.
    fn test_firewall(&self, swarm: &mut dyn AnySwarm) {
        let addresses = self.listening.iter().filter(|own| is_public_tcp_v4(own));
        swarm.behaviour_mut().autonat.restart(addresses);
        // Relays are dialable, so they answer. The test needs a new connection to one.
        let mut relays = self.list_dialable();
        relays.retain(is_public_tcp_v4);
        if let Some(mut relay) = relays.choose(&mut rand::rng()).cloned()
            && let Some(Protocol::P2p(peer)) = relay.pop()
        {
            let dial = DialOpts::peer_id(peer).condition(PeerCondition::Always).addresses(vec![relay]);
            // If it fails, the next test may succeed.
            let _no_dial = swarm.dial(dial.build());
        }
    }

    /// Returns this host's addresses that count as dialable before anybody has tested them.
    ///
    /// A host with a public IPv4 address is not behind a home router. With IPv6 alone it may be, and the router may block
    /// incoming connections.
    fn list_presumed(&self) -> BTreeSet<Multiaddr> {
        let public = self.listening.iter().filter(|own| is_public(own) && !self.firewall.is_closed());
        let public: BTreeSet<_> = public.cloned().collect();
        if public.iter().all(is_v6) { BTreeSet::new() } else { public }
    }

    /// Advertises the addresses that work, and no others.
    fn advertise(&mut self, swarm: &mut dyn AnySwarm) {
        // Strangers could connect to this node only to lie to it.
        let dialled = self.connections.values().filter(|it| it.is_outbound && !it.is_circuit);
        let seen = dialled.filter_map(|it| match (it.network?, ip(it.observed.as_ref()?)?) {
            (network, IpAddr::V4(ip)) => Some((network, ip)),
            _ => None,
        });
        let seen: BTreeSet<_> = seen.collect();
        self.external.count_votes(seen.into_iter().map(|(_, ip)| ip));
        let working = self.leave_out_old_v6(&self.external.list() | &self.list_presumed());
        self.public_addresses.difference(&working).for_each(|address| swarm.remove_external_address(address));
        working.difference(&self.public_addresses).for_each(|address| swarm.add_external_address(address.clone()));
        self.public_addresses = working;
        let stated = swarm.external_addresses().cloned().collect();
        if self.stated_addresses != stated {
            self.stated_addresses = stated;
            // Home nodes must learn quickly where to reach a relay, and relays who has a reservation. By itself, identify repeats that rarely.
            let peers = swarm.list_connected();
            swarm.behaviour_mut().identify.inner.push(peers);
        }
    }

    /// Leaves out old IPv6 addresses. Many hosts get another one each day and keep the last ones for a week, but a node
    /// can advertise only eight.
    fn leave_out_old_v6(&self, mut addresses: BTreeSet<Multiaddr>) -> BTreeSet<Multiaddr> {
        let mut latest = Vec::new();
        for own in self.listening.iter().rev().filter(|own| is_v6(own)).map(ip) {
            if latest.len() < MAX_V6 && !latest.contains(&own) && addresses.iter().any(|address| ip(address) == own) {
                latest.push(own);
            }
        }
        addresses.retain(|address| {
            !is_v6(address) || latest.contains(&ip(address)) || self.announced_addresses.contains(address)
        });
        addresses
    }

    /// Relays for others, and tells them whether they are dialable, while others can dial this node.
    fn serve(&mut self, swarm: &mut dyn AnySwarm) {
        let behaviour = swarm.behaviour_mut();
        behaviour.dial_back.serves = self.is_public();
        behaviour.relay.turn(self.relays_for_others());
        self.max_reservations = behaviour.relay.max_reservations;
        let connected = self.connections.values().filter(|it| !it.is_circuit).map(|it| (it.peer, it.network));
        behaviour.relay.refuse(self.relay_clients.list_refused(self.max_reservations, connected));
    }

    /// Where friends meet through IPFS, any node may be a bridge.
    fn relays_for_others(&self) -> bool {
        self.relays && (self.is_public() || self.meeting.is_some())
    }

    /// Returns the relays that this node needs: two if nobody can dial it, and one if only hosts with IPv4 can, or only those
    /// with IPv6.
    ///
    /// A node behind a router needs one even if the router forwards a port. Routers forget ports, and many let nobody at home
    /// dial them.
    fn find_need(&self) -> Need {
        let has = |v6: bool| self.public_addresses.iter().any(|own| ip(own).is_none_or(|ip| ip.is_ipv6() == v6));
        let is_v4 = |address: &Multiaddr| match ip(address) {
            Some(IpAddr::V4(ip)) => !ip.is_loopback() && !ip.is_link_local(),
            _ => false,
        };
        let is_forwarded = !self.public_addresses.iter().any(|own| !is_v6(own) && self.is_on_host(own));
        match (has(false), has(true)) {
            (true, true) => Need { relays: usize::from(is_forwarded), over: Over::Any },
            (true, false) if is_forwarded => Need { relays: RELAYS, over: Over::Each },
            (true, false) => Need { relays: 1, over: Over::V6 },
            (false, true) => Need { relays: 1, over: Over::V4 },
            (false, false) if self.listening.iter().any(is_v4) => Need { relays: RELAYS, over: Over::Any },
            // Without IPv4, hosts like this one need a relay over IPv6.
            (false, false) => Need { relays: RELAYS, over: Over::Each },
        }
    }

    /// Closes unused circuits to peers that have had a better connection for a while.
    fn close_circuits(&self, swarm: &mut dyn AnySwarm, now: Instant) {
        let list_settled = |is_better: fn(&Connection) -> bool, kept: Duration| -> BTreeSet<PeerId> {
            self.connections.values().filter(|it| is_better(it) && now > it.since + kept).map(|it| it.peer).collect()
        };
        let direct = list_settled(|it| !it.is_circuit, CIRCUIT_KEPT);
        let wide = list_settled(|it| !it.is_limited_relay, LIMITED_KEPT);
        let is_replaced =
            |it: &Connection| it.is_circuit && if it.is_limited_relay { &wide } else { &direct }.contains(&it.peer);
        let circuits = self.connections.iter().filter(|(_, it)| is_replaced(it));
        let neblo = &swarm.behaviour().neblo;
        let unused: Vec<_> = circuits.filter(|(id, it)| !neblo.uses(&it.peer, **id)).map(|(id, _)| *id).collect();
        for connection in unused {
            swarm.close_connection(connection);
        }
    }

    /// Closes unused second connections of peers if incoming ones become scarce. They would keep other homes out for minutes.
    fn make_room(&self, swarm: &mut dyn AnySwarm, now: Instant) {
        if self.connections.values().filter(|it| !it.is_outbound).count() < self.max_reservations {
            return;
        }
        let mut direct: Vec<_> = self.connections.iter().filter(|(_, it)| !it.is_circuit).collect();
        // A peer's reservation belongs to its oldest connection.
        direct.sort_by_key(|(_, it)| it.since);
        let mut seen = BTreeSet::new();
        for (id, it) in direct {
            let is_spare = !seen.insert(it.peer) && !it.is_outbound && now > it.since + SECOND_KEPT;
            if is_spare && !swarm.behaviour().neblo.uses(&it.peer, *id) {
                swarm.close_connection(*id);
            }
        }
    }

    /// Lists the connected peers that speak NEBLO, each with its network on the internet if it has one.
    pub(crate) fn list_members(&self) -> BTreeMap<PeerId, Option<Prefix>> {
        let mut members = BTreeMap::new();
        for connection in self.connections.values().filter(|it| self.relay_clients.is_member(&it.peer)) {
            let network: &mut Option<_> = members.entry(connection.peer).or_default();
            *network = network.or(connection.network);
        }
        members
    }

    /// Dialable addresses of connected peers that relay, with their peer ids.
    pub(crate) fn list_relays(&self) -> Vec<Multiaddr> {
        self.reservations.list_offers()
    }

    /// The same with public relays. All of them tell this node where they see it.
    fn list_dialable(&self) -> Vec<Multiaddr> {
        let public = self.meeting.iter().flat_map(|meeting| meeting.reservations.list_offers());
        self.list_relays().into_iter().chain(public).collect()
    }

    /// Addresses at which others dial this node directly.
    pub(crate) fn list_public(&self) -> Vec<Multiaddr> {
        self.public_addresses.iter().cloned().collect()
    }
}

/// Whether this node has a transport for an address. A peer id may follow it.
fn is_supported(address: &Multiaddr) -> bool {
    can_listen(&address.iter().take_while(|part| !matches!(part, Protocol::P2p(_))).collect())
}

/// Whether the firewall test uses this address. It ignores UDP, because many networks drop it.
fn is_public_tcp_v4(address: &Multiaddr) -> bool {
    is_public(address) && is_tcp(address) && !is_v6(address)
}

#[cfg(test)]
mod tests;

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
//! | asks the address policy what its facts mean | `plan` |
//! | learns which of its addresses others know, and remembers that | `reports`, `privacy` |
//! | tests whether its own firewall lets others in | `firewall` |
//! | reserves slots at relays if nobody can dial it | `reservations` |
//! | relays only for members, and fairly | `relay_clients` |
//! | meets its friends through IPFS if nobody can be dialled | `meeting`, `public_relays`, `bridges` |
//! | learns where others see it, to punch holes and to test its ports | `observed` |
//! | closes connections that better ones have replaced | `spares` |
//! | delays joining until others can reach it | `waiting` |
//! | knows when to look again | `wakeups` |
//! | states how others reach it | `describe` |
//!
//! It drives the libp2p behaviours in `behaviour`, and `router`.

mod bridges;
mod describe;
mod events;
mod firewall;
mod meeting;
mod observed;
mod plan;
mod privacy;
mod public_relays;
mod relay_clients;
mod reports;
mod reservations;
mod spares;
mod waiting;
mod wakeups;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use libp2p::multiaddr::Protocol;
use libp2p::swarm::ConnectionId;
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::Clock;
use neblo_behaviour::internal::BehaviourExt;
use neblo_behaviour::internal::address::ip;
use neblo_behaviour::internal::address_policy::{Evidence, Facts, RelayNeed, RelayVersions, serves_version};
use neblo_protocol::prefix::Prefix;
use tokio::sync::oneshot;

use self::bridges::Bridges;
use self::firewall::Firewall;
use self::meeting::Meeting;
use self::observed::TcpProbe;
use self::plan::Plan;
use self::privacy::Origin;
use self::relay_clients::RelayClients;
use self::reports::Reports;
use self::reservations::Reservations;
use self::waiting::Callers;
use self::wakeups::WatchedConnection;
use crate::builder::Builder;
use crate::membership::Membership;
use crate::name_lookup::ResolvedNames;
use crate::network_monitor::NetworkMonitor;
use crate::reachability::RouterAnswer;
use crate::router::{Report, Router};
use crate::swarm::AnySwarm;

/// Reservations within a mesh VPN. One relay may leave.
const MESH_RELAYS: usize = 2;

#[derive(Debug)]
struct Connection {
    peer: PeerId,
    is_circuit: bool,
    /// Whether it is a circuit through a public relay.
    is_limited_relay: bool,
    /// Whether this node dialled the peer.
    is_outbound: bool,
    /// Whether it has dialled from a listener's port.
    uses_listen_port: bool,
    /// The other end of a direct connection.
    remote: Option<IpAddr>,
    /// The same with its port, if it lies in a mesh VPN.
    mesh_address: Option<Multiaddr>,
    /// Whether the peer has answered identify.
    is_identified: bool,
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
    /// Reservations at members that this node has dialled within a mesh VPN.
    mesh_reservations: Reservations,
    meeting: Option<Meeting>,
    bridges: Bridges,
    /// Number of reservations at this node's relay.
    max_reservations: usize,
    relay_clients: RelayClients,
    monitor: NetworkMonitor,
    resolved_names: ResolvedNames,
    facts: Facts,
    plan: Plan,
    reports: Reports,
    origin: Origin,
    firewall: Firewall,
    /// Addresses at which others dial this node directly. It advertises them.
    public_addresses: BTreeSet<Multiaddr>,
    /// The same and those at relays, as connected peers know them.
    stated_addresses: BTreeSet<Multiaddr>,
    router: Option<Router>,
    /// The router's answers.
    report: Report,
    /// Whether a peer on the internet is connected.
    is_online: bool,
    /// Whether this node has ever reached the internet.
    was_online: bool,
    /// Whether anybody from another network has ever reached this node directly.
    was_reached: bool,
    connections: BTreeMap<ConnectionId, Connection>,
    /// Since when this node asks relays where they see it.
    learns_since: Option<Instant>,
    tcp_probe: Option<TcpProbe>,
    callers: Callers,
    watched: Vec<WatchedConnection>,
    clock: Clock,
}

impl AddressManager {
    pub(crate) fn new(builder: &Builder, membership: &Membership) -> Self {
        let clock = &builder.clock;
        let meet = |hosts: &Vec<Multiaddr>| {
            Meeting::new(builder.protocol.network(), [&hosts[..], &builder.saved.ipfs_hosts].concat(), clock.clone())
        };
        let mut facts = Facts::default();
        facts.network = builder.monitor.snapshot();
        facts.announced.clone_from(&builder.announce);
        facts.disclosure = builder.describe_disclosure();
        Self {
            origin: Origin::new(builder, membership),
            relays: builder.relays,
            router: builder.uses_network().then(|| Router::start(&builder.identity, clock.clone())),
            meeting: builder.ipfs.as_ref().map(meet),
            monitor: builder.monitor.clone(),
            resolved_names: builder.resolved_names.clone(),
            facts,
            clock: clock.clone(),
            ..Self::default()
        }
    }

    /// Returns the facts behind the present decisions.
    pub(crate) fn facts(&self) -> Arc<Facts> {
        self.plan.facts.clone()
    }

    pub(crate) fn listening(&self) -> &[Multiaddr] {
        &self.facts.listening
    }

    pub(crate) fn record_lookups(&mut self, lookups: Vec<(Multiaddr, Vec<IpAddr>)>) {
        self.facts.lookups = lookups;
    }

    /// Asks the system, the router and the DHT again, because the network may have changed.
    pub(crate) fn ask_again(&mut self) {
        self.monitor.refresh();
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
        [&mut self.reservations, &mut self.mesh_reservations]
            .into_iter()
            .chain(self.meeting.as_mut().map(|meeting| &mut meeting.reservations))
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
        self.public_addresses.iter().any(|own| serves_version(own, false))
    }

    fn has_direct(&self, peer: &PeerId) -> bool {
        self.connections.values().any(|connection| connection.peer == *peer && !connection.is_circuit)
    }

    /// Turns this node's relay on or off, reserves slots at others, closes unused circuits, and answers callers.
    pub(crate) fn maintain(&mut self, swarm: &mut dyn AnySwarm) {
        let now = self.clock.now();
        self.read_network(swarm);
        self.read_connections();
        self.read_reports(swarm);
        self.read_router();
        self.update_plan(swarm);
        self.ask_for_reports(swarm);
        if self.firewall.take_due_test(now) {
            self.test_firewall(swarm);
        }
        self.advertise(swarm);
        self.serve(swarm);
        let need = self.plan.relay_need;
        self.leave_dead_relays(swarm);
        self.reservations.maintain(swarm, need, now);
        self.mesh_reservations.maintain(swarm, RelayNeed::new(MESH_RELAYS, RelayVersions::Any), now);
        self.meet(swarm, now);
        for stranger in self.relay_clients.take_strangers(now, |peer| swarm.behaviour().neblo.node().admits(peer)) {
            swarm.disconnect(stranger);
        }
        self.punch_holes(swarm, now);
        self.probe_tcp(swarm, now);
        // Another thread may end the last stream of a spare. The watch comes first, so that it notices that.
        self.watch_connections(&swarm.behaviour().neblo);
        self.close_spares(swarm, now);
        let has_reservation = !self.reservations.list_relays().is_empty() || !self.list_public_relays().is_empty();
        let awaits_mesh = !self.mesh_reservations.is_empty() && self.mesh_reservations.list_relays().is_empty();
        let awaits_relay = !self.reservations.is_empty() || self.needs_public_relays() || awaits_mesh;
        self.callers.answer(need.relays == 0 || has_reservation, awaits_relay, now);
    }

    /// Takes the latest interfaces and routes, and forgets what held only for the former ones.
    fn read_network(&mut self, swarm: &mut dyn AnySwarm) {
        let network = self.monitor.snapshot();
        if Arc::ptr_eq(&network, &self.facts.network) {
            return;
        }
        let before = std::mem::replace(&mut self.facts.network, network.clone());
        let needs_reset = network.needs_reset_after(&before);
        if needs_reset || network.choose_source(false) != before.choose_source(false) {
            // A QUIC connection survives a move, but its peer does not say where it sees this node now.
            self.connections.values_mut().for_each(|connection| connection.observed = None);
            self.reports = Reports::default();
        } else if network.choose_source(true) != before.choose_source(true) {
            self.reports.doubt();
        }
        if needs_reset {
            self.facts.evidence = Evidence::default();
            self.tcp_probe = None;
            self.report = Report::default();
            swarm.behaviour_mut().autonat.restart([].into_iter());
            swarm.list_connected().into_iter().for_each(|peer| swarm.disconnect(peer));
        }
        swarm.behaviour_mut().neblo.set_network(network);
    }

    /// Records where peers see this node. Losing the last peer on the internet is a reason to look again.
    fn read_connections(&mut self) {
        let votes = self.connections.values().filter_map(|connection| match ip(connection.observed_outside()?)? {
            IpAddr::V4(seen) => Some((connection.network, seen)),
            IpAddr::V6(_) => None,
        });
        let votes: BTreeSet<_> = votes.collect();
        self.facts.evidence.count_votes(votes.into_iter().map(|(_, seen)| seen));
        let from_listeners = self.connections.values().rev().filter(|connection| connection.uses_listen_port);
        self.facts.observed = from_listeners.filter_map(Connection::observed_outside).cloned().collect();
        let is_online = self.connections.values().any(|connection| connection.network.is_some());
        self.router.iter().for_each(|router| router.set_cut_off(!is_online));
        if std::mem::replace(&mut self.is_online, is_online) && !is_online {
            self.monitor.refresh();
            self.router.iter().for_each(Router::ask_again);
        }
    }

    /// Takes the router's latest answers.
    fn read_router(&mut self) {
        let report = self.router.as_ref().map(|router| router.read_report(&self.facts));
        let Some(report) = report.filter(|report| *report != self.report) else { return };
        let forwarded = report.list_forwarded();
        let is_unseen = matches!(report.v4, RouterAnswer::Unseen(_));
        if is_unseen || forwarded.iter().any(|address| !self.facts.may_tell(address)) {
            self.reports.doubt();
        }
        self.report.list_forwarded().difference(&forwarded).for_each(|lost| self.facts.evidence.expire(lost));
        forwarded.into_iter().for_each(|address| self.facts.evidence.add_forwarded(address));
        self.report = report;
    }

    /// Asks the address policy again if a fact has changed.
    fn update_plan(&mut self, swarm: &mut dyn AnySwarm) {
        self.facts.is_firewalled = self.firewall.is_closed();
        if self.facts == *self.plan.facts {
            return;
        }
        let before = std::mem::replace(&mut self.plan, Plan::new(&self.facts));
        self.router.iter().for_each(|router| router.request_mappings(&self.facts));
        if self.plan.firewall_probes != before.firewall_probes {
            self.firewall = Firewall::default();
            self.test_firewall(swarm);
        } else if self.plan.told_probes != before.told_probes && self.firewall.is_untested() {
            self.test_firewall(swarm);
        }
        if self.facts.disclosure != before.facts.disclosure {
            swarm.behaviour_mut().neblo.set_disclosure(self.facts.disclosure.clone());
        }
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
        swarm.behaviour_mut().autonat.restart(self.plan.told_probes.iter());
        // Relays are dialable, so they answer. The test needs a new connection to one.
        self.ask_relay(swarm, true);
    }

    /// Advertises the addresses that work, and no others.
    fn advertise(&mut self, swarm: &mut dyn AnySwarm) {
        let working = self.plan.external.clone();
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

    /// Relays for others, and tells them whether they are dialable, while others can dial this node.
    fn serve(&mut self, swarm: &mut dyn AnySwarm) {
        let behaviour = swarm.behaviour_mut();
        // The first caller of a node that has told nobody yet gets its handler before it has said where it has dialled.
        behaviour.dial_back.serves = self.plan.can_relay || !self.is_public() && !self.list_public().is_empty();
        behaviour.relay.turn(self.relays_for_others());
        self.max_reservations = behaviour.relay.max_reservations;
        let connected = self.connections.values().filter(|it| !it.is_circuit).map(|it| (it.peer, it.network));
        behaviour.relay.refuse(self.relay_clients.list_refused(self.max_reservations, connected));
    }

    /// Where friends meet through IPFS, any node may be a bridge. In a mesh VPN, any node that others have dialled relays.
    fn relays_for_others(&self) -> bool {
        let mut inbound = self.connections.values().filter(|connection| !connection.is_outbound);
        let has_mesh_callers = inbound.any(|connection| connection.mesh_address.is_some());
        self.relays && (self.plan.can_relay || has_mesh_callers || self.meeting.is_some())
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

    /// Addresses at which others dial this node directly. While no peer has seen it, they include those that only a code may name.
    pub(crate) fn list_public(&self) -> Vec<Multiaddr> {
        let is_unseen = self.facts.disclosure.as_ref().is_some_and(|disclosure| disclosure.reported.is_empty());
        let untold = self.plan.reachable.iter().filter(|own| is_unseen && !self.public_addresses.contains(own));
        self.public_addresses.iter().chain(untold).cloned().collect()
    }
}

#[cfg(test)]
mod tests;

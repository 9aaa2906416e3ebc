//! Makes this node reachable, at its own address or through relays.
//!
//! A dialable node relays frames for nodes behind home routers. Every other node keeps reservations at two such relays,
//! and advertises their addresses as its own (design D23).
//!
//! In this folder, a *relay* is a circuit relay of libp2p, not a relay of a path.
//!
//! | a node | in |
//! |---|---|
//! | finds the addresses at which others dial it | `external`, `firewall` |
//! | reserves places at relays if nobody can dial it | `reservations` |
//! | relays only for members | `guests` |
//! | learns where others see it, to punch holes | `observed` |
//! | delays joining until others can reach it | `waiting` |
//! | describes to its user how others reach it | `describe` |
//!
//! It drives the libp2p behaviours in `node/behaviour`.

mod describe;
mod external;
mod firewall;
mod guests;
mod observed;
mod reservations;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use libp2p::core::ConnectedPoint;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::{ConnectionId, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, autonat, identify, ping, relay, upnp};
use neblo_behaviour::swarm::address::{ip, is_circuit, is_public, is_tcp, is_v6, prefix};
use neblo_behaviour::{protocol::prefix::Prefix, swarm::Event};
use rand::seq::IndexedRandom;
use tokio::sync::oneshot;

use self::external::ExternalAddresses;
use self::firewall::Firewall;
use self::guests::Guests;
use self::reservations::{Need, Over, Reservations};
use self::waiting::Callers;
use super::behaviour::{Behaviour, BehaviourEvent};

/// Reservations of a node that others cannot dial, as in go-libp2p.
const RELAYS: usize = 2;
/// IPv6 addresses that a node advertises, each for TCP and QUIC.
const MAX_V6: usize = 2;
/// Time for both sides to move their frames from a circuit to a new direct connection.
const CIRCUIT_KEPT: Duration = Duration::from_secs(15);

#[derive(Debug)]
struct Connection {
    peer: PeerId,
    is_circuit: bool,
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
pub(super) struct AddressManager {
    /// Whether this node relays for others while it is dialable.
    relays: bool,
    reservations: Reservations,
    guests: Guests,
    /// Addresses of this host, the latest last.
    listening: Vec<Multiaddr>,
    external: ExternalAddresses,
    firewall: Firewall,
    /// Addresses that the user announces.
    announced_addresses: BTreeSet<Multiaddr>,
    /// Addresses at which others dial this node directly. It advertises them.
    public_addresses: BTreeSet<Multiaddr>,
    /// The same, as connected peers know them.
    stated_addresses: BTreeSet<Multiaddr>,
    /// This machine's address on the home network, if that is known. Containers have private addresses too.
    pub(super) home: Option<Ipv4Addr>,
    /// Whether the router says that it has no public address itself.
    is_router_private: bool,
    /// Whether this node has ever reached the internet.
    was_online: bool,
    /// Whether anybody from another network has ever reached this node directly.
    was_reached: bool,
    connections: BTreeMap<ConnectionId, Connection>,
    /// Since when this node asks relays where they see it.
    learns_since: Option<Instant>,
    callers: Callers,
}

impl AddressManager {
    /// Creates the state. `relays` allows this node to relay for others while it is dialable.
    pub(super) fn new(relays: bool) -> Self {
        Self { relays, ..Self::default() }
    }

    /// Advertises an address at which others reach this node, as configured by its user.
    pub(super) fn announce(&mut self, swarm: &mut Swarm<Behaviour>, address: Multiaddr) {
        self.announced_addresses.insert(address.clone());
        self.external.add_given(address.clone());
        if self.public_addresses.insert(address.clone()) {
            swarm.add_external_address(address);
        }
    }

    /// Connects to some of `peers`. Answers once others can reach this node, or if it needs no relay for that.
    pub(super) fn make_reachable(
        &mut self,
        swarm: &mut Swarm<Behaviour>,
        peers: Vec<Multiaddr>,
        reply: oneshot::Sender<()>,
    ) {
        let mut dialled = BTreeMap::<PeerId, Vec<Multiaddr>>::new();
        for mut address in peers {
            if let Some(Protocol::P2p(peer)) = address.pop() {
                dialled.entry(peer).or_default().push(address);
            }
        }
        self.callers.add(dialled.keys().copied().collect(), reply, Instant::now());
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

    /// Whether this host itself has the address. Otherwise it belongs to a router that forwards ports.
    fn is_on_host(&self, own: &Multiaddr) -> bool {
        self.listening.iter().any(|here| ip(here) == ip(own))
    }

    /// Handles a swarm event. Returns whether it changed anything here.
    pub(super) fn on_swarm_event(&mut self, swarm: &mut Swarm<Behaviour>, event: &SwarmEvent<BehaviourEvent>) -> bool {
        match event {
            SwarmEvent::NewListenAddr { listener_id, address } => {
                if !self.reservations.grant(*listener_id) && !is_circuit(address) {
                    self.listening.push(address.clone());
                    if is_public_tcp_v4(address) {
                        self.firewall = Firewall::default();
                        self.test_firewall(swarm);
                    }
                }
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => self.remove_address(address),
            SwarmEvent::ListenerClosed { listener_id, .. } => self.reservations.on_closed(*listener_id, Instant::now()),
            SwarmEvent::ExternalAddrConfirmed { address } if !is_circuit(address) => {
                // The swarm advertises it from now on.
                self.public_addresses.insert(address.clone());
                self.external.add_tested(address.clone());
            }
            SwarmEvent::Behaviour(BehaviourEvent::Autonat(autonat::v2::client::Event {
                tested_addr, result, ..
            })) => {
                self.was_reached |= result.is_ok();
                if is_public_tcp_v4(tested_addr) && self.listening.contains(tested_addr) {
                    self.firewall.record_test(result.is_ok(), Instant::now());
                }
            }
            SwarmEvent::IncomingConnection { local_addr, send_back_addr, .. }
                if self.firewall.is_closed() && is_public_tcp_v4(local_addr) =>
            {
                let network = prefix(send_back_addr);
                if network.is_some() && network != prefix(local_addr) {
                    self.firewall.record_arrival();
                }
            }
            SwarmEvent::Behaviour(BehaviourEvent::Upnp(upnp::Event::NewExternalAddr { external_addr, .. })) => {
                self.external.add_forwarded(external_addr.clone());
                self.is_router_private = false;
            }
            SwarmEvent::Behaviour(BehaviourEvent::Upnp(upnp::Event::NonRoutableGateway)) => {
                self.is_router_private = true;
            }
            SwarmEvent::Behaviour(BehaviourEvent::Upnp(upnp::Event::GatewayNotFound)) => {
                self.is_router_private = false;
            }
            SwarmEvent::ExternalAddrExpired { address } => {
                self.public_addresses.remove(address);
                self.external.expire(address);
            }
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                self.on_connected(swarm, *peer_id, *connection_id, endpoint);
            }
            SwarmEvent::ConnectionClosed { peer_id, connection_id, .. } => {
                self.connections.remove(connection_id);
                if !self.has_direct(peer_id) {
                    self.guests.remove(peer_id);
                    self.reservations.on_disconnected(peer_id);
                    self.callers.stop_waiting_for(peer_id);
                }
            }
            SwarmEvent::OutgoingConnectionError { peer_id: Some(peer), .. } => self.callers.stop_waiting_for(peer),
            SwarmEvent::Behaviour(BehaviourEvent::Identify(identify::Event::Received {
                peer_id,
                info,
                connection_id,
            })) => {
                let is_member = swarm.behaviour().neblo.is_spoken_by(&info.protocols);
                self.guests.record_protocols(*peer_id, is_member);
                self.on_identified(*peer_id, *connection_id, info);
            }
            SwarmEvent::Behaviour(BehaviourEvent::Relay(relay::Event::ReservationReqAccepted {
                src_peer_id, ..
            })) => self.guests.add(*src_peer_id, Instant::now()),
            SwarmEvent::Behaviour(BehaviourEvent::Ping(ping::Event {
                connection,
                result: Err(ping::Failure::Timeout),
                ..
            })) => {
                // The peer may have moved to another address. Until this connection closes, answers to it get lost.
                swarm.close_connection(*connection);
            }
            SwarmEvent::Behaviour(BehaviourEvent::Neblo(Event::SubgroupChanged { leader, .. })) => {
                self.reservations.set_leader(*leader);
            }
            SwarmEvent::Behaviour(BehaviourEvent::Dcutr(_)) => {}
            _ => return false,
        }
        true
    }

    /// Removes an address that this host no longer has.
    fn remove_address(&mut self, address: &Multiaddr) {
        self.listening.retain(|own| own != address);
        self.external.remove(address);
        if !self.listening.iter().any(is_public_tcp_v4) {
            // The machine has moved behind a router, so there is nothing left to test.
            self.firewall = Firewall::default();
        }
    }

    fn on_connected(
        &mut self,
        swarm: &mut Swarm<Behaviour>,
        peer: PeerId,
        connection: ConnectionId,
        endpoint: &ConnectedPoint,
    ) {
        let network = prefix(endpoint.get_remote_address());
        let is_stranger = self.connections.values().all(|connection| connection.peer != peer);
        let (is_circuit, is_outbound) = (endpoint.is_relayed(), endpoint.is_dialer());
        if let ConnectedPoint::Listener { send_back_addr, .. } = endpoint
            && is_stranger
        {
            self.on_stranger(send_back_addr);
            self.was_reached |= !is_circuit && network.is_some();
        }
        if is_outbound && network.is_some() {
            self.on_internet_reached(swarm);
        }
        let since = Instant::now();
        let connected = Connection { peer, is_circuit, is_outbound, network, observed: None, since };
        self.connections.insert(connection, connected);
    }

    /// Handles a stranger's connection. If it came over IPv6 from another network, no router blocks incoming connections.
    fn on_stranger(&mut self, from: &Multiaddr) {
        let network = prefix(from);
        if network.is_none() || !is_v6(from) {
            return;
        }
        let is_reached =
            |own: &&Multiaddr| is_public(own) && is_v6(own) && is_tcp(own) == is_tcp(from) && prefix(own) != network;
        for own in self.listening.iter().filter(is_reached) {
            self.external.add_given(own.clone());
        }
    }

    /// Asks relays and the router again if this node was offline. The router may have restarted, and forgotten the forwarded ports.
    fn on_internet_reached(&mut self, swarm: &mut Swarm<Behaviour>) {
        let neblo = &swarm.behaviour().neblo;
        // Connections from before may take seconds to close.
        let was_offline = self.connections.iter().all(|(id, it)| it.network.is_none() || neblo.is_closing(*id));
        let is_back = was_offline && self.was_online;
        self.was_online = true;
        if !is_back {
            return;
        }
        self.reservations.end_backoffs(Instant::now());
        if let Some(upnp) = swarm.behaviour_mut().upnp.as_mut() {
            upnp.search_again();
        }
    }

    fn on_identified(&mut self, peer: PeerId, connection: ConnectionId, info: &identify::Info) {
        let Some(connection) = self.connections.get_mut(&connection).filter(|it| !it.is_circuit) else { return };
        connection.observed = Some(info.observed_addr.clone());
        let dialable = info.listen_addrs.iter().filter(|address| is_public(address) && !is_circuit(address));
        let addresses: Vec<_> = dialable.take(8).cloned().collect();
        if info.protocols.contains(&relay::HOP_PROTOCOL_NAME) && !addresses.is_empty() {
            self.reservations.add_offer(peer, addresses);
        } else {
            self.reservations.remove_offer(&peer);
        }
        self.callers.record_answer(&peer, Instant::now());
    }

    fn has_direct(&self, peer: &PeerId) -> bool {
        self.connections.values().any(|connection| connection.peer == *peer && !connection.is_circuit)
    }

    /// Turns this node's relay on or off, reserves places at others, closes unused circuits, and answers callers.
    pub(super) fn maintain(&mut self, swarm: &mut Swarm<Behaviour>) {
        let now = Instant::now();
        self.home = swarm.behaviour().upnp.as_ref().and_then(|upnp| upnp.home);
        if self.firewall.take_due_test(now) {
            self.test_firewall(swarm);
        }
        self.advertise(swarm);
        self.serve(swarm);
        let need = self.find_need();
        self.leave_dead_relays(swarm);
        self.reservations.maintain(swarm, need, now);
        for stranger in self.guests.take_strangers(now, |peer| swarm.behaviour().neblo.node().admits(peer)) {
            // It has gone already if this fails.
            let _gone = swarm.disconnect_peer_id(stranger);
        }
        self.punch_holes(swarm, now);
        self.close_circuits(swarm, now);
        let is_reachable = need.relays == 0 || !self.reservations.list_relays().is_empty();
        self.callers.answer(is_reachable, !self.reservations.is_empty(), now);
    }

    /// Gives up relays that NEBLO has declared dead.
    ///
    /// Their connections may take seconds to close, because a dead relay does not read what this node has sent.
    fn leave_dead_relays(&mut self, swarm: &Swarm<Behaviour>) {
        let neblo = &swarm.behaviour().neblo;
        for relay in self.reservations.list_relays() {
            let mut direct = self.connections.iter().filter(|(_, it)| it.peer == relay && !it.is_circuit);
            if direct.all(|(id, _)| neblo.is_closing(*id)) {
                self.reservations.on_disconnected(&relay);
            }
        }
    }

    /// Asks another node to dial this host's public IPv4 addresses.
    fn test_firewall(&self, swarm: &mut Swarm<Behaviour>) {
        let addresses = self.listening.iter().filter(|own| is_public_tcp_v4(own));
        swarm.behaviour_mut().autonat.restart(addresses);
        // Relays are dialable, so they answer. The test needs a new connection to one.
        let mut relays = self.list_relays();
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
    fn advertise(&mut self, swarm: &mut Swarm<Behaviour>) {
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
        if self.stated_addresses != self.public_addresses {
            self.stated_addresses.clone_from(&self.public_addresses);
            // Home nodes must learn quickly where to reach a relay. By itself, identify tells them every five minutes.
            let peers: Vec<_> = swarm.connected_peers().copied().collect();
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
    fn serve(&self, swarm: &mut Swarm<Behaviour>) {
        let behaviour = swarm.behaviour_mut();
        behaviour.dial_back.serves = self.is_public();
        behaviour.relay.turn(self.relays_for_others());
    }

    fn relays_for_others(&self) -> bool {
        self.relays && self.is_public()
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

    /// Closes unused circuits to peers that have had a direct connection for a while.
    fn close_circuits(&self, swarm: &mut Swarm<Behaviour>, now: Instant) {
        let is_settled = |it: &&Connection| !it.is_circuit && now > it.since + CIRCUIT_KEPT;
        let direct: BTreeSet<PeerId> = self.connections.values().filter(is_settled).map(|it| it.peer).collect();
        let circuits = self.connections.iter().filter(|(_, it)| it.is_circuit && direct.contains(&it.peer));
        let neblo = &swarm.behaviour().neblo;
        let unused: Vec<_> = circuits.filter(|(id, it)| !neblo.uses(&it.peer, **id)).map(|(id, _)| *id).collect();
        for connection in unused {
            swarm.close_connection(connection);
        }
    }

    /// Dialable addresses of connected peers that relay, with their peer ids.
    pub(super) fn list_relays(&self) -> Vec<Multiaddr> {
        self.reservations.list_offers()
    }

    /// Addresses at which others dial this node directly.
    pub(super) fn list_public(&self) -> Vec<Multiaddr> {
        self.public_addresses.iter().cloned().collect()
    }
}

/// Whether the firewall test uses this address. It ignores UDP, because many networks drop it.
fn is_public_tcp_v4(address: &Multiaddr) -> bool {
    is_public(address) && is_tcp(address) && !is_v6(address)
}

#[cfg(test)]
mod tests {
    use libp2p::core::{Endpoint, transport::PortUse};
    use libp2p::identity::Keypair;

    use super::*;
    use crate::{config::Config, node::behaviour::build_swarm};

    #[tokio::test]
    async fn a_relay_is_known_by_its_own_information_and_not_by_ours() {
        let listen = vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap()];
        let config = Config { listen, join_cost: 0, ..Config::default() };
        let mut swarm = build_swarm(Keypair::generate_ed25519(), &config, None).unwrap();
        let (peer_id, connection_id) = (PeerId::random(), ConnectionId::new_unchecked(1));
        let address: Multiaddr = "/ip4/203.0.113.7/tcp/1".parse().unwrap();
        let endpoint = ConnectedPoint::Dialer {
            address: address.clone(),
            role_override: Endpoint::Dialer,
            port_use: PortUse::Reuse,
        };
        let mut reach = AddressManager::default();
        reach.on_connected(&mut swarm, peer_id, connection_id, &endpoint);
        let info = identify::Info {
            public_key: Keypair::generate_ed25519().public(),
            protocol_version: String::new(),
            agent_version: String::new(),
            listen_addrs: vec![address.clone()],
            protocols: vec![relay::HOP_PROTOCOL_NAME],
            observed_addr: address,
            signed_peer_record: None,
        };
        let ours = identify::Event::Pushed { connection_id, peer_id, info: info.clone() };
        let theirs = identify::Event::Received { connection_id, peer_id, info };
        for (event, relays) in [(ours, 0), (theirs, 1)] {
            reach.on_swarm_event(&mut swarm, &SwarmEvent::Behaviour(BehaviourEvent::Identify(event)));
            assert_eq!(reach.list_relays().len(), relays);
        }
    }

    #[test]
    fn a_host_with_a_public_ipv4_address_counts_as_dialable_unless_tests_fail() {
        let [v4, v6, home] = ["/ip4/203.0.113.7/tcp/1", "/ip6/2001:db8::7/tcp/1", "/ip4/192.168.1.7/tcp/1"]
            .map(|address| address.parse::<Multiaddr>().unwrap());
        let at_home = AddressManager { listening: vec![home.clone(), v6.clone()], ..AddressManager::default() };
        assert!(at_home.list_presumed().is_empty());
        let listening = vec![home, v4.clone(), v6.clone()];
        let mut reach = AddressManager { listening, ..AddressManager::default() };
        assert_eq!(reach.list_presumed(), BTreeSet::from([v4.clone(), v6]));
        (0..2).for_each(|_| reach.firewall.record_test(false, Instant::now()));
        assert!(reach.list_presumed().is_empty());
        reach.remove_address(&v4);
        assert!(!reach.firewall.is_closed(), "the machine has moved");
    }

    #[test]
    fn a_host_with_many_ipv6_addresses_advertises_the_latest_that_work() {
        let parse = |text: &str| text.parse::<Multiaddr>().unwrap();
        let days =
            (1..=9).flat_map(|day| ["tcp/1", "udp/1/quic-v1"].map(|port| format!("/ip6/2001:db8::{day}/{port}")));
        let listening: Vec<_> = days.map(|address| parse(&address)).collect();
        let [named, home] = ["/ip6/2001:db8::3/tcp/9", "/ip4/203.0.113.7/tcp/1"].map(parse);
        let reach = AddressManager {
            listening: listening.clone(),
            announced_addresses: [named.clone()].into(),
            ..AddressManager::default()
        };
        // Nobody has tested the address of the last day yet.
        let working = listening[..16].iter().cloned().chain([named.clone(), home.clone()]).collect();
        let expected: BTreeSet<_> = listening[12..16].iter().cloned().chain([named, home]).collect();
        assert_eq!(reach.leave_out_old_v6(working), expected);
    }

    #[test]
    fn only_a_dialable_node_relays_and_only_if_its_user_lets_it() {
        for (relays, is_public) in [(true, true), (true, false), (false, true)] {
            let address = is_public.then(|| "/ip4/203.0.113.7/tcp/1".parse().unwrap());
            let public_addresses = address.into_iter().collect();
            let reach = AddressManager { public_addresses, ..AddressManager::new(relays) };
            assert_eq!(reach.relays_for_others(), relays && is_public);
        }
    }

    #[test]
    fn a_node_needs_relays_for_those_who_cannot_dial_it() {
        let (v4, v6, home) = ("/ip4/203.0.113.7/tcp/1", "/ip6/2001:db8::7/tcp/1", "/ip4/192.168.1.7/tcp/1");
        let need = |public: &[&str], listening: &[&str]| {
            let parse = |all: &[&str]| all.iter().map(|address| address.parse().unwrap()).collect::<Vec<Multiaddr>>();
            let public_addresses = parse(public).into_iter().collect();
            let reach = AddressManager { public_addresses, listening: parse(listening), ..AddressManager::default() };
            let need = reach.find_need();
            (need.relays, need.over)
        };
        assert_eq!(need(&[v4, v6], &[v4, v6]).0, 0);
        assert_eq!(need(&["/dns4/example.org/tcp/1", v4], &[v4]).0, 0);
        assert_eq!(need(&[v4], &[v4, v6]), (1, Over::V6));
        // A router forwards a port.
        assert_eq!(need(&["/dns4/example.org/tcp/1"], &[home]), (1, Over::Any));
        assert_eq!(need(&[v4, v6], &[home, v6]), (1, Over::Any));
        assert_eq!(need(&[v4], &[home, v6]), (2, Over::Each));
        assert_eq!(need(&[v6], &[home, v6]), (1, Over::V4));
        assert_eq!(need(&[], &[home, v6]), (2, Over::Any));
        assert_eq!(need(&[], &["/ip4/127.0.0.1/tcp/1", v6]), (2, Over::Each));
    }
}

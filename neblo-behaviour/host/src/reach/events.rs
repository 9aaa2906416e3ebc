//! Records what the swarm reports about addresses, connections and peers.

use libp2p::core::{ConnectedPoint, transport::PortUse};
use libp2p::swarm::{ConnectionId, SwarmEvent};
use libp2p::{Multiaddr, PeerId, autonat, identify, multiaddr::Protocol, ping, relay};
use neblo_behaviour::internal::address::{ip, is_circuit, prefix};
use neblo_behaviour::internal::address_policy::list_relay_addresses;
use neblo_behaviour::swarm::Event;

use super::reservations::Offer;
use super::{AddressManager, Connection};
use crate::behaviour::{BehaviourEvent, find_relay};
use crate::router::Router;
use crate::swarm::AnySwarm;

impl AddressManager {
    /// Handles a swarm event. Returns whether it changed anything here.
    pub(crate) fn on_swarm_event(&mut self, swarm: &mut dyn AnySwarm, event: &SwarmEvent<BehaviourEvent>) -> bool {
        let now = self.clock.now();
        match event {
            SwarmEvent::NewListenAddr { listener_id, address } => {
                if !self.list_reservations().any(|all| all.grant(*listener_id)) && !is_circuit(address) {
                    self.add_address(address);
                }
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => {
                self.leave_ipfs_hosts(swarm, address);
                self.remove_address(address);
            }
            SwarmEvent::ListenerClosed { listener_id, reason, addresses } => {
                addresses.iter().for_each(|address| self.remove_address(address));
                // The transports wrap the relay's answer in types that nobody can name.
                let is_full = format!("{reason:?}").contains("ResourceLimitExceeded");
                self.list_reservations().for_each(|all| all.on_closed(*listener_id, is_full, now));
                self.bridges.on_closed(*listener_id, now);
            }
            SwarmEvent::ExternalAddrConfirmed { address } if !is_circuit(address) => {
                // The swarm advertises it from now on.
                self.public_addresses.insert(address.clone());
                self.facts.evidence.add_tested(address.clone());
                self.schedule_tcp_probe(address, now);
            }
            SwarmEvent::Behaviour(BehaviourEvent::Autonat(autonat::v2::client::Event {
                tested_addr, result, ..
            })) => {
                self.was_reached |= result.is_ok();
                if self.plan.firewall_probes.contains(tested_addr) {
                    self.firewall.record_test(result.is_ok(), now);
                }
            }
            SwarmEvent::IncomingConnection { local_addr, send_back_addr, .. }
                if self.firewall.is_closed() && self.plan.firewall_probes.contains(local_addr) =>
            {
                let network = prefix(send_back_addr);
                if network.is_some() && network != prefix(local_addr) {
                    self.firewall.record_arrival();
                }
            }
            SwarmEvent::Behaviour(BehaviourEvent::Dht(event)) => {
                self.meeting.iter_mut().for_each(|meeting| meeting.on_dht_event(swarm, event, now));
            }
            SwarmEvent::ExternalAddrExpired { address } => {
                self.public_addresses.remove(address);
                self.facts.evidence.expire(address);
            }
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                self.on_connected(swarm, *peer_id, *connection_id, endpoint);
            }
            SwarmEvent::ConnectionClosed { peer_id, connection_id, .. } => self.on_disconnected(peer_id, connection_id),
            SwarmEvent::OutgoingConnectionError { peer_id: Some(peer), .. } => self.callers.stop_waiting_for(peer),
            SwarmEvent::Behaviour(BehaviourEvent::Identify(identify::Event::Received {
                peer_id,
                info,
                connection_id,
            })) => {
                let is_member = swarm.behaviour().neblo.is_spoken_by(&info.protocols);
                self.relay_clients.record_protocols(*peer_id, is_member);
                let is_elsewhere = |stated| !is_circuit(stated) || find_relay(stated) != Some(*swarm.local_peer_id());
                self.relay_clients.record_served(*peer_id, info.listen_addrs.iter().any(is_elsewhere));
                if let Some(meeting) = self.meeting.as_mut().filter(|_| is_member) {
                    meeting.record_member(*peer_id, &info.listen_addrs);
                }
                self.on_identified(*peer_id, *connection_id, info);
            }
            SwarmEvent::Behaviour(BehaviourEvent::Relay(relay::Event::ReservationReqAccepted {
                src_peer_id, ..
            })) => self.relay_clients.add(*src_peer_id, now),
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
            SwarmEvent::ExternalAddrConfirmed { .. } | SwarmEvent::Behaviour(BehaviourEvent::Dcutr(_)) => {}
            _ => return false,
        }
        true
    }

    fn add_address(&mut self, address: &Multiaddr) {
        if !self.facts.listening.contains(address) {
            self.facts.listening.push(address.clone());
        }
    }

    /// Removes an address that this host no longer has.
    pub(super) fn remove_address(&mut self, address: &Multiaddr) {
        if self.facts.listening.contains(address) {
            // Another home network may use the same addresses.
            self.router.iter().for_each(Router::ask_again);
        }
        self.facts.listening.retain(|own| own != address);
        self.facts.evidence.expire(address);
    }

    pub(super) fn on_connected(
        &mut self,
        swarm: &mut dyn AnySwarm,
        peer: PeerId,
        connection: ConnectionId,
        endpoint: &ConnectedPoint,
    ) {
        let remote = self.resolved_names.resolve(endpoint.get_remote_address());
        let network = prefix(&remote);
        let is_stranger = self.connections.values().all(|connection| connection.peer != peer);
        let (is_circuit, is_outbound) = (endpoint.is_relayed(), endpoint.is_dialer());
        if let ConnectedPoint::Listener { local_addr, send_back_addr } = endpoint
            && is_stranger
        {
            self.facts.record_arrival(local_addr, send_back_addr);
            self.was_reached |= !is_circuit && network.is_some();
        }
        if is_outbound && network.is_some() {
            self.on_internet_reached(swarm);
        }
        let (is_limited_relay, since) = (self.is_limited_relay(endpoint), self.clock.now());
        if is_limited_relay {
            swarm.behaviour_mut().neblo.spare_circuit(&peer, connection);
        }
        let is_in_mesh = !is_circuit && ip(&remote).is_some_and(|host| self.facts.network.is_in_mesh(host));
        if is_in_mesh && !is_outbound {
            swarm.behaviour_mut().relay.serve_without_address();
        }
        let connected = Connection {
            peer,
            is_circuit,
            is_limited_relay,
            is_outbound,
            uses_listen_port: matches!(endpoint, ConnectedPoint::Dialer { port_use: PortUse::Reuse, .. }),
            remote: ip(&remote),
            mesh_address: is_in_mesh.then(|| remote.iter().filter(|part| !matches!(part, Protocol::P2p(_))).collect()),
            is_identified: false,
            network,
            observed: None,
            since,
        };
        self.connections.insert(connection, connected);
    }

    fn on_disconnected(&mut self, peer: &PeerId, connection: &ConnectionId) {
        self.connections.remove(connection);
        if !self.has_direct(peer) {
            self.reports.remove(peer);
            self.relay_clients.end_reservation(peer);
            self.bridges.offers.remove(peer);
            self.list_reservations().for_each(|all| all.on_disconnected(peer));
            self.callers.stop_waiting_for(peer);
        }
        if self.connections.values().all(|other| other.peer != *peer) {
            self.relay_clients.remove(peer);
            self.meeting.iter_mut().for_each(|meeting| meeting.on_disconnected(peer));
        }
    }

    /// Asks relays and the router again if this node was offline. The router may have restarted, and forgotten the forwarded ports.
    fn on_internet_reached(&mut self, swarm: &dyn AnySwarm) {
        let neblo = &swarm.behaviour().neblo;
        // Connections from before may take seconds to close.
        let was_offline = self.connections.iter().all(|(id, it)| it.network.is_none() || neblo.is_closing(*id));
        let is_back = was_offline && self.was_online;
        self.was_online = true;
        if !is_back {
            return;
        }
        let now = self.clock.now();
        self.list_reservations().for_each(|all| all.end_backoffs(now));
        self.router.iter().for_each(Router::ask_again);
    }

    fn on_identified(&mut self, peer: PeerId, connection: ConnectionId, info: &identify::Info) {
        let Some(connection) = self.connections.get_mut(&connection).filter(|it| !it.is_circuit) else { return };
        // libp2p repeats the first observation with each later answer.
        let is_first = !std::mem::replace(&mut connection.is_identified, true);
        if is_first || connection.observed.is_some() {
            connection.observed = Some(info.observed_addr.clone());
        }
        if is_first && connection.network.is_some() {
            self.reports.record_observed(peer, &info.observed_addr, connection.is_outbound);
        } else if connection.network.is_none() && connection.mesh_address.is_none() {
            self.reports.record_housemate(peer, &info.listen_addrs);
        }
        let connected_at = connection.remote;
        let dialled_in_mesh = connection.mesh_address.clone().filter(|_| connection.is_outbound);
        let addresses = list_relay_addresses(&info.listen_addrs);
        let (relays, is_ipfs_host) = (info.protocols.contains(&relay::HOP_PROTOCOL_NAME), self.is_ipfs_host(&peer));
        if relays && addresses.is_empty() && !is_ipfs_host {
            self.bridges.offers.insert(peer);
            if let Some(address) = dialled_in_mesh {
                self.mesh_reservations.add_offer(peer, Offer { addresses: vec![address], connected_at });
            }
        } else {
            self.mesh_reservations.remove_offer(&peer);
            self.bridges.offers.remove(&peer);
        }
        let reservations = match &mut self.meeting {
            Some(meeting) if is_ipfs_host => &mut meeting.reservations,
            _ => &mut self.reservations,
        };
        if relays && !addresses.is_empty() {
            reservations.add_offer(peer, Offer { addresses, connected_at });
        } else {
            reservations.remove_offer(&peer);
        }
        self.callers.record_answer(&peer, self.clock.now());
    }
}

//! Records what the swarm reports about addresses, connections and peers.

use libp2p::core::ConnectedPoint;
use libp2p::swarm::{ConnectionId, SwarmEvent};
use libp2p::{Multiaddr, PeerId, autonat, identify, ping, relay};
use neblo_behaviour::swarm::Event;
use neblo_behaviour::swarm::address::{is_circuit, is_public, is_tcp, is_v6, prefix};

use super::firewall::Firewall;
use super::{AddressManager, Connection, is_public_tcp_v4, is_supported};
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
                    self.listening.push(address.clone());
                    if is_public_tcp_v4(address) {
                        self.firewall = Firewall::default();
                        self.test_firewall(swarm);
                    }
                }
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => {
                self.leave_ipfs_hosts(swarm, address);
                self.remove_address(address);
            }
            SwarmEvent::ListenerClosed { listener_id, reason, .. } => {
                // The transports wrap the relay's answer in types that nobody can name.
                let is_full = format!("{reason:?}").contains("ResourceLimitExceeded");
                self.list_reservations().for_each(|all| all.on_closed(*listener_id, is_full, now));
                self.bridges.on_closed(*listener_id, now);
            }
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
                    self.firewall.record_test(result.is_ok(), now);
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
            SwarmEvent::Behaviour(BehaviourEvent::Dht(event)) => {
                self.meeting.iter_mut().for_each(|meeting| meeting.on_dht_event(swarm, event, now));
            }
            SwarmEvent::ExternalAddrExpired { address } => {
                self.public_addresses.remove(address);
                self.external.expire(address);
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
            SwarmEvent::Behaviour(BehaviourEvent::Dcutr(_)) => {}
            _ => return false,
        }
        true
    }

    /// Removes an address that this host no longer has.
    pub(super) fn remove_address(&mut self, address: &Multiaddr) {
        if self.listening.contains(address) {
            // Another home network may use the same addresses.
            self.router.iter().for_each(Router::ask_again);
        }
        self.listening.retain(|own| own != address);
        self.external.remove(address);
        if !self.listening.iter().any(is_public_tcp_v4) {
            // The machine has moved behind a router, so there is nothing left to test.
            self.firewall = Firewall::default();
        }
    }

    pub(super) fn on_connected(
        &mut self,
        swarm: &mut dyn AnySwarm,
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
        let (is_limited_relay, since) = (self.is_limited_relay(endpoint), self.clock.now());
        if is_limited_relay {
            swarm.behaviour_mut().neblo.spare_circuit(&peer, connection);
        }
        let connected = Connection { peer, is_circuit, is_limited_relay, is_outbound, network, observed: None, since };
        self.connections.insert(connection, connected);
    }

    fn on_disconnected(&mut self, peer: &PeerId, connection: &ConnectionId) {
        self.connections.remove(connection);
        if !self.has_direct(peer) {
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
        connection.observed = Some(info.observed_addr.clone());
        // Hosts of IPFS also listen on transports that this node lacks.
        let dialable = info.listen_addrs.iter().filter(|address| is_public(address) && is_supported(address));
        let addresses: Vec<_> = dialable.take(8).cloned().collect();
        let (relays, is_ipfs_host) = (info.protocols.contains(&relay::HOP_PROTOCOL_NAME), self.is_ipfs_host(&peer));
        if relays && addresses.is_empty() && !is_ipfs_host {
            self.bridges.offers.insert(peer);
        } else {
            self.bridges.offers.remove(&peer);
        }
        let reservations = match &mut self.meeting {
            Some(meeting) if is_ipfs_host => &mut meeting.reservations,
            _ => &mut self.reservations,
        };
        if relays && !addresses.is_empty() {
            reservations.add_offer(peer, addresses);
        } else {
            reservations.remove_offer(&peer);
        }
        self.callers.record_answer(&peer, self.clock.now());
    }
}

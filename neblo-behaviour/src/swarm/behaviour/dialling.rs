//! Dials peers, and reports those that cannot be reached.

use std::time::Duration;

use libp2p_core::Multiaddr;
use libp2p_identity::PeerId;
use libp2p_swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p_swarm::{ConnectionId, DialError, ToSwarm};
use neblo_protocol::context::{Contact, Time};
use neblo_protocol::interface::Obstacle;
use neblo_protocol::node::{Hello, Input};

use super::Behaviour;
use super::guest::CircuitSlot;
use super::link_lifetime::LinkEnd;
use super::peer::{Dial, Fallback, PeerKind, Standing};
use crate::swarm::address::is_circuit;
use crate::swarm::counters::count;

/// Concurrent dials. Further peers count as unreachable.
const MAX_DIALLING: usize = 1024;
/// A dial that fails within this time is retried once: over relays if the peer has any, else from a new port.
///
/// Two peers may dial each other at once from their listening ports. They then share one TCP connection, and both act as its dialler. A
/// new port avoids that.
const RETRY_WITHIN: Duration = Duration::from_secs(5);
/// Time before a peer's relays are dialled beside its direct addresses.
///
/// A dial to a silent address fails only after 5 to 10 s, but the node declares a silent peer dead after 2 to 3 s.
const DIRECT_HEAD_START: Duration = Duration::from_millis(500);
/// Time for a silent connection to answer before its peer is dialled again. A peer that has only paused then gets no second connection.
const SILENT_HEAD_START: Duration = Duration::from_millis(500);

impl Behaviour {
    /// Begins a link to the peer unless there is one, and dials it if necessary. False if it cannot be reached.
    pub(super) fn ensure_connected(&mut self, to: &Contact<PeerId>) -> bool {
        if to.peer == self.me {
            return false;
        }
        if self.guest.is_banned(&to.peer) || self.spares_all_connections(to.peer) {
            self.inputs.push_back(Input::NoRoom(to.peer));
            return false;
        }
        let state = self.find_or_add_peer(to.peer);
        if state.kind == PeerKind::Foreign {
            if state.is_outdated {
                self.shared.outdated_peers.lock().record(self.timers.now(), to.peer);
            }
            self.unreachable.insert(to.peer);
            return false;
        }
        state.is_requested = true;
        if state.is_connected() {
            self.attach_lanes(to.peer);
            return true;
        }
        // Only dialling needs addresses. They are dropped when the peer disconnects.
        state.learn_addresses(to);
        if state.dial.is_some() || state.link.greeted_at.is_some() {
            return true;
        }
        if !self.greet_on_silent_connections(to.peer) {
            return self.dial_or_report(to.peer);
        }
        let dial_at = self.timers.now() + SILENT_HEAD_START;
        self.find_or_add_peer(to.peer).dial_at = Some(dial_at);
        true
    }

    /// Dials a peer. If this node may not, it ends the link and returns false.
    pub(super) fn dial_or_report(&mut self, peer: PeerId) -> bool {
        let mut end = self.forbid_dial(peer);
        if end.is_none() && !self.dial(peer, false) {
            end = Some(LinkEnd::Unreachable);
        }
        if let Some(end) = end {
            self.end_link(peer, end);
        }
        end.is_none()
    }

    /// Dials a peer. False if too many dials are running, or if it needs a circuit and NEBLO has used its share of those.
    fn dial(&mut self, peer: PeerId, is_retry: bool) -> bool {
        if self.with_deadlines.len() >= MAX_DIALLING && !self.with_deadlines.contains(&peer) {
            return false;
        }
        let Some((circuits, direct)) = self.split_addresses(peer) else { return false };
        let over_relays = !circuits.is_empty() && (is_retry || direct.is_empty());
        let (connection, fallback) = if !over_relays {
            (self.request_dial(peer, direct, is_retry), Fallback::Waiting)
        } else {
            match self.take_circuit_slot(peer, &circuits) {
                CircuitSlot::Free => (self.request_dial(peer, circuits, false), Fallback::Spent),
                // The swarm counts its connections from 1.
                CircuitSlot::Busy => (ConnectionId::new_unchecked(0), Fallback::Queued),
                CircuitSlot::Exhausted => {
                    self.back_off(peer, Obstacle::LimitedCircuit);
                    return false;
                }
            }
        };
        if let Some(state) = self.peers.get_mut(&peer) {
            state.dial = Some(Dial { connection, since: self.timers.now(), is_blocked: false, is_retry, fallback });
        }
        self.with_deadlines.insert(peer);
        true
    }

    /// Dials the relays of each peer whose direct dial has had its head start, or that waits for a circuit. A direct dial goes on.
    pub(super) fn start_fallback_dials(&mut self, now: Time) {
        let head_start = DIRECT_HEAD_START + self.timers.grace(now);
        let find_due = |peer: &PeerId| {
            let dial = self.peers.get(peer)?.dial.as_ref()?;
            let has_had_head_start = dial.fallback == Fallback::Waiting && now.since(dial.since) >= head_start;
            (has_had_head_start || dial.fallback == Fallback::Queued).then_some(*peer)
        };
        for peer in self.with_deadlines.iter().filter_map(find_due).collect::<Vec<_>>() {
            let Some((circuits, _)) = self.split_addresses(peer).filter(|(circuits, _)| !circuits.is_empty()) else {
                continue;
            };
            if self.take_circuit_slot(peer, &circuits) != CircuitSlot::Free {
                continue;
            }
            let connection = self.request_dial(peer, circuits, false);
            match self.peers.get_mut(&peer).and_then(|state| state.dial.as_mut()) {
                Some(dial) if dial.fallback == Fallback::Queued => {
                    *dial = Dial { connection, since: now, fallback: Fallback::Spent, ..*dial };
                }
                Some(dial) => dial.fallback = Fallback::Running(connection),
                None => {}
            }
        }
    }

    /// Returns the addresses at which this node may dial a peer: those over relays, and the direct ones.
    fn split_addresses(&self, peer: PeerId) -> Option<(Vec<Multiaddr>, Vec<Multiaddr>)> {
        let stated = self.peers.get(&peer)?.addresses.iter();
        Some(stated.filter(|address| self.addresses.may_dial(address)).cloned().partition(is_circuit))
    }

    /// Asks the swarm to dial a peer.
    fn request_dial(&mut self, peer: PeerId, addresses: Vec<Multiaddr>, from_new_port: bool) -> ConnectionId {
        // Dial even while the swarm has a dead connection. It may never close, or take forever because the peer does not read.
        let is_closing = self.closing.values().any(|closing| *closing == peer);
        let has_retired = is_closing || self.peers.get(&peer).is_some_and(|state| !state.connections.is_empty());
        let over_relays = addresses.iter().any(is_circuit);
        // A dial over relays does not wait for another dial. That may be a hole punch, which takes 10 s if the routers let none through.
        let condition = match (has_retired, over_relays) {
            (false, false) => PeerCondition::DisconnectedAndNotDialing,
            (false, true) => PeerCondition::Disconnected,
            (true, false) => PeerCondition::NotDialing,
            (true, true) => PeerCondition::Always,
        };
        let is_limited = over_relays && self.guest.circuits.is_any_limited(&addresses);
        let opts =
            DialOpts::peer_id(peer).condition(condition).addresses(addresses).extend_addresses_through_behaviour();
        let opts = if from_new_port { opts.allocate_new_port().build() } else { opts.build() };
        let connection = opts.connection_id();
        self.guest.own_dials.insert(connection, is_limited);
        count(&self.shared.counters.dials);
        self.events.push_back(ToSwarm::Dial { opts });
        connection
    }

    pub(super) fn on_dial_failed(&mut self, peer: PeerId, connection: ConnectionId, error: &DialError) {
        let now = self.timers.now();
        let was_limited = self.guest.own_dials.remove(&connection) == Some(true);
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if state.is_connected() {
            state.dial = None;
            return;
        }
        let Some(dial) = &mut state.dial else { return };
        if let Fallback::Running(fallback) = dial.fallback {
            // Of two running dials, the one that fails last decides.
            if connection == fallback {
                dial.fallback = Fallback::Spent;
                return;
            }
            if connection == dial.connection {
                (dial.connection, dial.is_retry, dial.fallback) = (fallback, true, Fallback::Spent);
                return;
            }
        }
        if dial.connection != connection {
            // Another dial to this peer has failed.
            if dial.is_blocked && !self.dial(peer, false) {
                self.report_unreachable(peer);
            }
            return;
        }
        match error {
            DialError::DialPeerConditionFalse(_) => dial.is_blocked = true,
            DialError::Denied { .. } => {
                // A limit or a block list of this swarm refused the dial. The peer may be fine.
                self.back_off(peer, Obstacle::NoRoom);
                self.give_up_dial(peer, LinkEnd::NoRoom);
            }
            _ if was_limited => {
                self.back_off(peer, Obstacle::LimitedCircuit);
                self.report_unreachable(peer);
            }
            _ => {
                let failed_soon = now.since(dial.since) <= RETRY_WITHIN;
                let may_retry = !dial.is_retry && (failed_soon || state.addresses.iter().any(is_circuit));
                if !may_retry || !self.dial(peer, true) {
                    self.report_unreachable(peer);
                }
            }
        }
    }

    /// Reports a peer as unreachable after its dial failed.
    pub(super) fn report_unreachable(&mut self, peer: PeerId) {
        self.give_up_dial(peer, LinkEnd::Unreachable);
    }

    /// Ends the link that has waited for a failed dial, unless a silent connection may still answer.
    fn give_up_dial(&mut self, peer: PeerId, end: LinkEnd) {
        count(&self.shared.counters.dials_failed);
        let Some(state) = self.peers.get_mut(&peer) else { return };
        state.dial = None;
        if state.list(Standing::Silent).next().is_none() || state.link.greeted_at.is_none() {
            self.end_link(peer, end);
        }
    }

    /// Dials a peer that reached us through a relay, at the addresses in its Hello. Streams then bypass the relay.
    pub(super) fn dial_back(&mut self, peer: PeerId, connection: ConnectionId, hello: &Hello) {
        if !self.peers.get(&peer).is_some_and(|state| state.is_circuit(connection)) {
            return;
        }
        let addresses = hello.addresses.iter().flat_map(|addresses| addresses.iter());
        let mut addresses: Vec<_> = addresses.filter_map(|bytes| Multiaddr::try_from(bytes.to_vec()).ok()).collect();
        if !self.addresses.shares_ip_version(&addresses)
            && let Some(state) = self.peers.get_mut(&peer)
        {
            // No direct connection will come, so streams need not wait for one.
            state.direct_by = Time::default();
            return self.route_waiting(peer);
        }
        let Some(state) = self.peers.get(&peer) else { return };
        addresses.retain(|address| self.addresses.is_within_reach(address, &hello.homes));
        if addresses.is_empty() || state.has_direct_connection() {
            return;
        }
        // Use a new port, because the peer may be dialling us at the same moment.
        let opts = DialOpts::peer_id(peer).condition(PeerCondition::Always).addresses(addresses).allocate_new_port();
        count(&self.shared.counters.dials);
        self.events.push_back(ToSwarm::Dial { opts: opts.build() });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use libp2p_core::transport::ListenerId;
    use libp2p_identity::Keypair;
    use libp2p_swarm::{FromSwarm, NewListenAddr};

    use super::super::peer::Connection;
    use super::*;
    use crate::swarm::address_policy::Disclosure;
    use crate::swarm::connection::ReaderId;
    use neblo_protocol::interface::Lane;
    use neblo_protocol::{Blob, Config, List};

    /// Its direct connection is dead, and it comes back through a relay.
    #[test]
    fn a_peer_that_has_moved_is_dialled_at_its_new_address() {
        let mut node = Behaviour::new(&Keypair::generate_ed25519(), Config::default());
        let (peer, address) = (PeerId::random(), "/ip4/5.6.7.8/tcp/1".parse::<Multiaddr>().unwrap());
        let mut hello = node.greeting.clone();
        hello.link = Some(1);
        hello.addresses = Contact::new(peer, vec![address.to_vec()]).addresses;
        for (connection, is_circuit) in [(1, false), (2, true)] {
            let connection = ConnectionId::new_unchecked(connection);
            node.on_connected(peer, connection, Connection { is_circuit, ..Connection::default() });
            node.on_handler_ready(peer, connection, Arc::default());
            node.on_hello(peer, connection, ReaderId { lane: Lane::Urgent, number: 1 }, &hello);
        }
        assert_eq!(node.events.iter().filter(|event| matches!(event, ToSwarm::Dial { .. })).count(), 1);
    }

    /// Both homes use the same private addresses. In this one, the peer's belongs to another computer.
    #[test]
    fn a_relayed_peer_is_dialled_in_the_home_only_if_it_shares_the_public_address() {
        let (ours, other) = ([203, 0, 113, 7], [203, 0, 113, 8]);
        for (homes, hides_home, dials) in
            [(vec![other, ours], false, 1), (vec![other], false, 0), (vec![], false, 0), (vec![ours], true, 0)]
        {
            let mut node = Behaviour::new(&Keypair::generate_ed25519(), Config::default());
            let own = "/ip4/192.168.1.7/tcp/1".parse().unwrap();
            let listening = NewListenAddr { listener_id: ListenerId::next(), addr: &own };
            node.addresses.on_swarm_event(&FromSwarm::NewListenAddr(listening));
            node.addresses.set_disclosure(Some(Disclosure {
                hides_home,
                reported: vec![ours.into()],
                ..Disclosure::default()
            }));
            assert_eq!(node.addresses.list_homes().is_empty(), hides_home);

            let (peer, address) = (PeerId::random(), "/ip4/192.168.1.8/tcp/1".parse::<Multiaddr>().unwrap());
            let mut hello = node.greeting.clone();
            hello.link = Some(1);
            hello.addresses = Contact::new(peer, vec![address.to_vec()]).addresses;
            hello.homes = List::chop(homes.iter().filter_map(|home| Blob::new(home.to_vec())).collect());
            let connection = ConnectionId::new_unchecked(1);
            node.on_connected(peer, connection, Connection { is_circuit: true, ..Connection::default() });
            node.on_handler_ready(peer, connection, Arc::default());
            node.on_hello(peer, connection, ReaderId { lane: Lane::Urgent, number: 1 }, &hello);
            let dialled = node.events.iter().filter(|event| matches!(event, ToSwarm::Dial { .. })).count();
            assert_eq!(dialled, dials, "{homes:?}");
        }
    }
}

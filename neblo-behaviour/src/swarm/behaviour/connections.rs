//! Manages the connections to peers: picks one for a link's frames, and stops using those that may be dead.
//!
//! The connections belong to the swarm. NEBLO closes only some that it has dialled, unless [`SwarmConfig`](super::SwarmConfig) allows more.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p_identity::PeerId;
use libp2p_swarm::{CloseConnection, ConnectionId, ToSwarm};
use neblo_protocol::context::Contact;
use neblo_protocol::interface::{Lane, Obstacle};
use neblo_protocol::link::LinkMessage;
use neblo_protocol::node::{Frame, Hello, Input};
use rand::Rng;

use super::Behaviour;
use super::guest::shorten_peer_id;
use super::link_lifetime::LinkEnd;
use super::peer::{Connection, PeerKind, PeerState, Probe, Standing};
use crate::swarm::connection::lane_queues::{LaneQueues, QueuedFrame, URGENT};
use crate::swarm::connection::{Job, Mailbox};

/// Time for a direct connection to a peer that is reached through a relay. Streams wait for it meanwhile.
///
/// It covers a few round trips, so that the peer can dial back or both sides can punch a hole.
const DIRECT_WITHIN: Duration = Duration::from_secs(3);
/// A peer that closes a new connection this soon, and without a `Hello`, has refused it. libp2p applies its limits after the handshake.
const REFUSED_WITHIN: Duration = Duration::from_secs(2);
/// Peers without a direct connection to remember after they have disconnected. Tuned by hand: a node has fewer neighbours.
const MAX_INDIRECT: usize = 1024;

/// Connections come and go.
impl Behaviour {
    /// Returns the state of a peer, and adds it if the peer is new.
    pub(super) fn find_or_add_peer(&mut self, peer: PeerId) -> &mut PeerState {
        let create = || PeerState::new(self.link_numbers.create_link(self.timers.now()), self.held.contains(&peer));
        self.peers.entry(peer).or_insert_with(create)
    }

    /// Records a new connection. Its handler sends the mailbox later.
    pub(super) fn on_connected(&mut self, peer: PeerId, id: ConnectionId, mut connection: Connection) {
        connection.is_own = self.guest.own_dials.remove(&id).is_some();
        self.guest.circuits.on_connected(peer, &mut connection);
        self.inputs.extend(connection.public_address.clone().map(|address| Input::Remote { peer, address }));
        let may_become_direct = connection.is_circuit && !self.indirect.contains(&peer);
        let now = self.timers.now();
        let state = self.find_or_add_peer(peer);
        if may_become_direct && !state.is_connected() {
            state.direct_by = now + DIRECT_WITHIN;
        }
        state.add_connection(id, connection);
        state.dial = None;
        state.dial_at = None;
        self.update_welcome(peer);
    }

    /// Starts to use a connection.
    pub(super) fn on_handler_ready(&mut self, peer: PeerId, id: ConnectionId, mailbox: Arc<Mailbox>) {
        let Some(connection) = self.peers.get_mut(&peer).and_then(|state| state.connections.get_mut(&id)) else {
            return;
        };
        connection.mailbox = Some(mailbox);
        if !connection.is_circuit {
            self.indirect.remove(&peer);
            self.on_direct_connection(peer);
        }
        self.guest.review_soon();
        self.use_connections(peer);
    }

    /// Handles a peer that does not speak NEBLO on a connection.
    pub(super) fn on_foreign(&mut self, peer: PeerId, id: ConnectionId) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if state.kind == PeerKind::Neblo {
            // The peer speaks NEBLO on another connection.
            return self.retire_connection(peer, id);
        }
        state.kind = PeerKind::Foreign;
        state.held = false;
        self.end_link(peer, LinkEnd::Unreachable);
        if self.addresses.circuit_relays().contains(&peer) {
            self.watch_circuit_relays();
        }
    }

    pub(super) fn on_disconnected(&mut self, peer: PeerId, id: ConnectionId) {
        if self.closing.remove(&id).is_some() {
            return;
        }
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let incarnation = state.incarnation();
        let Some(connection) = state.connections.remove(&id) else { return };
        if let Some((_, incarnation)) = incarnation.filter(|_| state.held && state.incarnation().is_none()) {
            self.last_incarnations.insert(peer, incarnation);
        }
        let is_last = !state.is_connected() && state.list(Standing::Silent).next().is_none();
        let is_new = connection.incarnation.is_none() && self.timers.now().since(connection.opened_at) < REFUSED_WITHIN;
        let is_refused = connection.is_own && is_new && is_last && state.is_requested && !state.link.is_established();
        if is_refused && self.guest.backs_off() {
            self.back_off(peer, Obstacle::NoRoom);
            self.end_link(peer, LinkEnd::NoRoom);
        } else if connection.standing == Standing::Usable {
            self.on_connection_lost(peer, id, connection.is_circuit);
        } else if is_last && state.link.greeted_at.take().is_some() && state.dial.is_none() {
            // No silent connection is left that could answer.
            state.dial_at = None;
            self.dial_or_report(peer);
        }
        self.remove_if_unused(peer);
    }

    /// Continues a link without one of its connections, or ends it with the last.
    fn on_connection_lost(&mut self, peer: PeerId, id: ConnectionId, is_circuit: bool) {
        let now = self.timers.now();
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if state.frame_connection.take_if(|current| *current == id).is_some() {
            state.link.leave_connection();
        }
        let is_established = state.link.is_established();
        if state.is_connected() {
            self.inputs.extend(is_established.then_some(Input::ConnectionLost(peer)));
            self.check_missing_frames(peer);
            return self.use_connections(peer);
        }
        if !is_circuit {
            let end = self.explain_close(peer);
            return self.end_link(peer, end);
        }
        if now >= state.direct_by && self.indirect.len() < MAX_INDIRECT {
            // A relay may end a connection after some bytes. The next one is relayed too.
            self.indirect.insert(peer);
        }
        // A circuit also ends with its relay or at the relay's limit, so the peer may be alive. The node's probe dials it again.
        if is_established && state.held {
            state.link.was_direct = None;
            self.inputs.push_back(Input::ConnectionLost(peer));
        } else {
            self.end_link(peer, LinkEnd::Reset);
        }
    }

    /// Forgets a peer that has no connection, and no link that waits for one.
    pub(super) fn remove_if_unused(&mut self, peer: PeerId) {
        let is_unused = |state: &PeerState| {
            let is_dialled = state.dial.is_some() || state.dial_at.is_some();
            state.connections.is_empty() && !is_dialled && !state.link.is_established() && !state.is_requested
        };
        if self.peers.get(&peer).is_some_and(is_unused) {
            self.peers.remove(&peer);
            self.time.forget(&peer);
        }
    }

    /// Keeps the connection to a peer and dials it first if necessary.
    ///
    /// The hold survives failed dials: the node retries by sending, and ends the hold with a release.
    pub(super) fn hold(&mut self, contact: &Contact<PeerId>) {
        self.held.insert(contact.peer);
        if self.ensure_connected(contact)
            && let Some(state) = self.peers.get_mut(&contact.peer)
        {
            state.held = true;
            state.update_keep_alive();
        }
    }

    /// Ends the hold on a connection. It closes once nobody uses it.
    pub(super) fn release(&mut self, peer: PeerId) {
        self.held.remove(&peer);
        self.last_incarnations.remove(&peer);
        let Some(state) = self.peers.get_mut(&peer) else { return };
        state.held = false;
        state.update_keep_alive();
        let is_dialled = state.dial.is_some() || state.dial_at.is_some() || state.link.greeted_at.is_some();
        if state.link.is_established() && !state.is_connected() && !is_dialled {
            // The link has waited for its next circuit.
            self.end_link(peer, LinkEnd::Reset);
        }
    }

    /// Lets the node watch the relays through which others reach it. Relays that do not speak NEBLO cannot answer its probes.
    pub(super) fn watch_circuit_relays(&mut self) {
        let mut relays = if self.guest.is_absent() { Vec::new() } else { self.addresses.circuit_relays() };
        relays.retain(|relay| self.peers.get(relay).is_some_and(|state| state.kind != PeerKind::Foreign));
        self.inputs.push_back(Input::CircuitRelays(relays));
    }

    /// Reads the peer's clock from a Hello. Only in the first one on a connection, the time cannot be stale.
    pub(super) fn record_clock(&mut self, peer: PeerId, id: ConnectionId, hello: &Hello) {
        let connection = self.peers.get(&peer).and_then(|state| state.connections.get(&id));
        let Some((clock, connection)) = hello.clock.zip(connection) else { return };
        if connection.incarnation.is_none() {
            self.time.record_clock(peer, self.shared.clock.unix_seconds(), clock);
        } else {
            self.time.record_later_clock(peer, self.shared.clock.unix_seconds(), clock);
        }
    }

    /// Returns the mailbox of a connection, if that is still open.
    pub(in crate::swarm) fn mailbox(&self, peer: PeerId, connection: ConnectionId) -> Option<&Arc<Mailbox>> {
        self.peers.get(&peer)?.mailbox(connection)
    }

    /// Returns any usable connection to a peer.
    pub(in crate::swarm) fn any_connection(&self, peer: PeerId) -> Option<ConnectionId> {
        self.peers.get(&peer)?.list_ready().next().map(|(id, _)| id)
    }
}

/// A link's frames take one connection.
impl Behaviour {
    /// Lets frames and waiting streams use a peer's connections, after those have changed.
    pub(super) fn use_connections(&mut self, peer: PeerId) {
        self.attach_lanes(peer);
        self.route_waiting(peer);
        self.schedule_move(peer);
        self.report_route(peer);
        self.check_obstacle(peer);
        if let Some(state) = self.peers.get(&peer) {
            state.update_keep_alive();
        }
    }

    /// Gives a link's lanes to the best connection, if the link is wanted and has none.
    pub(super) fn attach_lanes(&mut self, peer: PeerId) {
        let Some(state) = self.peers.get(&peer).filter(|state| state.frame_connection.is_none()) else { return };
        let is_wanted = state.kind != PeerKind::Foreign && (state.is_requested || state.link.is_established());
        if let Some(id) = state.choose_frame_connection().filter(|_| is_wanted) {
            self.attach_lanes_to(peer, id);
        }
    }

    fn attach_lanes_to(&mut self, peer: PeerId, id: ConnectionId) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        state.frame_connection = Some(id);
        state.update_keep_alive();
        let (lanes, is_established) = (state.link.lanes.clone(), state.link.is_established());
        self.open_lanes(peer, id, lanes, !is_established);
    }

    /// Lets a connection say Hello and carry these queues. With `awaits_hello`, the peer must answer in time.
    fn open_lanes(&mut self, peer: PeerId, id: ConnectionId, lanes: Arc<LaneQueues>, awaits_hello: bool) {
        let now = self.timers.now();
        let Some(hello) = self.write_hello(peer, id) else { return };
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if let Some(mailbox) = state.mailbox(id) {
            mailbox.order(Job::Attach(lanes, hello));
        }
        if awaits_hello {
            state.link.greeted_at = Some(now);
            self.with_deadlines.insert(peer);
        }
    }

    /// Encodes the Hello for a connection. Over a relay, it also says where the peer may dial us directly.
    fn write_hello(&self, peer: PeerId, id: ConnectionId) -> Option<Bytes> {
        #[cfg(test)]
        if self.first_frame.is_some() {
            return self.first_frame.clone();
        }
        let state = self.peers.get(&peer)?;
        let mut hello = self.greeting.clone();
        state.link.fill_in(&mut hello);
        hello.clock = Some(self.shared.clock.unix_seconds());
        hello.receiver = Some(shorten_peer_id(peer));
        if state.connections.get(&id).is_some_and(|connection| self.guest.circuits.warns_of(connection)) {
            hello.features |= Hello::LIMITED_CIRCUIT;
        }
        if state.is_circuit(id) {
            hello.addresses = Contact::new(self.me, self.addresses.direct()).addresses;
            hello.homes = neblo_protocol::List::chop(self.addresses.list_homes());
        }
        if self.duplicate_ids.has_twin(self.timers.now(), &peer) {
            hello.features |= Hello::TWIN;
        }
        Some(Frame::<PeerId>::Hello(hello).to_bytes().into())
    }

    /// Tells the node how a link is connected, if that has changed.
    fn report_route(&mut self, peer: PeerId) {
        let Some(state) = self.peers.get_mut(&peer).filter(|state| state.link.is_established()) else { return };
        let Some(current) = state.frame_connection.and_then(|id| state.connections.get(&id)) else { return };
        let has_keep_alive = current.has_keep_alive;
        let is_direct = state.list(Standing::Usable).any(|(_, connection)| !connection.is_circuit);
        if state.link.was_direct.replace(is_direct) != Some(is_direct) {
            self.inputs.push_back(Input::Route { peer, is_direct });
        }
        if std::mem::replace(&mut state.link.had_keep_alive, has_keep_alive) != has_keep_alive {
            self.inputs.push_back(Input::KeepAlive { peer, has_keep_alive });
        }
    }

    /// Schedules the move of frames to a better connection, if there is one.
    pub(super) fn schedule_move(&mut self, peer: PeerId) {
        let now = self.timers.now();
        if let Some(state) = self.peers.get_mut(&peer).filter(|state| state.has_better_connection()) {
            state.move_pending_since.get_or_insert(now);
            self.with_deadlines.insert(peer);
        }
    }

    /// Moves frames to a better connection, such as a direct one. The former one still delivers those that it has taken.
    pub(super) fn move_to_better_connection(&mut self, peer: PeerId) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        state.move_pending_since = None;
        if state.has_better_connection() {
            state.frame_connection = None;
            state.link.leave_connection();
            self.use_connections(peer);
        }
    }

    /// Moves frames to a newer connection, on which the peer has just said Hello.
    ///
    /// A peer sends its frames over one connection. It leaves that one when its address has changed. Nothing else reports that the old
    /// connection is dead. After simultaneous dials the old one may still work, so it keeps the frames that it has taken, and gets a
    /// probe. We never follow to an older connection, or both sides could switch forever.
    pub(super) fn follow_peer(&mut self, peer: PeerId, id: ConnectionId) {
        let Some(state) = self.peers.get_mut(&peer).filter(|state| !state.has_better_connection()) else { return };
        let left = state.frame_connection.filter(|current| *current < id);
        let Some(left) = left.and_then(|left| state.connections.get_mut(&left)) else { return };
        let nonce = self.rng.next_u64();
        left.probe = Some(Probe { nonce, sent: self.timers.now() });
        let probe = Frame::<PeerId>::Link(LinkMessage { nonce, answer: false, patient: true });
        let probe = QueuedFrame { bytes: probe.to_pieces(), is_counted: false };
        state.link.leave_connection().push(Lane::Urgent, probe, URGENT);
        self.with_deadlines.insert(peer);
        self.attach_lanes_to(peer, id);
    }

    /// Trusts a connection again if this answer belongs to the probe on it. The answer arrives over another connection.
    pub(super) fn on_probe_answered(&mut self, peer: PeerId, nonce: u64) {
        let Some(state) = self.peers.get_mut(&peer).filter(|state| state.has_probes()) else { return };
        for connection in state.connections.values_mut() {
            connection.probe.take_if(|probe| probe.nonce == nonce);
        }
        self.schedule_move(peer);
    }
}

/// A connection may be dead.
impl Behaviour {
    /// Stops using a connection. It is closed if the swarm's owner allows that. Otherwise it is silent until the peer says Hello on it.
    pub(super) fn retire_connection(&mut self, peer: PeerId, id: ConnectionId) {
        self.withdraw_from(peer, id, Standing::Silent, self.closes_connections);
    }

    /// Closes a connection that belongs to NEBLO alone.
    pub(super) fn close_connection(&mut self, peer: PeerId, id: ConnectionId) {
        self.withdraw_from(peer, id, Standing::Silent, true);
    }

    pub(super) fn retire_connections(&mut self, peer: PeerId) {
        let ids = self.peers.get(&peer).into_iter().flat_map(|state| state.connections.keys().copied());
        for id in ids.collect::<Vec<_>>() {
            self.retire_connection(peer, id);
        }
    }

    /// Retires the connections that a peer has left for this newer one.
    pub(super) fn retire_older_connections(&mut self, peer: PeerId, newer: ConnectionId) {
        let older = self.peers.get(&peer).into_iter().flat_map(|state| state.connections.range(..newer));
        for id in older.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.retire_connection(peer, id);
        }
    }

    /// Stops using a connection for good, because the peer has broken the protocol on it.
    pub(super) fn bar_connection(&mut self, peer: PeerId, id: ConnectionId) {
        self.withdraw_from(peer, id, Standing::Barred, self.closes_connections);
    }

    fn withdraw_from(&mut self, peer: PeerId, id: ConnectionId, standing: Standing, closes: bool) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let Some(connection) = state.connections.get_mut(&id) else { return };
        let former_standing = connection.standing;
        if former_standing != Standing::Barred {
            connection.standing = standing;
        }
        connection.probe = None;
        connection.end_link();
        connection.order(Job::LetGo);
        let is_circuit = connection.is_circuit;
        if closes {
            state.connections.remove(&id);
            self.closing.insert(id, peer);
            self.events.push_back(ToSwarm::CloseConnection { peer_id: peer, connection: CloseConnection::One(id) });
        }
        if let Some(multicast) = &mut self.multicast {
            multicast.set_silent(peer, id, true);
        }
        let has_link = state.link.is_established() || state.is_requested;
        if former_standing == Standing::Usable && has_link {
            self.on_connection_lost(peer, id, is_circuit);
        }
        self.remove_if_unused(peer);
    }

    /// Says Hello on a peer's silent connections. Returns false if it has none.
    pub(super) fn greet_on_silent_connections(&mut self, peer: PeerId) -> bool {
        let silent = self.peers.get(&peer).into_iter().flat_map(|state| state.list(Standing::Silent));
        let silent: Vec<_> = silent.map(|(id, _)| id).collect();
        for id in &silent {
            self.open_lanes(peer, *id, LaneQueues::new(), true);
        }
        !silent.is_empty()
    }

    /// Uses a silent connection again, because the peer has said Hello on it.
    pub(super) fn trust_connection(&mut self, peer: PeerId, id: ConnectionId) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let silent = state.connections.get_mut(&id).filter(|connection| connection.standing == Standing::Silent);
        let Some(connection) = silent else { return };
        connection.standing = Standing::Usable;
        state.dial = None;
        state.dial_at = None;
        if let Some(multicast) = &mut self.multicast {
            multicast.set_silent(peer, id, false);
        }
    }
}

//! Manages the connections to peers: checks that they speak NEBLO, and picks one for frames and one for streams.

use std::sync::Arc;
use std::time::Duration;

use libp2p_identity::PeerId;
use libp2p_swarm::ConnectionId;
use rand::Rng;

use super::Behaviour;
use super::peer::{Link, PeerKind, PeerState, Probe};
use crate::protocol::codec::Pieces;
use crate::protocol::context::{Contact, Time};
use crate::protocol::interface::{Command, Lane, MAX_FRAME, Refusal};
use crate::protocol::link::LinkMessage;
use crate::protocol::node::{Frame, Hello, Input};
use crate::swarm::connection::lane_queues::{APP, DIALLING, LaneQueues, URGENT};
use crate::swarm::connection::{AnyFrame, Job, Mailbox};
use crate::swarm::counters::count;
use crate::swarm::stream::StreamRequest;
use crate::swarm::stream::header::ANSWER_TIMEOUT;

/// How often the behaviour checks the deadlines of dials and waiting streams.
pub(super) const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Time limit of a dial. Transports usually time out sooner.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Streams that may wait for a connection to one peer.
const MAX_WAITING: usize = 32;
/// Time for a direct connection to a peer that is reached through a relay. Streams wait for it meanwhile.
///
/// It covers a few round trips, so that the peer can dial back or both sides can punch a hole.
const DIRECT_WITHIN: Duration = Duration::from_secs(3);
/// Peers without a direct connection to remember after they have disconnected. Tuned by hand: a node has fewer neighbours.
const MAX_INDIRECT: usize = 1024;
/// Frames move from a relayed connection to a direct one after this time without a frame, so that none overtakes another.
const MOVE_AFTER_PAUSE: Duration = Duration::from_millis(300);
/// They move after this time in any case.
const MOVE_WITHIN: Duration = Duration::from_secs(5);
/// Time for an answer to the probe on a connection that the peer has left. Tuned by hand: nothing waits for it, and a slow connection
/// needs up to 3 s.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

impl Behaviour {
    /// Sends a frame and dials the peer first if necessary.
    pub(super) fn send(&mut self, to: &Contact<PeerId>, lane: Lane, kind: &str, bytes: Pieces) {
        if bytes.len() > MAX_FRAME {
            count(&self.shared.counters.frames_dropped);
            tracing::error!(bytes = bytes.len(), "a frame of ours is too long");
            return;
        }
        if !self.ensure_connected(to) {
            return;
        }
        self.shared.counters.count_sent(kind, bytes.len());
        let now = self.timers.now();
        let Some(state) = self.peers.get_mut(&to.peer) else { return };
        state.sent = now;
        let cap = match lane {
            _ if !state.is_connected() => DIALLING,
            Lane::Urgent => URGENT,
            Lane::App => APP,
        };
        if !state.lanes.push(lane, bytes, cap) {
            count(&self.shared.counters.frames_dropped);
        }
        state.pick_frame_connection();
    }

    /// Records a new connection. Its handler sends the mailbox later.
    pub(super) fn on_connected(&mut self, peer: PeerId, connection: ConnectionId, relayed: bool) {
        let held = self.held.contains(&peer);
        let state = self.peers.entry(peer).or_insert_with(|| PeerState::new(held));
        if state.connections.is_empty() && relayed && !self.indirect.contains(&peer) {
            state.direct_by = self.timers.now() + DIRECT_WITHIN;
        }
        state.connections.insert(connection, relayed);
        state.dial = None;
    }

    /// Starts to use a connection.
    pub(super) fn on_handler_ready(&mut self, peer: PeerId, connection: ConnectionId, mailbox: Arc<Mailbox>) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        state.links.insert(connection, Link { mailbox, incarnation: None, probe: None });
        state.pick_frame_connection();
        state.update_keep_alive();
        if !state.is_circuit(connection) {
            self.indirect.remove(&peer);
        }
        self.route_waiting(peer);
        self.schedule_move(peer);
        self.report_route(peer);
    }

    /// Tells the node whether it has a direct connection to another node, if that has changed.
    fn report_route(&mut self, peer: PeerId) {
        let Some(state) = self.peers.get_mut(&peer).filter(|state| state.kind == PeerKind::Neblo) else { return };
        let is_direct = state.connections.values().any(|is_circuit| !is_circuit);
        if state.was_direct.replace(is_direct) != Some(is_direct) {
            self.inputs.push_back(Input::Command(Command::RecordConnection { peer, is_direct }));
        }
    }

    /// Routes the streams that wait for a connection to a peer.
    pub(super) fn route_waiting(&mut self, peer: PeerId) {
        let waiting = self.peers.get_mut(&peer).map(|state| std::mem::take(&mut state.waiting));
        for (_, request) in waiting.into_iter().flatten() {
            self.route_stream_request(peer, request);
        }
    }

    /// Schedules the move of frames from a relayed connection to a direct one, if there is one.
    fn schedule_move(&mut self, peer: PeerId) {
        let now = self.timers.now();
        if let Some(state) = self.peers.get_mut(&peer).filter(|state| state.takes_detour()) {
            state.detour.get_or_insert(now);
            self.with_deadlines.insert(peer);
        }
    }

    /// Reads the peer's clock from the first Hello on a connection. Later Hellos repeat the same bytes.
    pub(super) fn record_clock(&mut self, peer: PeerId, connection: ConnectionId, hello: &Hello) {
        let link = self.peers.get(&peer).and_then(|state| state.links.get(&connection));
        if let Some(clock) = hello.clock
            && link.is_none_or(|link| link.incarnation.is_none())
        {
            self.time.record_clock(peer, self.shared.clock.unix_seconds(), clock);
        }
    }

    /// Handles a peer's Hello.
    ///
    /// If the peer's node has restarted, this closes the connections of its old process. QUIC does not report their end, and frames sent over
    /// them would be lost.
    pub(super) fn on_hello(&mut self, peer: PeerId, connection: ConnectionId, incarnation: u64) {
        let last_incarnation = self.last_incarnations.remove(&peer);
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let current = state.incarnation();
        let other = current.is_some_and(|(_, current)| current != incarnation);
        if other && current.is_some_and(|(newest, _)| newest > connection) {
            // The old process sent this Hello before it ended.
            return self.abandon_connections(peer, [connection]);
        }
        self.duplicate_ids.record(self.timers.now(), peer, incarnation);
        self.unsteady.record_hello(self.timers.now(), peer, incarnation);
        if let Some(link) = state.links.get_mut(&connection) {
            link.incarnation = Some(incarnation);
        }
        if other {
            let stale: Vec<_> = state.connections.range(..connection).map(|(stale, _)| *stale).collect();
            self.abandon_connections(peer, stale);
        }
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let new = state.kind != PeerKind::Neblo;
        state.kind = PeerKind::Neblo;
        state.pick_frame_connection();
        // The node forgets the connections of a peer that has restarted.
        state.was_direct.take_if(|_| other);
        let probe = Probe { nonce: self.rng.next_u64(), sent: self.timers.now() };
        if state.follow(connection, probe) {
            self.with_deadlines.insert(peer);
        }
        if other || last_incarnation.is_some_and(|last| last != incarnation) {
            self.inputs.push_back(Input::Restarted(peer));
        }
        if new || other {
            self.inputs.push_back(Input::Connected(peer));
            if self.addresses.circuit_relays().contains(&peer) {
                self.watch_circuit_relays();
            }
        }
        self.schedule_move(peer);
        self.report_route(peer);
    }

    /// Lets the node watch the relays through which others reach it. Relays that do not speak NEBLO cannot answer its probes.
    pub(super) fn watch_circuit_relays(&mut self) {
        let mut relays = self.addresses.circuit_relays();
        relays.retain(|relay| self.peers.get(relay).is_some_and(|state| state.kind != PeerKind::Foreign));
        self.inputs.push_back(Input::CircuitRelays(relays));
    }

    /// Trusts a connection again if the peer has answered the probe on it. The answer arrives over another connection.
    pub(super) fn read_probe_answers(&mut self, peer: PeerId, frames: &[AnyFrame]) {
        if !self.with_deadlines.contains(&peer) {
            return;
        }
        let Some(state) = self.peers.get_mut(&peer) else { return };
        for frame in frames {
            if let AnyFrame::Released(frame) = frame
                && let Frame::Link(LinkMessage { nonce, answer: true, .. }) = &**frame
            {
                for link in state.links.values_mut() {
                    link.probe = link.probe.filter(|probe| probe.nonce != *nonce);
                }
            }
        }
        self.schedule_move(peer);
    }

    /// Closes some of a peer's connections and ignores them from now on.
    fn abandon_connections(&mut self, peer: PeerId, stale: impl IntoIterator<Item = ConnectionId>) {
        for connection in stale {
            if let Some(state) = self.peers.get_mut(&peer) {
                state.connections.remove(&connection);
                state.links.remove(&connection);
                state.spared.remove(&connection);
                if state.frame_connection.take_if(|current| *current == connection).is_some() {
                    // The old handler may still take the queued frames, so start with empty lanes.
                    state.lanes = LaneQueues::new();
                }
            }
            self.closing.insert(connection, peer);
            self.close(peer, connection);
        }
    }

    /// Handles a peer that does not speak NEBLO on a connection.
    pub(super) fn on_foreign(&mut self, peer: PeerId, connection: ConnectionId) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if state.frame_connection == Some(connection) {
            state.frame_connection = None;
        }
        if state.kind == PeerKind::Neblo {
            // The peer speaks NEBLO on another connection.
            return state.pick_frame_connection();
        }
        state.kind = PeerKind::Foreign;
        state.held = false;
        state.lanes.clear();
        state.update_keep_alive();
        let waiting = std::mem::take(&mut state.waiting);
        if state.is_requested {
            self.unreachable.insert(peer);
        }
        for (_, request) in waiting {
            self.fail_request(request, Refusal::Unreachable);
        }
        if self.addresses.circuit_relays().contains(&peer) {
            self.watch_circuit_relays();
        }
    }

    pub(super) fn on_disconnected(&mut self, peer: PeerId, connection: ConnectionId) {
        if self.closing.remove(&connection).is_some() {
            return;
        }
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let current = state.incarnation();
        let circuit = state.is_circuit(connection);
        state.connections.remove(&connection);
        state.links.remove(&connection);
        state.spared.remove(&connection);
        if state.frame_connection == Some(connection) {
            state.frame_connection = None;
        }
        if state.is_connected() {
            state.pick_frame_connection();
            state.update_keep_alive();
            if state.kind == PeerKind::Neblo {
                self.inputs.push_back(Input::ConnectionLost(peer));
            }
            return self.report_route(peer);
        }
        let Some(state) = self.peers.remove(&peer) else { return };
        if circuit && self.timers.now() >= state.direct_by && self.indirect.len() < MAX_INDIRECT {
            // A relay may end a connection after some bytes. The next one is relayed too.
            self.indirect.insert(peer);
        }
        self.time.forget(&peer);
        if let Some((_, incarnation)) = current.filter(|_| self.held.contains(&peer)) {
            self.last_incarnations.insert(peer, incarnation);
        }
        if state.kind == PeerKind::Neblo {
            // A relayed connection also ends with its relay or at the relay's limit, so the peer may be alive. So may one that has
            // declared this node dead during its stall.
            let may_be_alive = circuit || self.held.contains(&peer) && self.timers.has_stalled();
            self.inputs.push_back(if may_be_alive { Input::ConnectionLost(peer) } else { Input::Disconnected(peer) });
        } else if state.is_requested && state.kind == PeerKind::Unknown {
            self.unreachable.insert(peer);
        }
        for (_, request) in state.waiting {
            self.fail_request(request, Refusal::Unreachable);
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
            state.pick_frame_connection();
            state.update_keep_alive();
        }
    }

    /// Ends the hold on a connection. It closes once nobody uses it.
    pub(super) fn release(&mut self, peer: PeerId) {
        self.held.remove(&peer);
        self.last_incarnations.remove(&peer);
        if let Some(state) = self.peers.get_mut(&peer) {
            state.held = false;
            state.update_keep_alive();
        }
    }

    /// Closes all connections to a peer and ignores them from now on. Closing takes as long as the peer does not read.
    ///
    /// Connections to a peer that does not speak NEBLO belong to other behaviours and stay open.
    pub(super) fn disconnect(&mut self, peer: PeerId) {
        self.held.remove(&peer);
        self.last_incarnations.remove(&peer);
        let Some(state) = self.peers.get(&peer).filter(|state| state.kind != PeerKind::Foreign) else { return };
        tracing::debug!(connections = state.connections.len(), "a peer is declared dead");
        if let Some((_, incarnation)) = state.incarnation() {
            self.unsteady.record_death(self.timers.now(), peer, incarnation);
        }
        self.abandon_connections(peer, state.connections.keys().copied().collect::<Vec<_>>());
        self.forget_peer(peer, Refusal::Unreachable);
    }

    /// Closes all connections to other nodes, because the machine has slept. No request should wait for an answer over a dead one.
    pub(super) fn on_woken(&mut self, slept: Duration) {
        tracing::info!("the machine slept for {} s, or its clock was set forward: connecting again", slept.as_secs());
        self.sleeps = self.sleeps.saturating_add(1);
        self.shared.state_changes.send_replace(Some(self.shared.clock.now()));
        let nodes = self.peers.iter().filter(|(_, state)| state.kind == PeerKind::Neblo);
        let dead = nodes.flat_map(|(peer, state)| state.connections.keys().map(|connection| (*peer, *connection)));
        for (peer, connection) in dead.collect::<Vec<_>>() {
            self.close(peer, connection);
        }
    }

    /// Opens a stream to a peer and dials it first if necessary.
    pub(super) fn request_stream(&mut self, contact: &Contact<PeerId>, request: StreamRequest) {
        self.expect_stream_traffic(contact.peer);
        if self.ensure_connected(contact) {
            self.route_stream_request(contact.peer, request);
        } else {
            self.fail_request(request, Refusal::Unreachable);
        }
    }

    /// Passes the request to a connection, or lets it wait for a direct one.
    fn route_stream_request(&mut self, peer: PeerId, request: StreamRequest) {
        let now = self.timers.now();
        let Some(state) = self.peers.get_mut(&peer) else { return self.fail_request(request, Refusal::Unreachable) };
        let link = state.stream_connection();
        let deadline = if link.is_some() { state.direct_by } else { now + ANSWER_TIMEOUT };
        let takes_circuit = now >= state.direct_by;
        if let Some((_, link)) = link.filter(|(connection, _)| takes_circuit || !state.is_circuit(*connection)) {
            if let Err(unwanted) = link.mailbox.push(Job::Open(Box::new(request)))
                && let (Job::Open(request), reason) = *unwanted
            {
                self.fail_request(*request, reason);
            }
        } else if state.waiting.len() < MAX_WAITING {
            state.waiting.push((deadline, request));
            self.with_deadlines.insert(peer);
        } else {
            self.fail_request(request, Refusal::Full);
        }
    }

    /// Returns the mailbox of a connection, if that is still open.
    pub(in crate::swarm) fn mailbox(&self, peer: PeerId, connection: ConnectionId) -> Option<&Arc<Mailbox>> {
        Some(&self.peers.get(&peer)?.links.get(&connection)?.mailbox)
    }

    /// Returns when a peer last showed on a stream that it is alive.
    pub(super) fn last_stream_activity(&self, peer: PeerId) -> Option<Time> {
        self.list_stream_activity(peer).filter_map(|activity| activity.last_heard()).max()
    }

    /// Returns any connection to a peer.
    pub(in crate::swarm) fn any_connection(&self, peer: PeerId) -> Option<ConnectionId> {
        self.peers.get(&peer)?.links.keys().next().copied()
    }

    /// Times out dials and waiting streams.
    pub(super) fn check_deadlines(&mut self) {
        let now = self.timers.now();
        let grace = self.timers.grace(now);
        let mut lost = Vec::new();
        let mut late = Vec::new();
        let mut unanswered = Vec::new();
        let peers = &mut self.peers;
        self.with_deadlines.retain(|peer| peers.get(peer).is_some_and(|state| state.has_deadline()));
        for peer in &self.with_deadlines {
            let Some(state) = self.peers.get_mut(peer) else { continue };
            if state.dial.as_ref().is_some_and(|dial| now.since(dial.since) > DIAL_TIMEOUT + grace) {
                lost.push(*peer);
            }
            let (gone, waiting): (Vec<_>, _) =
                std::mem::take(&mut state.waiting).into_iter().partition(|(deadline, _)| *deadline <= now);
            state.waiting = waiting;
            late.extend(gone.into_iter().map(|(_, request)| (*peer, request)));
            let is_idle = state.lanes.are_empty() && now.since(state.sent) >= MOVE_AFTER_PAUSE;
            if state.detour.is_some_and(|since| is_idle || now.since(since) >= MOVE_WITHIN) {
                state.move_to_direct();
            }
            for (connection, link) in &mut state.links {
                if let Some(probe) = link.probe.take_if(|probe| now.since(probe.sent) > self.probe_within + grace) {
                    let is_used =
                        link.mailbox.last_activity() >= Some(probe.sent) || state.frame_connection == Some(*connection);
                    unanswered.push((*peer, *connection, is_used));
                }
            }
        }
        for (peer, connection, is_used) in unanswered {
            if is_used {
                self.schedule_move(peer);
            } else {
                tracing::debug!("closing a dead connection that a peer has left");
                self.abandon_connections(peer, [connection]);
            }
        }
        for peer in lost {
            self.report_unreachable(peer);
        }
        for (peer, request) in late {
            match self.peers.get(&peer).is_some_and(|state| state.stream_connection().is_some()) {
                true => self.route_stream_request(peer, request),
                false => self.fail_request(request, Refusal::Unreachable),
            }
        }
        self.start_fallback_dials(now);
        self.refuse_late_requests(now);
    }
}

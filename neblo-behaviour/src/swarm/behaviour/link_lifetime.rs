//! Begins and ends links, and tells the node of both (design D46).
//!
//! ```text
//!          the peer's Hello                 the peer's next link, a lost frame, a closed lane,
//! greeted ─────────────────▶ established ── the last connection closes, or the node gives up ──▶ ended
//!    └── no Hello, or no connection ──▶ unreachable
//! ```

use std::sync::Arc;

use libp2p_identity::PeerId;
use libp2p_swarm::ConnectionId;
use neblo_protocol::interface::Refusal;
use neblo_protocol::node::{Hello, Input};

use super::Behaviour;
use super::link::HelloKind;
use super::peer::{PeerKind, PeerState, Standing};
use crate::swarm::connection::lane_queues::LaneQueues;
use crate::swarm::connection::{Job, ReaderId};

/// A peer that closes this many lanes without ever saying Hello does not speak NEBLO.
const MAX_UNANSWERED_HELLOS: u8 = 2;

/// Why a link ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LinkEnd {
    /// The node has given the peer up.
    GivenUp,
    /// The peer has ended it, or a frame was lost. The peer may be alive.
    Reset,
    /// The peer's connections have closed, or it has broken the protocol.
    Closed,
    /// Another process of the peer has said Hello.
    Restarted,
    /// No connection to the peer works.
    Unreachable,
    /// A limit or an obstacle allows no connection.
    NoRoom,
}

/// Returns the peer if this input ends its established link.
fn find_ended_peer(input: &Input<PeerId>) -> Option<PeerId> {
    match input {
        Input::Disconnected(peer) | Input::Restarted(peer) | Input::LinkReset(peer) => Some(*peer),
        _ => None,
    }
}

/// Returns whether this input has come over a link to the peer, or describes one.
fn is_from_link(input: &Input<PeerId>, peer: PeerId) -> bool {
    match input {
        Input::Received { from, .. }
        | Input::LinkBegan(from)
        | Input::LacksFlights(from)
        | Input::Route { peer: from, .. }
        | Input::KeepAlive { peer: from, .. } => *from == peer,
        _ => false,
    }
}

impl Behaviour {
    /// Handles the first frame of a peer's lane.
    pub(super) fn on_hello(&mut self, peer: PeerId, connection: ConnectionId, reader: ReaderId, hello: &Hello) {
        let Some(carrier) = self.peers.get_mut(&peer).and_then(|state| state.connections.get_mut(&connection)) else {
            return;
        };
        if self.guest.is_banned(&peer) {
            return carrier.order(Job::CloseReader(reader));
        }
        if !self.guest.setup.check_identity(hello, carrier.dialled_address.is_some()) {
            carrier.order(Job::CloseReader(reader));
            self.watchers.is_stale = true;
            return self.on_foreign(peer, connection);
        }
        let lacks_link_tickets = self.needs_link_tickets && hello.features & Hello::LINK_TICKETS == 0;
        let Some(number) = hello.link.filter(|_| !lacks_link_tickets) else {
            carrier.order(Job::CloseReader(reader));
            return self.refuse_outdated(peer, connection);
        };
        self.guest.circuits.on_hello(carrier, hello);
        self.shared.outdated_peers.lock().forget(peer);
        self.record_clock(peer, connection, hello);
        if hello.features & Hello::TWIN != 0 {
            self.on_duplicate_reported(peer);
        }
        let is_of_present_process = self.check_incarnation(peer, connection, hello.incarnation);
        let classify = |state: &PeerState| state.link.classify(number, hello.peer_link);
        if is_of_present_process && self.peers.get(&peer).map(classify) == Some(HelloKind::Next) {
            tracing::debug!("a peer has begun another link");
            self.end_link(peer, LinkEnd::Reset);
            self.retire_older_connections(peer, connection);
        }
        let Some(state) = self.peers.get(&peer) else { return };
        if is_of_present_process && classify(state) == HelloKind::Current {
            self.accept_lane(peer, connection, reader, number, hello);
            self.dial_back(peer, connection, hello);
        } else if let Some(mailbox) = state.mailbox(connection) {
            // The peer ends its link when it notices this.
            mailbox.order(Job::CloseReader(reader));
        }
    }

    /// Refuses a peer whose release is too old for this network.
    ///
    /// A release before 0.2.6 sends no number for its link. In an open network, 0.2.6 keeps one ticket on all links of a path.
    ///
    /// The peer then counts as one that does not speak NEBLO. So no other code meets these releases.
    fn refuse_outdated(&mut self, peer: PeerId, connection: ConnectionId) {
        tracing::debug!(%peer, "a peer runs a release that is too old");
        let Some(state) = self.peers.get_mut(&peer) else { return };
        state.is_outdated = true;
        if state.is_requested || self.node.has_pass(peer) {
            self.shared.outdated_peers.lock().record(self.timers.now(), peer);
        }
        self.on_foreign(peer, connection);
    }

    /// Ends everything of a peer's former process, if it has restarted. Returns false if this Hello comes from the former one.
    ///
    /// QUIC does not report the end of the old connections, and frames sent over them would be lost.
    fn check_incarnation(&mut self, peer: PeerId, connection: ConnectionId, incarnation: u64) -> bool {
        let Some(state) = self.peers.get(&peer) else { return false };
        let standing = state.connections.get(&connection).map(|connection| connection.standing);
        if standing.is_none_or(|standing| standing == Standing::Barred) {
            return false;
        }
        let current = state.incarnation();
        let is_other = current.is_some_and(|(_, current)| current != incarnation);
        let is_older = current.is_some_and(|(newest, _)| newest > connection);
        // If it says Hello again on the silent connection, it is alive: a second node with that identity.
        if is_other && is_older && standing == Some(Standing::Usable) {
            self.retire_connection(peer, connection);
            return false;
        }
        let now = self.timers.now();
        self.duplicate_ids.record(now, peer, incarnation);
        self.unsteady.record_hello(now, peer, incarnation);
        let last_incarnation = self.last_incarnations.remove(&peer);
        if is_other || last_incarnation.is_some_and(|last| last != incarnation) {
            self.on_restarted(peer, connection, incarnation);
        }
        let Some(state) = self.peers.get_mut(&peer) else { return false };
        state.kind = PeerKind::Neblo;
        if let Some(connection) = state.connections.get_mut(&connection) {
            connection.incarnation = Some(incarnation);
        }
        true
    }

    fn on_restarted(&mut self, peer: PeerId, connection: ConnectionId, incarnation: u64) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let mut former = Vec::new();
        for (id, other) in state.connections.iter_mut().filter(|(id, _)| **id != connection) {
            if other.incarnation.take_if(|named| *named != incarnation).is_some() || *id < connection {
                former.push(*id);
            }
        }
        if state.link.is_established() {
            self.end_link(peer, LinkEnd::Restarted);
        } else {
            // A link that has only just begun already leads to the new process.
            self.inputs.push_back(Input::Restarted(peer));
        }
        for id in former {
            self.retire_connection(peer, id);
        }
    }

    /// Makes a peer's lane part of the present link. The first one establishes that.
    fn accept_lane(&mut self, peer: PeerId, id: ConnectionId, reader: ReaderId, number: u64, hello: &Hello) {
        let now = self.timers.now();
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let Some(connection) = state.connections.get_mut(&id) else { return };
        let is_new_link = !state.link.is_established();
        let start = hello.sent.unwrap_or(0);
        state.link.accept(now, number, start);
        connection.readers.retain(|(former, _)| former.lane != reader.lane);
        connection.readers.push((reader, start));
        state.peer_frame_connection = Some(id);
        if is_new_link {
            self.inputs.push_back(Input::LinkBegan(peer));
            if hello.features & Hello::FLIGHTS == 0 {
                self.inputs.push_back(Input::LacksFlights(peer));
            }
            self.inputs.extend(connection.public_address.clone().map(|address| Input::Remote { peer, address }));
            if self.addresses.circuit_relays().contains(&peer) {
                self.watch_circuit_relays();
            }
            self.record_answer_to_joining(peer);
            // This may be the first public node, and its next frame may let this node join.
            self.review_mode();
            self.guest.review_soon();
        }
        self.trust_connection(peer, id);
        self.follow_peer(peer, id);
        self.use_connections(peer);
    }

    /// Handles a lane that the peer has closed, or that could not be opened.
    pub(super) fn on_lane_reset(&mut self, peer: PeerId, connection: ConnectionId, lanes: &Arc<LaneQueues>) {
        let Some(state) = self.peers.get_mut(&peer).filter(|state| Arc::ptr_eq(&state.link.lanes, lanes)) else {
            return;
        };
        tracing::debug!("a peer has closed a lane");
        if state.kind == PeerKind::Unknown {
            state.unanswered_hellos += 1;
            if state.unanswered_hellos >= MAX_UNANSWERED_HELLOS {
                return self.on_foreign(peer, connection);
            }
        }
        self.end_link(peer, LinkEnd::Reset);
    }

    /// Ends the link to a peer that the node has declared dead. Its connections may be dead.
    ///
    /// Connections to a peer that does not speak NEBLO belong to other behaviours alone.
    pub(super) fn give_up(&mut self, peer: PeerId) {
        self.held.remove(&peer);
        self.last_incarnations.remove(&peer);
        let Some(state) = self.peers.get_mut(&peer).filter(|state| state.kind != PeerKind::Foreign) else { return };
        state.held = false;
        tracing::debug!(connections = state.connections.len(), "a peer is declared dead");
        if let Some((_, incarnation)) = state.incarnation() {
            self.unsteady.record_death(self.timers.now(), peer, incarnation);
        }
        self.inputs.retain(|input| !is_from_link(input, peer));
        self.end_link(peer, LinkEnd::GivenUp);
        self.retire_connections(peer);
    }

    /// Ends the link to a peer: its lanes, its streams, and all that waits for it. No other place does.
    pub(super) fn end_link(&mut self, peer: PeerId, end: LinkEnd) {
        let next_link = self.link_numbers.create_link(self.timers.now());
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let link = std::mem::replace(&mut state.link, next_link);
        let is_requested = std::mem::take(&mut state.is_requested);
        let waiting = std::mem::take(&mut state.waiting);
        state.frame_connection = None;
        state.move_pending_since = None;
        state.dial = None;
        state.dial_at = None;
        for connection in state.connections.values_mut() {
            connection.end_link();
        }
        state.update_keep_alive();
        self.report_link_end(peer, end, link.is_established(), is_requested);
        // A guest's streams find a detour. A caller would give up if they were refused as full.
        let is_full = end == LinkEnd::NoRoom && !self.guest.backs_off();
        let reason = if is_full { Refusal::Full } else { Refusal::Unreachable };
        for (_, request) in waiting {
            self.fail_request(request, reason);
        }
        self.remove_if_unused(peer);
    }

    /// Tells the node that a link has ended. Of one that was never established, it hears only that its frames are lost.
    fn report_link_end(&mut self, peer: PeerId, end: LinkEnd, is_established: bool, is_requested: bool) {
        let report = match end {
            LinkEnd::GivenUp => return,
            LinkEnd::NoRoom if !is_established => return self.inputs.push_back(Input::NoRoom(peer)),
            _ if !is_established => return self.unreachable.extend(is_requested.then_some(peer)),
            LinkEnd::Closed => Input::Disconnected(peer),
            LinkEnd::Restarted => Input::Restarted(peer),
            LinkEnd::Reset => Input::LinkReset(peer),
            LinkEnd::Unreachable | LinkEnd::NoRoom => {
                let is_full = end == LinkEnd::NoRoom;
                self.inputs.push_back(if is_full { Input::NoRoom(peer) } else { Input::Unreachable(peer) });
                Input::LinkReset(peer)
            }
        };
        self.inputs.push_back(report);
        self.unreported_ends.insert(peer);
    }

    /// Notes an input that the node is about to handle. After the end of a link, its frames belong to the next one.
    pub(super) fn record_report(&mut self, input: &Input<PeerId>) {
        let Some(peer) = find_ended_peer(input) else { return };
        if !self.inputs.iter().any(|later| find_ended_peer(later) == Some(peer)) {
            self.unreported_ends.remove(&peer);
        }
    }

    /// Ends all links, because the machine has slept. No request should wait for an answer over a dead connection.
    pub(super) fn end_links_after_sleep(&mut self) {
        let nodes = self.peers.iter().filter(|(_, state)| state.kind == PeerKind::Neblo);
        let mut nodes: Vec<PeerId> = nodes.map(|(peer, _)| *peer).collect();
        nodes.sort_unstable();
        for peer in nodes {
            let end = self.explain_close(peer);
            self.end_link(peer, end);
            self.retire_connections(peer);
        }
    }

    /// Returns what the close of a peer's connections means. If this node has just stalled, the peer may only have given it up.
    pub(super) fn explain_close(&mut self, peer: PeerId) -> LinkEnd {
        if self.accept_parting(peer) {
            LinkEnd::NoRoom
        } else if self.held.contains(&peer) && self.timers.has_stalled() {
            LinkEnd::Reset
        } else {
            LinkEnd::Closed
        }
    }
}

//! Spares relays that have limits. Their circuits serve to punch holes, and carry no streams.
//!
//! ```text
//!                   a direct connection opens
//! circuit opens ──┬──────────────────────────────────────────▶ released ──▶ closed, if NEBLO has dialled it
//!                 └── none in time: the peer is obstructed ──▶
//! ```
//!
//! A node asks each relay at which it has a reservation for its limits. Its `Hello` tells those who dial it there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use libp2p_core::Multiaddr;
use libp2p_identity::PeerId;
use libp2p_swarm::ConnectionId;
use neblo_protocol::context::Time;
use neblo_protocol::interface::Obstacle;
use neblo_protocol::node::Hello;
use neblo_protocol::rate::{Bucket, Limit};
use rand::RngExt;

use crate::swarm::address::find_relay;
use crate::swarm::behaviour::Behaviour;
use crate::swarm::behaviour::link_lifetime::LinkEnd;
use crate::swarm::behaviour::peer::{Connection, PeerKind, PeerState};
use crate::swarm::connection::Job;

/// Time for a direct connection after a circuit has opened. It allows for a second try at punching a hole.
const DIRECT_WITHIN: Duration = Duration::from_secs(12);
/// Circuits with limits beside which NEBLO dials no further one. libp2p's relay refuses a peer that has five.
const MAX_OPEN: usize = 3;
/// NEBLO dials at most 15 such circuits at once, and then one in four minutes. libp2p's relay allows a peer twice as many.
const DIAL_COST: u64 = 240;
const DIALS: Limit = Limit { per_second: 1, burst: 15 * DIAL_COST };
/// Questions to a relay before its limits count as unknown.
const MAX_QUESTIONS: u8 = 3;
/// Range of the pause between them, in milliseconds. A relay answers only one of two networks of a swarm that ask at once.
const ASK_AGAIN_AFTER: std::ops::Range<u64> = 500..3_000;
/// Most relays of others to remember as having no limits. Circuits through further ones are dialled as sparingly as those with limits.
const MAX_UNLIMITED: usize = 256;

/// The state of a relay at which this node has a reservation.
#[derive(Clone, Copy, Debug, Default)]
struct OwnRelay {
    has_limits: Option<bool>,
    questions: u8,
    /// When to ask next. `None` while a question is open, and after the last one.
    ask_at: Option<Time>,
}

/// Whether NEBLO may dial a circuit now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::swarm::behaviour) enum CircuitSlot {
    Free,
    /// Too many are open. One will close within seconds.
    Busy,
    /// NEBLO has used its share of the relays.
    Exhausted,
}

#[derive(Debug)]
pub(in crate::swarm::behaviour) struct Circuits {
    is_sparing: bool,
    own_relays: BTreeMap<PeerId, OwnRelay>,
    /// Relays of others that have no limits, by the word of those.
    unlimited: BTreeSet<PeerId>,
    /// Peers with a circuit.
    peers: BTreeSet<PeerId>,
    dials: Bucket,
    has_deadline: bool,
}

impl Circuits {
    pub(super) fn new(is_sparing: bool) -> Self {
        Self {
            is_sparing,
            own_relays: BTreeMap::new(),
            unlimited: BTreeSet::new(),
            peers: BTreeSet::new(),
            dials: Bucket::new(DIALS, Time::default()),
            has_deadline: false,
        }
    }

    pub(super) fn has_deadline(&self) -> bool {
        self.has_deadline
    }

    /// Returns a relay's own word on whether it has limits.
    fn find_answer(&self, relay: Option<PeerId>) -> Option<bool> {
        self.own_relays.get(&relay?)?.has_limits
    }

    /// Returns whether a relay counts as having limits. An unknown one does.
    fn has_limits(&self, relay: Option<PeerId>) -> bool {
        let by_others = || relay.is_none_or(|relay| !self.unlimited.contains(&relay));
        self.is_sparing && self.find_answer(relay).unwrap_or_else(by_others)
    }

    /// Returns whether one of these addresses leads through a relay with limits.
    pub(in crate::swarm::behaviour) fn is_any_limited(&self, circuits: &[Multiaddr]) -> bool {
        circuits.iter().any(|circuit| self.has_limits(find_relay(circuit)))
    }

    /// Returns whether others can reach this node through a relay that has said that it has no limits.
    pub(super) fn is_unlimited(&self, own_circuit: &Multiaddr) -> bool {
        !self.is_sparing || self.find_answer(find_relay(own_circuit)) == Some(false)
    }

    /// Returns whether this node's `Hello` calls a connection limited. The end with the reservation does so unless it knows better.
    pub(in crate::swarm::behaviour) fn warns_of(&self, connection: &Connection) -> bool {
        let is_dialled_here = connection.dialled_address.is_some();
        let has_limits = self.is_sparing && self.find_answer(connection.relay).unwrap_or(!is_dialled_here);
        connection.is_circuit && (has_limits || connection.is_spared)
    }

    /// Judges a new connection, until the peer's `Hello` arrives on it.
    pub(in crate::swarm::behaviour) fn on_connected(&mut self, peer: PeerId, connection: &mut Connection) {
        if connection.is_circuit && self.is_sparing {
            connection.is_limited = self.warns_of(connection) || self.has_limits(connection.relay);
            self.peers.insert(peer);
        }
    }

    pub(in crate::swarm::behaviour) fn on_hello(&mut self, connection: &mut Connection, hello: &Hello) {
        if !connection.is_circuit || !self.is_sparing {
            return;
        }
        connection.is_limited = self.warns_of(connection) || hello.features & Hello::LIMITED_CIRCUIT != 0;
        let Some(relay) = connection.relay else { return };
        if connection.is_limited {
            self.unlimited.remove(&relay);
        } else if self.unlimited.len() < MAX_UNLIMITED {
            self.unlimited.insert(relay);
        }
    }
}

/// Returns whether a circuit is of no more use, because both ends send their frames over a direct connection.
fn is_replaced(state: &PeerState, id: ConnectionId) -> bool {
    let has_moved = |(_, direct): (ConnectionId, &Connection)| !direct.is_circuit && !direct.readers.is_empty();
    let has_peer_moved =
        !state.link.is_established() || state.list_ready().any(has_moved) && !state.link.misses_frames();
    state.has_direct_connection() && has_peer_moved && !state.uses(id)
}

impl Behaviour {
    /// Takes a place for a dial to these circuit addresses, if they need one. A peer that the node must reach needs none.
    pub(in crate::swarm::behaviour) fn take_circuit_slot(
        &mut self,
        peer: PeerId,
        circuits: &[Multiaddr],
    ) -> CircuitSlot {
        if !self.guest.circuits.is_any_limited(circuits) || self.node.must_reach(peer) {
            return CircuitSlot::Free;
        }
        let states = self.guest.circuits.peers.iter().filter_map(|peer| self.peers.get(peer));
        let open = states.flat_map(|state| state.connections.values()).filter(|connection| connection.is_limited);
        let dialled = self.guest.own_dials.values().filter(|is_limited| **is_limited);
        if open.count() + dialled.count() >= MAX_OPEN {
            CircuitSlot::Busy
        } else if self.guest.circuits.dials.take(self.timers.now(), DIALS, DIAL_COST) {
            CircuitSlot::Free
        } else {
            CircuitSlot::Exhausted
        }
    }

    /// Returns whether all connections to a peer are circuits whose few bytes belong to the application, so that no link should begin.
    pub(in crate::swarm::behaviour) fn spares_all_connections(&mut self, peer: PeerId) -> bool {
        let is_for_application = |circuit: &Connection| {
            let is_dialled_by_it = circuit.dialled_address.is_some() && !circuit.is_own;
            circuit.is_limited && (is_dialled_by_it || circuit.released_at.is_some())
        };
        let is_spared = |state: &PeerState| {
            state.is_connected() && !state.link.is_established() && state.connections.values().all(is_for_application)
        };
        // Its peer's Hello would say whether a relay has limits that this node has not asked itself.
        let has_known_limits = |state: &PeerState| {
            let is_known =
                |circuit: &Connection| circuit.released_at.is_some() || self.guest.circuits.warns_of(circuit);
            state.connections.values().all(is_known)
        };
        let is_spared = self.peers.get(&peer).is_some_and(|state| is_spared(state) && has_known_limits(state));
        if !is_spared || self.node.must_reach(peer) {
            return false;
        }
        if self.find_obstacle(&peer).is_none() {
            self.part_from(peer, Obstacle::LimitedCircuit);
        }
        true
    }

    /// Lets the node use a peer again to which only circuits have led, because a direct connection has opened.
    pub(in crate::swarm::behaviour) fn on_direct_connection(&mut self, peer: PeerId) {
        if self.find_obstacle(&peer) == Some(Obstacle::LimitedCircuit) {
            self.lift_obstacle(peer);
        }
    }

    /// Handles the end of a question for a relay's limits.
    pub(in crate::swarm::behaviour) fn on_relay_answer(&mut self, relay: PeerId, has_limits: Option<bool>) {
        let Some(own) = self.guest.circuits.own_relays.get_mut(&relay) else { return };
        own.has_limits = has_limits;
        if has_limits.is_none() && own.questions < MAX_QUESTIONS {
            own.ask_at = Some(self.timers.now() + Duration::from_millis(self.rng.random_range(ASK_AGAIN_AFTER)));
        }
        self.guest.review_soon();
    }

    pub(super) fn review_circuits(&mut self, now: Time) {
        if !self.guest.circuits.is_sparing {
            return;
        }
        self.guest.circuits.has_deadline = false;
        self.ask_own_relays(now);
        let has_circuit = |state: &PeerState| state.connections.values().any(|connection| connection.is_circuit);
        self.guest.circuits.peers.retain(|peer| self.peers.get(peer).is_some_and(has_circuit));
        for peer in self.guest.circuits.peers.clone() {
            let connections = self.peers.get(&peer).into_iter().flat_map(|state| &state.connections);
            let circuits = connections.filter(|(_, connection)| connection.is_circuit);
            for id in circuits.map(|(id, _)| *id).collect::<Vec<_>>() {
                self.review_circuit(peer, id, now);
            }
        }
    }

    /// Asks each relay with a reservation for its limits, by renewing that reservation.
    fn ask_own_relays(&mut self, now: Time) {
        let relays = if self.guest.is_absent() { Vec::new() } else { self.addresses.circuit_relays() };
        let own_relays = &mut self.guest.circuits.own_relays;
        own_relays.retain(|relay, _| relays.contains(relay));
        for relay in relays {
            let own = own_relays.entry(relay).or_insert(OwnRelay { ask_at: Some(now), ..OwnRelay::default() });
            let connections = self.peers.get(&relay).into_iter().flat_map(|state| state.connections.values());
            let direct: Vec<_> = connections.filter(|connection| !connection.is_circuit).collect();
            // On any other connection, the question would make a second reservation, whose circuits nobody accepts.
            let [Connection { mailbox: Some(mailbox), .. }] = direct[..] else { continue };
            if own.ask_at.take_if(|at| *at <= now).is_some() {
                own.questions += 1;
                mailbox.order(Job::AskRelay);
            }
        }
    }

    fn review_circuit(&mut self, peer: PeerId, id: ConnectionId, now: Time) {
        let Some((state, circuit)) = self.peers.get(&peer).and_then(|state| Some((state, state.connections.get(&id)?)))
        else {
            return;
        };
        let is_young = now.since(circuit.opened_at) < DIRECT_WITHIN;
        if circuit.released_at.is_some() {
            return;
        }
        if is_replaced(state, id) {
            self.release_connection(peer, id, now);
        } else if is_young || state.has_direct_connection() {
            self.guest.circuits.has_deadline |= is_young || !state.has_streams();
        } else if circuit.is_limited && (circuit.is_own || state.kind == PeerKind::Neblo) {
            self.give_up_circuit(peer, id, now);
        }
    }

    /// Does without a peer to which no direct connection has opened. If the node must reach it, the circuit goes on carrying frames.
    fn give_up_circuit(&mut self, peer: PeerId, id: ConnectionId, now: Time) {
        if self.peers.get(&peer).is_some_and(PeerState::can_carry_streams) {
            // Another relay has no limits.
            return self.release_connection(peer, id, now);
        }
        let is_kept = self.node.must_reach(peer);
        if !is_kept || self.find_obstacle(&peer).is_none() {
            self.part_from(peer, Obstacle::LimitedCircuit);
        }
        if !is_kept {
            tracing::debug!(%peer, "no direct connection has followed a circuit with limits");
            self.release_connection(peer, id, now);
            self.end_link(peer, LinkEnd::NoRoom);
        }
    }
}

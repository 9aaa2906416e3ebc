//! Makes NEBLO a good guest in a swarm of others: it takes nothing from the application, and says what it lacks (design D48, D49).
//!
//! | a guest | in |
//! |---|---|
//! | waits before it dials a peer again that has refused it | `back_offs` |
//! | leaves room under a limit on connections | `room` |
//! | keeps one connection after crossed dials, under a limit | `crossed_dials` |
//! | spares relays that have limits | `circuits` |
//! | closes circuits that it has dialled, and that nobody uses | `own_connections` |
//! | owns no range while nobody can dial it | `mode` |
//! | keeps away from banned peers | `bans` |
//! | refuses to run where it cannot work | `setup` |
//!
//! `neblo-host` owns its swarm, and manages room, relays and reachability itself.

mod back_offs;
mod bans;
mod circuits;
mod crossed_dials;
mod mode;
mod own_connections;
mod room;
mod setup;

use std::collections::{BTreeMap, BTreeSet};

use libp2p_identity::{Keypair, PeerId};
use libp2p_swarm::{ConnectionId, DialError, FromSwarm, ListenError};
use neblo_protocol::Config;
use neblo_protocol::context::{Contact, Time};
use neblo_protocol::interface::Command;

pub use self::bans::BanCost;
pub(super) use self::circuits::CircuitSlot;
pub use self::mode::Mode;
pub(super) use self::setup::shorten_peer_id;

use self::back_offs::BackOffs;
use self::circuits::Circuits;
use self::mode::ModeChoice;
use self::room::Room;
use self::setup::Setup;
use super::deadlines::CHECK_EVERY;
use super::peer::PeerKind;
use super::{Behaviour, SwarmConfig};

/// The state of this node's manners.
pub(super) struct Guest {
    /// Whether the swarm is that of `neblo-host`.
    pub(super) is_host: bool,
    /// Whether the program lets NEBLO close its surplus connections although other behaviours may use them.
    closes_surplus: bool,
    back_offs: BackOffs,
    room: Room,
    pub(super) circuits: Circuits,
    mode: ModeChoice,
    banned: BTreeSet<PeerId>,
    pub(super) setup: Setup,
    /// NEBLO's running dials, each with whether it leads through a relay with limits.
    pub(super) own_dials: BTreeMap<ConnectionId, bool>,
    /// Peers with a connection that NEBLO has dialled, and will close.
    closing_peers: BTreeSet<PeerId>,
    /// When the last of those is due. One that is still in use then waits for a later review.
    next_close: Time,
    /// Whether the node has left its network. It then keeps no connection alive.
    pub(super) has_left: bool,
    next_review: Time,
}

impl Guest {
    pub(super) fn new(keypair: &Keypair, config: &Config, swarm: &SwarmConfig) -> Self {
        Self {
            is_host: swarm.is_host,
            closes_surplus: swarm.closes_surplus,
            back_offs: BackOffs::default(),
            room: Room::new(swarm.max_peers),
            circuits: Circuits::new(!swarm.is_host && !swarm.uses_limited_circuits),
            mode: ModeChoice::new(swarm.is_host),
            banned: BTreeSet::new(),
            setup: Setup::new(keypair, config),
            own_dials: BTreeMap::new(),
            closing_peers: BTreeSet::new(),
            next_close: Time::default(),
            has_left: false,
            next_review: Time::default(),
        }
    }

    /// Lets the next poll review connections and mode.
    pub(super) fn review_soon(&mut self) {
        self.next_review = Time::default();
    }

    /// Returns whether something waits for the next review.
    pub(super) fn has_deadline(&self, now: Time) -> bool {
        let awaits_close = !self.closing_peers.is_empty() && now < self.next_close + CHECK_EVERY;
        awaits_close || self.room.has_deadline() || self.circuits.has_deadline()
    }

    pub(super) fn backs_off(&self) -> bool {
        !self.is_host
    }

    pub(super) fn is_banned(&self, peer: &PeerId) -> bool {
        self.banned.contains(peer)
    }

    /// Returns whether the node takes part in no network, and will not without another call.
    pub(super) fn is_absent(&self) -> bool {
        self.has_left || self.setup.find_fault().is_some()
    }
}

impl Behaviour {
    /// Adapts to the swarm's present connections and addresses, if a review is due.
    pub(super) fn review_manners(&mut self, now: Time) {
        if self.guest.is_host || now < self.guest.next_review {
            return;
        }
        // The checks of deadlines wake the node for this, and may come a little early.
        self.guest.next_review = now + CHECK_EVERY / 2;
        self.review_circuits(now);
        self.review_mode();
        self.review_room(now);
        self.close_own_connections(now);
        self.review_back_offs(now);
    }

    /// Learns from an event of the swarm, also from one that concerns other behaviours.
    pub(super) fn observe_swarm(&mut self, event: &FromSwarm<'_>) {
        self.guest.mode.on_swarm_event(event);
        match event {
            FromSwarm::ConnectionEstablished(opened) => self.record_direction(opened.peer_id, opened.endpoint),
            FromSwarm::DialFailure(failure) => {
                let is_own = self.guest.own_dials.contains_key(&failure.connection_id);
                match (failure.peer_id, failure.error) {
                    (Some(peer), DialError::Denied { cause }) => self.learn_limit(peer, cause),
                    (Some(peer), DialError::DialPeerConditionFalse(_)) if !is_own => self.claim_connections(peer),
                    _ => {}
                }
                self.guest.setup.on_dial_failed(failure.peer_id);
            }
            FromSwarm::ListenFailure(failure) => {
                if let (Some(peer), ListenError::Denied { cause }) = (failure.peer_id, failure.error) {
                    self.learn_limit(peer, cause);
                }
            }
            // Behind another router, holes may be punched after all.
            FromSwarm::NewListenAddr(_) => self.guest.back_offs.end_pauses(self.timers.now()),
            FromSwarm::NewExternalAddrCandidate(_) | FromSwarm::NewExternalAddrOfPeer(_) => return,
            _ => {}
        }
        self.guest.review_soon();
    }

    /// Takes a connected peer as a candidate, because it has named this network's protocol. It may have another ring.
    ///
    /// All circles have the same protocol. A question could show a stranger who belongs to this one, so there a peer needs a pass.
    pub(super) fn on_protocol_named(&mut self, peer: PeerId, id: ConnectionId) {
        let is_new = |state: &&super::PeerState| state.kind == PeerKind::Unknown && !state.is_requested;
        let Some(connection) = self.peers.get(&peer).filter(is_new).and_then(|state| state.connections.get(&id)) else {
            return;
        };
        if self.guest.is_host || self.guest.is_banned(&peer) || !self.node.admits(peer) {
            return;
        }
        let addresses = connection.dialled_address.iter().map(|address| address.to_vec()).collect();
        self.push_command(Command::AddKnownPeers { known: vec![Contact::new(peer, addresses)] });
    }

    /// Records that the node has left its network, or is about to join one.
    pub(super) fn set_left(&mut self, has_left: bool) {
        if std::mem::replace(&mut self.guest.has_left, has_left) == has_left {
            return;
        }
        self.watchers.is_stale = true;
        let mut peers: Vec<PeerId> = self.peers.keys().copied().collect();
        peers.sort_unstable();
        for peer in peers {
            self.update_welcome(peer);
        }
        self.watch_circuit_relays();
    }

    /// Tells a peer's connections whether NEBLO may keep them alive at all.
    pub(super) fn update_welcome(&mut self, peer: PeerId) {
        if let Some(state) = self.peers.get_mut(&peer) {
            state.is_unwelcome = self.guest.has_left || self.guest.banned.contains(&peer);
            state.update_keep_alive();
        }
    }
}

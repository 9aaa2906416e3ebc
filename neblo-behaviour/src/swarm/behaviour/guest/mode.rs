//! Finds out whether others can dial this node. If they cannot, it is a client, and owns no range.

use std::collections::HashSet;

use hashlink::LruCache;
use libp2p_core::transport::ListenerId;
use libp2p_core::{ConnectedPoint, Multiaddr};
use libp2p_identity::PeerId;
use libp2p_swarm::FromSwarm;
use neblo_protocol::interface::Command;

use crate::swarm::address::is_circuit;
use crate::swarm::address_policy::is_likely_open;
use crate::swarm::behaviour::Behaviour;
use crate::swarm::behaviour::peer::PeerState;

/// Most dialled peers to remember. A firewall has long forgotten the earliest of so many.
const MAX_DIALLED: usize = 1_024;

/// Whether a node owns a range of the ring, as with Kademlia's modes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// It owns no range, and sends its messages through one member. It still asks, publishes, listens, dials and relays.
    Client,
    /// It owns a range, so others must be able to dial it.
    Server,
}

#[derive(Debug)]
pub(super) struct ModeChoice {
    /// The program's choice.
    setting: Option<Mode>,
    /// The mode that the node has been told.
    current: Mode,
    /// The node needs no mode before it joins.
    is_needed: bool,
    listeners: HashSet<ListenerId>,
    /// Whether this node has dialled a node at a public address. Private addresses are then of no use to the network.
    has_public_peer: bool,
    /// The peers that any behaviour of the swarm has dialled.
    dialled: LruCache<PeerId, ()>,
}

impl ModeChoice {
    pub(super) fn new(is_host: bool) -> Self {
        let setting = if is_host { Some(Mode::Server) } else { None };
        Self {
            setting,
            current: Mode::Server,
            is_needed: false,
            listeners: HashSet::new(),
            has_public_peer: false,
            dialled: LruCache::new(MAX_DIALLED),
        }
    }

    pub(super) fn on_swarm_event(&mut self, event: &FromSwarm<'_>) {
        match event {
            FromSwarm::NewListener(listener) => _ = self.listeners.insert(listener.listener_id),
            FromSwarm::ListenerClosed(listener) => _ = self.listeners.remove(&listener.listener_id),
            _ => {}
        }
    }
}

impl Behaviour {
    /// Sets the node's mode. With `None`, which is the default, the node finds it by itself and follows each change.
    ///
    /// In a network with public nodes, it is then a client until an address is confirmed: by AutoNAT, by `Swarm::add_external_address`, or by
    /// a connection that comes in at a public one. An address at a relay counts if that has no limits. A node that finds no ring creates
    /// one in either mode, and owns it until a server joins.
    pub fn set_mode(&mut self, mode: Option<Mode>) {
        self.guest.mode.setting = mode;
        self.review_mode();
        self.shared.waker.wake();
    }

    /// Chooses the mode, because the node is about to join.
    pub(in crate::swarm::behaviour) fn start_choosing_mode(&mut self) {
        self.guest.mode.is_needed = true;
        self.review_mode();
    }

    pub(in crate::swarm::behaviour) fn review_mode(&mut self) {
        if !self.guest.mode.is_needed {
            return;
        }
        let mode = match self.guest.mode.setting {
            Some(Mode::Server) => {
                self.addresses.set_behind_nat(false);
                Some(Mode::Server)
            }
            setting => {
                // A client that the program has chosen also keeps its private addresses to itself.
                let detected = self.detect_mode();
                setting.or(detected)
            }
        };
        if let Some(mode) = mode.filter(|mode| *mode != self.guest.mode.current) {
            self.guest.mode.current = mode;
            self.push_command(Command::SetClientMode { is_client: mode == Mode::Client });
        }
    }

    /// Records that a behaviour of the swarm dials a peer.
    pub(in crate::swarm::behaviour) fn record_dial(&mut self, peer: PeerId) {
        self.guest.mode.dialled.insert(peer, ());
    }

    /// Learns from a new connection whether others can dial this node.
    pub(super) fn record_direction(&mut self, peer: PeerId, endpoint: &ConnectedPoint) {
        match endpoint {
            ConnectedPoint::Dialer { .. } => self.record_dial(peer),
            ConnectedPoint::Listener { local_addr, send_back_addr } => {
                let was_dialled = self.guest.mode.dialled.contains_key(&peer);
                self.addresses.record_caller(local_addr, send_back_addr, was_dialled);
            }
        }
    }

    fn is_dialled_in_public(&self, peer: PeerId, state: &PeerState) -> bool {
        let stated = self.node.find_member(peer).into_iter().flat_map(|member| member.addresses());
        let stated: Vec<_> = stated.filter_map(|bytes| Multiaddr::try_from(bytes.to_vec()).ok()).collect();
        let mut dialled = state.connections.values().filter_map(|connection| connection.dialled_address.as_ref());
        dialled.any(|address| self.addresses.facts().is_public_peer(address, &stated))
    }

    /// Returns `None` while listeners have yet to report an address.
    fn detect_mode(&mut self) -> Option<Mode> {
        let mut linked = self.peers.iter().filter(|(_, state)| state.link.is_established()).peekable();
        if linked.peek().is_some() {
            self.guest.mode.has_public_peer = linked.any(|(peer, state)| self.is_dialled_in_public(*peer, state));
        }
        let has_public_peer = self.guest.mode.has_public_peer;
        let (circuits, direct): (Vec<_>, Vec<_>) = self.addresses.list_stated().into_iter().partition(is_circuit);
        let is_dialable = self.addresses.facts().is_dialable(has_public_peer);
        // Members would build paths through a blocked address. One of IPv4 is stated all the same, so that their dials can confirm it.
        self.addresses.set_behind_nat(!is_dialable && !direct.iter().any(is_likely_open));
        let is_relayed_freely = circuits.iter().any(|circuit| self.guest.circuits.is_unlimited(circuit));
        if !direct.is_empty() && is_dialable || is_relayed_freely {
            return Some(Mode::Server);
        }
        let awaits_address = !self.guest.mode.listeners.is_empty() && !self.addresses.is_listening();
        if awaits_address { None } else { Some(Mode::Client) }
    }
}

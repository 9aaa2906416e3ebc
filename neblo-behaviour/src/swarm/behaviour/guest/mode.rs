//! Finds out whether others can dial this node. If they cannot, it is a client, and owns no range.

use std::collections::HashSet;

use libp2p_core::Multiaddr;
use libp2p_core::transport::ListenerId;
use libp2p_swarm::FromSwarm;
use neblo_protocol::interface::Command;

use crate::swarm::address::is_circuit;
use crate::swarm::address_policy::{Scope, classify};
use crate::swarm::behaviour::Behaviour;
use crate::swarm::behaviour::peer::{Connection, PeerState};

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
}

impl ModeChoice {
    pub(super) fn new(is_host: bool) -> Self {
        let setting = if is_host { Some(Mode::Server) } else { None };
        Self { setting, current: Mode::Server, is_needed: false, listeners: HashSet::new(), has_public_peer: false }
    }

    pub(super) fn on_swarm_event(&mut self, event: &FromSwarm<'_>) {
        match event {
            FromSwarm::NewListener(listener) => _ = self.listeners.insert(listener.listener_id),
            FromSwarm::ListenerClosed(listener) => _ = self.listeners.remove(&listener.listener_id),
            _ => {}
        }
    }
}

fn is_private(address: &Multiaddr) -> bool {
    matches!(classify(address), Some(Scope::Machine | Scope::Private))
}

fn is_dialled_in_public(connection: &Connection) -> bool {
    connection.dialled_address.is_some() && connection.public_address.is_some()
}

impl Behaviour {
    /// Sets the node's mode. With `None`, which is the default, the node finds it by itself and follows each change.
    ///
    /// It is then a client while it has no address, only addresses at relays with limits, or only private ones in a network with public
    /// nodes. `Swarm::add_external_address` makes a node with a forwarded port a server. A node that finds no ring creates one in either
    /// mode, and owns it until a server joins.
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

    /// Returns `None` while listeners have yet to report an address.
    fn detect_mode(&mut self) -> Option<Mode> {
        let list_linked = || self.peers.values().filter(|state| state.link.is_established());
        if list_linked().next().is_some() {
            let is_public = |state: &PeerState| state.connections.values().any(is_dialled_in_public);
            self.guest.mode.has_public_peer = list_linked().any(is_public);
        }
        let (circuits, direct): (Vec<_>, Vec<_>) = self.addresses.list_stated().into_iter().partition(is_circuit);
        let is_behind_nat = self.guest.mode.has_public_peer && direct.iter().all(is_private);
        self.addresses.set_behind_nat(is_behind_nat);
        let is_relayed_freely = circuits.iter().any(|circuit| self.guest.circuits.is_unlimited(circuit));
        if !direct.is_empty() && !is_behind_nat || is_relayed_freely {
            return Some(Mode::Server);
        }
        let awaits_address = !self.guest.mode.listeners.is_empty() && !self.addresses.is_listening();
        if awaits_address { None } else { Some(Mode::Client) }
    }
}

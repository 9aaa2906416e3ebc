//! Closes circuits that NEBLO has dialled, and that nobody uses. It closes no other connection, unless the program allows that.
//!
//! Only the swarm knows whether another behaviour keeps a connection alive, so a direct one ends by the swarm's idle time-out. That is not
//! enough for a circuit, because DCUtR keeps each alive. NEBLO closes one once no behaviour has a stream on it.
//!
//! A connection is NEBLO's own until the application at either end wants one to the same peer, and finds this one.

use std::time::Duration;

use libp2p_identity::PeerId;
use libp2p_swarm::ConnectionId;
use neblo_protocol::context::Time;
use neblo_protocol::node::Input;

use crate::swarm::behaviour::Behaviour;
use crate::swarm::behaviour::peer::{Connection, PeerState};

/// Time from the release of a connection, or from a parting on a new connection, until its close. Its last frames arrive meanwhile.
const CLOSE_AFTER: Duration = Duration::from_millis(1_500);
/// The same for an older connection, which other behaviours may have begun to use. By default, a swarm has closed an idle one by then.
const CLOSE_OLD_AFTER: Duration = Duration::from_secs(12);
/// Age up to which a connection counts as new.
const NEW_FOR: Duration = Duration::from_secs(3);

/// Returns when to close a connection, if at all.
fn find_close(state: &PeerState, connection: &Connection, closes_surplus: bool) -> Option<Time> {
    if !connection.is_circuit && !closes_surplus {
        return None;
    }
    let after_release = connection.released_at.map(|released_at| released_at + CLOSE_AFTER);
    let is_new = state.parted_at.since(connection.opened_at) < NEW_FOR;
    let after_parting = state.parted_at + if is_new { CLOSE_AFTER } else { CLOSE_OLD_AFTER };
    after_release.or(state.is_parting().then_some(after_parting)).filter(|_| connection.is_own)
}

impl Behaviour {
    /// Leaves a peer's connections open from now on, because another behaviour of this swarm has wanted one. The peer hears that too.
    pub(super) fn claim_connections(&mut self, peer: PeerId) {
        self.disown_connections(peer);
        let is_dialled_by_peer =
            |state: &PeerState| state.connections.values().any(|open| open.dialled_address.is_none());
        let state = self.peers.get_mut(&peer).filter(|state| state.link.is_established() && is_dialled_by_peer(state));
        if state.is_some_and(|state| !std::mem::replace(&mut state.link.is_claimed, true)) && !self.guest.is_host {
            self.inputs.push_back(Input::ConnectionShared(peer));
        }
    }

    pub(in crate::swarm::behaviour) fn disown_connections(&mut self, peer: PeerId) {
        for connection in self.peers.get_mut(&peer).into_iter().flat_map(|state| state.connections.values_mut()) {
            connection.is_own = false;
        }
    }

    /// Keeps a connection alive no more, and closes it soon if it is NEBLO's own.
    pub(super) fn release_connection(&mut self, peer: PeerId, id: ConnectionId, now: Time) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if let Some(connection) = state.connections.get_mut(&id) {
            connection.released_at = Some(now);
        }
        state.update_keep_alive();
        self.close_own_soon(peer);
    }

    /// Watches a peer until its own connections are closed.
    pub(super) fn close_own_soon(&mut self, peer: PeerId) {
        self.guest.closing_peers.insert(peer);
    }

    pub(super) fn close_own_connections(&mut self, now: Time) {
        let closes_surplus = self.guest.closes_surplus;
        for peer in std::mem::take(&mut self.guest.closing_peers) {
            let Some(state) = self.peers.get(&peer) else { continue };
            let closes = state
                .connections
                .iter()
                .filter_map(|(id, connection)| Some((*id, find_close(state, connection, closes_surplus)?)));
            let closes: Vec<_> = closes.collect();
            let is_needed = state.has_streams() || state.is_parting() && self.node.must_reach(peer);
            for (id, at) in closes {
                let connection = self.peers.get(&peer).and_then(|state| state.connections.get(&id));
                let is_released = connection.is_some_and(|connection| connection.released_at.is_some());
                let mailbox = connection.and_then(|connection| connection.mailbox.as_ref());
                let is_free = closes_surplus || mailbox.is_some_and(|mailbox| mailbox.is_idle());
                if at <= now && is_free && (is_released || !is_needed) {
                    self.close_connection(peer, id);
                } else {
                    self.guest.closing_peers.insert(peer);
                    self.guest.next_close = self.guest.next_close.max(at);
                }
            }
        }
    }
}

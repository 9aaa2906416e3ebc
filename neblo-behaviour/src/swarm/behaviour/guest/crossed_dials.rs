//! Gives up one of the two connections that peers have after they have dialled each other at once.
//!
//! Under a limit, the second takes a place from the application. Both ends move their frames off the
//! *redundant* one, which the higher peer id has dialled. Then they release it like a circuit that a direct connection has replaced.

use std::time::Duration;

use libp2p_identity::PeerId;
use libp2p_swarm::ConnectionId;
use neblo_protocol::context::Time;

use crate::swarm::behaviour::Behaviour;
use crate::swarm::behaviour::peer::PeerState;

/// Two dials have crossed if their connections open within this time. A later dial has its own reason, such as a new address.
const CROSSED_WITHIN: Duration = Duration::from_secs(3);

/// Returns the redundant connection of a link whose dials have crossed. `is_higher` says whether this node has the higher peer id.
fn find_redundant(state: &PeerState, is_higher: bool) -> Option<ConnectionId> {
    let mut direct = state.list_ready().filter(|(_, connection)| !connection.is_circuit);
    let (Some((first_id, first)), Some((second_id, second)), None) = (direct.next(), direct.next(), direct.next())
    else {
        return None;
    };
    let apart = first.opened_at.max(second.opened_at).since(first.opened_at.min(second.opened_at));
    let has_dialled_first = first.dialled_address.is_some();
    let have_crossed = has_dialled_first != second.dialled_address.is_some() && apart < CROSSED_WITHIN;
    if !have_crossed || !state.link.is_established() {
        return None;
    }
    Some(if has_dialled_first == is_higher { first_id } else { second_id })
}

impl Behaviour {
    pub(super) fn review_crossed_dials(&mut self, now: Time) {
        let find = |(peer, state): (&PeerId, &PeerState)| Some((*peer, find_redundant(state, self.me > *peer)?));
        let mut crossed: Vec<_> = self.peers.iter().filter_map(find).collect();
        crossed.sort_unstable();
        for (peer, id) in crossed {
            self.leave_redundant(peer, id, now);
        }
    }

    fn leave_redundant(&mut self, peer: PeerId, id: ConnectionId, now: Time) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let has_peer_moved = state.peer_frame_connection != Some(id) && !state.link.misses_frames();
        let is_unused = has_peer_moved && !state.uses(id) && !state.has_probes();
        let Some(redundant) = state.connections.get_mut(&id) else { return };
        if !redundant.is_redundant {
            redundant.is_redundant = true;
            self.schedule_move(peer);
        } else if is_unused && redundant.released_at.is_none() {
            self.release_connection(peer, id, now);
        }
    }
}

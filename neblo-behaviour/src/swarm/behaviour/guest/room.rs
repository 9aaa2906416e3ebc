//! Leaves the application room under a limit on connections.
//!
//! The program may give NEBLO a number of peers. The swarm's own limit shows when it first denies a connection. Beyond either, NEBLO
//! dials only the peers that it must reach, and *sheds* the links that it needs least: it keeps their connections alive no more.

use std::cmp::Reverse;
use std::time::Duration;

use libp2p_connection_limits::Exceeded;
use libp2p_identity::PeerId;
use libp2p_swarm::ConnectionDenied;
use neblo_protocol::context::Time;
use neblo_protocol::interface::Need;
use neblo_protocol::node::Input;

use super::back_offs::CLOSES_WITHIN;
use crate::swarm::behaviour::Behaviour;
use crate::swarm::behaviour::peer::PeerState;

/// Most connections that stay free under the swarm's limit. Under a limit of less than 16, a quarter does.
const MAX_RESERVE: usize = 4;
/// How long the swarm's limit holds after its last denial. The program may have raised it.
const LIMIT_LASTS: Duration = Duration::from_secs(3_600);
/// Age at which the node knows what it needs a link for.
const KNOWN_AFTER: Duration = Duration::from_secs(1);

/// The number of connections at which the swarm has denied a further one.
#[derive(Clone, Copy, Debug)]
struct SwarmLimit {
    connections: usize,
    denied_at: Time,
}

impl SwarmLimit {
    fn reserve(self) -> usize {
        (self.connections / 4).clamp(1, MAX_RESERVE)
    }
}

#[derive(Debug)]
pub(super) struct Room {
    max_peers: Option<usize>,
    limit: Option<SwarmLimit>,
    /// Further peers for which there was room at the last review. `None` without any limit.
    free: Option<isize>,
    /// The most peers that the node knows it may keep.
    reported_max_peers: Option<usize>,
    has_young_links: bool,
}

impl Room {
    pub(super) fn new(max_peers: Option<usize>) -> Self {
        let free = max_peers.map(|max| subtract(max, 0));
        Self { max_peers, limit: None, free, reported_max_peers: None, has_young_links: false }
    }

    pub(super) fn has_deadline(&self) -> bool {
        self.has_young_links
    }

    /// Returns how many further peers fit beside so many of NEBLO's, and so many connections of the whole swarm.
    fn count_free(&self, peers: usize, connections: usize) -> Option<isize> {
        let in_swarm = self.limit.map(|limit| subtract(limit.connections, connections + limit.reserve()));
        in_swarm.into_iter().chain(self.max_peers.map(|max| subtract(max, peers))).min()
    }

    /// Returns how many peers fit while the application has no connections.
    fn count_max_peers(&self) -> Option<usize> {
        self.count_free(0, 0).map(|free| usize::try_from(free).unwrap_or(0))
    }
}

fn subtract(limit: usize, used: usize) -> isize {
    0_isize.saturating_add_unsigned(limit).saturating_sub_unsigned(used)
}

/// Returns whether libp2p's limit on established connections has denied one. It has no other way to tell its limits apart than their text.
fn is_limit_on_established(cause: &ConnectionDenied) -> bool {
    let text = cause.downcast_ref::<Exceeded>().map(ToString::to_string);
    text.is_some_and(|text| text.contains("established") && !text.contains("per peer"))
}

impl Behaviour {
    /// Handles a connection that the swarm has denied to any behaviour.
    pub(super) fn learn_limit(&mut self, peer: PeerId, cause: &ConnectionDenied) {
        if is_limit_on_established(cause) {
            let connections = self.count_connections(|_| true);
            tracing::debug!(%peer, connections, "the swarm is at its limit");
            self.guest.room.limit = Some(SwarmLimit { connections, denied_at: self.timers.now() });
        }
    }

    fn count_connections(&self, counts: impl Fn(&PeerState) -> bool) -> usize {
        self.peers.values().filter(|state| counts(state)).map(|state| state.connections.len()).sum()
    }

    /// Counts the peers whose connections NEBLO keeps alive.
    fn count_kept_peers(&self, counts: impl Fn(&PeerState) -> bool) -> usize {
        self.peers.values().filter(|state| state.is_kept() && counts(state)).count()
    }

    /// Returns whether there is room for a peer that the node could do without.
    pub(super) fn has_room_for_dial(&self) -> bool {
        self.guest.room.free.is_none_or(|free| free > subtract(self.guest.own_dials.len(), 0))
    }

    /// Tells the node whether there is room, and sheds the links for which there is none.
    pub(super) fn review_room(&mut self, now: Time) {
        if self.guest.room.free.is_none() && self.guest.room.limit.is_none() {
            return;
        }
        let connections = self.count_connections(|_| true);
        let is_outdated =
            |limit: &mut SwarmLimit| connections > limit.connections || now.since(limit.denied_at) > LIMIT_LASTS;
        self.guest.room.limit.take_if(is_outdated);
        let max_peers = self.guest.room.count_max_peers();
        if std::mem::replace(&mut self.guest.room.reported_max_peers, max_peers) != max_peers {
            self.inputs.push_back(Input::MaxPeers(max_peers));
        }
        self.shed_surplus(now);
        self.review_crossed_dials(now);
        let free = self.guest.room.count_free(self.count_kept_peers(|_| true), connections);
        let has_room = |free: Option<isize>| free.is_none_or(|free| free > 0);
        if has_room(std::mem::replace(&mut self.guest.room.free, free)) != has_room(free) {
            self.inputs.push_back(Input::Room { has_room: has_room(free) });
        }
    }

    fn shed_surplus(&mut self, now: Time) {
        let needs = self.node.list_needs();
        for (peer, _) in needs.iter().filter(|(_, need)| **need == Need::Essential) {
            self.keep_again(*peer);
        }
        let is_young = |state: &PeerState| state.is_kept() && now.since(state.connected_at) < KNOWN_AFTER;
        let is_closing = |state: &PeerState| state.is_parting() && now.since(state.parted_at) < CLOSES_WITHIN;
        self.guest.room.has_young_links = self.peers.values().any(is_young);
        let is_settled = |state: &PeerState| !is_young(state) && !is_closing(state);
        let peers = self.count_kept_peers(is_settled);
        let connections = self.count_connections(is_settled);
        let Some(free) = self.guest.room.count_free(peers, connections).filter(|free| *free < 0) else { return };
        let rank = |(peer, state): (&PeerId, &PeerState)| {
            let need = needs.get(peer).copied().unwrap_or(Need::Spare);
            // Old links with paths stay, so that the paths of others come to rest.
            let newest_first = Reverse((need == Need::Relay).then_some(state.connected_at));
            (need, state.has_streams(), newest_first, state.connected_at, *peer)
        };
        let kept = self.peers.iter().filter(|(_, state)| state.is_kept() && is_settled(state));
        let mut ranked: Vec<_> = kept.map(rank).filter(|(need, ..)| *need != Need::Essential).collect();
        ranked.sort_unstable();
        for (.., peer) in ranked.into_iter().take(free.unsigned_abs()) {
            self.shed(peer);
        }
    }

    /// Stops keeping a peer's connections alive. Its streams still do, and so may other behaviours. The link lasts until they close.
    fn shed(&mut self, peer: PeerId) {
        self.begin_parting(peer);
        let Some(state) = self.peers.get_mut(&peer) else { return };
        state.is_shed = true;
        state.update_keep_alive();
        self.inputs.push_back(Input::ConnectionShed(peer));
    }

    /// Keeps the connections of a shed peer alive again, because it has become essential.
    fn keep_again(&mut self, peer: PeerId) {
        if let Some(state) = self.peers.get_mut(&peer).filter(|state| state.is_shed) {
            state.is_shed = false;
            state.update_keep_alive();
            self.check_obstacle(peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use libp2p_connection_limits::{Behaviour as Limits, ConnectionLimits};
    use libp2p_core::Multiaddr;
    use libp2p_swarm::{ConnectionId, NetworkBehaviour};

    use super::*;

    #[test]
    fn only_a_limit_on_the_established_connections_of_all_peers_counts() {
        let none = ConnectionLimits::default;
        for (limits, counts) in [
            (none().with_max_established(Some(0)), true),
            (none().with_max_established_incoming(Some(0)), true),
            (none().with_max_established_per_peer(Some(0)), false),
            (none().with_max_pending_incoming(Some(0)), false),
        ] {
            let (mut limits, id, address) = (Limits::new(limits), ConnectionId::new_unchecked(1), &Multiaddr::empty());
            let pending = limits.handle_pending_inbound_connection(id, address, address).err();
            let established =
                limits.handle_established_inbound_connection(id, PeerId::random(), address, address).err();
            assert_eq!(is_limit_on_established(&pending.or(established).unwrap()), counts);
        }
    }
}

//! Leaves the application room under a limit on connections.
//!
//! The program may give NEBLO a number of peers. The swarm's own limit shows when it first denies a connection. Beyond either, NEBLO
//! dials only the peers that it must reach, and *sheds* the links that it needs least: it keeps their connections alive no more.
//! A limit on incoming or outgoing connections concerns only those.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use libp2p_connection_limits::Exceeded;
use libp2p_identity::PeerId;
use libp2p_swarm::ConnectionDenied;
use neblo_protocol::context::Time;
use neblo_protocol::interface::Need;
use neblo_protocol::node::Input;

use super::back_offs::CLOSES_WITHIN;
use crate::swarm::behaviour::Behaviour;
use crate::swarm::behaviour::peer::{Connection, PeerState};

/// Most connections that stay free under the swarm's limit. Under a limit of less than 16, a quarter does.
const MAX_RESERVE: usize = 4;
/// How long the swarm's limit holds after its last denial. The program may have raised it.
const LIMIT_LASTS: Duration = Duration::from_secs(3_600);
/// Age at which the node knows what it needs a link for.
const KNOWN_AFTER: Duration = Duration::from_secs(1);

/// The connections that a limit counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Direction {
    Incoming,
    Outgoing,
    Both,
}

impl Direction {
    fn covers(self, connection: &Connection) -> bool {
        match self {
            Self::Incoming => connection.dialled_address.is_none(),
            Self::Outgoing => connection.dialled_address.is_some(),
            Self::Both => true,
        }
    }

    fn count_connections(self, state: &PeerState) -> usize {
        state.connections.values().filter(|connection| self.covers(connection)).count()
    }
}

/// The number of connections at which the swarm has denied a further one.
#[derive(Clone, Copy, Debug)]
struct SwarmLimit {
    connections: usize,
    /// The connections of both directions at that time.
    all_connections: usize,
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
    limits: BTreeMap<Direction, SwarmLimit>,
    /// Further peers that the node had room to dial at the last review. `None` without any limit on that.
    free: Option<isize>,
    /// The most peers that the node knows it may keep.
    reported_max_peers: Option<usize>,
    has_young_links: bool,
}

impl Room {
    pub(super) fn new(max_peers: Option<usize>) -> Self {
        let free = max_peers.map(|max| subtract(max, 0));
        Self { max_peers, limits: BTreeMap::new(), free, reported_max_peers: None, has_young_links: false }
    }

    pub(super) fn has_deadline(&self) -> bool {
        self.has_young_links
    }

    /// Returns how many peers may dial this node or stay with it, while the application has no connections. That sizes a leader's subgroup.
    fn count_max_peers(&self) -> Option<usize> {
        let limits = self.limits.iter().filter(|(direction, _)| **direction != Direction::Outgoing);
        limits.map(|(_, limit)| limit.all_connections.saturating_sub(limit.reserve())).chain(self.max_peers).min()
    }
}

fn subtract(limit: usize, used: usize) -> isize {
    0_isize.saturating_add_unsigned(limit).saturating_sub_unsigned(used)
}

fn is_young(state: &PeerState, now: Time) -> bool {
    state.is_kept() && now.since(state.connected_at) < KNOWN_AFTER
}

/// Returns whether a peer's connections are neither new nor about to close.
fn is_settled(state: &PeerState, now: Time) -> bool {
    let is_closing = state.is_parting() && now.since(state.parted_at) < CLOSES_WITHIN;
    !is_young(state, now) && !is_closing
}

/// Returns which of libp2p's limits on established connections has denied one. Only their text tells them apart.
fn read_direction(cause: &ConnectionDenied) -> Option<Direction> {
    let text = cause.downcast_ref::<Exceeded>()?.to_string();
    let limits = [
        ("established incoming connections are", Direction::Incoming),
        ("established outgoing connections are", Direction::Outgoing),
        ("established connections are", Direction::Both),
    ];
    limits.into_iter().find(|(words, _)| text.contains(words)).map(|(_, direction)| direction)
}

impl Behaviour {
    /// Handles a connection that the swarm has denied to any behaviour.
    pub(super) fn learn_limit(&mut self, peer: PeerId, cause: &ConnectionDenied) {
        let Some(direction) = read_direction(cause) else { return };
        let connections = self.count_connections(direction, |_| true);
        let all_connections = self.count_connections(Direction::Both, |_| true);
        tracing::debug!(%peer, ?direction, connections, "the swarm is at its limit");
        let limit = SwarmLimit { connections, all_connections, denied_at: self.timers.now() };
        self.guest.room.limits.insert(direction, limit);
    }

    fn count_connections(&self, direction: Direction, counts: impl Fn(&PeerState) -> bool) -> usize {
        self.peers.values().filter(|state| counts(state)).map(|state| direction.count_connections(state)).sum()
    }

    /// Returns how many further peers fit under the limits of one direction, beside the peers that count.
    fn count_free(&self, direction: Direction, counts: impl Fn(&PeerState) -> bool) -> Option<isize> {
        let limit = self.guest.room.limits.get(&direction);
        let in_swarm = limit
            .map(|limit| subtract(limit.connections, self.count_connections(direction, &counts) + limit.reserve()));
        let max_peers = self.guest.room.max_peers.filter(|_| direction == Direction::Both);
        let in_share = max_peers.map(|max| subtract(max, self.count_kept_peers(&counts)));
        in_swarm.into_iter().chain(in_share).min()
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
        if self.guest.room.free.is_none() && self.guest.room.limits.is_empty() {
            return;
        }
        let mut limits = std::mem::take(&mut self.guest.room.limits);
        limits.retain(|direction, limit| {
            now.since(limit.denied_at) <= LIMIT_LASTS
                && self.count_connections(*direction, |_| true) <= limit.connections
        });
        self.guest.room.limits = limits;
        let max_peers = self.guest.room.count_max_peers();
        if std::mem::replace(&mut self.guest.room.reported_max_peers, max_peers) != max_peers {
            self.inputs.push_back(Input::MaxPeers(max_peers));
        }
        self.shed_surplus(now);
        self.review_crossed_dials(now);
        let of_dials = [Direction::Outgoing, Direction::Both];
        let free = of_dials.into_iter().filter_map(|direction| self.count_free(direction, |_| true)).min();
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
        self.guest.room.has_young_links = self.peers.values().any(|state| is_young(state, now));
        for direction in [Direction::Incoming, Direction::Outgoing, Direction::Both] {
            self.shed_surplus_of(direction, &needs, now);
        }
    }

    fn shed_surplus_of(&mut self, direction: Direction, needs: &BTreeMap<PeerId, Need>, now: Time) {
        let free = self.count_free(direction, |state| is_settled(state, now));
        let Some(free) = free.filter(|free| *free < 0) else { return };
        let rank = |(peer, state): (&PeerId, &PeerState)| {
            let need = needs.get(peer).copied().unwrap_or(Need::Spare);
            // Old links with paths stay, so that the paths of others come to rest.
            let newest_first = Reverse((need == Need::Relay).then_some(state.connected_at));
            (need, state.has_streams(), newest_first, state.connected_at, *peer)
        };
        let kept = self.peers.iter().filter(|(_, state)| state.is_kept() && is_settled(state, now));
        let kept = kept.filter(|(_, state)| direction.count_connections(state) > 0);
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
    use libp2p_core::transport::PortUse;
    use libp2p_core::{Endpoint, Multiaddr};
    use libp2p_swarm::{ConnectionId, NetworkBehaviour};

    use super::*;

    #[test]
    fn only_a_limit_on_the_established_connections_of_all_peers_counts() {
        let none = ConnectionLimits::default;
        for (limits, direction) in [
            (none().with_max_established(Some(0)), Some(Direction::Both)),
            (none().with_max_established_incoming(Some(0)), Some(Direction::Incoming)),
            (none().with_max_established_outgoing(Some(0)), Some(Direction::Outgoing)),
            (none().with_max_established_per_peer(Some(0)), None),
            (none().with_max_pending_incoming(Some(0)), None),
        ] {
            let (mut limits, id, address) = (Limits::new(limits), ConnectionId::new_unchecked(1), &Multiaddr::empty());
            let pending = limits.handle_pending_inbound_connection(id, address, address).err();
            let incoming = limits.handle_established_inbound_connection(id, PeerId::random(), address, address).err();
            let (peer, port) = (PeerId::random(), PortUse::New);
            let outgoing =
                limits.handle_established_outbound_connection(id, peer, address, Endpoint::Dialer, port).err();
            assert_eq!(read_direction(&pending.or(incoming).or(outgoing).unwrap()), direction);
        }
    }
}

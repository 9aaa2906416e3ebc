//! Read access to the paths of a peer.

use super::first_relays::Draw;
use super::own_paths::OwnPath;
use super::{FirstRelays, Paths};
use crate::context::Peer;
use crate::interface::{Purpose, Status};
use crate::leader_rpc::PathEnd;

/// Returns the chance that a path's first relay is one of `colluding` peers, out of `carriers` that can relay. The first relay
/// knows the owner.
pub fn odds_of_exposure(colluding: usize, carriers: usize) -> f64 {
    if carriers == 0 { 0.0 } else { colluding.min(carriers) as f64 / carriers as f64 }
}

/// Returns the same chance for an owner with several first relays, as with a [second path](crate::PathPolicy::second_path).
pub fn odds_of_exposure_to(first_relays: usize, colluding: usize, carriers: usize) -> f64 {
    let is_honest = |drawn| 1.0 - odds_of_exposure(colluding, carriers.saturating_sub(drawn));
    1.0 - (0..first_relays).map(is_honest).product::<f64>()
}

impl Status {
    /// Returns the chance that others know which paths are this node's, if `colluding` of its [`carriers`](Self::carriers) work
    /// together. Does not hold under [`PathPolicy::paper`](crate::PathPolicy::paper), which hides less.
    pub fn odds_of_exposure(&self, colluding: usize) -> f64 {
        let mut purposes = self.paths_ready.iter().chain(&self.paths_building).chain(&self.paths_later);
        // The second path for publishing has another first relay.
        let first_relays = if purposes.any(|purpose| *purpose == Purpose::PublishingAgain) { 2 } else { 1 };
        odds_of_exposure_to(first_relays, colluding, self.carriers)
    }
}

/// Differs from an earlier one if a count or a list of members may have changed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Revision<P> {
    updates: u64,
    draw: Option<Draw>,
    first_relays: Vec<P>,
}

impl<P: Peer> Paths<P> {
    pub(crate) fn revision(&self) -> Revision<P> {
        let first_relays = self.list_first_relays_in_use().collect();
        Revision { updates: self.updates, draw: self.first_relays.last_draw(), first_relays }
    }

    /// Returns the first relays. Applications save them for the next start.
    pub fn first_relays(&self) -> &FirstRelays<P> {
        &self.first_relays
    }

    /// Returns the number of paths that this peer relays.
    pub fn relayed(&self) -> usize {
        self.relay_table.len()
    }

    /// Lists relayed paths for tests and simulations: previous hop and id, next hop and id.
    pub fn relayed_links(&self) -> impl Iterator<Item = ((P, u64), (P, u64))> {
        self.relay_table.links()
    }

    /// Returns the next hop and id of a path from this link, for tests and simulations.
    pub fn next_link(&self, (previous, id): (P, u64)) -> Option<(P, u64)> {
        self.relay_table.by_previous(previous, id).map(|entry| (entry.next.peer, entry.next_id))
    }

    /// Returns the previous hop and id of a path to this link, for tests and simulations.
    pub fn previous_link(&self, (next, id): (P, u64)) -> Option<(P, u64)> {
        self.relay_table.by_next_hop(next, id).map(|entry| (entry.previous, entry.previous_id))
    }

    /// Lists the last relay and id of all paths that end here, for tests and simulations.
    pub fn all_ends(&self) -> impl Iterator<Item = (P, u64)> {
        self.ends.iter().map(|end| (end.last_relay, end.id))
    }

    /// Returns whether a path with this last relay and id ends here, for tests and simulations.
    pub fn is_end(&self, (last_relay, id): (P, u64)) -> bool {
        self.ends.contains(&PathEnd { last_relay, id })
    }

    /// Returns the first relay and id of one of this peer's ready paths, for tests and simulations.
    pub fn first_link(&self, purpose: Purpose) -> Option<(P, u64)> {
        self.own.get(purpose).and_then(OwnPath::ready_link).map(|first| (first.contact.peer, first.id))
    }

    /// Returns the number of streams that this peer relays.
    pub fn relayed_streams(&self) -> usize {
        self.streams.relayed()
    }

    /// Returns the neighbours on the streams that this peer relays. One may appear several times.
    pub fn list_relayed_neighbours(&self) -> Vec<P> {
        self.streams.list_relayed_neighbours()
    }

    /// Returns the number of people in the subgroup for this peer's paths, including the leader and this peer.
    ///
    /// The leader of the only subgroup is both. Members behind an obstacle do not count.
    pub fn anonymity_set(&self) -> usize {
        let Some(view) = &self.own_view else { return 0 };
        let leader = Some(view.leader.peer).filter(|leader| *leader != self.me);
        let relays = view.relays.iter().map(|relay| relay.peer).filter(|relay| !self.is_obstructed(*relay));
        self.people.count(relays.chain(leader).chain([self.me]))
    }

    /// Lists the members that could relay this peer's paths if there were no obstacles.
    pub(crate) fn list_possible_relays(&self) -> impl Iterator<Item = P> {
        self.own_view.iter().flat_map(|view| &view.relays).map(|relay| relay.peer)
    }

    /// Lists the first relays of the paths in use.
    pub(crate) fn list_first_relays_in_use(&self) -> impl Iterator<Item = P> {
        self.own.in_use().filter_map(OwnPath::first_relay)
    }

    /// Returns the number of people among whom this peer has drawn its first relay, or of the `possible` ones if these are fewer now.
    ///
    /// Its own user and the leader's do not count. Neither do people with slow lines, or those that it does not reach directly.
    pub(crate) fn count_carriers(&self, possible: usize) -> usize {
        self.first_relays.last_draw().map_or(possible, |draw| draw.people.min(possible))
    }

    /// Lists the members that belong to the user of the leader at the end of this peer's paths.
    pub(crate) fn list_leader_nodes(&self) -> Vec<P> {
        self.list_nodes_of(&Vec::from_iter(self.own_view.as_ref().map(|view| view.leader.peer)))
    }

    /// Lists the members that belong to the users of this peer's first relays.
    pub(crate) fn list_first_relay_nodes(&self) -> Vec<P> {
        self.list_nodes_of(&self.own.in_use().filter_map(OwnPath::first_relay).collect::<Vec<_>>())
    }

    /// Lists the members that belong to this peer's user.
    pub(crate) fn list_own_nodes(&self) -> Vec<P> {
        self.list_nodes_of(&[self.me])
    }

    /// Lists the members that have the same user as one of these peers.
    fn list_nodes_of(&self, peers: &[P]) -> Vec<P> {
        let others = self.own_view.iter().flat_map(|view| view.relays.iter().chain([&view.leader]));
        let members = others.map(|member| member.peer).filter(|member| *member != self.me).chain([self.me]);
        members.filter(|member| peers.iter().any(|peer| self.people.is_same(*peer, *member))).collect()
    }

    /// Returns whether this peer has a subgroup for its paths.
    pub fn has_view(&self) -> bool {
        self.own_view.is_some()
    }

    /// Returns purposes with a ready path.
    pub fn ready(&self) -> Vec<Purpose> {
        let mut ready: Vec<_> = self.own.in_use().filter(|path| path.is_ready()).map(|path| path.purpose).collect();
        ready.sort_unstable();
        ready
    }

    /// Returns purposes whose path is being set up.
    pub fn building(&self) -> Vec<Purpose> {
        let ready = self.ready();
        self.wanted.iter().filter(|purpose| !ready.contains(purpose)).copied().collect()
    }

    /// Returns purposes whose path starts on demand or at a random time.
    pub fn later(&self) -> Vec<Purpose> {
        let purposes = Purpose::ALL.into_iter().chain([Purpose::PublishingAgain]);
        purposes.filter(|purpose| self.starts_later(*purpose)).collect()
    }
}

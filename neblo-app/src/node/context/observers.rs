//! Finds the people who lead or keep this evening, and what they can tell.

use std::collections::BTreeSet;

use libp2p::PeerId;
use neblo_behaviour::swarm::Details;
use neblo_protocol::client::AnonymitySet;

use crate::model::{Observer, ObserverRole, Unmasked};

/// Fewest suspects that a path leaves to anybody but its first relay, with four or more people here (design D10).
const LEAST_SUSPECTS: usize = 2;

/// The facts that decide what leader and keepers learn.
pub(in crate::node) struct Evening<'a> {
    /// People in the subgroup, with the leader and this node's user.
    pub(in crate::node) people: usize,
    pub(in crate::node) details: &'a Details,
    pub(in crate::node) keepers: &'a BTreeSet<PeerId>,
    /// The members whose circuits may carry the link to the first relay.
    pub(in crate::node) circuit_relays: &'a BTreeSet<PeerId>,
}

impl Evening<'_> {
    /// Lists the leader, and the other keepers as one entry. This node's own user is no observer.
    pub(in crate::node) fn list_observers(&self) -> Vec<Observer> {
        let Details { own_nodes, leader_nodes, .. } = self.details;
        let keepers = self.keepers.iter().map(|keeper| keeper.to_bytes()).filter(|keeper| !own_nodes.contains(keeper));
        let (leading, others): (Vec<_>, Vec<_>) = keepers.partition(|keeper| leader_nodes.contains(keeper));
        let mut observers = Vec::new();
        if leader_nodes.iter().any(|node| !own_nodes.contains(node)) {
            let role = if leading.is_empty() { ObserverRole::Leader } else { ObserverRole::LeaderAndKeeper };
            // The leader relays for nobody, but another computer of its user does.
            observers.push(self.judge(role, leader_nodes, 1 + usize::from(leader_nodes.len() > 1)));
        }
        if !others.is_empty() {
            // A keeper can rule out itself, the relay before it, and the leader, which seldom has paths.
            observers.push(self.judge(ObserverRole::Keeper, &others, 3));
        }
        observers
    }

    /// Judges the observer with these nodes, who can rule out so many people.
    fn judge(&self, role: ObserverRole, nodes: &[Vec<u8>], ruled_out: usize) -> Observer {
        let suspects = self.people.saturating_sub(ruled_out).max(LEAST_SUSPECTS);
        let carries_link = self.circuit_relays.iter().any(|relay| nodes.contains(&relay.to_bytes()));
        let knows_you = if self.people < AnonymitySet::LEAST {
            Some(Unmasked::TooFew)
        } else if nodes.iter().any(|node| self.details.first_relay_nodes.contains(node)) {
            Some(Unmasked::FirstRelay)
        } else {
            (self.details.is_first_link_relayed && carries_link).then_some(Unmasked::RelayedLink)
        };
        Observer { role, suspects: if knows_you.is_some() { 1 } else { suspects }, knows_you }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn observers_are_people_and_not_computers() {
        let [me, leader, leaders_server, first, friend] = std::array::from_fn(|_| PeerId::random());
        let mut details = Details::default();
        details.own_nodes = vec![me.to_bytes()];
        details.leader_nodes = vec![leader.to_bytes(), leaders_server.to_bytes()];
        details.first_relay_nodes = vec![first.to_bytes()];
        let list = |people, details: &Details, keepers: &[PeerId]| {
            let (keepers, circuit_relays) = (&keepers.iter().copied().collect(), &BTreeSet::from([leader]));
            let observers = Evening { people, details, keepers, circuit_relays }.list_observers();
            observers.iter().map(|it| (it.role, it.suspects, it.knows_you)).collect::<Vec<_>>()
        };
        let (leads, both, keeps) = (ObserverRole::Leader, ObserverRole::LeaderAndKeeper, ObserverRole::Keeper);
        assert_eq!(list(5, &details, &[leaders_server]), [(both, 3, None)]);
        details.leader_nodes.pop();
        assert_eq!(list(4, &details, &[me, friend]), [(leads, 3, None), (keeps, 2, None)]);
        assert_eq!(list(5, &details, &[leader, friend]), [(both, 4, None), (keeps, 2, None)]);
        assert_eq!(list(5, &details, &[first, friend]), [(leads, 4, None), (keeps, 1, Some(Unmasked::FirstRelay))]);
        assert_eq!(list(3, &details, &[leader]), [(both, 1, Some(Unmasked::TooFew))]);
        details.is_first_link_relayed = true;
        assert_eq!(list(6, &details, &[leader, friend]), [(both, 1, Some(Unmasked::RelayedLink)), (keeps, 3, None)]);
        details.own_nodes.clone_from(&details.leader_nodes);
        assert_eq!(list(6, &details, &[leader]), []);
    }
}

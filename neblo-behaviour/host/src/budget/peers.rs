//! Tells the budget to whom each peer belongs, and how many frames wait for it.

use std::collections::BTreeMap;

use libp2p::PeerId;
use neblo_behaviour::protocol::prefix::Prefix;

use super::{Charge, MemoryBudget, Owner};
use crate::swarm::AnySwarm;

#[derive(Debug)]
pub(crate) struct PeerAccounts {
    budget: MemoryBudget,
    /// The frames that wait in the lanes of each peer.
    lanes: BTreeMap<PeerId, Charge>,
}

impl PeerAccounts {
    pub(crate) fn new(budget: MemoryBudget) -> Self {
        Self { budget, lanes: BTreeMap::new() }
    }

    /// Updates the accounts. `members` are the connected peers that speak NEBLO, each with its network on the internet.
    pub(crate) fn update(&mut self, swarm: &mut dyn AnySwarm, members: BTreeMap<PeerId, Option<Prefix>>) {
        let neblo = &swarm.behaviour().neblo;
        let people = neblo.node().subgroups().people();
        let find_owner = |(peer, network): (PeerId, Option<Prefix>)| match network {
            Some(network) if !people.is_circle() => (peer, Owner::Network(network)),
            _ => (peer, Owner::Member(people.party(peer))),
        };
        let owners = members.into_iter().filter(|(peer, _)| people.admits(*peer)).map(find_owner).collect();
        self.budget.set_owners(owners);
        let mut before = std::mem::take(&mut self.lanes);
        for (peer, bytes) in neblo.list_queued() {
            let mut charge = before.remove(&peer).unwrap_or_else(|| self.budget.open_for(peer).open_charge());
            charge.set(bytes);
            self.lanes.insert(peer, charge);
        }
        drop(before);
        self.lanes.retain(|peer, charge| charge.account().check().inspect_err(|_| swarm.disconnect(*peer)).is_ok());
    }
}

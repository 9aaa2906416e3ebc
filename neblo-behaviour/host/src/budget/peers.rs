//! Tells the budget to whom each peer belongs, and how many frames wait for it.

use std::collections::BTreeMap;
use std::task::Context;

use libp2p::PeerId;
use neblo_behaviour::Behaviour;
use neblo_behaviour::internal::MemoryBudgetExt;
use neblo_protocol::prefix::Prefix;

use super::{Charge, MemoryBudget, Owner};
use crate::swarm::AnySwarm;

/// Bytes by which a peer's waiting frames may differ from its charge. It is more than an idle node sends.
const CHARGE_TOLERANCE: usize = 16 * 1024;

#[derive(Debug)]
pub(crate) struct PeerAccounts {
    budget: MemoryBudget,
    lanes: BTreeMap<PeerId, Lane>,
}

/// The frames that wait for one peer.
#[derive(Debug)]
struct Lane {
    /// `None` if the budget has evicted the peer.
    charge: Option<Charge>,
    bytes: usize,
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
        self.charge_lanes(swarm);
    }

    /// Returns whether the waiting frames of any peer differ much from its charge, or the budget has evicted it. An eviction wakes the task.
    pub(crate) fn is_outdated(&self, neblo: &Behaviour, cx: &Context<'_>) -> bool {
        let mut charges = self.lanes.values().filter_map(|lane| lane.charge.as_ref());
        if charges.any(|charge| charge.account().watch(cx).is_err()) {
            return true;
        }
        let mut still_charged = 0;
        for (peer, bytes) in neblo.list_queued() {
            let charged = self.lanes.get(&peer).map_or(0, |lane| lane.bytes);
            if bytes.abs_diff(charged) > CHARGE_TOLERANCE {
                return true;
            }
            still_charged += charged;
        }
        let charged: usize = self.lanes.values().map(|lane| lane.bytes).sum();
        charged - still_charged > CHARGE_TOLERANCE
    }

    /// Charges each peer for its waiting frames, and disconnects those that the budget has evicted.
    pub(crate) fn charge_lanes(&mut self, swarm: &mut dyn AnySwarm) {
        let mut before = std::mem::take(&mut self.lanes);
        for (peer, bytes) in swarm.behaviour().neblo.list_queued() {
            let known = before.remove(&peer).and_then(|lane| lane.charge);
            let mut charge = known.unwrap_or_else(|| self.budget.open_for(peer).open_charge());
            charge.set(bytes);
            self.lanes.insert(peer, Lane { charge: Some(charge), bytes });
        }
        drop(before);
        for (peer, lane) in &mut self.lanes {
            if lane.charge.take_if(|charge| charge.account().check().is_err()).is_some() {
                swarm.disconnect(*peer);
            }
        }
    }
}

//! Limits what other peers may ask of this one.
//!
//! A leader also limits how many members it accepts from one public network ([`Prefix`]). An attacker with many neighbouring addresses
//! then cannot spread over all subgroups.
//!
//! The leader uses the address that a member connects from, if it is public. Otherwise, it uses the addresses that the member
//! states. Members without a public address do not count, because the leader cannot tell them apart. They are at home behind one
//! router, on one machine, or behind a relay.
//!
//! If one network holds more than half of a subgroup, the leader accepts all its members. So a laboratory and a server elsewhere
//! can form one subgroup. Refused members gather in a subgroup of their own, and later ones join them there.

use std::collections::BTreeMap;

use derive_where::derive_where;

use super::Subgroups;
use crate::context::{Contact, Peer};
use crate::prefix::Prefix;
use crate::rate::{Limit, Rates};

/// Members from one network that every subgroup accepts. Tuned by hand: a small subgroup should also serve a household.
const ALWAYS_ACCEPTED: usize = 3;
/// A full subgroup accepts one in this many members from one network. Tuned by hand: it tolerates more than twice as many
/// colluders (2 in 7).
const ACCEPTED_ONE_IN: usize = 8;
/// Most peers whose addresses are kept.
const MAX_ORIGINS: usize = 4_096;
/// News of leaders from one neighbour.
///
/// Tuned by hand: leaders change a few times an hour, and all at once after a partition.
const NEWS_PER_NEIGHBOUR: Limit = Limit { per_second: 4, burst: 256 };
/// Lists to one peer. Each join request also causes a message to all members.
///
/// Tuned by hand: an unanswered peer asks again after some seconds.
const LISTS_PER_PEER: Limit = Limit { per_second: 1, burst: 8 };

#[derive(Clone, Debug)]
pub(super) struct Limits<P> {
    /// News of other leaders, by sender.
    pub(super) news: Rates<P>,
    /// Lists, by recipient.
    pub(super) lists: Rates<P>,
    /// The networks of connected peers. A leader accepts few members from one network.
    origins: Origins<P>,
}

impl<P: Peer> Default for Limits<P> {
    fn default() -> Self {
        Self { news: Rates::new(NEWS_PER_NEIGHBOUR), lists: Rates::new(LISTS_PER_PEER), origins: Origins::default() }
    }
}

/// Returns the most members from one network in a subgroup of `full` members.
fn most_alike(full: usize) -> usize {
    (full / ACCEPTED_ONE_IN).max(ALWAYS_ACCEPTED)
}

/// The public networks from which connected peers come.
#[derive(Clone, Debug)]
#[derive_where(Default)]
struct Origins<P> {
    networks: BTreeMap<P, Prefix>,
}

impl<P: Peer> Origins<P> {
    fn record(&mut self, peer: P, address: &[u8]) {
        if let Some(network) = Prefix::of(address)
            && (self.networks.len() < MAX_ORIGINS || self.networks.contains_key(&peer))
        {
            self.networks.insert(peer, network);
        }
    }

    /// Returns a peer's network, by its connection or else by the addresses that it states.
    fn network(&self, contact: &Contact<P>) -> Option<Prefix> {
        let seen = self.networks.get(&contact.peer).copied();
        seen.or_else(|| contact.addresses().find_map(Prefix::of))
    }
}

impl<P: Peer> Subgroups<P> {
    /// Records the address from which a peer connects.
    pub fn record_origin(&mut self, peer: P, address: &[u8]) {
        self.limits.origins.record(peer, address);
    }

    /// Forgets the address of a disconnected peer.
    pub fn forget_origin(&mut self, peer: P) {
        self.limits.origins.networks.remove(&peer);
    }

    /// Returns whether this leader accepts another member from the newcomer's network.
    pub(super) fn accepts_network_of(&self, newcomer: &Contact<P>) -> bool {
        let (Some(home), Some(network)) = (self.home(), self.limits.origins.network(newcomer)) else { return true };
        let others = home.list.members.iter().map(|member| &member.contact).filter(|other| *other != newcomer);
        let alike = others.filter(|other| self.limits.origins.network(other) == Some(network)).count();
        // The leader's own stated address counts too.
        alike < most_alike(self.config.full) || 2 * alike > home.list.members.len()
    }
}

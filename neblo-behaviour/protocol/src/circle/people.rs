//! Counts people instead of nodes.
//!
//! Each code of the founder has the weight of one person, or of as many as it was made for. A member shares its weight equally with
//! each code that it has issued, and a code with each member that has used it. Only the nodes in question count.

use std::collections::BTreeMap;
use std::sync::Arc;

use derive_where::derive_where;
use rand::Rng;

use super::chain::{BranchId, Chain};
use crate::context::{Peer, below};

/// The weight of one person. It is large enough to be divided often.
const PERSON: u64 = 1 << 40;

/// The place of a node in the tree of invitations.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Lineage {
    /// The codes and members from a code of the founder down to the node. The founder's own nodes begin with the founder.
    branches: Vec<BranchId>,
    /// Most people that the first of them counts as.
    people: usize,
}

impl Lineage {
    pub(super) fn of(chain: &Chain) -> Self {
        let people = chain.steps.first().map_or(0, |step| usize::from(step.people));
        Self { branches: chain.list_branches().split_off(people.min(1)), people: people.max(1) }
    }

    /// Names the founder's code through which the node came, or the founder.
    pub(super) fn code_id(&self) -> BranchId {
        self.branches.first().copied().unwrap_or_default()
    }

    fn name_person(&self) -> BranchId {
        self.branches.get(usize::from(self.people > 1)).copied().unwrap_or_default()
    }
}

/// The owner of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party<P> {
    /// A node of an open network, or one without a pass.
    Node(P),
    /// All nodes of one person.
    Person(u128),
}

/// Tells which nodes belong to one person. In an open network, each node is a person. It is cheap to clone, and to compare with a clone.
#[derive(Clone, Debug, PartialEq, Eq)]
#[derive_where(Default)]
pub struct People<P>(Option<Arc<BTreeMap<P, Arc<Lineage>>>>);

/// A node, and its position among those in question.
type Placed<'a> = (usize, &'a Lineage);

impl<P: Peer> People<P> {
    pub(super) fn insert(&mut self, peer: P, chain: &Chain) {
        Arc::make_mut(self.0.get_or_insert_default()).insert(peer, Arc::new(Lineage::of(chain)));
    }

    pub(super) fn remove(&mut self, peer: P) {
        Arc::make_mut(self.0.get_or_insert_default()).remove(&peer);
    }

    /// Returns whether the network is a circle.
    pub fn is_circle(&self) -> bool {
        self.0.is_some()
    }

    /// Returns whether a peer may take part. In a circle, it needs a pass.
    pub fn admits(&self, peer: P) -> bool {
        self.0.as_ref().is_none_or(|nodes| nodes.contains_key(&peer))
    }

    /// Lists the peers that have a pass. An open network has none.
    pub(crate) fn list(&self) -> impl Iterator<Item = P> {
        self.0.iter().flat_map(|nodes| nodes.keys().copied())
    }

    /// Returns the owner of a peer's limits.
    pub fn party(&self, peer: P) -> Party<P> {
        self.find(peer).map_or(Party::Node(peer), |lineage| Party::Person(lineage.name_person()))
    }

    /// Returns whether two peers belong to one person.
    pub fn is_same(&self, one: P, other: P) -> bool {
        self.party(one) == self.party(other)
    }

    /// Names the founder's code through which a peer came. Unlike people, only the founder can add such codes.
    pub(crate) fn code_id(&self, peer: P) -> Option<u128> {
        self.find(peer).map(Lineage::code_id)
    }

    fn find(&self, peer: P) -> Option<&Lineage> {
        self.0.as_ref()?.get(&peer).map(Arc::as_ref)
    }

    /// Counts the people behind these peers.
    pub fn count(&self, peers: impl IntoIterator<Item = P>) -> usize {
        if !self.is_circle() {
            return peers.into_iter().count();
        }
        self.sort(peers).chunk_by(is_alike_at(0)).map(count_behind_code).sum()
    }

    /// Returns the weight of each peer among these. A peer without a pass has none.
    pub(crate) fn weigh(&self, peers: &[P]) -> Vec<u64> {
        let mut weights = vec![if self.is_circle() { 0 } else { PERSON }; peers.len()];
        for code in self.sort(peers.iter().copied()).chunk_by(is_alike_at(0)) {
            share(code, 1, PERSON * count_behind_code(code) as u64, &mut weights);
        }
        weights
    }

    /// Draws one of these items. Each person has the same chance.
    pub(crate) fn draw<'a, T>(&self, rng: &mut dyn Rng, items: &'a [T], peer: impl Fn(&T) -> P) -> Option<&'a T> {
        if !self.is_circle() {
            return items.get(below(rng, items.len()));
        }
        let weights = self.weigh(&items.iter().map(peer).collect::<Vec<_>>());
        let mut left = rng.next_u64().checked_rem(weights.iter().sum())?;
        let is_drawn = |weight: &u64| left.checked_sub(*weight).map(|rest| left = rest).is_none();
        items.get(weights.iter().position(is_drawn)?)
    }

    /// Sorts the peers with a pass, so that each branch is in one piece.
    fn sort(&self, peers: impl IntoIterator<Item = P>) -> Vec<Placed<'_>> {
        let mut placed: Vec<_> =
            peers.into_iter().enumerate().filter_map(|(at, peer)| Some((at, self.find(peer)?))).collect();
        placed.sort_by_key(|(_, lineage)| &lineage.branches);
        placed
    }
}

fn is_alike_at(depth: usize) -> impl Fn(&Placed<'_>, &Placed<'_>) -> bool {
    move |(_, one), (_, other)| one.branches.get(depth) == other.branches.get(depth)
}

/// Counts the people behind one code of the founder.
fn count_behind_code(code: &[Placed<'_>]) -> usize {
    let most = code.first().map_or(0, |(_, lineage)| lineage.people);
    code.chunk_by(is_alike_at(1)).count().min(most)
}

/// Shares the weight of a branch equally among the branches right below it.
fn share(branch: &[Placed<'_>], depth: usize, weight: u64, weights: &mut [u64]) {
    let each = weight / branch.chunk_by(is_alike_at(depth)).count().max(1) as u64;
    for below in branch.chunk_by(is_alike_at(depth)) {
        if below.iter().any(|(_, lineage)| lineage.branches.len() > depth) {
            share(below, depth + 1, each, weights);
            continue;
        }
        for (at, _) in below {
            if let Some(weight) = weights.get_mut(*at) {
                *weight = (each / below.len() as u64).max(1);
            }
        }
    }
}

//! A keeper's copies by their versions, with the sum of their space and their last ranking.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use super::ranking::Ranking;
use crate::formats::metadata::{
    kept_copy::{KeptCopy, Standing},
    lease::LeaseId,
};

#[derive(Debug, Default)]
pub(super) struct CopyTable {
    copies: BTreeMap<LeaseId, Arc<KeptCopy>>,
    /// Records may state any space, so their sum needs more bits.
    space: u128,
    pub(super) ranking: Option<Ranking>,
}

fn measure(copy: &KeptCopy) -> u128 {
    if copy.standing == Standing::Removed { 0 } else { copy.space.into() }
}

impl CopyTable {
    /// Adds a copy, or replaces the one of its version.
    pub(super) fn insert(&mut self, copy: KeptCopy) {
        self.remove(&copy.id());
        self.space += measure(&copy);
        self.copies.insert(copy.id(), Arc::new(copy));
    }

    pub(super) fn remove(&mut self, id: &LeaseId) {
        self.ranking.take_if(|ranking| !ranking.outlasts(*id));
        if let Some(copy) = self.copies.remove(id) {
            self.space -= measure(&copy);
        }
    }

    pub(super) fn forget_ranking(&mut self) {
        self.ranking = None;
    }

    /// Returns the space of all copies that are not removed.
    pub(super) fn space(&self) -> u64 {
        u64::try_from(self.space).unwrap_or(u64::MAX)
    }
}

impl Deref for CopyTable {
    type Target = BTreeMap<LeaseId, Arc<KeptCopy>>;

    fn deref(&self) -> &Self::Target {
        &self.copies
    }
}

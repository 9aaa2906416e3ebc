//! The order in which a full keeper's copies make way. Many admissions share it, because ranking reads all copies.

use std::collections::BTreeSet;

use super::{ledger::Holding, quota::Quota};
use crate::formats::metadata::lease::{LeaseId, LeaseKey};

/// It holds until the next round, or until a copy changes for another reason than its own admissions.
#[derive(Debug)]
pub(super) struct Ranking {
    room: Quota<Holding>,
    day: u32,
    /// The publications that it has admitted. They make way only after the next ranking.
    admitted: BTreeSet<LeaseKey>,
    evicted: BTreeSet<LeaseId>,
}

impl Ranking {
    pub(super) fn new(room: Quota<Holding>, day: u32) -> Self {
        Self { room, day, admitted: BTreeSet::new(), evicted: BTreeSet::new() }
    }

    pub(super) fn is_for(&self, size: u64, today: u32) -> bool {
        self.room.size() == size && self.day == today
    }

    /// Returns whether it still holds after a change of this copy.
    pub(super) fn outlasts(&self, id: LeaseId) -> bool {
        self.admitted.contains(&id.key) || self.evicted.contains(&id)
    }

    pub(super) fn record_admitted(&mut self, key: LeaseKey) {
        self.admitted.insert(key);
    }

    /// Returns what makes way for a new publication, as [`Quota::take`] does.
    pub(super) fn admit(&mut self, key: LeaseKey, used: u64, added: u64, space: u64) -> Option<Vec<Holding>> {
        let evicted = self.room.take(used, added, space)?;
        self.record_admitted(key);
        self.evicted.extend(evicted.iter().filter_map(|holding| match holding {
            Holding::Relatives(id) | Holding::Version(id) => Some(*id),
            Holding::Strays(_) => None,
        }));
        Some(evicted)
    }
}

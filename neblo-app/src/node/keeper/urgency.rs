//! Chooses the copies for which friends may be waiting (design D38). Their publishers serve them like friends' downloads, and all others last.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::watch;

use crate::formats::metadata::lease::LeaseId;

/// Most urgent copies. With one, a slow publisher would hold up all others. With more, they would crowd out friends' own downloads.
const MAX_URGENT: usize = 2;

#[derive(Debug)]
struct Candidate {
    /// It is higher for a version that the keeper has taken later.
    sequence: u64,
    is_urgent: watch::Sender<bool>,
}

/// The recent versions that the keeper is fetching. The newest are urgent, and each change decides that again.
#[derive(Debug, Default)]
pub(super) struct Urgency {
    candidates: BTreeMap<LeaseId, Candidate>,
    /// The small copies that are urgent. They count apart, or each one would end the streams of the others.
    small: BTreeSet<LeaseId>,
}

impl Urgency {
    /// Adds a version, and tells its job whether it is urgent. A resumed one has the `sequence` of its copy, and a new one comes before all others.
    pub(super) fn add(&mut self, id: LeaseId, sequence: Option<u64>, is_urgent: watch::Sender<bool>) {
        let newest = self.candidates.values().map(|candidate| candidate.sequence).max().unwrap_or_default();
        let sequence = sequence.unwrap_or(newest.max(u64::MAX / 2).saturating_add(1));
        self.candidates.insert(id, Candidate { sequence, is_urgent });
        self.decide();
    }

    /// Tells the job of a small copy once and for all whether it is urgent. A new stream would take longer than its bytes.
    pub(super) fn add_small(&mut self, id: LeaseId, is_urgent: &watch::Sender<bool>) {
        if self.small.len() < MAX_URGENT {
            self.small.insert(id);
            is_urgent.send_replace(true);
        }
    }

    pub(super) fn remove(&mut self, id: LeaseId) {
        self.small.remove(&id);
        self.candidates.remove(&id);
        self.decide();
    }

    fn decide(&self) {
        let mut candidates: Vec<_> = self.candidates.values().collect();
        candidates.sort_by_key(|candidate| std::cmp::Reverse(candidate.sequence));
        for (rank, candidate) in candidates.into_iter().enumerate() {
            candidate.is_urgent.send_replace(rank < MAX_URGENT);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_versions_are_urgent_and_the_others_follow_them() {
        let mut urgency = Urgency::default();
        let id = |serial| LeaseId { key: Default::default(), serial };
        let jobs = [(0, Some(7)), (1, None), (2, Some(3)), (3, None)].map(|(serial, sequence)| {
            let (sender, is_urgent) = watch::channel(false);
            urgency.add(id(serial), sequence, sender);
            is_urgent
        });
        let read = || jobs.each_ref().map(|is_urgent| *is_urgent.borrow());
        assert_eq!(read(), [false, true, false, true]);
        urgency.remove(id(3));
        assert_eq!(read()[..3], [true, true, false]);
    }
}

//! Decides which copies a keeper has room for.
//!
//! Publishers are anonymous, so a keeper cannot give each a share. Instead, the oldest copies keep their place in one half of its size.
//! In the other half, small ones replace large ones. So neither one huge publication nor a flood of tiny ones pushes out all others.

use std::cmp::Reverse;

use crate::{
    metadata::lease::LeaseId,
    store::{CopyState, KeptCopy},
};

/// Days without a new byte after which an unfinished copy makes way for any other.
const STALLED_AFTER_DAYS: u32 = 3;

/// The copies in the order in which they make way.
#[derive(Debug)]
pub(super) struct Room {
    size: u64,
    used: u64,
    /// Copies that nobody can fetch.
    spare: Vec<(LeaseId, u64)>,
    /// The largest first.
    unprotected: Vec<(LeaseId, u64)>,
    /// The youngest first.
    protected: Vec<(LeaseId, u64)>,
    /// The space of `spare`.
    spare_space: u64,
}

impl Room {
    pub(super) fn new<'a>(size: u64, copies: impl Iterator<Item = &'a KeptCopy>, today: u32) -> Self {
        let mut copies: Vec<_> = copies.collect();
        copies.sort_by_key(|copy| (copy.admitted, copy.id));
        let (spare, unprotected, protected) = Default::default();
        let mut room = Self { size, used: 0, spare, unprotected, protected, spare_space: 0 };
        let mut protected_space = 0u64;
        for copy in copies {
            room.used = room.used.saturating_add(copy.space);
            let is_fetching = copy.state == CopyState::Fetching;
            let is_stalled = is_fetching && today > copy.checked_day.saturating_add(STALLED_AFTER_DAYS);
            if is_stalled || copy.state == CopyState::Replaced {
                room.spare_space = room.spare_space.saturating_add(copy.space);
                room.spare.push((copy.id, copy.space));
            } else if !is_fetching && protected_space.saturating_add(copy.space) <= size / 2 {
                protected_space = protected_space.saturating_add(copy.space);
                room.protected.push((copy.id, copy.space));
            } else {
                room.unprotected.push((copy.id, copy.space));
            }
        }
        room.unprotected.sort_by_key(|(_, space)| Reverse(*space));
        room.protected.reverse();
        room
    }

    fn find_larger(&self, space: u64) -> Option<&(LeaseId, u64)> {
        self.unprotected.first().filter(|(_, largest)| *largest > space)
    }

    pub(super) fn can_admit(&self, space: u64) -> bool {
        let freed = self.spare_space.saturating_add(self.find_larger(space).map_or(0, |(_, larger)| *larger));
        self.used.saturating_sub(freed).saturating_add(space) <= self.size
    }

    /// Returns the copies that make way for a new one, or `None` if that has no room.
    pub(super) fn admit(&self, space: u64) -> Option<Vec<LeaseId>> {
        self.can_admit(space).then(|| self.free(space, self.spare.iter().chain(self.find_larger(space))))
    }

    /// Returns the copies that must go because the user has lowered the size.
    pub(super) fn find_surplus(&self) -> Vec<LeaseId> {
        self.free(0, self.spare.iter().chain(&self.unprotected).chain(&self.protected))
    }

    fn free<'a>(&self, space: u64, order: impl Iterator<Item = &'a (LeaseId, u64)>) -> Vec<LeaseId> {
        let mut missing = self.used.saturating_add(space).saturating_sub(self.size);
        let needed = order.take_while(|(_, space)| {
            let rest = missing.saturating_sub(*space);
            std::mem::replace(&mut missing, rest) > 0
        });
        needed.map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create_copy(serial: u64, space: u64) -> KeptCopy {
        let (id, state) = (LeaseId { key: [0; 32], serial }, CopyState::Whole);
        KeptCopy { id, root: [0; 32], is_folder: false, last_day: 30, space, state, admitted: serial, checked_day: 0 }
    }

    /// Offers copies of these sizes in turn to a keeper of size 100. Returns the serial numbers of those that it ends with.
    fn offer_in_turn(spaces: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let mut copies = Vec::<KeptCopy>::new();
        for (serial, space) in (0..).zip(spaces) {
            if let Some(evicted) = Room::new(100, copies.iter(), 0).admit(space) {
                copies.retain(|copy| !evicted.contains(&copy.id));
                copies.push(create_copy(serial, space));
            }
            assert!(copies.iter().map(|copy| copy.space).sum::<u64>() <= 100);
        }
        copies.iter().map(|copy| copy.id.serial).collect()
    }

    #[test]
    fn a_huge_publication_neither_blocks_others_nor_pushes_them_out() {
        assert_eq!(offer_in_turn([95, 10, 20]), [1, 2]);
        assert_eq!(offer_in_turn([10, 20, 95, 101]), [0, 1]);
    }

    #[test]
    fn a_flood_of_tiny_publications_leaves_the_oldest_half() {
        let kept = offer_in_turn([20, 30, 20, 30].into_iter().chain([1; 500]));
        assert_eq!((&kept[..3], kept.len()), (&[0, 1, 4][..], 52));
    }

    #[test]
    fn copies_that_nobody_can_fetch_go_first() {
        let [old, replaced, stalled] = [(0, CopyState::Whole), (1, CopyState::Replaced), (2, CopyState::Fetching)]
            .map(|(serial, state)| KeptCopy { state, ..create_copy(serial, 30) });
        let copies = [old, replaced, stalled];
        assert_eq!(Room::new(100, copies.iter(), 0).admit(70), None);
        assert_eq!(Room::new(100, copies.iter(), 4).admit(70), Some(vec![replaced.id, stalled.id]));
        assert_eq!(Room::new(60, copies.iter(), 0).find_surplus(), [replaced.id]);
        assert_eq!(Room::new(10, copies.iter(), 0).find_surplus().len(), 3);
    }
}

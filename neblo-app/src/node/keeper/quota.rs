//! Decides which copies a keeper has room for.
//!
//! Publishers are anonymous, so a keeper cannot give each a share. Instead, the oldest copies keep their place in one half of its size.
//! In the other half, small ones replace large ones. So neither one huge publication nor a flood of tiny ones pushes out all others.

use std::cmp::Reverse;
use std::collections::VecDeque;

/// Says when something makes way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// Nobody can fetch it, so it makes way for any other. Those that have ended on an earlier day go first.
    Spare(u32),
    Fetching,
    /// It was admitted at this time.
    Served(u64),
    /// It never makes way.
    Pinned,
}

/// A keeper's holdings with their space, in the order of eviction.
#[derive(Debug)]
pub(super) struct Quota<T> {
    size: u64,
    used: u64,
    spare: VecDeque<(T, u64)>,
    /// The largest first.
    unprotected: VecDeque<(T, u64)>,
    /// The youngest first.
    protected: Vec<(T, u64)>,
    /// The space of `spare`.
    spare_space: u64,
}

impl<T: Copy + PartialEq> Quota<T> {
    pub(super) fn new(size: u64, mut held: Vec<(T, u64, Rank)>) -> Self {
        held.sort_by_key(|(.., rank)| match *rank {
            Rank::Spare(day) => day.into(),
            Rank::Served(admitted) => admitted,
            Rank::Fetching | Rank::Pinned => 0,
        });
        let (spare, unprotected, protected) = Default::default();
        let mut room = Self { size, used: 0, spare, unprotected, protected, spare_space: 0 };
        let mut protected_space = 0u64;
        for (it, space, rank) in held {
            room.used = room.used.saturating_add(space);
            match rank {
                Rank::Spare(_) => {
                    room.spare_space = room.spare_space.saturating_add(space);
                    room.spare.push_back((it, space));
                }
                Rank::Served(_) if protected_space.saturating_add(space) <= size / 2 => {
                    protected_space = protected_space.saturating_add(space);
                    room.protected.push((it, space));
                }
                Rank::Served(_) | Rank::Fetching => room.unprotected.push_back((it, space)),
                Rank::Pinned => {}
            }
        }
        room.unprotected.make_contiguous().sort_by_key(|(_, space)| Reverse(*space));
        room.protected.reverse();
        room
    }

    pub(super) fn size(&self) -> u64 {
        self.size
    }

    fn find_larger(&self, space: u64) -> Option<&(T, u64)> {
        self.unprotected.front().filter(|(_, largest)| *largest > space)
    }

    /// Returns whether a publication of this `space` has room for `added` bytes. It may have the others already.
    pub(super) fn can_admit(&self, added: u64, space: u64) -> bool {
        self.count_missing(added) <= self.spare_space.saturating_add(self.find_larger(space).map_or(0, |it| it.1))
    }

    /// Returns whether spare room is enough for these bytes.
    pub(super) fn has_spare(&self, added: u64) -> bool {
        self.can_admit(added, u64::MAX)
    }

    /// Returns what makes way for these bytes, or `None` if they have no room.
    pub(super) fn admit(&self, added: u64, space: u64) -> Option<Vec<T>> {
        // Spare copies may be the last ones, so they stay if a larger one must go anyway.
        let larger = self.find_larger(space).filter(|_| !self.has_spare(added));
        self.can_admit(added, space).then(|| free(self.count_missing(added), larger.into_iter().chain(&self.spare)))
    }

    /// Does the same while the holdings take `used` bytes, and forgets what makes way.
    pub(super) fn take(&mut self, used: u64, added: u64, space: u64) -> Option<Vec<T>> {
        self.used = used;
        let evicted = self.admit(added, space)?;
        for holding in &evicted {
            if self.unprotected.pop_front_if(|(largest, _)| largest == holding).is_none()
                && let Some((_, freed)) = self.spare.pop_front()
            {
                self.spare_space = self.spare_space.saturating_sub(freed);
            }
        }
        Some(evicted)
    }

    /// Returns the spare copies that free so many bytes, or none if they are too few.
    pub(super) fn find_spare(&self, bytes: u64) -> Vec<T> {
        free(if bytes <= self.spare_space { bytes } else { 0 }, self.spare.iter())
    }

    /// Returns what must go because the user has lowered the size.
    pub(super) fn find_surplus(&self) -> Vec<T> {
        free(self.count_missing(0), self.spare.iter().chain(&self.unprotected).chain(&self.protected))
    }

    fn count_missing(&self, added: u64) -> u64 {
        self.used.saturating_add(added).saturating_sub(self.size)
    }
}

fn free<'a, T: Copy + 'a>(mut missing: u64, order: impl Iterator<Item = &'a (T, u64)>) -> Vec<T> {
    let needed = order.take_while(|(_, space)| {
        let rest = missing.saturating_sub(*space);
        std::mem::replace(&mut missing, rest) > 0
    });
    needed.map(|(it, _)| *it).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offers copies of these sizes in turn to a keeper of size 100. Returns the numbers of those that it ends with.
    fn offer_in_turn(spaces: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let mut copies = Vec::<(u64, u64, Rank)>::new();
        for (number, space) in (0..).zip(spaces) {
            if let Some(evicted) = Quota::new(100, copies.clone()).admit(space, space) {
                copies.retain(|(number, ..)| !evicted.contains(number));
                copies.push((number, space, Rank::Served(number)));
            }
            assert!(copies.iter().map(|(_, space, _)| space).sum::<u64>() <= 100);
        }
        copies.iter().map(|(number, ..)| *number).collect()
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
    fn one_ranking_evicts_what_a_new_one_would_for_each_admission() {
        let ranks = [Rank::Served(0), Rank::Spare(9), Rank::Spare(2), Rank::Served(1), Rank::Served(2)];
        let mut held: Vec<_> =
            (0..).zip([45, 5, 5, 20, 25]).zip(ranks).map(|((nth, space), rank)| (nth, space, rank)).collect();
        let mut shared = Quota::new(100, held.clone());
        let mut evictions = 0;
        for number in 5..20 {
            let evicted = shared.take(held.iter().map(|(_, space, _)| space).sum(), 4, 4);
            assert_eq!(evicted, Quota::new(100, held.clone()).admit(4, 4), "{number}");
            if let Some(evicted) = evicted {
                evictions += evicted.len();
                held.retain(|(number, ..)| !evicted.contains(number));
                held.push((number, 4, Rank::Served(3)));
            }
        }
        assert_eq!(evictions, 4);
    }

    #[test]
    fn spare_copies_go_first_and_pinned_ones_never() {
        let held =
            [("served", Rank::Served(0)), ("late", Rank::Spare(9)), ("early", Rank::Spare(2)), ("own", Rank::Pinned)];
        let measure = |size| Quota::new(size, held.map(|(name, rank)| (name, 20, rank)).to_vec());
        assert_eq!(measure(100).admit(20, 20), Some(vec![]));
        assert_eq!(measure(100).admit(30, 30), Some(vec!["early"]));
        assert_eq!(measure(100).admit(60, 60), Some(vec!["early", "late"]));
        assert_eq!(measure(100).admit(61, 61), None);
        assert_eq!((measure(100).find_spare(21), measure(100).find_spare(41)), (vec!["early", "late"], vec![]));
        assert_eq!(measure(60).find_surplus(), ["early"]);
        assert_eq!(measure(10).find_surplus(), ["early", "late", "served"]);
    }
}

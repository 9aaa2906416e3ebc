//! Shares a full table or queue among neighbours, so that a flood from one does not starve the others.

use std::collections::BTreeMap;

use derive_where::derive_where;

/// Counts the places of each neighbour.
///
/// When all places are taken, the neighbour with the most gives one up for a neighbour with fewer. A single neighbour may use them
/// all, and a second one soon gets half.
#[derive(Clone, Debug)]
#[derive_where(Default)]
pub struct Shares<K> {
    places: BTreeMap<K, usize>,
}

impl<K: Ord + Copy> Shares<K> {
    /// Adds a place for `holder`.
    pub fn add(&mut self, holder: K) {
        *self.places.entry(holder).or_insert(0) += 1;
    }

    /// Removes a place of `holder`.
    pub fn remove(&mut self, holder: K) {
        if let Some(count) = self.places.get_mut(&holder) {
            *count = count.saturating_sub(1);
            if *count == 0 {
                self.places.remove(&holder);
            }
        }
    }

    /// Returns the number of places of `holder`.
    pub fn of(&self, holder: K) -> usize {
        self.places.get(&holder).copied().unwrap_or(0)
    }

    /// Returns the neighbour that gives up a place for `newcomer`. Returns `None` if nobody would still have as many.
    #[doc(alias("eviction victim"))]
    pub fn gives_way(&self, newcomer: K) -> Option<K> {
        let (most, count) = self.places.iter().max_by_key(|(_, count)| **count)?;
        (*count > self.of(newcomer) + 1).then_some(*most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_share_shrinks_until_all_are_equal() {
        let mut shares = Shares::default();
        for _ in 0..8 {
            shares.add('a');
        }
        assert_eq!(shares.gives_way('a'), None);
        for _ in 0..4 {
            assert_eq!(shares.gives_way('b'), Some('a'));
            shares.remove('a');
            shares.add('b');
        }
        assert_eq!(shares.gives_way('b'), None);
        assert_eq!((shares.of('a'), shares.of('b')), (4, 4));
        for _ in 0..4 {
            shares.remove('a');
            shares.remove('b');
        }
        assert!(shares.places.is_empty());
    }
}

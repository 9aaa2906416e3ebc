//! Shares the space for rows among last relays.
//!
//! A publisher may announce endlessly, over many paths. So the leader refuses a row if all rows from its last relay would then
//! take more space than is free. In a circle, all last relays of one person count as one.

use std::collections::BTreeMap;

use derive_where::derive_where;

/// Most rows kept.
pub(super) const MAX_ROWS: usize = 200_000;
/// Space for a subgroup's rows, at the leader and at each candidate, in bytes.
pub(super) const MAX_TABLE_BYTES: usize = 256 << 20;
/// Approximate size of a row without its payload, in bytes. Measured.
const ROW_BYTES: usize = 512;

/// Returns the space charged for a row. Small rows are charged for more than they take, so the table holds at most [`MAX_ROWS`].
fn size(payload: usize) -> usize {
    (payload + ROW_BYTES).max(MAX_TABLE_BYTES.div_ceil(MAX_ROWS))
}

/// Space used by rows, for each last relay.
#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(super) struct Quota<P> {
    taken: BTreeMap<P, usize>,
    all: usize,
}

impl<P: Copy + Ord> Quota<P> {
    /// Returns whether there is space for another row through `last`.
    pub(super) fn has(&self, last: P, payload: usize) -> bool {
        let taken = self.taken.get(&last).copied().unwrap_or(0);
        taken + size(payload) <= MAX_TABLE_BYTES.saturating_sub(self.all)
    }

    /// Returns whether rows take more than half of the table.
    pub(super) fn is_scarce(&self) -> bool {
        self.all > MAX_TABLE_BYTES / 2
    }

    /// Reserves the space of a row.
    pub(super) fn take(&mut self, last: P, payload: usize) {
        *self.taken.entry(last).or_insert(0) += size(payload);
        self.all += size(payload);
    }

    /// Releases the space of a row.
    pub(super) fn give_back(&mut self, last: P, payload: usize) {
        let size = size(payload);
        self.all = self.all.saturating_sub(size);
        if let Some(taken) = self.taken.get_mut(&last) {
            *taken = taken.saturating_sub(size);
            if *taken == 0 {
                self.taken.remove(&last);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relay_uses_at_most_half_of_the_free_space() {
        let mut quota = Quota::default();
        let fill = |quota: &mut Quota<u32>, last: u32| {
            let mut rows = 0usize;
            while quota.has(last, 8_192) {
                quota.take(last, 8_192);
                rows += 1;
            }
            rows
        };
        let rows = [1, 2, 3].map(|last| fill(&mut quota, last));
        let all = MAX_TABLE_BYTES / (8_192 + ROW_BYTES);
        assert!(rows.iter().zip([2, 4, 8]).all(|(rows, part)| rows.abs_diff(all / part) <= 1), "{rows:?} of {all}");
        (0..rows[0]).for_each(|_| quota.give_back(1, 8_192));
        assert_eq!(quota.taken.len(), 2);
        assert!(quota.has(4, 8_192));
    }

    #[test]
    fn a_relay_with_small_rows_uses_at_most_half_of_them() {
        let (mut quota, mut rows) = (Quota::<u32>::default(), 0);
        while quota.has(1, 0) {
            quota.take(1, 0);
            rows += 1;
        }
        assert!(rows <= MAX_ROWS / 2 && quota.has(2, 0), "{rows}");
    }
}

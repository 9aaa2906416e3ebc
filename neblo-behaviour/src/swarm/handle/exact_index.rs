//! The index for programs without one of their own. It finds a listener by its name, and all publications of a program by that one's.

use std::collections::{BTreeMap, BTreeSet};

use super::payload::find_query;

/// Finds rows whose payload equals the query, apart from a description. It stores hashes, so a row takes about 100 bytes.
#[derive(Debug, Default)]
pub struct ExactIndex {
    hashes: BTreeMap<u64, [u8; 32]>,
    rows: BTreeSet<([u8; 32], u64)>,
    /// The last row returned for each payload. The next search continues after it, so that each of many equal rows has its turn.
    last: BTreeMap<[u8; 32], u64>,
}

impl ExactIndex {
    /// Adds a row, or replaces the row with this number.
    pub fn insert(&mut self, row: u64, payload: &[u8]) {
        self.remove(row);
        let hash = *blake3::hash(find_query(payload)).as_bytes();
        self.hashes.insert(row, hash);
        self.rows.insert((hash, row));
    }

    /// Removes a row if it exists.
    pub fn remove(&mut self, row: u64) {
        if let Some(hash) = self.hashes.remove(&row) {
            self.rows.remove(&(hash, row));
            if self.rows.range((hash, 0)..=(hash, u64::MAX)).next().is_none() {
                self.last.remove(&hash);
            }
        }
    }

    /// Returns up to `limit` rows whose payload equals the query.
    pub fn find(&mut self, query: &[u8], limit: u16) -> Vec<u64> {
        let hash = *blake3::hash(query).as_bytes();
        let last = self.last.get(&hash).copied().unwrap_or(0);
        let after = self.rows.range((hash, last)..=(hash, u64::MAX)).filter(|(_, row)| *row != last);
        let before = self.rows.range((hash, 0)..=(hash, last));
        let found: Vec<u64> = after.chain(before).map(|(_, row)| *row).take(limit.into()).collect();
        if let Some(last) = found.last() {
            self.last.insert(hash, *last);
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_payloads_are_found_and_all_rows_get_their_turn() {
        let mut index = ExactIndex::default();
        for row in 1..=5 {
            index.insert(row, b"shout");
        }
        index.insert(6, b"shouting");
        assert_eq!(index.find(b"shouting", 9), [6]);
        assert!(index.find(b"shou", 9).is_empty() && index.find(b"shout", 0).is_empty());
        let mut find_both = || {
            assert_eq!(index.find(b"shouting", 1), [6]);
            index.find(b"shout", 2)
        };
        let mut found: Vec<u64> = (0..3).flat_map(|_| find_both()).collect();
        found.sort_unstable();
        found.dedup();
        assert_eq!(found, [1, 2, 3, 4, 5]);
        index.insert(6, b"whisper");
        index.remove(1);
        assert!(index.find(b"shouting", 9).is_empty());
        assert_eq!(index.find(b"whisper", 9), [6]);
        assert_eq!(index.find(b"shout", 9).len(), 4);
        (1..=6).for_each(|row| index.remove(row));
        assert!(index.last.is_empty());
    }
}

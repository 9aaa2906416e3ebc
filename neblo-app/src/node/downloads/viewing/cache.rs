//! The checked blocks of files and folders that the user has looked at. They are only in memory, and the least recently used go first.

use std::collections::BTreeMap;

use axum::body::Bytes;

use crate::{config::MemoryShares, storage::content::Root};

/// A player waits for one block after each jump. That takes a tenth of a second at 20 Mbit/s.
pub(super) const BLOCK: u64 = 256 * 1024;
/// A block counts as at least this long, so that the number of tiny ones is bounded too.
const LEAST_COST: usize = 4096;

/// A content's root, and the place of a block's first byte.
type Key = (Root, u64);

/// The list of a folder's files is one block, at this place.
pub(super) const FILE_LIST: u64 = u64::MAX;
/// So are the thumbnail of a photo or the cover of a folder, and a photo's picture for the screen.
pub(super) const THUMBNAIL: u64 = FILE_LIST - 1;
pub(super) const PICTURE: u64 = FILE_LIST - 2;

#[derive(Debug, Default)]
pub(super) struct BlockCache {
    /// Each with the number of its last use.
    blocks: BTreeMap<Key, (Bytes, u64)>,
    by_use: BTreeMap<u64, Key>,
    uses: u64,
    size: usize,
}

impl BlockCache {
    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) fn count_uses(&self) -> u64 {
        self.uses
    }

    pub(super) fn contains(&self, key: Key) -> bool {
        self.blocks.contains_key(&key)
    }

    pub(super) fn read(&mut self, key: Key) -> Option<Bytes> {
        let block = self.remove(key)?;
        self.insert(key, block.clone());
        Some(block)
    }

    pub(super) fn insert(&mut self, key: Key, block: Bytes) {
        self.remove(key);
        (self.uses, self.size) = (self.uses.wrapping_add(1), self.size.saturating_add(block.len().max(LEAST_COST)));
        self.blocks.insert(key, (block, self.uses));
        self.by_use.insert(self.uses, key);
        while self.size as u64 > MemoryShares::measure().cache
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.remove(oldest);
        }
    }

    fn remove(&mut self, key: Key) -> Option<Bytes> {
        let (block, used) = self.blocks.remove(&key)?;
        self.by_use.remove(&used);
        self.size = self.size.saturating_sub(block.len().max(LEAST_COST));
        Some(block)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_drops_what_was_not_used_for_longest() {
        let (mut cache, block) = (BlockCache::default(), Bytes::from(vec![7; BLOCK as usize]));
        for at in 0..1000 {
            cache.insert(([1; 32], at), block.clone());
            assert!(cache.read(([1; 32], 0)).is_some() && cache.size() <= 128 << 20);
        }
        assert_eq!([1, 999].map(|at| cache.contains(([1; 32], at))), [false, true]);
    }
}

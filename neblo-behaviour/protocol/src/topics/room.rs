//! Shares the room of one day, or of one holder, among topics.

use std::collections::BTreeMap;

use crate::interface::Entry;

/// Bytes that an entry counts beside its topic and payload. It is about its size on the wire and on a disk.
const ENTRY_OVERHEAD: usize = 160;
/// Bytes that each topic may use although others have filled the shared room.
const TOPIC_QUOTA: usize = 128 << 10;
/// Bytes by which the posts of one node may exceed the shared room. So one program cannot use up the reserve with many topics.
pub(super) const OWN_RESERVE: usize = 2 * TOPIC_QUOTA;

/// Limits in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    /// Any topic can fill this.
    pub(super) shared: usize,
    /// Beyond it, a topic has room within its quota, until the used quotas of all add up to this.
    quotas: usize,
    /// Withdrawals always have this.
    withdrawals: usize,
}

/// A leader's limits for new entries. They are daily, so a flood blocks only one day. The quotas allow for three full batches.
pub(super) const DAY_ROOM: Room = Room { shared: 4 << 20, quotas: 12 << 20, withdrawals: 1 << 20 };
/// A holder's limits for entries that wait for a batch.
pub(super) const HOLDER_ROOM: Room = Room { shared: 2 << 20, quotas: 3 << 20, withdrawals: 1 << 20 };
/// The daily limits for replication. They cover a flood in both halves of a split circle, and at three holders.
pub(super) const COPY_ROOM: Room = Room { shared: 16 << 20, quotas: 16 << 20, withdrawals: 2 << 20 };

/// Returns the bytes that an entry counts.
pub(super) fn measure(entry: &Entry) -> usize {
    ENTRY_OVERHEAD + entry.topic().len() + entry.payload().map_or(0, <[u8]>::len)
}

/// The bytes in one [`Room`].
#[derive(Debug, Default)]
pub(super) struct Usage {
    pub(super) total: usize,
    by_topic: BTreeMap<Vec<u8>, usize>,
    within_quotas: usize,
    withdrawals: usize,
}

impl Usage {
    pub(super) fn fits(&self, entry: &Entry, room: Room) -> bool {
        let (size, of_topic) = (measure(entry), self.by_topic.get(entry.topic()).unwrap_or(&0));
        self.total + size <= room.shared
            || of_topic + size <= TOPIC_QUOTA && self.within_quotas + size <= room.quotas
            || entry.is_withdrawal() && self.withdrawals + size <= room.withdrawals
    }

    pub(super) fn add(&mut self, entry: &Entry) {
        self.change(entry, usize::saturating_add);
    }

    pub(super) fn remove(&mut self, entry: &Entry) {
        self.change(entry, usize::saturating_sub);
    }

    fn change(&mut self, entry: &Entry, apply: fn(usize, usize) -> usize) {
        let (size, before) = (measure(entry), self.by_topic.remove(entry.topic()).unwrap_or(0));
        let after = apply(before, size);
        if after > 0 {
            self.by_topic.insert(entry.topic().to_vec(), after);
        }
        self.total = apply(self.total, size);
        self.within_quotas = self.within_quotas + after.min(TOPIC_QUOTA) - before.min(TOPIC_QUOTA);
        if entry.is_withdrawal() {
            self.withdrawals = apply(self.withdrawals, size);
        }
    }
}

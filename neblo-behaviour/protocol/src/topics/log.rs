//! The entries of all topics, in the order in which this node has got them. Nothing makes way for a newer entry.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::message::{Id, Key, Refusal, Stamped};
use crate::interface::{BatchSchedule, Entry, POST_LIFETIME_DAYS, day_at};

/// Bytes that an entry counts beside its topic and payload. It is about its size on the wire and on a disk.
const ENTRY_OVERHEAD: usize = 160;
/// Bytes of one day's entries that anybody can fill. So a flood blocks only its own day.
const DAY_CAPACITY: usize = 4 << 20;
/// Bytes that a holder holds. Each day has so many more for batches.
pub(super) const BATCH_CAPACITY: usize = 2 << 20;
/// Bytes of a future day that anybody can fill, with withdrawals of held posts.
const FUTURE_CAPACITY: usize = DAY_CAPACITY / 16;
/// Bytes of all entries. It matters only while a wrong clock keeps old ones from expiring.
const TOTAL_CAPACITY: usize = (DAY_CAPACITY + BATCH_CAPACITY) * (POST_LIFETIME_DAYS as usize + 2);
/// Seconds by which clocks may differ around midnight.
pub(super) const MIDNIGHT_TOLERANCE: u64 = 3_600;

/// Decides how much of a day an entry may fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// An author, or any member.
    Anybody,
    /// This node's leader, or a holder.
    Privileged,
    /// This node's storage, or its own batch.
    Own,
}

#[derive(Debug)]
struct Logged {
    stamped: Stamped,
    position: u64,
    /// The run of the partner that has sent it.
    source: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Log {
    entries: BTreeMap<Id, Logged>,
    ids: BTreeMap<u64, Id>,
    bytes_by_day: BTreeMap<u32, usize>,
    last: u64,
}

/// Returns the bytes that an entry counts.
pub(super) fn measure(entry: &Entry) -> usize {
    ENTRY_OVERHEAD + entry.topic().len() + entry.payload().map_or(0, <[u8]>::len)
}

/// Returns the first day whose posts are still there at this time.
pub(super) fn find_oldest_day(unix: u64) -> u32 {
    day_at(unix).saturating_sub(POST_LIFETIME_DAYS)
}

impl Log {
    /// Returns the position of the latest entry.
    pub(super) fn last(&self) -> u64 {
        self.last
    }

    pub(super) fn get(&self, id: &Id) -> Option<&Stamped> {
        self.entries.get(id).map(|logged| &logged.stamped)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Id, &Stamped)> {
        self.entries.iter().map(|(id, logged)| (id, &logged.stamped))
    }

    /// Returns whether it has this entry, or the withdrawal that replaces it.
    pub(super) fn covers(&self, id: &Id, is_withdrawal: bool) -> bool {
        self.get(id).is_some_and(|stamped| stamped.entry.is_withdrawal() || !is_withdrawal)
    }

    /// Returns whether a new entry has room. A withdrawal always has that of its post.
    pub(super) fn check(&self, id: &Id, entry: &Entry, origin: Origin, unix: u64) -> Result<(), Refusal> {
        if origin == Origin::Own || self.entries.contains_key(id) {
            return Ok(());
        }
        let (day, today) = (entry.day(), day_at(unix.saturating_add(MIDNIGHT_TOLERANCE)));
        let is_in_range = (find_oldest_day(unix)..=today.saturating_add(BatchSchedule::MAX_PERIOD_DAYS)).contains(&day);
        let capacity = match origin {
            _ if !is_in_range => return Err(Refusal::WrongTime),
            Origin::Privileged => DAY_CAPACITY + BATCH_CAPACITY,
            _ if day <= today => DAY_CAPACITY,
            _ if entry.is_withdrawal() => FUTURE_CAPACITY,
            _ => return Err(Refusal::WrongTime),
        };
        let (used, total) = (self.bytes_by_day.get(&day).unwrap_or(&0), self.bytes_by_day.values().sum::<usize>());
        let fits = used + measure(entry) <= capacity && total + measure(entry) <= TOTAL_CAPACITY;
        if fits { Ok(()) } else { Err(Refusal::NoRoom) }
    }

    /// Adds an entry that has passed [`check`](Self::check), and that the log does not [cover](Self::covers).
    pub(super) fn insert(&mut self, id: Id, stamped: Stamped, source: Option<u64>) {
        self.last += 1;
        let used = self.bytes_by_day.entry(stamped.entry.day()).or_default();
        *used += measure(&stamped.entry);
        if let Some(replaced) = self.entries.insert(id, Logged { stamped, position: self.last, source }) {
            *used = used.saturating_sub(measure(&replaced.stamped.entry));
            self.ids.remove(&replaced.position);
        }
        self.ids.insert(self.last, id);
    }

    /// Lists up to `most` keys behind a position, without those from the run `except`. Also returns the position that it has reached.
    pub(super) fn list_keys(&self, after: u64, except: u64, most: usize) -> (Vec<Key>, u64) {
        let mut positions = self.ids.range((Bound::Excluded(after), Bound::Unbounded));
        let mut keys = Vec::new();
        for (_, id) in positions.by_ref().take(most) {
            let Some(logged) = self.entries.get(id).filter(|logged| logged.source != Some(except)) else { continue };
            let mut key = [u8::from(logged.stamped.entry.is_withdrawal()); 17];
            key.iter_mut().zip(id).for_each(|(to, from)| *to = *from);
            keys.push(key);
        }
        (keys, positions.next().map_or(self.last, |(next, _)| next - 1))
    }

    /// Removes the entries of all days before this one, and returns their ids.
    pub(super) fn expire(&mut self, oldest_day: u32) -> Vec<Id> {
        if self.bytes_by_day.range(..oldest_day).next().is_none() {
            return Vec::new();
        }
        self.bytes_by_day = self.bytes_by_day.split_off(&oldest_day);
        let mut expired = Vec::new();
        self.entries.retain(|id, logged| {
            let stays = logged.stamped.entry.day() >= oldest_day;
            if !stays {
                self.ids.remove(&logged.position);
                expired.push(*id);
            }
            stays
        });
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::{MAX_POST, TopicEntry};

    const TODAY: u32 = 20_000;
    const NOON: u64 = TODAY as u64 * 86_400 + 43_200;

    fn create(number: u32, day: u32) -> [Entry; 2] {
        let secret = *blake3::hash(&number.to_be_bytes()).as_bytes();
        let (post, withdrawal) = TopicEntry::create(b"board", &[7; MAX_POST], day, secret).unwrap();
        [post.0, withdrawal.0]
    }

    fn add(log: &mut Log, entry: Entry, origin: Origin) -> Result<(), Refusal> {
        let id = entry.compute_id();
        log.check(&id, &entry, origin, NOON).map(|()| log.insert(id, Stamped { entry, order: 0 }, None))
    }

    #[test]
    fn a_flood_pushes_nothing_out_and_leaves_room_for_batches_withdrawals_and_other_days() {
        let mut log = Log::default();
        let post = |number, day| create(number, day)[0].clone();
        let count = (0..).find(|number| add(&mut log, post(*number, TODAY), Origin::Anybody).is_err()).unwrap();
        assert_eq!((count, log.iter().count()), (501, 501));
        assert_eq!(add(&mut log, post(count, TODAY), Origin::Privileged), Ok(()));
        assert_eq!(add(&mut log, create(0, TODAY)[1].clone(), Origin::Anybody), Ok(()));
        assert_eq!(add(&mut log, post(1, TODAY - 1), Origin::Anybody), Ok(()));
        for day in [TODAY + 1, TODAY - POST_LIFETIME_DAYS - 1] {
            assert_eq!(add(&mut log, post(1, day), Origin::Anybody), Err(Refusal::WrongTime));
        }
    }

    #[test]
    fn keys_come_in_pages_and_a_withdrawal_moves_to_the_end() {
        let mut log = Log::default();
        for entry in (0..3).map(|number| create(number, TODAY - number)[0].clone()).chain([create(0, TODAY)[1].clone()])
        {
            add(&mut log, entry, Origin::Anybody).unwrap();
        }
        let ((first, reached), (second, last)) = (log.list_keys(0, 0, 2), log.list_keys(3, 0, 2));
        assert_eq!((first.len(), reached, second.len(), second[0][16], last), (2, 3, 1, 1, 4));
        assert_eq!((log.expire(TODAY - 1).len(), log.list_keys(0, 0, 9).0.len()), (1, 2));
    }
}

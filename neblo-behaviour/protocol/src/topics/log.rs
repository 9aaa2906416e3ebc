//! The entries of all topics, in the order in which this node has got them. Nothing makes way for a newer entry.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::markers::{MARKER_LIFETIME_DAYS, Markers, is_marker};
use super::message::{Id, Key, Refusal, Stamped};
use super::room::{COPY_ROOM, DAY_ROOM, Usage, measure};
use crate::interface::{BatchSchedule, Entry, MIDNIGHT_TOLERANCE, POST_LIFETIME_DAYS, day_at};

/// Bytes of a future day that any member can fill, with withdrawals of held posts.
const FUTURE_CAPACITY: usize = 256 << 10;
/// Bytes of all entries. It matters only while a wrong clock keeps old ones from expiring.
const TOTAL_CAPACITY: usize = COPY_ROOM.shared * (POST_LIFETIME_DAYS as usize + 2);

/// Decides how much of a day an entry may fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Author,
    Member,
    /// This node's leader, or a holder. Its date may be ahead.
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
    /// The posts, by their locks.
    locks: BTreeSet<([u8; 32], Id)>,
    days: BTreeMap<u32, Usage>,
    pub(super) markers: Markers,
    /// The oldest day at the last search for expired entries. A release list calls for another search.
    searched_at: Option<u32>,
    last: u64,
}

/// Returns the latest day that an entry may name at this time.
pub(super) fn find_latest_day(unix: u64) -> u32 {
    day_at(unix.saturating_add(MIDNIGHT_TOLERANCE)).saturating_add(BatchSchedule::MAX_PERIOD_DAYS)
}

/// Returns the first day whose posts are still there at this time. A post from the first hour of a day may belong to the day before.
pub(super) fn find_oldest_day(unix: u64) -> u32 {
    day_at(unix.saturating_sub(MIDNIGHT_TOLERANCE)).saturating_sub(POST_LIFETIME_DAYS)
}

impl Log {
    /// Returns the position of the latest entry.
    pub(super) fn last(&self) -> u64 {
        self.last
    }

    pub(super) fn get(&self, id: &Id) -> Option<&Stamped> {
        self.entries.get(id).map(|logged| &logged.stamped)
    }

    /// Lets the next entry have this position, unless that is given out.
    pub(super) fn skip_to(&mut self, position: u64) {
        // A damaged record must not use up the numbers.
        self.last = self.last.max(position.saturating_sub(1).min(u64::MAX / 2));
    }

    /// Lists the entries, each with its position.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Id, &Stamped, u64)> {
        self.entries.iter().map(|(id, logged)| (id, &logged.stamped, logged.position))
    }

    pub(super) fn list_posts_with_lock(&self, lock: [u8; 32]) -> Vec<Stamped> {
        self.locks.range((lock, [0; 16])..=(lock, [0xff; 16])).filter_map(|(_, id)| self.get(id).cloned()).collect()
    }

    pub(super) fn count_bytes(&self, day: u32) -> usize {
        self.days.get(&day).map_or(0, |usage| usage.total)
    }

    /// Returns whether an entry's post has appeared with a batch, and has expired since.
    ///
    /// A list counts only from the post's own day on. So a forged one cannot end a post before its usual time.
    pub(super) fn is_outlived(&self, id: &Id, entry: &Entry, oldest_day: u32) -> bool {
        self.markers.was_released(id, entry.day()..oldest_day)
    }

    /// Returns whether an entry that waits for a batch need not appear any more.
    pub(super) fn is_settled(&self, id: &Id, entry: &Entry, oldest_day: u32) -> bool {
        self.covers(id, entry.is_withdrawal())
            || self.markers.find_secret(entry).is_some()
            || self.is_outlived(id, entry, oldest_day)
    }

    fn is_expired(&self, id: &Id, stamped: &Stamped, oldest_day: u32) -> bool {
        let extra_days = if is_marker(&stamped.entry) { MARKER_LIFETIME_DAYS - POST_LIFETIME_DAYS } else { 0 };
        stamped.find_first_day().saturating_add(extra_days) < oldest_day
            || extra_days == 0 && !stamped.entry.is_withdrawal() && self.is_outlived(id, &stamped.entry, oldest_day)
    }

    /// Returns whether it has this entry, or the withdrawal that replaces it.
    pub(super) fn covers(&self, id: &Id, is_withdrawal: bool) -> bool {
        self.get(id).is_some_and(|stamped| stamped.entry.is_withdrawal() || !is_withdrawal)
    }

    /// Returns whether a new entry has room. A withdrawal always has that of its post.
    pub(super) fn check(&self, id: &Id, stamped: &Stamped, origin: Origin, unix: u64) -> Result<(), Refusal> {
        if origin == Origin::Own || self.entries.contains_key(id) {
            return Ok(());
        }
        let (entry, day) = (&stamped.entry, stamped.find_first_day());
        let is_early = day > day_at(unix.saturating_add(MIDNIGHT_TOLERANCE)) && origin != Origin::Privileged;
        let is_expired = self.is_expired(id, stamped, find_oldest_day(unix));
        if is_expired || day > find_latest_day(unix) || is_early && !entry.is_withdrawal() {
            return Err(Refusal::WrongTime);
        }
        let fits = if is_marker(entry) {
            self.markers.fits(entry, origin == Origin::Author)
        } else if is_early {
            self.count_bytes(day) + measure(entry) <= FUTURE_CAPACITY
        } else {
            let room = if origin == Origin::Author { DAY_ROOM } else { COPY_ROOM };
            let total: usize = self.days.values().map(|usage| usage.total).sum();
            self.days.get(&day).is_none_or(|usage| usage.fits(entry, room)) && total + measure(entry) <= TOTAL_CAPACITY
        };
        if fits { Ok(()) } else { Err(Refusal::NoRoom) }
    }

    /// Adds an entry that has passed [`check`](Self::check), and that the log does not [cover](Self::covers).
    pub(super) fn insert(&mut self, id: Id, stamped: Stamped, source: Option<u64>) {
        self.last += 1;
        self.remove(&id);
        if is_marker(&stamped.entry) {
            self.markers.add(&stamped.entry);
            self.searched_at = None;
        } else {
            self.days.entry(stamped.find_first_day()).or_default().add(&stamped.entry);
            if let Entry::Post(post) = &stamped.entry {
                self.locks.insert((post.lock, id));
            }
        }
        self.entries.insert(id, Logged { stamped, position: self.last, source });
        self.ids.insert(self.last, id);
    }

    fn remove(&mut self, id: &Id) {
        let Some(Logged { stamped, position, .. }) = self.entries.remove(id) else { return };
        self.ids.remove(&position);
        if !is_marker(&stamped.entry) {
            self.locks.remove(&(stamped.entry.compute_lock(), *id));
            self.days.entry(stamped.find_first_day()).and_modify(|usage| usage.remove(&stamped.entry));
        }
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
        if self.searched_at.replace(oldest_day) == Some(oldest_day) && self.days.range(..oldest_day).next().is_none() {
            return Vec::new();
        }
        let expired = self.iter().filter(|(id, stamped, _)| self.is_expired(id, stamped, oldest_day));
        let expired: Vec<_> = expired.map(|(id, ..)| *id).collect();
        expired.iter().for_each(|id| self.remove(id));
        self.days = self.days.split_off(&oldest_day);
        if !expired.is_empty() {
            self.markers = Markers::default();
            let entries = self.entries.values().map(|logged| &logged.stamped.entry);
            entries.filter(|entry| is_marker(entry)).for_each(|marker| self.markers.add(marker));
        }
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
        let (id, stamped) = (entry.compute_id(), Stamped { entry, order: 0 });
        log.check(&id, &stamped, origin, NOON).map(|()| log.insert(id, stamped, None))
    }

    #[test]
    fn a_flood_pushes_nothing_out_and_leaves_room_for_batches_withdrawals_and_other_days() {
        let mut log = Log::default();
        let post = |number, day| create(number, day)[0].clone();
        let count = (0..).find(|number| add(&mut log, post(*number, TODAY), Origin::Author).is_err()).unwrap();
        assert_eq!((count, log.iter().count()), (501, 501));
        assert_eq!(add(&mut log, post(count, TODAY), Origin::Privileged), Ok(()));
        assert_eq!(add(&mut log, create(0, TODAY)[1].clone(), Origin::Author), Ok(()));
        assert_eq!(add(&mut log, post(1, TODAY - 1), Origin::Author), Ok(()));
        for day in [TODAY + 1, TODAY - POST_LIFETIME_DAYS - 1] {
            assert_eq!(add(&mut log, post(1, day), Origin::Author), Err(Refusal::WrongTime));
        }
    }

    #[test]
    fn a_late_post_has_a_whole_lifetime_unless_it_has_appeared_before() {
        let (mut log, [post, _]) = (Log::default(), create(1, TODAY - 40));
        let id = post.compute_id();
        log.insert(id, Stamped { entry: post, order: NOON * 1_000 }, None);
        for (age, expired) in [(41, vec![]), (0, vec![]), (40, vec![id])] {
            let list = super::super::markers::create_release_lists(&[id], TODAY - age).remove(0);
            add(&mut log, list, Origin::Member).unwrap();
            assert_eq!(log.expire(find_oldest_day(NOON)), expired, "a list of {age} days ago");
        }
    }

    #[test]
    fn keys_come_in_pages_and_a_withdrawal_moves_to_the_end() {
        let mut log = Log::default();
        for entry in (0..3).map(|number| create(number, TODAY - number)[0].clone()).chain([create(0, TODAY)[1].clone()])
        {
            add(&mut log, entry, Origin::Author).unwrap();
        }
        let ((first, reached), (second, last)) = (log.list_keys(0, 0, 2), log.list_keys(3, 0, 2));
        assert_eq!((first.len(), reached, second.len(), second[0][16], last), (2, 3, 1, 1, 4));
        assert_eq!((log.expire(TODAY - 1).len(), log.list_keys(0, 0, 9).0.len()), (1, 2));
    }
}

//! Markers: entries that tell a returning holder or author what has become of a post. No reader gets them.
//!
//! - A *tombstone* has only a post's secret. It withdraws the post, and tells nothing of its topic or payload.
//! - A *release list* names the posts of a batch. It keeps a second copy from appearing after the first has expired.
//!
//! They have the form of a withdrawal and of a post, and spread in the same way.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::message::Id;
use super::room::measure;
use crate::codec::Blob;
use crate::interface::{Entry, MAX_POST, Post, Withdrawal};

/// It is no UTF-8, so no program can name it.
const TOPIC: &[u8] = &[0xff];
/// Days after which holders and authors give up a post that has not appeared.
pub(super) const MAX_DELAY_DAYS: u32 = 365;
/// It outlasts the latest post that a marker can concern.
pub(super) const MARKER_LIFETIME_DAYS: u32 = MAX_DELAY_DAYS + 45;
/// Bytes of all tombstones, and of all release lists. Further ones are refused.
const CAPACITY: usize = 16 << 20;
/// Tombstones of one day that a leader takes.
const MAX_TOMBSTONES_PER_DAY: usize = 2_048;

/// The start of an id.
type Prefix = [u8; 8];

pub(super) fn is_marker(entry: &Entry) -> bool {
    entry.topic() == TOPIC
}

fn create_blob<const MAX: usize>(bytes: &[u8]) -> Blob<MAX> {
    Blob::new(bytes.to_vec()).unwrap_or_default()
}

fn shorten(id: &Id) -> Prefix {
    id.first_chunk().copied().unwrap_or_default()
}

pub(super) fn create_tombstone(secret: [u8; 32], day: u32) -> Entry {
    Entry::Withdrawal(Withdrawal { topic: create_blob(TOPIC), day, secret, digest: [0; 32], custody: None })
}

pub(super) fn create_release_lists(ids: &[Id], day: u32) -> Vec<Entry> {
    let create = |list| Entry::Post(Post { topic: create_blob(TOPIC), day, lock: [0; 32], payload: create_blob(list) });
    let prefixes: Vec<u8> = ids.iter().flat_map(shorten).collect();
    prefixes.chunks(MAX_POST).map(create).collect()
}

/// An index of the markers in a log.
#[derive(Debug, Default)]
pub(super) struct Markers {
    /// The secrets in tombstones, by their locks.
    secrets: BTreeMap<[u8; 32], [u8; 32]>,
    tombstones_by_day: BTreeMap<u32, usize>,
    tombstone_bytes: usize,
    /// The posts in release lists, each with the list's day.
    released: BTreeSet<(Prefix, u32)>,
    list_bytes: usize,
}

impl Markers {
    pub(super) fn fits(&self, marker: &Entry, is_from_author: bool) -> bool {
        let used = if marker.is_withdrawal() { self.tombstone_bytes } else { self.list_bytes };
        let is_day_full = self.tombstones_by_day.get(&marker.day()) >= Some(&MAX_TOMBSTONES_PER_DAY);
        used + measure(marker) <= CAPACITY && (!is_from_author || marker.is_withdrawal() && !is_day_full)
    }

    pub(super) fn add(&mut self, marker: &Entry) {
        match marker {
            Entry::Withdrawal(tombstone) => {
                self.secrets.insert(marker.compute_lock(), tombstone.secret);
                *self.tombstones_by_day.entry(tombstone.day).or_default() += 1;
                self.tombstone_bytes += measure(marker);
            }
            Entry::Post(list) => {
                self.released.extend(list.payload.as_chunks().0.iter().map(|prefix| (*prefix, list.day)));
                self.list_bytes += measure(marker);
            }
        }
    }

    /// Returns the secret of a post that a tombstone has withdrawn.
    pub(super) fn find_secret(&self, entry: &Entry) -> Option<[u8; 32]> {
        if let Entry::Post(post) = entry { self.secrets.get(&post.lock).copied() } else { None }
    }

    pub(super) fn was_released(&self, id: &Id, days: Range<u32>) -> bool {
        !days.is_empty() && self.released.range((shorten(id), days.start)..(shorten(id), days.end)).next().is_some()
    }
}

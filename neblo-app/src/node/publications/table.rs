//! The records of all publications, with an index. Work on one publication finds what it needs without reading the others.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, PathBuf};

use neblo_behaviour::internal::{Offer, OfferState, PublicationId};
use tokio::sync::watch;

use super::ledger::{Record, Version};
use crate::{
    formats::{
        codes::{follow::FollowKey, link::Kind},
        spelling::compose,
    },
    storage::{content::Root, store::PublicationRow},
    streams::transfer::Status,
};

/// The rows of one publication. Dropping this withdraws them.
pub(super) struct OfferedRows {
    pub(super) key: [u8; 32],
    /// The row that streams lead to.
    pub(super) offer: Offer,
    /// The rows that list a folder's files.
    pub(super) lists: Vec<Offer>,
    /// Number of files in them.
    pub(super) listed_files: usize,
}

/// A record, with what the node holds for it.
pub(super) struct Slot {
    pub(super) record: Record,
    /// While it changes its key, it has two.
    pub(super) offers: Vec<OfferedRows>,
    pub(super) stream_end: watch::Sender<Option<Status>>,
}

impl Slot {
    /// Returns the state of its best offer.
    pub(super) fn state(&self) -> OfferState {
        let states = self.offers.iter().map(|rows| rows.offer.state());
        states.max_by_key(|state| *state == OfferState::Held).unwrap_or(OfferState::Announcing)
    }

    pub(super) fn is_previews(&self) -> bool {
        self.record.version.publication.metadata.find_previewed().is_some()
    }

    /// Whether its command has agreed to weak anonymity.
    pub(super) fn has_consent(&self) -> bool {
        let version = &self.record.version;
        version.publication.allow_weak
            || version.lessor.as_ref().and_then(|lessor| lessor.later).is_some_and(|later| later.allow_weak)
    }

    /// Whether a leader or keeper holds it, and the status has nothing else to say about it.
    fn is_settled(&self) -> bool {
        let record = &self.record;
        let is_for_later = record.version.lessor.as_ref().is_some_and(|lessor| lessor.later.is_some());
        let remark = record.explain_wait().or(record.explain_waiting_edits()).or(record.explain_doubt());
        let is_held = record.is_kept() || self.state() == OfferState::Held;
        is_held && remark.is_none() && !is_for_later && !record.version.is_unreadable
    }
}

/// While this stays the same, each held offer stays held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct OfferEpoch {
    pub(super) losses: u64,
    pub(super) day: u32,
}

/// When others see a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timing {
    Now,
    Later,
    /// Its choices cannot be read.
    Unknown,
}

/// A key of the index. Several publications can have the same one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Content(Root, Timing),
    Folder(Root),
    /// The previews of the folder with this root.
    Previews(Root),
    /// The path that its user has published.
    Source(PathBuf),
    /// Its path has `..`, so only the disk knows where it leads. Release 0.1 saved such paths.
    UnresolvedSource,
    /// Its name, in composed form.
    Name(String),
    Signer(FollowKey),
}

impl Key {
    /// Lists the keys that together find all publications of a content.
    pub(super) fn list_for_content(root: Root) -> [Self; 3] {
        [Timing::Now, Timing::Later, Timing::Unknown].map(|timing| Self::Content(root, timing))
    }

    pub(super) fn for_name(name: &str) -> Self {
        Self::Name(compose(name))
    }
}

impl Version {
    fn find_timing(&self) -> Timing {
        match (self.is_unreadable, self.choices.is_later) {
            (true, _) => Timing::Unknown,
            (false, true) => Timing::Later,
            (false, false) => Timing::Now,
        }
    }

    fn list_keys(&self) -> Vec<Key> {
        let metadata = &self.publication.metadata;
        let mut keys = vec![
            Key::Content(metadata.root, self.find_timing()),
            Key::Source(self.source_path().to_owned()),
            Key::for_name(self.name()),
        ];
        if metadata.kind == Kind::Collection {
            keys.push(Key::Folder(metadata.root));
        }
        if self.source_path().components().any(|part| part == Component::ParentDir) {
            keys.push(Key::UnresolvedSource);
        }
        keys.extend(metadata.find_previewed().map(Key::Previews));
        keys.extend(self.choices.signer.as_ref().map(|signer| Key::Signer(signer.key())));
        keys
    }

    /// Whether a later state of the same row has the same keys. Its metadata never change, and its signer is one of its choices.
    pub(super) fn has_keys_of(&self, later: &Self) -> bool {
        self.source_path() == later.source_path() && self.find_timing() == later.find_timing()
    }
}

#[derive(Default)]
pub(super) struct Table {
    slots: BTreeMap<PublicationRow, Slot>,
    index: BTreeSet<(Key, PublicationRow)>,
    /// The rows that streams lead to.
    announced: BTreeMap<PublicationId, PublicationRow>,
    /// All rows but those that were [settled](Slot::is_settled) in `epoch`, and have not changed since.
    unsettled: BTreeSet<PublicationRow>,
    epoch: OfferEpoch,
    /// The rows with a consent, except previews. Those that have changed are brought up to date with `unsettled`.
    with_consent: BTreeSet<PublicationRow>,
    /// Number of the slots that are previews.
    previews: usize,
}

impl Table {
    pub(super) fn get(&self, row: PublicationRow) -> Option<&Slot> {
        self.slots.get(&row)
    }

    /// For a change of its keys, [`remove`](Self::remove) the slot and [`insert`](Self::insert) it again.
    pub(super) fn get_mut(&mut self, row: PublicationRow) -> Option<&mut Slot> {
        let slot = self.slots.get_mut(&row)?;
        self.unsettled.insert(row);
        Some(slot)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Slot> {
        self.slots.values()
    }

    /// Brings its summaries up to date. It reads no settled slot again, unless that or the epoch has changed.
    pub(super) fn refresh(&mut self, epoch: OfferEpoch) {
        if std::mem::replace(&mut self.epoch, epoch) != epoch {
            self.unsettled = self.slots.keys().copied().collect();
        }
        self.unsettled.retain(|row| {
            let Some(slot) = self.slots.get(row) else { return false };
            if slot.has_consent() && !slot.is_previews() {
                self.with_consent.insert(*row);
            } else {
                self.with_consent.remove(row);
            }
            !slot.is_settled()
        });
    }

    /// Lists the slots that were not [settled](Slot::is_settled) at the last [refresh](Self::refresh).
    pub(super) fn iter_unsettled(&self) -> impl Iterator<Item = &Slot> {
        self.unsettled.iter().filter_map(|row| self.slots.get(row))
    }

    /// Counts the publications that had a consent then.
    pub(super) fn count_consents(&self) -> usize {
        self.with_consent.len()
    }

    /// Counts the slots that are not previews.
    pub(super) fn count_listed(&self) -> usize {
        self.slots.len() - self.previews
    }

    pub(super) fn find(&self, key: &Key) -> impl Iterator<Item = &Slot> + use<'_> {
        let range = (key.clone(), PublicationRow::MIN)..=(key.clone(), PublicationRow::MAX);
        self.index.range(range).filter_map(|(_, row)| self.slots.get(row))
    }

    pub(super) fn find_announced(&self, id: &PublicationId) -> Option<PublicationRow> {
        self.announced.get(id).copied()
    }

    /// Adds a slot under a row that has none.
    pub(super) fn insert(&mut self, row: PublicationRow, slot: Slot) {
        self.index.extend(slot.record.version.list_keys().into_iter().map(|key| (key, row)));
        self.announced.extend(slot.offers.iter().map(|rows| (rows.offer.id(), row)));
        self.unsettled.insert(row);
        self.previews += usize::from(slot.is_previews());
        self.slots.insert(row, slot);
    }

    pub(super) fn remove(&mut self, row: PublicationRow) -> Option<Slot> {
        let slot = self.slots.remove(&row)?;
        self.unsettled.remove(&row);
        self.with_consent.remove(&row);
        self.previews -= usize::from(slot.is_previews());
        for key in slot.record.version.list_keys() {
            self.index.remove(&(key, row));
        }
        for rows in &slot.offers {
            self.announced.remove(&rows.offer.id());
        }
        Some(slot)
    }

    pub(super) fn add_offer(&mut self, row: PublicationRow, rows: OfferedRows) {
        if let Some(slot) = self.slots.get_mut(&row) {
            self.announced.insert(rows.offer.id(), row);
            self.unsettled.insert(row);
            slot.offers.push(rows);
        }
    }

    /// Takes the offers of a publication, except the one with this key.
    pub(super) fn take_offers(&mut self, row: PublicationRow, except: Option<[u8; 32]>) -> Vec<OfferedRows> {
        let Some(slot) = self.get_mut(row) else { return Vec::new() };
        let taken: Vec<_> = slot.offers.extract_if(.., |rows| Some(rows.key) != except).collect();
        for rows in &taken {
            self.announced.remove(&rows.offer.id());
        }
        taken
    }
}

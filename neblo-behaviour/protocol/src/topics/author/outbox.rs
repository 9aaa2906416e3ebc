//! The outbox: this node's entries that wait for a batch, and its recalls. It is the second copy of a held post.

use std::collections::BTreeMap;

use super::Author;
use crate::codec::List;
use crate::context::Peer;
use crate::interface::{Entry, HolderTag, Limit, MAX_HOLDERS, POST_LIFETIME_DAYS, PostRecord, day_at};
use crate::topics::markers::MAX_DELAY_DAYS;
use crate::topics::message::{Id, Outgoing, Recall, Saved};
use crate::topics::room::measure;
use crate::topics::storage::{create_record, name_record};
use crate::topics::{TopicCtx, Topics};

/// Bytes at which the outbox refuses posts. Withdrawals have as many again.
const CAPACITY: usize = 32 << 20;
pub(super) const OUTBOX_IS_FULL: Limit =
    Limit::Held { what: "MiB of posts that wait for a batch", max: CAPACITY >> 20 };

#[derive(Clone, Debug)]
pub(in crate::topics) enum Record {
    Outgoing(Outgoing),
    Recall(Recall),
}

impl From<Outgoing> for Record {
    fn from(outgoing: Outgoing) -> Self {
        Self::Outgoing(outgoing)
    }
}

impl From<Recall> for Record {
    fn from(recall: Recall) -> Self {
        Self::Recall(recall)
    }
}

impl Record {
    pub(super) fn entry(&self) -> &Entry {
        let (Self::Outgoing(Outgoing { entry, .. }) | Self::Recall(Recall { withdrawal: entry, .. })) = self;
        entry
    }

    fn allows_weak(&self) -> bool {
        let (Self::Outgoing(Outgoing { allow_weak, .. }) | Self::Recall(Recall { allow_weak, .. })) = self;
        *allow_weak
    }

    /// Returns the day with whose posts it expires.
    fn find_last_day(&self) -> u32 {
        match self {
            Self::Outgoing(outgoing) if outgoing.taken_by.is_none() || outgoing.entry.is_withdrawal() => {
                day_at(outgoing.batch)
            }
            Self::Recall(recall) if recall.untold.is_empty() || recall.is_dormant => recall.day,
            _ => self.entry().day().saturating_add(MAX_DELAY_DAYS - POST_LIFETIME_DAYS),
        }
    }
}

fn describe_change(id: &Id, record: Option<Record>) -> PostRecord {
    let saved = record.map(|record| match record {
        Record::Outgoing(outgoing) => Saved::Outgoing(outgoing),
        Record::Recall(recall) => Saved::Recall(recall),
    });
    create_record(name_record("own", id), saved)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SaveState {
    /// It waits for the request with this number.
    Pending(u64),
    Failed,
}

#[derive(Debug, Default)]
pub(super) struct Outbox {
    records: BTreeMap<Id, Record>,
    unsaved: BTreeMap<Id, SaveState>,
    bytes: usize,
    post_bytes_by_holder: BTreeMap<HolderTag, usize>,
}

impl Outbox {
    pub(super) fn get(&self, id: &Id) -> Option<&Record> {
        self.records.get(id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Id, &Record)> {
        self.records.iter()
    }

    pub(super) fn find_outgoing(&self, id: &Id) -> Option<&Outgoing> {
        if let Record::Outgoing(outgoing) = self.get(id)? { Some(outgoing) } else { None }
    }

    /// Returns all holders that may have a post of this node, unless it has begun to recall it.
    pub(super) fn find_holders(&self, id: &Id) -> Option<&List<HolderTag, MAX_HOLDERS>> {
        match self.get(id)? {
            Record::Outgoing(outgoing) => Some(&outgoing.holders),
            Record::Recall(recall) => recall.is_dormant.then_some(&recall.untold),
        }
    }

    /// Returns `None` for a record that is saved.
    pub(super) fn find_save_state(&self, id: &Id) -> Option<SaveState> {
        self.unsaved.get(id).copied()
    }

    pub(super) fn fits(&self, entry: &Entry) -> bool {
        self.bytes + measure(entry) <= if entry.is_withdrawal() { 2 * CAPACITY } else { CAPACITY }
    }

    /// Counts the bytes of the posts that a holder may have.
    pub(super) fn count_bytes(&self, holder: HolderTag) -> usize {
        self.post_bytes_by_holder.get(&holder).copied().unwrap_or(0)
    }

    fn insert(&mut self, id: Id, record: Record) {
        self.remove(&id);
        self.count(&record, usize::saturating_add);
        self.records.insert(id, record);
    }

    fn remove(&mut self, id: &Id) -> Option<Record> {
        self.unsaved.remove(id);
        self.records.remove(id).inspect(|record| self.count(record, usize::saturating_sub))
    }

    fn count(&mut self, record: &Record, apply: fn(usize, usize) -> usize) {
        let size = measure(record.entry());
        self.bytes = apply(self.bytes, size);
        if let Record::Outgoing(Outgoing { entry: Entry::Post(_), holders, .. }) = record {
            for holder in holders.iter() {
                self.post_bytes_by_holder.insert(*holder, apply(self.count_bytes(*holder), size));
            }
            self.post_bytes_by_holder.retain(|_, bytes| *bytes > 0);
        }
    }
}

impl<P> Author<P> {
    pub(in crate::topics) fn restore(&mut self, record: Record) {
        self.outbox.insert(record.entry().compute_id(), record);
    }

    /// Forgets an entry that has appeared, because its record shows who wrote it. Returns the deletion.
    pub(in crate::topics) fn forget_covered(&mut self, id: &Id, is_withdrawal: bool) -> Option<PostRecord> {
        let is_covered = match self.outbox.get(id)? {
            Record::Outgoing(outgoing) => is_withdrawal || !outgoing.entry.is_withdrawal(),
            Record::Recall(_) => is_withdrawal,
        };
        is_covered.then(|| self.outbox.remove(id)).map(|_| describe_change(id, None))
    }
}

impl<P: Peer> Topics<P> {
    /// Adds, changes or removes a record, and saves it.
    pub(super) fn change_outbox(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        id: Id,
        change: impl FnOnce(&mut Option<Record>),
    ) {
        let mut record = self.author.outbox.remove(&id);
        change(&mut record);
        let number = self.save(ctx, vec![describe_change(&id, record.clone())]);
        if let Some(record) = record {
            self.author.outbox.insert(id, record);
            self.author.outbox.unsaved.extend(number.map(|number| (id, SaveState::Pending(number))));
        }
    }

    /// Counts the records that the node may repeat among fewer than four people.
    pub(crate) fn count_weak_records(&self) -> usize {
        self.author.outbox.iter().filter(|(_, record)| record.allows_weak()).count()
    }

    /// Lets all repeats wait for four people.
    pub(crate) fn withdraw_consent(&mut self, ctx: &mut TopicCtx<'_, P>) {
        self.author.calls.values_mut().filter(|call| call.caller.is_none()).for_each(|call| call.allow_weak = false);
        let weak = self.author.outbox.iter().filter(|(_, record)| record.allows_weak());
        for id in weak.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.change_outbox(ctx, id, |record| {
                if let Some(Record::Outgoing(Outgoing { allow_weak, .. }) | Record::Recall(Recall { allow_weak, .. })) =
                    record
                {
                    *allow_weak = false;
                }
            });
        }
    }

    pub(in crate::topics) fn on_outbox_saved(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64, is_saved: bool) {
        self.author.outbox.unsaved.retain(|_, state| {
            let has_ended = matches!(state, SaveState::Pending(pending) if *pending <= number);
            if has_ended {
                *state = SaveState::Failed;
            }
            !(has_ended && is_saved)
        });
        self.advance_calls(ctx);
    }

    pub(in crate::topics) fn expire_outbox(&mut self, ctx: &mut TopicCtx<'_, P>, oldest_day: u32) {
        self.apply_foreign_recalls(ctx);
        let has_ended = |(id, record): &(&Id, &Record)| match record {
            _ if record.find_last_day() < oldest_day => true,
            Record::Outgoing(outgoing) => self.log.is_settled(id, &outgoing.entry, oldest_day),
            Record::Recall(recall) => self.log.is_outlived(id, &recall.withdrawal, oldest_day),
        };
        for id in self.author.outbox.iter().filter(has_ended).map(|(id, _)| *id).collect::<Vec<_>>() {
            self.change_outbox(ctx, id, |record| *record = None);
        }
    }
}

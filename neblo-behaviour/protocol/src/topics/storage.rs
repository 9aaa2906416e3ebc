//! Adds entries to the log, has the application save them, and reads them after a start.

use super::log::{Origin, find_latest_day};
use super::markers::is_marker;
use super::message::{Id, MAX_RUNS, Positioned, Run, Runs, Saved, Stamped};
use super::{TopicCtx, TopicEvent, Topics};
use crate::codec::{List, from_bytes, to_bytes};
use crate::context::Peer;
use crate::interface::{Event, PostRecord, TopicEntry};

#[derive(Debug, Default)]
pub(super) struct Storage {
    pub(super) is_attached: bool,
    /// The number of the last request to save.
    last_number: u64,
}

pub(super) fn name_record(kind: &str, id: &Id) -> String {
    format!("{kind}-{:032x}", u128::from_be_bytes(*id))
}

/// Describes a record that may be the only copy, or its deletion.
pub(super) fn create_record(name: String, saved: Option<Saved>) -> PostRecord {
    PostRecord { name, needs_sync: saved.is_some(), bytes: saved.as_ref().map(to_bytes) }
}

fn record_post(id: &Id, Stamped { entry, order }: Stamped, position: u64, needs_sync: bool) -> PostRecord {
    let saved = Saved::Positioned(Positioned { entry, order, position: Some(position) });
    PostRecord { needs_sync, ..create_record(name_record("post", id), Some(saved)) }
}

impl<P: Peer> Topics<P> {
    /// Takes in the records of earlier runs, and saves all changes from now on. It skips damaged records.
    pub(crate) fn attach_storage(&mut self, ctx: &mut TopicCtx<'_, P>, saved: &[Vec<u8>]) {
        self.storage.is_attached = true;
        let mut records: Vec<_> = self.log.iter().map(|(id, it, at)| record_post(id, it.clone(), at, false)).collect();
        let (mut posts, mut runs, keeps_positions) = (Vec::new(), Vec::new(), self.log.last() == 0);
        for record in saved.iter().filter_map(|bytes| from_bytes(bytes).ok()) {
            match record {
                Saved::Positioned(post) => posts.push(post),
                Saved::Held(held) => self.batches.insert(held.entry.compute_id(), held),
                Saved::Passed(passed) => self.batches.passed = passed,
                Saved::Runs(saved) => runs.extend(saved.runs.into_inner().into_iter().filter(|_| keeps_positions)),
                Saved::Outgoing(outgoing) => self.author.restore(outgoing.into()),
                Saved::Recall(recall) => self.author.restore(recall.into()),
            }
        }
        posts.sort_by_key(|post| (post.position, post.order));
        let (placed, unplaced): (Vec<_>, Vec<_>) = posts.into_iter().partition(|post| post.position.is_some());
        records.extend(placed.into_iter().filter_map(|post| self.restore_post(ctx, post)));

        self.log.skip_to(runs.last().map_or(0, |run| run.first_position));
        runs.push(Run { id: self.replication.run, first_position: self.log.last() + 1 });
        runs.drain(..runs.len().saturating_sub(MAX_RUNS));
        records.extend(unplaced.into_iter().filter_map(|post| self.restore_post(ctx, post)));
        // A crash may have come between a tombstone and its effect.
        let markers: Vec<_> = self.log.iter().map(|(_, it, _)| it).filter(|it| is_marker(&it.entry)).cloned().collect();
        records.extend(markers.iter().flat_map(|marker| self.apply_tombstone(ctx, marker)));

        let pairs = runs.iter().map(|run| (run.id, run.first_position)).collect();
        ctx.out.emit(TopicEvent::Application(Event::PostRuns { runs: pairs, is_restored: true }));
        records.push(create_record("runs".to_owned(), Some(Saved::Runs(Runs { runs: List::chop(runs) }))));
        self.save(ctx, records);
    }

    /// Adds a saved entry. Returns its record if it has got another position.
    fn restore_post(&mut self, ctx: &mut TopicCtx<'_, P>, saved: Positioned) -> Option<PostRecord> {
        let (id, Positioned { entry, order, position }) = (saved.entry.compute_id(), saved);
        if self.log.covers(&id, entry.is_withdrawal()) {
            return None;
        }
        self.log.skip_to(position.unwrap_or(0));
        let stamped = Stamped { entry, order };
        self.append(ctx, id, stamped.clone(), None);
        (position != Some(self.log.last())).then(|| record_post(&id, stamped, self.log.last(), false))
    }

    /// Handles the end of all requests to save, up to this number.
    pub(crate) fn on_saved(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64, is_saved: bool) {
        self.send_saved_receipts(ctx, number, is_saved);
        self.on_outbox_saved(ctx, number, is_saved);
    }

    /// Asks the application to save records. Returns the number that it confirms, or `None` if there is nothing to wait for.
    pub(super) fn save(&mut self, ctx: &mut TopicCtx<'_, P>, records: Vec<PostRecord>) -> Option<u64> {
        if !self.storage.is_attached || records.is_empty() {
            return None;
        }
        self.storage.last_number += 1;
        let number = self.storage.last_number;
        ctx.out.emit(TopicEvent::Application(Event::SavePosts { number, records }));
        Some(number)
    }

    pub(super) fn delete_posts(&mut self, ctx: &mut TopicCtx<'_, P>, ids: &[Id]) {
        self.save(ctx, ids.iter().map(|id| create_record(name_record("post", id), None)).collect());
    }

    /// Adds an entry if it is new and has room. Returns the records to save.
    pub(super) fn offer_entry(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        mut stamped: Stamped,
        origin: Origin,
        mut source: Option<u64>,
    ) -> Vec<PostRecord> {
        let id = stamped.entry.compute_id();
        stamped.entry.take_custody();
        if stamped.find_first_day() > find_latest_day(ctx.unix) {
            // A wrong clock or a forger must not extend its lifetime.
            stamped.order = u64::from(stamped.entry.day()) * 86_400_000;
        }
        if let Some(secret) = self.log.markers.find_secret(&stamped.entry) {
            (stamped.entry, source) = (stamped.entry.create_withdrawal(secret), None);
        }
        let is_withdrawal = stamped.entry.is_withdrawal();
        if self.log.covers(&id, is_withdrawal) || self.log.check(&id, &stamped, origin, ctx.unix).is_err() {
            return Vec::new();
        }
        self.append(ctx, id, stamped.clone(), source);
        let needs_sync = matches!(origin, Origin::Own | Origin::Author);
        let mut records = vec![record_post(&id, stamped.clone(), self.log.last(), needs_sync)];
        records.extend(self.batches.forget_covered(&id, is_withdrawal));
        records.extend(self.author.forget_covered(&id, is_withdrawal));
        records.extend(self.apply_tombstone(ctx, &stamped));
        records
    }

    /// Replaces the post of a tombstone with its withdrawal, which readers understand.
    fn apply_tombstone(&mut self, ctx: &mut TopicCtx<'_, P>, Stamped { entry, order }: &Stamped) -> Vec<PostRecord> {
        if !is_marker(entry) || !entry.is_withdrawal() {
            return Vec::new();
        }
        let posts = self.log.list_posts_with_lock(entry.compute_lock()).into_iter();
        let posts = posts.map(|post| Stamped { order: post.order.max(*order), ..post });
        posts.flat_map(|post| self.offer_entry(ctx, post, Origin::Own, None)).collect()
    }

    /// Adds a new entry to the log, and tells the application and the partners.
    fn append(&mut self, ctx: &mut TopicCtx<'_, P>, id: Id, stamped: Stamped, source: Option<u64>) {
        if !is_marker(&stamped.entry) {
            let (entry, order) = (TopicEntry(stamped.entry.clone()), stamped.order);
            ctx.out.emit(TopicEvent::Application(Event::PostPosition(self.log.last() + 1)));
            ctx.out.emit(TopicEvent::Application(Event::PostAdded { entry, order }));
        }
        self.log.insert(id, stamped, source);
        self.plan_notification(ctx, source);
    }
}

//! Holds entries, and lets them appear together at the time of their batch.
//!
//! A batch needs three things. The holder was running when its time came, another member confirms that time, and the holder has loaded
//! the withdrawals that the others know. A holder that was off, or whose clock has jumped, waits for the next batch. If it misses that
//! too, it releases all that is due soon after its return.

use std::collections::BTreeMap;
use std::time::Duration;

use super::log::{Origin, find_oldest_day};
use super::markers::{MAX_DELAY_DAYS, create_release_lists, is_marker};
use super::message::{Held, Id, Passed, PostState, Refusal, Saved, Stamped};
use super::room::{HOLDER_ROOM, Usage};
use super::storage::{create_record, name_record};
use super::{TopicCtx, TopicEvent, Topics};
use crate::context::Peer;
use crate::interface::{Entry, Event, Failure, PostRecord, day_at};

/// Two clocks agree if they differ by at most so many seconds.
const CLOCK_TOLERANCE: u64 = 600;
/// After so many missed batches in a row, a holder waits for no further one. It may be off each night.
const MAX_MISSED: u64 = 2;
/// It first stays this long with other members, so that it also meets those who know of a withdrawal.
const LATE_RELEASE_DELAY: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(super) struct Batches {
    /// Whether this node takes further entries. It releases those that it has in any case.
    pub(super) is_holding: bool,
    held: BTreeMap<Id, Held>,
    usage: Usage,
    pub(super) passed: Passed,
    /// The time of the last batch that it has released in this run.
    pub(super) released: u64,
    missed: u64,
}

fn record_held(id: &Id, held: Option<Held>) -> PostRecord {
    create_record(name_record("held", id), held.map(Saved::Held))
}

impl Batches {
    pub(super) fn new() -> Self {
        let passed = Passed { batch: 0, since: None };
        Self { is_holding: false, held: BTreeMap::new(), usage: Usage::default(), passed, released: 0, missed: 0 }
    }

    pub(super) fn insert(&mut self, id: Id, held: Held) {
        self.remove(&id);
        self.usage.add(&held.entry);
        self.held.insert(id, held);
    }

    fn remove(&mut self, id: &Id) -> Option<Held> {
        self.held.remove(id).inspect(|held| self.usage.remove(&held.entry))
    }

    /// Forgets a post, or with `is_withdrawal` any entry. Returns the deletion of its record.
    pub(super) fn forget_covered(&mut self, id: &Id, is_withdrawal: bool) -> Option<PostRecord> {
        self.held.get(id).filter(|held| is_withdrawal || !held.entry.is_withdrawal())?;
        self.remove(id).map(|_| record_held(id, None))
    }

    fn is_in_use(&self) -> bool {
        self.is_holding || !self.held.is_empty()
    }
}

impl<P: Peer> Topics<P> {
    pub(crate) fn set_holding(&mut self, ctx: &mut TopicCtx<'_, P>, is_on: bool) -> Result<(), Failure> {
        if is_on && !self.storage.is_attached {
            return Err(Failure::Invalid("a holder needs a storage for posts"));
        }
        if std::mem::replace(&mut self.batches.is_holding, is_on) != is_on {
            self.announce_holders(ctx);
        }
        Ok(())
    }

    pub(crate) fn count_missed_batches(&self) -> u64 {
        if self.batches.is_in_use() { self.batches.missed } else { 0 }
    }

    pub(super) fn find_post_state(&self, id: &Id) -> PostState {
        match self.batches.held.get(id) {
            _ if self.log.covers(id, false) => PostState::Appeared,
            Some(held) if held.had_post || !held.entry.is_withdrawal() => PostState::Held,
            _ => PostState::Unknown,
        }
    }

    /// Takes an entry that the log does not cover. Returns the number of the request that saves it.
    pub(super) fn hold(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        (id, entry): (Id, Entry),
        batch: u64,
        is_recall: bool,
    ) -> Result<Option<u64>, Refusal> {
        let (state, next) = (self.find_post_state(&id), self.schedule.find_next(ctx.unix));
        // A withdrawal always has the room of its post.
        let has_room = state == PostState::Appeared || self.batches.usage.fits(&entry, HOLDER_ROOM);
        let held = match self.batches.held.get(&id) {
            // Its author has got no receipt.
            Some(before) if !entry.is_withdrawal() => before.clone(),
            Some(before) => {
                let is_recall = !before.entry.is_withdrawal() || before.is_recall && is_recall;
                Held { entry, batch: next, is_recall, had_post: state == PostState::Held }
            }
            None if is_recall && (state == PostState::Appeared || !self.batches.is_holding) => return Ok(None),
            None if !self.batches.is_holding => return Err(Refusal::NotHolding),
            None if batch != next || entry.day() > day_at(batch) => return Err(Refusal::WrongTime),
            None if !has_room || is_marker(&entry) && !self.log.markers.fits(&entry, true) => {
                return Err(Refusal::NoRoom);
            }
            // It also keeps a recall without a post, because the post may be under way.
            None => Held { had_post: !entry.is_withdrawal(), entry, batch, is_recall },
        };
        self.batches.insert(id, held.clone());
        Ok(self.save(ctx, vec![record_held(&id, Some(held))]))
    }

    /// Records that this node has run without a break since this time.
    pub(super) fn record_running_since(&mut self, ctx: &mut TopicCtx<'_, P>, since: u64) {
        let batch = self.schedule.find_last(ctx.unix);
        if batch > since && self.batches.is_in_use() {
            self.set_passed(ctx, Passed { batch, since: Some(batch) });
        }
    }

    fn set_passed(&mut self, ctx: &mut TopicCtx<'_, P>, passed: Passed) {
        self.batches.passed = passed.clone();
        self.save(ctx, vec![create_record("batch".to_owned(), Some(Saved::Passed(passed)))]);
    }

    /// Counts the batches since the last one at which this holder was running, and tells the application.
    pub(super) fn update_missed_batches(&mut self, ctx: &mut TopicCtx<'_, P>) {
        if !self.batches.is_in_use() || !self.is_clock_confirmed(ctx) {
            return;
        }
        let (last, period) = (self.schedule.find_last(ctx.unix), u64::from(self.schedule.period));
        let since = self.batches.passed.since.filter(|since| *since <= last).unwrap_or_else(|| {
            let since = self.batches.held.values().map(|held| held.batch.saturating_sub(period)).fold(last, u64::min);
            self.set_passed(ctx, Passed { since: Some(since), ..self.batches.passed });
            since
        });
        let missed = (last - since) / period;
        if std::mem::replace(&mut self.batches.missed, missed) < missed {
            ctx.out.emit(TopicEvent::Application(Event::BatchesMissed(missed)));
        }
    }

    /// Returns whether another member has this node's time, and most of its partners do.
    fn is_clock_confirmed(&self, ctx: &TopicCtx<'_, P>) -> bool {
        let clocks = self.list_partner_clocks(ctx.now);
        let (same, other): (Vec<_>, Vec<_>) = clocks.partition(|clock| clock.abs_diff(ctx.unix) <= CLOCK_TOLERANCE);
        !same.is_empty() && same.len() >= other.len()
    }

    /// Lets the entries of all batches appear whose time has passed.
    pub(super) fn release_batch(&mut self, ctx: &mut TopicCtx<'_, P>) {
        let Some(since) = self.find_caught_up_since().filter(|_| self.is_clock_confirmed(ctx)) else { return };
        if self.batches.passed.batch > ctx.unix {
            // This node's clock was ahead, so that time has yet to come.
            self.set_passed(ctx, Passed { batch: 0, since: None });
        }
        let last = self.schedule.find_last(ctx.unix);
        let is_late = self.batches.missed >= MAX_MISSED && ctx.now.since(since) >= LATE_RELEASE_DELAY;
        let batch = if is_late { last } else { self.batches.passed.batch };
        if batch == 0 || (batch..=last).contains(&self.batches.released) {
            return;
        }
        self.batches.released = batch;
        // They appear in the order of their ids, which says nothing about when they came.
        let due: Vec<_> = self.batches.held.iter().filter(|(_, held)| held.batch <= batch).map(|(id, _)| *id).collect();
        let held = due.iter().filter_map(|id| Some((*id, self.batches.remove(id)?)));
        let (tombstones, mut others): (Vec<_>, Vec<_>) = held.partition(|(_, held)| is_marker(&held.entry));
        // The lifetime of a post counts from this time, so a late batch bears its true one.
        let time = if ctx.unix.saturating_sub(last) > CLOCK_TOLERANCE { ctx.unix } else { last };
        let order = time.saturating_mul(1_000);
        let mut records = Vec::new();
        // A tombstone may be for a post of the same batch.
        for (_, Held { entry, .. }) in tombstones {
            records.extend(self.offer_entry(ctx, Stamped { entry, order }, Origin::Own, None));
        }
        others.retain(|(id, held)| self.may_appear(id, held, ctx.unix));
        let posts: Vec<_> = others.iter().filter(|(_, held)| !held.entry.is_withdrawal()).map(|(id, _)| *id).collect();
        let entries = others.into_iter().map(|(_, held)| held.entry);
        for entry in create_release_lists(&posts, day_at(time)).into_iter().chain(entries) {
            records.extend(self.offer_entry(ctx, Stamped { entry, order }, Origin::Own, None));
        }
        records.extend(due.iter().map(|id| record_held(id, None)));
        self.save(ctx, records);
        self.announce_holders(ctx);
        ctx.out.emit(TopicEvent::Application(Event::BatchReleased(batch)));
    }

    fn may_appear(&self, id: &Id, Held { entry, is_recall, .. }: &Held, unix: u64) -> bool {
        !self.log.is_settled(id, entry, find_oldest_day(unix))
            && (entry.is_withdrawal() || entry.day().saturating_add(MAX_DELAY_DAYS) >= day_at(unix))
            && (!is_recall || self.log.covers(id, false))
    }
}

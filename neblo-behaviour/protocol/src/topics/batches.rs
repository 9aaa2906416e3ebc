//! Holds entries, and lets them appear together at the time of their batch.
//!
//! A batch needs two things. The holder was running when its time came, and another member confirms that time. A holder that was off, or
//! whose clock has jumped, waits for the next batch. One that was alone releases the batch when the first member comes.

use std::collections::BTreeMap;

use super::log::{BATCH_CAPACITY, Origin, measure};
use super::message::{Held, Id, Refusal, Stamped};
use super::storage::{record_held, record_passed};
use super::{TopicCtx, TopicEvent, Topics};
use crate::context::Peer;
use crate::interface::{Entry, Event, Failure, day_at};

/// Two clocks agree if they differ by at most so many seconds.
const CLOCK_TOLERANCE: u64 = 600;

#[derive(Debug, Default)]
pub(super) struct Batches {
    /// Whether this node takes further entries. It releases those that it has in any case.
    pub(super) is_holding: bool,
    held: BTreeMap<Id, Held>,
    bytes: usize,
    /// The time of the last batch at which this node was running, in seconds since 1970.
    pub(super) passed: u64,
    /// The time of the last batch that it has released in this run.
    released: u64,
}

impl Batches {
    pub(super) fn insert(&mut self, id: Id, held: Held) {
        self.remove(&id);
        self.bytes += measure(&held.entry);
        self.held.insert(id, held);
    }

    pub(super) fn remove(&mut self, id: &Id) -> Option<Held> {
        let held = self.held.remove(id)?;
        self.bytes = self.bytes.saturating_sub(measure(&held.entry));
        Some(held)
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

    /// Takes an entry for a batch. Returns the number of the request that saves it, and whether it is new.
    pub(super) fn hold(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        id: Id,
        entry: Entry,
        batch: u64,
    ) -> Result<(Option<u64>, bool), Refusal> {
        let before = self.batches.held.get(&id).cloned();
        let is_new = before.is_none();
        let held = match before {
            // Its author has got no receipt.
            Some(before) if before.entry.is_withdrawal() || !entry.is_withdrawal() => before,
            Some(before) => Held { entry, ..before },
            None if !self.batches.is_holding => return Err(Refusal::NotHolding),
            None if batch != self.schedule.find_next(ctx.unix) => return Err(Refusal::WrongTime),
            None if !entry.is_withdrawal() && entry.day() != day_at(batch) => return Err(Refusal::WrongTime),
            None if entry.day() > day_at(batch) => return Err(Refusal::WrongTime),
            None if self.batches.bytes + measure(&entry) > BATCH_CAPACITY => return Err(Refusal::NoRoom),
            None => Held { entry, batch },
        };
        let record = record_held(&id, Some(&held));
        self.batches.insert(id, held);
        Ok((self.save(ctx, vec![record]), is_new))
    }

    /// Records that this node has run without a break since this time.
    pub(super) fn record_running_since(&mut self, ctx: &mut TopicCtx<'_, P>, since: u64) {
        let batch = self.schedule.find_last(ctx.unix);
        if batch > since && (self.batches.is_holding || !self.batches.held.is_empty()) {
            self.set_passed(ctx, batch);
        }
    }

    fn set_passed(&mut self, ctx: &mut TopicCtx<'_, P>, batch: u64) {
        self.batches.passed = batch;
        self.save(ctx, vec![record_passed(batch)]);
    }

    /// Returns whether another member has this node's time, and most of its partners do.
    fn is_clock_confirmed(&self, ctx: &TopicCtx<'_, P>) -> bool {
        let clocks = self.list_partner_clocks(ctx.now);
        let (same, other): (Vec<_>, Vec<_>) = clocks.partition(|clock| clock.abs_diff(ctx.unix) <= CLOCK_TOLERANCE);
        !same.is_empty() && same.len() >= other.len()
    }

    /// Lets the entries of all batches appear whose time has passed.
    pub(super) fn release_batch(&mut self, ctx: &mut TopicCtx<'_, P>) {
        let batch = self.batches.passed;
        if batch == self.batches.released || batch == 0 || !self.is_clock_confirmed(ctx) {
            return;
        }
        if batch > ctx.unix {
            // This node's clock was ahead, so that time has yet to come.
            return self.set_passed(ctx, 0);
        }
        self.batches.released = batch;
        // They appear in the order of their ids, which says nothing about when they came.
        let due = self.batches.held.iter().filter(|(_, held)| held.batch <= batch);
        let mut records = Vec::new();
        for id in due.map(|(id, _)| *id).collect::<Vec<_>>() {
            let Some(Held { entry, .. }) = self.batches.remove(&id) else { continue };
            let stamped = Stamped { entry, order: batch.saturating_mul(1_000) };
            records.extend(self.offer_entry(ctx, stamped, Origin::Own, None));
            records.push(record_held(&id, None));
        }
        self.save(ctx, records);
        ctx.out.emit(TopicEvent::Application(Event::BatchReleased(batch)));
    }
}

//! Repeats an entry whose batch has passed without it, and a recall whose holder has returned.
//!
//! A repeat must not show its author. It goes in a slot of the cover traffic, at a random time well after her arrival. A holder that still
//! has the entry gets none, because it could compare who was online each time.

use std::time::Duration;

use super::cover::draw_duration;
use super::outbox::Record;
use super::{Call, compute_tag};
use crate::context::Peer;
use crate::topics::message::{Id, Outgoing};
use crate::topics::{TopicCtx, TopicTimer, Topics};

/// A repeat waits between a tenth of this and all of it, or a quarter of a short period.
const MAX_REPEAT_DELAY: Duration = Duration::from_secs(30 * 60);
/// Most repeats that wait for a slot. The others stay in the outbox.
const MAX_REPEATS: usize = 16;

impl<P: Peer> Topics<P> {
    /// Returns whether an entry is overdue, and its holder is gone or has lost it.
    pub(super) fn needs_repeat(&self, outgoing: &Outgoing, unix: u64) -> bool {
        let Some(taken_by) = outgoing.taken_by.filter(|_| outgoing.batch <= unix) else { return false };
        let holders = self.list_holders_with_batches();
        let holder = holders.iter().find(|(holder, _)| compute_tag(*holder) == taken_by);
        holder.map_or(!holders.is_empty(), |(_, released)| *released >= Some(outgoing.batch))
    }

    pub(in crate::topics) fn plan_repeats(&mut self, ctx: &mut TopicCtx<'_, P>) {
        if self.find_caught_up_since().is_none() {
            return self.postpone_repeats(ctx);
        }
        let is_needed = |(id, record): &(&Id, &Record)| match record {
            Record::Outgoing(outgoing) => self.needs_repeat(outgoing, ctx.unix),
            Record::Recall(recall) if recall.is_dormant => false,
            Record::Recall(recall) => self.is_recall_too_late(id, recall) || !self.list_untold(recall).is_empty(),
        };
        let needed: Vec<_> = self.author.outbox.iter().filter(is_needed).map(|(id, _)| *id).collect();
        let (planned, longest) =
            (std::mem::take(&mut self.author.repeats), MAX_REPEAT_DELAY.min(self.schedule.period() / 4));
        for id in needed {
            let at = planned
                .get(&id)
                .copied()
                .unwrap_or_else(|| ctx.now + longest / 10 + draw_duration(ctx, longest * 9 / 10));
            if at > ctx.now || !self.start_repeat(ctx, id) {
                self.author.repeats.insert(id, at);
            }
        }
    }

    /// Returns false if the repeat must wait for other calls.
    fn start_repeat(&mut self, ctx: &mut TopicCtx<'_, P>, id: Id) -> bool {
        let calls = &self.author.calls;
        if calls.len() >= MAX_REPEATS || calls.values().any(|call| call.id == id) {
            return false;
        }
        let (entry, allow_weak) = match self.author.outbox.get(&id) {
            Some(Record::Outgoing(outgoing)) => (outgoing.entry.clone(), outgoing.allow_weak),
            Some(Record::Recall(recall)) => (recall.withdrawal.clone(), recall.allow_weak),
            None => return true,
        };
        if self.timers.get(TopicTimer::Slot).is_none() {
            self.schedule_slot(ctx, ctx.now);
        }
        let (number, batch) = (self.next_number(), self.schedule.find_next(ctx.unix));
        self.author.calls.insert(number, Call::new(None, ctx.now, entry, Some(batch), allow_weak));
        ctx.out.arm(Duration::from_secs(batch.saturating_sub(ctx.unix)), TopicTimer::EndCall(number));
        self.advance_call(ctx, number);
        true
    }

    /// Restarts the random delay of every repeat, because this node was away.
    pub(in crate::topics) fn postpone_repeats(&mut self, ctx: &mut TopicCtx<'_, P>) {
        self.author.repeats.clear();
        let repeats = self.author.calls.iter().filter(|(_, call)| call.caller.is_none());
        for number in repeats.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.time_out_call(ctx, number);
        }
    }
}

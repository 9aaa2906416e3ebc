//! Cover traffic. While a holder is here, a member sends it one handover in each *slot*, real or empty. Only the holder can tell which.
//!
//! Slots come at random times. They are close together at the start of a visit, so that a short one has enough. A real handover waits for
//! the next slot if that is near. Otherwise it leaves at once, and that slot is dropped. Empty handovers form series in the same way.

use std::time::Duration;

use crate::context::{Peer, Time, below, chance};
use crate::topics::{TopicCtx, TopicTimer, Topics};

/// Mean time between two slots in the first minutes of a visit.
const FIRST_INTERVAL: Duration = Duration::from_secs(7);
const FIRST_MINUTES: Duration = Duration::from_secs(120);
/// After those, the mean grows by a quarter of the time that passes, up to this.
const LAST_INTERVAL: Duration = Duration::from_secs(20 * 60);
/// A schedule with short periods still has about so many slots in each.
const SLOTS_PER_BATCH: u32 = 16;
/// Longest wait for a slot. It covers every gap of the first minutes.
const MAX_WAIT: Duration = Duration::from_secs(15);
/// Slots are dropped at most this far ahead. After a long series, a member would otherwise be silent for days.
const MAX_SILENCE: Duration = Duration::from_secs(2 * 3_600);
/// The chance that another empty handover follows at once, as if a program posted several times.
const SERIES_CHANCE: f64 = 0.5;

#[derive(Debug, Default)]
pub(super) struct Cover {
    /// When this node first saw a holder, after its start or a sleep.
    visit_began: Option<Time>,
    /// A slot has just come, and no call has filled it.
    pub(super) is_slot_open: bool,
}

pub(super) fn draw_duration<P: Peer>(ctx: &mut TopicCtx<'_, P>, longest: Duration) -> Duration {
    Duration::from_millis(below(ctx.rng, longest.as_millis() as usize) as u64)
}

impl<P: Peer> Topics<P> {
    pub(in crate::topics) fn start_cover(&mut self, ctx: &mut TopicCtx<'_, P>) {
        if self.author.cover.visit_began.is_none() && !self.list_holders().is_empty() {
            self.schedule_slot(ctx, ctx.now);
        }
    }

    pub(in crate::topics) fn restart_cover(&mut self, ctx: &mut TopicCtx<'_, P>) {
        self.author.cover.visit_began = None;
        self.timers.stop(TopicTimer::Slot);
        self.start_cover(ctx);
    }

    pub(super) fn find_max_wait(&self) -> Duration {
        MAX_WAIT.min(self.schedule.period() / SLOTS_PER_BATCH)
    }

    /// Schedules the slot that follows the one at this time.
    pub(super) fn schedule_slot(&mut self, ctx: &mut TopicCtx<'_, P>, last: Time) {
        let (age, period) = (last.since(*self.author.cover.visit_began.get_or_insert(last)), self.schedule.period());
        let longest = (period / SLOTS_PER_BATCH).clamp(FIRST_INTERVAL, LAST_INTERVAL);
        let mean = longest.min(FIRST_INTERVAL + age.saturating_sub(FIRST_MINUTES) / 4);
        let after = last.since(ctx.now).min(MAX_SILENCE).min(period / 2) + draw_duration(ctx, 2 * mean);
        self.timers.set(ctx, after, TopicTimer::Slot);
    }

    pub(in crate::topics) fn on_slot(&mut self, ctx: &mut TopicCtx<'_, P>) {
        self.schedule_slot(ctx, ctx.now);
        self.fill_slot(ctx);
    }

    fn fill_slot(&mut self, ctx: &mut TopicCtx<'_, P>) {
        self.author.cover.is_slot_open = true;
        self.advance_calls(ctx);
        if std::mem::take(&mut self.author.cover.is_slot_open) {
            self.send_cover(ctx);
        }
    }

    /// Drops the next slot if it comes after `deadline`. Returns whether a handover may leave now in its place.
    pub(super) fn borrow_slot(&mut self, ctx: &mut TopicCtx<'_, P>, deadline: Time) -> bool {
        let Some(next) = self.timers.get(TopicTimer::Slot) else { return true };
        if next > deadline {
            self.schedule_slot(ctx, next);
        }
        next > deadline
    }

    /// May send another handover right after the receipt for one.
    pub(super) fn continue_series(&mut self, ctx: &mut TopicCtx<'_, P>) {
        if chance(ctx.rng, SERIES_CHANCE) && self.borrow_slot(ctx, ctx.now + self.find_max_wait()) {
            self.fill_slot(ctx);
        }
    }
}

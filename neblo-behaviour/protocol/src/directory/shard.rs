//! Tells the catalogue which rows of this leader have changed.

use std::time::Duration;

use super::{Directory, DirectoryCtx, DirectoryEvent, DirectoryTimer};
use crate::context::{Peer, Time};
use crate::interface::ShelfRow;

/// Interval of checks while any row has a broken path. A row leaves the shard at most this much later than it leaves the hits.
const CHECK_BROKEN_EVERY: Duration = Duration::from_secs(5);

impl<P: Peer> Directory<P> {
    /// Records that a row may look different to members now.
    pub(super) fn mark_for_shard(&mut self, ctx: &mut DirectoryCtx<'_, P>, number: u64) {
        if self.changed_rows.is_empty() {
            ctx.emit(DirectoryEvent::RowsChanged);
        }
        self.changed_rows.insert(number);
    }

    /// Returns the rows that may have changed since the last call, by number. `None` stands for one that members should not see.
    pub fn take_changed_rows(&mut self, now: Time) -> Vec<(u64, Option<ShelfRow>)> {
        let changed = std::mem::take(&mut self.changed_rows).into_iter();
        changed.map(|number| (number, self.rows.get(number).and_then(|row| row.to_shelf_row(now, number)))).collect()
    }

    /// Checks later whether the publishers behind broken paths have come back. In a circle, their rows stay in any case.
    pub(super) fn check_broken_later(&mut self, ctx: &mut DirectoryCtx<'_, P>) {
        if !self.rows.is_empty() && !ctx.paths.people().is_circle() {
            self.timers.start(&mut ctx.without_paths(), CHECK_BROKEN_EVERY, DirectoryTimer::HideUnreachable);
        }
    }

    /// Takes rows off the shard whose publishers are out of reach.
    pub(super) fn hide_unreachable(&mut self, ctx: &mut DirectoryCtx<'_, P>) {
        let is_broken = |number: &u64| self.rows.get(*number).is_some_and(|row| !row.has_working_path());
        for number in self.rows.numbers().filter(is_broken).collect::<Vec<_>>() {
            self.mark_for_shard(ctx, number);
            self.check_broken_later(ctx);
        }
    }
}

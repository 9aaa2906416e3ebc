//! Reports breaks in batches, so that they do not reveal who left.
//!
//! A path breaks when its owner leaves. A leader that sees both at once would know whose path it was. At a fixed moment of each
//! minute, the break can belong to anyone who has left since the last one.

use std::collections::BTreeMap;
use std::time::Duration;

use derive_where::derive_where;

use super::{PathCtx, PathTimer, Paths, send_broken_to_leader};
use crate::context::{Contact, Peer};

/// All nodes report breaks at the same moment: when the seconds since 1970 are a multiple of this.
///
/// So the leader hears of a break at this moment even if several relays in a row have left. Tuned by hand: 75 members that stay for 26
/// minutes each (paths paper §5) lose three in a minute. Relays repair the path around a dead relay long before.
const REPORT_SECONDS: u64 = 60;
/// Most breaks that wait. Further ones are reported at once.
const MAX_DELAYED: usize = 4_096;

/// Paths whose previous hop is gone, by next hop and id.
#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(super) struct DelayedBreaks<P> {
    breaks: BTreeMap<(P, u64), Contact<P>>,
}

impl<P: Peer> DelayedBreaks<P> {
    /// Stores a break for the next report. Returns false if there are too many.
    pub(super) fn keep(&mut self, next: &Contact<P>, id: u64) -> bool {
        let has_room = self.breaks.len() < MAX_DELAYED;
        if has_room {
            self.breaks.insert((next.peer, id), next.clone());
        }
        has_room
    }

    /// Returns whether this break waits for the next report.
    pub(super) fn has(&self, next: P, id: u64) -> bool {
        self.breaks.contains_key(&(next, id))
    }

    /// Removes a break that needs no report, or an immediate one.
    pub(super) fn take(&mut self, next: P, id: u64) -> Option<Contact<P>> {
        self.breaks.remove(&(next, id))
    }

    /// Removes and returns all breaks, each with its id on the link.
    pub(super) fn take_all(&mut self) -> Vec<(Contact<P>, u64)> {
        std::mem::take(&mut self.breaks).into_iter().map(|((_, id), next)| (next, id)).collect()
    }

    /// Removes the breaks that a dead peer would have received.
    pub(super) fn remove_peer(&mut self, peer: P) {
        self.breaks.retain(|(next, _), _| *next != peer);
    }

    /// Returns the peers that will receive reports.
    pub(super) fn neighbours(&self) -> impl Iterator<Item = &Contact<P>> {
        self.breaks.values()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.breaks.is_empty()
    }
}

/// Returns the time until the next report.
fn time_to_report(unix: u64) -> Duration {
    Duration::from_secs(REPORT_SECONDS - unix % REPORT_SECONDS)
}

impl<P: Peer> Paths<P> {
    /// Delays the report of a break to the next hop. Its time then does not reveal who left.
    pub(super) fn report_later(&mut self, ctx: &mut PathCtx<'_, P>, next: &Contact<P>, id: u64) {
        self.arm_report_timer(ctx);
        if !self.delayed_breaks.keep(next, id) {
            send_broken_to_leader(ctx, next, id);
        }
    }

    /// Starts the timer that all delayed reports share.
    pub(super) fn arm_report_timer(&self, ctx: &mut PathCtx<'_, P>) {
        if self.delayed_breaks.is_empty() && !self.has_former() {
            ctx.out.arm(time_to_report(ctx.unix), PathTimer::ReportBreaks);
        }
    }

    /// Reports all delayed breaks.
    pub(super) fn report_breaks(&mut self, ctx: &mut PathCtx<'_, P>) {
        self.close_former(ctx);
        for (next, id) in self.delayed_breaks.take_all() {
            send_broken_to_leader(ctx, &next, id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn breaks_are_reported_once_a_minute() {
        assert_eq!([59, 60, 61].map(|unix| time_to_report(unix).as_secs()), [1, 60, 59]);
        let mut breaks = DelayedBreaks::default();
        let kept = (0..2 * MAX_DELAYED as u64).filter(|id| breaks.keep(&Contact::bare(7u32), *id)).count();
        assert_eq!(kept, MAX_DELAYED);
        assert!(breaks.take(7, 3).is_some() && breaks.take(7, 3).is_none());
        assert_eq!(breaks.take_all().len(), MAX_DELAYED - 1);
        breaks.keep(&Contact::bare(7), 1);
        breaks.keep(&Contact::bare(8), 1);
        breaks.remove_peer(7);
        assert_eq!(breaks.neighbours().collect::<Vec<_>>(), [&Contact::bare(8)]);
        assert!(!breaks.is_empty());
    }
}

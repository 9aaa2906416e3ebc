//! Starts paths, and replaces working ones because the subgroup has grown or the path is old.
//!
//! Random times hide which paths share an owner ([`PathPolicy::with_search_anew`](crate::PathPolicy::with_search_anew)). The owner closes the
//! old path only after the new one is ready, so no request waits.

use std::time::Duration;

use super::own_paths::{OwnPath, Role};
use super::{PathCtx, PathEvent, PathTimer, Paths};
use crate::context::{Peer, Time, below};
use crate::interface::Purpose;

/// Time-out for the setup of a replacement path. After the same time again, the owner retries once.
///
/// Tuned by hand: the longest time for path setup.
const REPLACED_WITHIN: Duration = Duration::from_secs(8);
/// How long the old path stays open. Its last messages arrive, and the publisher announces everything over the new one.
const STAYS_OPEN_FOR: Duration = Duration::from_secs(10);
/// A replaced path for searching or downloading stays open for a random time, on average a sixth of the replacement interval.
/// An outdated path is replaced after such a time too.
///
/// So the path's end does not reveal its successor. Tuned by hand: with 75 members and hourly replacement, about six paths start before
/// one ends.
const STAYS_PER_INTERVAL: u32 = 6;
/// Most replaced paths that stay open: one for each purpose.
const MAX_REPLACED: usize = 4;
/// Most paths kept after leaving a subgroup. Beyond that, the oldest gets no more replies, and its streams end with the next
/// report of breaks. Tuned by hand: a member moves at most twice between two reports.
const MAX_FORMER: usize = 8;

/// Starts paths at random times.
impl<P: Peer> Paths<P> {
    /// Ensures a path for a purpose, now or at a random time. A request starts it earlier.
    ///
    /// If all paths started together, an observer could tell that they share an owner.
    pub fn schedule_path(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        if self.wanted.contains(&purpose) || self.starts_later(purpose) {
            return;
        }
        if let Some(interval) = self.replacement_interval(purpose) {
            let wait = draw_wait(ctx, interval);
            self.timers.set(ctx, wait, PathTimer::StartPath(purpose));
        } else if purpose == Purpose::Publishing && self.config.search_anew.is_some() {
            self.open_joining_path(ctx);
        } else {
            self.open_path(ctx, purpose);
        }
    }

    /// Returns whether a path for this purpose starts on demand or at a random time.
    pub(super) fn starts_later(&self, purpose: Purpose) -> bool {
        self.timers.get(PathTimer::StartPath(purpose)).is_some()
    }

    pub(super) fn start_path(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        if self.has_view() {
            self.open_path(ctx, purpose);
        } else {
            self.schedule_path(ctx, purpose);
        }
    }

    /// Postpones a path to a random time, because all paths of this peer must restart. A request starts it earlier.
    pub(super) fn postpone(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        self.abandon_replacements(ctx, Some(purpose));
        self.own.take_used(purpose);
        self.wanted.remove(&purpose);
        self.schedule_path(ctx, purpose);
        ctx.out.emit(PathEvent::Postponed(purpose));
    }

    /// Returns whether paths for this purpose start at random times.
    pub(super) fn starts_at_random(&self, purpose: Purpose) -> bool {
        self.replacement_interval(purpose).is_some()
    }

    /// Returns the mean time until a path for this purpose is replaced. `None` if it starts at once and stays.
    fn replacement_interval(&self, purpose: Purpose) -> Option<Duration> {
        self.config.search_anew.filter(|_| matches!(purpose, Purpose::Searching | Purpose::Downloading))
    }
}

/// Replaces working paths.
impl<P: Peer> Paths<P> {
    /// Schedules the replacement of a ready path.
    pub(super) fn schedule_replacement(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        if purpose == Purpose::Publishing {
            return self.on_publishing_opened(ctx);
        }
        if let Some(interval) = self.replacement_interval(purpose) {
            let wait = draw_wait(ctx, interval);
            self.timers.set(ctx, wait, PathTimer::ReplacePath(purpose));
        }
    }

    pub(super) fn replace_path(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        let Some(path) = self.own.get(purpose) else { return };
        if purpose == Purpose::Publishing {
            // This replaces the path from joining.
            self.open_path(ctx, purpose);
        } else if path.is_ready() {
            self.open_next(ctx, purpose, true);
            // Try again later in case this fails.
            self.schedule_replacement(ctx, purpose);
        }
    }

    /// Replaces an outdated path, now or at a random time.
    pub(super) fn replace_outdated(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        let Some(interval) = self.replacement_interval(purpose) else {
            return self.open_next(ctx, purpose, false);
        };
        let is_slowed = self.own.get(purpose).is_some_and(|path| self.speeds.is_slowed(path.set_up_at));
        let is_unsafe = |path: &OwnPath<P>| self.has_former_first_relay(path) || self.has_wrong_shape(path);
        if purpose == Purpose::Downloading && is_slowed || self.own.get(purpose).is_some_and(is_unsafe) {
            // The next request opens another path. Streams keep this one.
            let old = self.own.take_used(purpose);
            self.postpone(ctx, purpose);
            old.into_iter().for_each(|old| self.close_later(ctx, old, Some(interval)));
        } else if self.own.get_mut(purpose).is_some_and(OwnPath::hasten) {
            let (wait, timer) = (draw_wait(ctx, interval / STAYS_PER_INTERVAL), PathTimer::ReplacePath(purpose));
            if self.timers.get(timer).is_none_or(|at| at > ctx.now + wait) {
                self.timers.set(ctx, wait, timer);
            }
        }
    }

    /// Sets up a successor for the path in use. `due_to_age` tells whether that one is just old.
    fn open_next(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose, due_to_age: bool) {
        if let Some(next) = self.own.next_mut(purpose) {
            if due_to_age {
                next.role = Role::Next { due_to_age };
            }
        } else if let Some(path) = self.set_up(ctx, purpose, Role::Next { due_to_age }, 0) {
            self.timers.set(ctx, REPLACED_WITHIN, PathTimer::RetryReplacement(purpose));
            self.own.add(path);
        }
    }

    pub(super) fn retry_replacement(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        let is_next = |path: &OwnPath<P>| matches!(path.role, Role::Next { .. }) && path.purpose == purpose;
        let Some(next) = self.own.take(is_next).pop() else {
            // It failed, or is already in use.
            return self.check_own(ctx);
        };
        next.close(ctx);
        self.timers.set(ctx, REPLACED_WITHIN, PathTimer::RetryReplacement(purpose));
    }

    /// Starts to use the successor of a path. Returns false for any other path.
    pub(super) fn use_next(&mut self, ctx: &mut PathCtx<'_, P>, from: P, id: u64) -> bool {
        let next = self.own.iter().find(|path| path.is_at(from, id));
        let Some(&OwnPath { purpose, role: Role::Next { due_to_age }, .. }) = next else { return false };
        match self.own.take_used(purpose) {
            Some(old) if old.is_ready() => {
                let interval = self.replacement_interval(purpose).filter(|_| due_to_age);
                self.close_later(ctx, old, interval);
            }
            // The old path broke in the meantime and was being rebuilt.
            Some(old) => old.close(ctx),
            None => {}
        }
        if let Some(new) = self.own.next_mut(purpose) {
            new.role = Role::InUse;
        }
        self.on_own_opened(ctx, purpose);
        if purpose == Purpose::Downloading {
            // Pending streams depend on the old path, so the requester must ask again.
            ctx.out.emit(PathEvent::Mended(purpose));
        }
        true
    }

    /// Closes a replaced path after its last messages. With an `interval` between replacements, it stays open for another random time.
    fn close_later(&mut self, ctx: &mut PathCtx<'_, P>, mut old: OwnPath<P>, interval: Option<Duration>) {
        let longer = interval.map(|interval| draw_wait(ctx, interval / STAYS_PER_INTERVAL)).unwrap_or_default();
        let wait = STAYS_OPEN_FOR + longer;
        old.role = Role::Replaced { closes_at: ctx.now + wait };
        self.own.add(old);
        ctx.out.arm(wait, PathTimer::CloseReplaced);
        if let Some(oldest) = self.own.take_surplus(MAX_REPLACED, |path| matches!(path.role, Role::Replaced { .. })) {
            oldest.close(ctx);
        }
    }

    pub(super) fn close_replaced(&mut self, ctx: &mut PathCtx<'_, P>) {
        let now = ctx.now;
        for old in self.own.take(|path| matches!(path.role, Role::Replaced { closes_at } if closes_at <= now)) {
            old.close(ctx);
        }
    }
}

/// The publishing path that a peer opens as it joins a subgroup.
///
/// The leader can tell whose path this is, because the peer joins at the same moment. So nothing is published over it: the first
/// publication opens another path. Until then, its purpose is not among the `wanted` ones.
impl<P: Peer> Paths<P> {
    /// Opens the publishing path of a newcomer, or of a member whose leader has changed.
    fn open_joining_path(&mut self, ctx: &mut PathCtx<'_, P>) {
        let Some(view) = self.own_view.clone() else { return };
        if self.own.get(Purpose::Publishing).is_some_and(|joining| joining.fits(&view)) {
            return;
        }
        self.close_outdated(ctx, Purpose::Publishing);
        self.build(ctx, Purpose::Publishing, 0);
    }

    /// Handles a publishing path that has become ready. If it replaces the joining path, that one closes at a random time.
    fn on_publishing_opened(&mut self, ctx: &mut PathCtx<'_, P>) {
        let Some(after) = self.config.search_anew else { return };
        if !self.wanted.contains(&Purpose::Publishing) {
            // Members that publish nothing replace it too.
            let wait = draw_wait(ctx, after);
            return self.timers.set(ctx, wait, PathTimer::ReplacePath(Purpose::Publishing));
        }
        let joining = self.own.take(|path| path.role == Role::Replaced { closes_at: Time(u64::MAX) });
        for joining in joining {
            self.close_later(ctx, joining, Some(after));
        }
    }
}

/// Closes old paths.
impl<P: Peer> Paths<P> {
    /// Closes the path in use, because it leads to a former leader. Returns whether it was ready.
    ///
    /// In a former subgroup, it stays open until the next report of breaks. Streams still use it, and its leader cannot tell whose path it
    /// was.
    pub(super) fn close_outdated(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) -> bool {
        let Some(mut path) = self.own.take_used(purpose) else { return false };
        // If the leader has changed, all members close their paths now.
        if !path.is_ready() || self.own_view.as_ref().is_some_and(|view| view.subgroup == path.subgroup) {
            path.close(ctx);
            return path.is_ready();
        }
        self.arm_report_timer(ctx);
        path.role = Role::Former;
        self.own.add(path);
        if let Some(oldest) = self.own.take_surplus(MAX_FORMER, |path| path.role == Role::Former) {
            self.close_with_report(ctx, &oldest);
        }
        true
    }

    /// Returns whether paths in a former subgroup wait for the next report of breaks.
    pub(super) fn has_former(&self) -> bool {
        self.own.iter().any(|path| path.role == Role::Former)
    }

    /// Closes the paths in a former subgroup together with the report of breaks.
    pub(super) fn close_former(&mut self, ctx: &mut PathCtx<'_, P>) {
        for old in self.own.take(|path| path.role == Role::Former) {
            old.close(ctx);
        }
    }

    /// Abandons successors and replaced paths, for one purpose or for all.
    pub(super) fn abandon_replacements(&mut self, ctx: &mut PathCtx<'_, P>, only: Option<Purpose>) {
        let is_affected = |path: &OwnPath<P>| {
            matches!(path.role, Role::Next { .. } | Role::Replaced { .. })
                && only.is_none_or(|only| only == path.purpose)
        };
        for path in self.own.take(is_affected) {
            self.close_with_report(ctx, &path);
        }
    }

    /// Closes a path with the next report of breaks, so that the time does not reveal its owner.
    pub(super) fn close_with_report(&mut self, ctx: &mut PathCtx<'_, P>, path: &OwnPath<P>) {
        match path.ready_link() {
            Some(first) => self.report_later(ctx, &first.contact, first.id),
            // The leader does not know this path yet.
            None => path.close(ctx),
        }
    }
}

/// Draws a random time, uniformly between zero and twice the mean.
fn draw_wait<P: Peer>(ctx: &mut PathCtx<'_, P>, mean: Duration) -> Duration {
    let most = usize::try_from(mean.as_millis()).unwrap_or(usize::MAX).saturating_mul(2);
    Duration::from_millis(below(ctx.rng, most) as u64)
}

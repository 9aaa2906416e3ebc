//! Paths that relays may repair without the owner (design D11).
//!
//! The owner gives each relay a secret. From it, the relay computes a new value for each repair. The leader knows the checks of
//! all these values, which are hashes. A relay that shows a matching value moves everything to the new end of the path.

use std::collections::BTreeMap;
use std::time::Duration;

use derive_where::derive_where;

use super::copying::TablePart;
use super::{CopiedPath, Directory, DirectoryCtx};
use crate::codec::List;
use crate::context::{Contact, Peer, Time};
use crate::leader_rpc::{MAX_CHECKS, PathEnd, Resume, Vouch};

/// Most repairable paths. The owners of further ones must rebuild them.
pub(super) const MAX_PATHS: usize = 8_192;
/// Most repairs of one path, before its owner must rebuild it. Tuned by hand: it limits a relay that keeps repairing a path to
/// itself.
const MAX_REPAIRS: u8 = 16;
/// Time for repairing a broken path. Its rows stay that long.
pub(super) const BROKEN_FOR: Duration = Duration::from_secs(120);

/// A path that relays may repair.
#[derive(Debug)]
pub(super) struct RepairablePath {
    /// Its order among all registered paths. 0 for a copy.
    nth: u64,
    /// Checks of the unused repair values.
    checks: Vec<[u8; 8]>,
    /// Number of repairs so far.
    repairs: u8,
    /// Time of its break.
    broken: Option<Time>,
}

impl RepairablePath {
    /// Creates it from a leader's copy.
    pub(super) fn of_copy<P: Peer>(copy: CopiedPath<P>) -> Self {
        Self { nth: 0, checks: copy.checks.into_inner(), repairs: copy.resumes, broken: None }
    }
}

/// All repairable paths, by their current ends.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct RepairablePaths<P> {
    paths: BTreeMap<PathEnd<P>, RepairablePath>,
    /// Number of paths registered so far.
    count: u64,
}

impl<P: Peer> RepairablePaths<P> {
    /// Creates them from a candidate's copy when it starts to lead. All of the paths are broken.
    pub(super) fn of_copies(now: Time, copies: BTreeMap<PathEnd<P>, RepairablePath>) -> Self {
        let mut repairable = Self::default();
        for (end, path) in copies {
            repairable.insert(end, RepairablePath { broken: Some(now), ..path });
        }
        repairable
    }

    fn insert(&mut self, end: PathEnd<P>, mut path: RepairablePath) {
        if path.nth == 0 {
            self.count += 1;
            path.nth = self.count;
        }
        self.paths.insert(end, path);
    }

    /// Finds the path of a repair value by its check. The earliest registration wins, so nobody takes over a path by registering
    /// its checks again.
    ///
    /// There is no index: repairs are rare, and each path has dozens of checks.
    fn find(&self, check: &[u8; 8]) -> Option<PathEnd<P>> {
        let matching = self.paths.iter().filter(|(_, path)| path.checks.contains(check));
        matching.min_by_key(|(_, path)| path.nth).map(|(end, _)| *end)
    }

    pub(super) fn mark_broken(&mut self, now: Time, end: PathEnd<P>) {
        if let Some(path) = self.paths.get_mut(&end) {
            path.broken = Some(now);
        }
    }

    /// Returns the ends of all repairable paths.
    pub(super) fn ends(&self) -> impl Iterator<Item = PathEnd<P>> {
        self.paths.keys().copied()
    }

    /// Builds the copy for a candidate, which knows the path by this label.
    pub(super) fn copy_path(&self, end: PathEnd<P>, label: PathEnd<P>) -> Option<CopiedPath<P>> {
        let path = self.paths.get(&end)?;
        let checks = List::chop(path.checks.clone());
        Some(CopiedPath { last: Contact::bare(label.last_relay), id: label.id, checks, resumes: path.repairs })
    }

    /// Removes paths that have been broken for too long. Returns their ends.
    pub(super) fn remove_stale(&mut self, now: Time) -> Vec<PathEnd<P>> {
        let is_stale = |path: &RepairablePath| path.broken.is_some_and(|broken| broken + BROKEN_FOR <= now);
        let stale: Vec<_> = self.paths.iter().filter(|(_, path)| is_stale(path)).map(|(end, _)| *end).collect();
        for end in &stale {
            self.paths.remove(end);
        }
        stale
    }
}

impl<P: Peer> Directory<P> {
    /// Registers the checks of a path. Only the first message counts.
    pub(super) fn on_vouch(&mut self, ctx: &mut DirectoryCtx<'_, P>, end: PathEnd<P>, vouch: Vouch) {
        let checks = vouch.checks.into_inner();
        if self.leads.is_none() || self.repairable.paths.contains_key(&end) || checks.len() > MAX_CHECKS {
            return;
        }
        if self.repairable.paths.len() < MAX_PATHS {
            self.repairable.insert(end, RepairablePath { nth: 0, checks, repairs: 0, broken: None });
            self.mark_changed(ctx, TablePart::Path(end));
        }
    }

    /// Accepts a relay's repair: moves rows, lookups and streams to the new end of the path.
    pub(super) fn on_resume(&mut self, ctx: &mut DirectoryCtx<'_, P>, end: PathEnd<P>, resume: &Resume) {
        let check = resume.check();
        let old = self.repairable.find(&check);
        let path = old.and_then(|old| self.repairable.paths.remove(&old));
        let (Some(old), Some(mut path)) = (old, path) else { return close_path(ctx, end) };
        path.checks.retain(|other| *other != check);
        path.repairs += 1;
        path.broken = None;
        self.mark_changed(ctx, TablePart::Path(old));
        if path.repairs > MAX_REPAIRS || old == end {
            close_path(ctx, old);
            return close_path(ctx, end);
        }
        self.repairable.insert(end, path);
        self.mark_changed(ctx, TablePart::Path(end));
        let moved = self.rows.move_path(old, end);
        self.lookups.move_path(old, end);
        self.streams.move_path(old, end);
        ctx.on_paths(|paths, ctx| paths.close_moved_end(ctx, old));
        for number in &moved {
            self.mark_changed(ctx, TablePart::Row(*number));
        }
        // The old last relay may be dead. Tell the new one to expect the pending streams.
        for number in moved {
            self.retry_over_new_path(ctx, number);
        }
    }
}

/// Closes a path whose repair is refused.
fn close_path<P: Peer>(ctx: &mut DirectoryCtx<'_, P>, end: PathEnd<P>) {
    ctx.on_paths(|paths, ctx| paths.close_end(ctx, end));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_belongs_to_the_path_that_registered_it_first() {
        let path = |checks: &[u8]| {
            let checks = checks.iter().map(|check| [*check; 8]).collect();
            RepairablePath { nth: 0, checks, repairs: 0, broken: None }
        };
        let [first, copier, moved] = [9, 3, 8].map(|last_relay: u32| PathEnd { last_relay, id: 70 });
        let mut repairable = RepairablePaths::default();
        repairable.insert(first, path(&[1, 2]));
        // This path has copied a check, and its end sorts before the other.
        repairable.insert(copier, path(&[2, 3]));
        assert_eq!(
            [1, 2, 3, 4].map(|check| repairable.find(&[check; 8])),
            [Some(first), Some(first), Some(copier), None]
        );
        let repaired = repairable.paths.remove(&first).unwrap();
        repairable.insert(moved, repaired);
        assert_eq!(repairable.find(&[2; 8]), Some(moved));
    }
}

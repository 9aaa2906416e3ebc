//! The list of a keeper's copies. It decides what is served, fetched and deleted, from the day, the leases, the revocations and the room.
//!
//! It has no clock and no disk. A lease that ends deletes nothing: its copy only becomes spare room.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{
    copy_table::CopyTable,
    duty::Duty,
    quota::{Quota, Rank},
    ranking::Ranking,
};
use crate::{
    formats::metadata::{
        kept_copy::{CopyState, KeptCopy, REPLACED_FOR_DAYS, Standing},
        lease::{LEASE_DAYS, LEASE_GRID_DAYS, Lease, LeaseId, LeaseKey},
    },
    storage::{
        index::{LeasedRow, Leases},
        kept_files::estimate_space,
    },
};

/// Most copies. Leaders and the protocol hold 100,000 rows of a node, and folders need several.
const MAX_COPIES: usize = 50_000;
/// Days without a new byte after which an unfinished copy makes way for any other.
const STALLED_AFTER_DAYS: u32 = 3;
/// Days after which a keeper reads a copy again, to find damage before a requester does.
const CHECK_AFTER_DAYS: u32 = 30;

/// Something that takes room, and makes way as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Holding {
    /// This version with all its relatives. They share files.
    Relatives(LeaseId),
    Version(LeaseId),
    Strays(LeaseKey),
}

/// The content of a keeper's row for one copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CopyRow {
    pub(super) lease: Lease,
    pub(super) expiry_day: u32,
    pub(super) is_whole: bool,
    /// The number of files that its lists leave out.
    pub(super) withdrawn: usize,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// Most bytes of all copies.
    pub(super) size: u64,
    pub(super) copies: CopyTable,
    /// The space of files without a record, by their key. Release 0.2.2 wrote none. A lease for that key makes them a copy again.
    pub(super) strays: BTreeMap<LeaseKey, u64>,
    /// The keys and roots that the user has refused.
    pub(super) refused: BTreeSet<[u8; 32]>,
    pub(super) duty: Duty,
    pub(super) check_round: u32,
}

impl Ledger {
    /// Lists the versions of one publication and of its previews.
    pub(super) fn list_versions(&self, key: LeaseKey) -> impl Iterator<Item = &Arc<KeptCopy>> {
        self.copies.range(LeaseId { key, serial: 0 }..=LeaseId { key, serial: u64::MAX }).map(|(_, copy)| copy)
    }

    /// Lists the versions that replace each other: those of a publication, or those of its previews.
    pub(super) fn list_relatives(&self, key: LeaseKey, is_previews: bool) -> impl Iterator<Item = &Arc<KeptCopy>> {
        self.list_versions(key).filter(move |it| it.is_previews() == is_previews && it.standing != Standing::Removed)
    }

    /// Lists the copies that wait for this batch, or for an earlier one.
    pub(super) fn list_due(&self, batch: u64) -> impl Iterator<Item = &Arc<KeptCopy>> {
        self.copies.values().filter(move |copy| copy.batch.is_some_and(|due| due <= batch))
    }

    /// Returns whether the folder has any files under this key.
    pub(super) fn has_files(&self, key: LeaseKey) -> bool {
        self.strays.contains_key(&key) || self.list_versions(key).next().is_some()
    }

    pub(super) fn count_used(&self) -> u64 {
        self.strays.values().copied().fold(self.copies.space(), u64::saturating_add)
    }

    /// Returns whether another copy of so many bytes fits beside all others. Then nothing needs to be ranked.
    fn has_free_room(&self, added: u64) -> bool {
        self.copies.len() < MAX_COPIES && self.count_used().saturating_add(added) <= self.size
    }

    /// Returns the last day on which a copy is served, unless it is adopted or renewed.
    pub(super) fn find_end_day(&self, copy: &KeptCopy, today: u32) -> u32 {
        self.duty.find_end_day(copy.lease.last_day, copy.admitted_day(), today)
    }

    /// Returns whether the keeper may serve a copy, and fetch what it lacks.
    pub(super) fn is_live(&self, copy: &KeptCopy, today: u32) -> bool {
        copy.is_shared() && (copy.is_adopted || copy.lease.last_day >= today || self.find_end_day(copy, today) >= today)
    }

    pub(super) fn is_check_due(&self, copy: &KeptCopy, today: u32) -> bool {
        let is_recent = today.abs_diff(copy.checked_day) < CHECK_AFTER_DAYS;
        copy.is_shared() && !(is_recent && copy.check_round == self.check_round)
    }

    /// Describes the row of a copy, if it has one. A damaged copy keeps its row, which asks its publisher to return.
    pub(super) fn describe_row(&self, copy: &KeptCopy, today: u32) -> Option<CopyRow> {
        // Searches lead to the newest version of a folder, so that serves what it has already.
        let has_predecessor = || self.list_relatives(copy.id().key, false).any(|it| it.state != CopyState::Fetching);
        let is_new = copy.state == CopyState::Fetching && !(copy.is_folder() && has_predecessor());
        if is_new || copy.is_hidden || !self.is_live(copy, today) {
            return None;
        }
        let find_end_day = |lease: Lease| match copy.is_adopted {
            true => u32::MAX,
            false => self.duty.find_end_day(lease.last_day, copy.admitted_day(), today),
        };
        // A row that changed with each renewal would show everybody when its publisher was online.
        let earlier =
            copy.earlier_lease.as_deref().filter(|(lease, until)| today < *until && find_end_day(*lease) >= today);
        let lease = earlier.map_or(copy.lease, |(lease, _)| *lease);
        let is_whole = copy.state == CopyState::Whole;
        Some(CopyRow { lease, expiry_day: find_end_day(lease), is_whole, withdrawn: copy.withdrawn.len() })
    }

    /// Returns the copy with a signed lease, if that is news.
    pub(super) fn renew(&self, lease: Lease, is_from_publisher: bool, today: u32) -> Option<KeptCopy> {
        let copy = self.copies.get(&lease.id).filter(|copy| copy.is_shared() && lease.is_current(today))?;
        // Publisher and keeper both had a wrong date when it took that one.
        let is_correction = is_from_publisher && copy.lease.last_day > today.saturating_add(2 * LEASE_DAYS);
        if lease.last_day <= copy.lease.last_day && !is_correction {
            return None;
        }
        let grid_day = (today / LEASE_GRID_DAYS).saturating_add(1).saturating_mul(LEASE_GRID_DAYS);
        let earlier_lease =
            self.describe_row(copy, today).filter(|_| !is_correction).map(|row| Box::new((row.lease, grid_day)));
        Some(KeptCopy { lease, earlier_lease, ..KeptCopy::clone(copy) })
    }

    /// Returns the copies that the catalogue, the user's choices or the room have changed.
    pub(super) fn review(&self, leases: &Leases, today: u32) -> Vec<KeptCopy> {
        let mut changed = BTreeMap::new();
        for row in leases.iter() {
            let copy = self.renew(row.lease, row.holder.is_none(), today).filter(|copy| copy.root() == row.root);
            let is_later = |copy: &KeptCopy| {
                changed.get(&copy.id()).is_none_or(|it: &KeptCopy| it.lease.last_day < copy.lease.last_day)
            };
            let copy = copy.filter(|copy| is_later(copy) && copy.is_signed());
            changed.extend(copy.map(|copy| (copy.id(), copy)));
        }
        for copy in self.copies.values().filter(|copy| copy.standing != Standing::Removed) {
            let standing = self.judge(copy, leases, today);
            let rows = leases.list_signed_revocations(copy.id());
            let has_news = !rows.is_empty() && rows != copy.revocations;
            if standing != copy.standing || has_news {
                let copy = changed.entry(copy.id()).or_insert_with(|| KeptCopy::clone(copy));
                copy.standing = standing;
                if has_news {
                    copy.revocations = rows;
                }
            }
        }
        changed.into_values().collect()
    }

    fn judge(&self, copy: &KeptCopy, leases: &Leases, today: u32) -> Standing {
        let relatives = || self.list_relatives(copy.id().key, copy.is_previews());
        // A publisher may share two versions side by side, and change the newer one.
        let is_next = |it: &KeptCopy| {
            it.sequence > copy.sequence && !it.is_hidden && read_standing(it, leases, today) == Standing::Current
        };
        let is_kept = |it: &KeptCopy| it.state == CopyState::Whole && it.check_round == self.check_round;
        let standing = read_standing(copy, leases, today);
        let is_final = |id| leases.find_revocation(id).is_some_and(|revocation| revocation.is_final);
        let is_over = match standing {
            Standing::Removed => false,
            Standing::Replaced(_) if copy.retains_files() => relatives().any(|it| is_final(it.id())),
            // Its publisher has returned with the same content under another lease.
            Standing::Current => {
                !self.is_live(copy, today)
                    && relatives().any(|it| it.root() == copy.root() && is_next(it) && is_kept(it))
            }
            // Nobody has relied on an unfinished one, and its publisher no longer serves it.
            Standing::Changed => {
                relatives().any(|it| is_next(it) && (is_kept(it) || copy.state == CopyState::Fetching))
            }
            Standing::Replaced(day) => {
                self.duty.find_day_after(day, REPLACED_FOR_DAYS, today) < today
                    || relatives().any(|it| is_next(it) || is_final(it.id()) || leases.is_deleted(it.id()))
            }
        };
        match (standing, copy.standing) {
            _ if self.is_refused(copy.id(), &copy.root()) => Standing::Removed,
            _ if !is_over => standing,
            // The next version may lack some of its files. Only their lists on the disk can tell.
            (Standing::Changed, Standing::Replaced(_)) if copy.retains_files() => copy.standing,
            (Standing::Changed, _) if copy.retains_files() => Standing::Replaced(today),
            _ => Standing::Removed,
        }
    }

    pub(super) fn is_refused(&self, id: LeaseId, root: &[u8; 32]) -> bool {
        self.refused.contains(&id.key) || self.refused.contains(root)
    }

    /// Lists the versions that the keeper lacks and may take, each by the row with its latest lease.
    pub(super) fn list_wanted<'a>(&self, leases: &'a Leases, today: u32) -> BTreeMap<LeaseId, &'a LeasedRow> {
        let mut wanted = BTreeMap::<LeaseId, &LeasedRow>::new();
        for row in leases.iter().filter(|row| row.lease.is_current(today)) {
            let id = row.lease.id;
            let is_known = wanted.get(&id).is_some_and(|other| other.lease.last_day >= row.lease.last_day);
            if !is_known && !self.copies.contains_key(&id) && leases.find_revocation(id).is_none() {
                wanted.insert(id, row);
            }
        }
        let current = wanted.iter().filter(|(id, _)| leases.find_changes(**id).is_none());
        let current: BTreeSet<_> = current.map(|(id, row)| (id.key, row.is_listed)).collect();
        wanted.retain(|id, row| {
            let is_replaced = || {
                current.contains(&(id.key, row.is_listed))
                    || self.list_relatives(id.key, !row.is_listed).any(|it| it.standing == Standing::Current)
            };
            let is_outdated = leases.find_changes(*id).is_some_and(|it| it.is_withdrawn(&row.root) || is_replaced());
            !is_outdated && !self.is_refused(*id, &row.root)
        });
        wanted
    }

    /// Measures the room. All that belongs to `pinned` stays.
    pub(super) fn measure_room(&self, today: u32, pinned: Option<LeaseKey>) -> Quota<Holding> {
        Quota::new(self.size, self.list_holdings(today, pinned, |_| true))
    }

    /// Returns what must go for all copies to fit into `size`.
    pub(super) fn find_surplus(&self, size: u64, today: u32) -> Vec<Holding> {
        if self.count_used() <= size {
            return Vec::new();
        }
        Quota::new(size, self.list_holdings(today, None, |_| true)).find_surplus()
    }

    fn list_holdings(
        &self,
        today: u32,
        pinned: Option<LeaseKey>,
        counts: impl Fn(&KeptCopy) -> bool,
    ) -> Vec<(Holding, u64, Rank)> {
        let (mut held, mut families) = (Vec::new(), BTreeMap::new());
        for copy in self.copies.values().filter(|it| it.standing != Standing::Removed && counts(it)) {
            let (id, is_fetching) = (copy.id(), copy.state == CopyState::Fetching);
            let is_stalled = is_fetching && today.abs_diff(copy.active_day) > STALLED_AFTER_DAYS;
            let rank = match () {
                () if pinned == Some(id.key) || copy.retains_files() => Rank::Pinned,
                () if is_stalled || !copy.is_shared() => Rank::Spare(0),
                () if is_fetching => Rank::Fetching,
                () if copy.is_adopted || copy.is_hidden && self.is_live(copy, today) => Rank::Pinned,
                () if self.is_live(copy, today) => Rank::Served(copy.admitted),
                () => Rank::Spare(self.find_end_day(copy, today)),
            };
            if is_fetching {
                held.push((Holding::Version(id), copy.space, rank));
                continue;
            }
            let (_, space, best) =
                families.entry((id.key, copy.is_previews())).or_insert((Holding::Relatives(id), 0, rank));
            (*space, *best) = (copy.space.saturating_add(*space), rank.max(*best));
        }
        let rank_strays = |key| if pinned == Some(key) { Rank::Pinned } else { Rank::Spare(1) };
        let strays = self.strays.iter().map(|(key, space)| (Holding::Strays(*key), *space, rank_strays(*key)));
        held.into_iter().chain(families.into_values()).chain(strays).collect()
    }

    /// Guesses from its row whether a version has room. `space` is its real space, if an earlier try has found that.
    pub(super) fn may_admit(&self, room: &Quota<Holding>, row: &LeasedRow, space: Option<u64>) -> bool {
        let (key, space) = (row.lease.id.key, space.unwrap_or(estimate_space(row.bytes, 0)));
        let own = self.list_relatives(key, !row.is_listed).map(|it| it.space).chain(self.strays.get(&key).copied());
        let has_place = self.copies.len() < MAX_COPIES || !room.find_spare(1).is_empty();
        has_place && room.can_admit(space.saturating_sub(own.fold(0, u64::saturating_add)), space)
    }

    /// Lists the versions that stay beside a new one until that is whole.
    pub(super) fn list_predecessors(&self, new: &KeptCopy) -> Vec<Arc<KeptCopy>> {
        let is_dropped = |it: &KeptCopy| (it.standing, it.state) == (Standing::Changed, CopyState::Fetching);
        let stays = |it: &&Arc<KeptCopy>| {
            it.retains_files() || it.is_shared() && !(is_dropped(it) && new.standing == Standing::Current)
        };
        self.list_relatives(new.id().key, new.is_previews()).filter(stays).cloned().collect()
    }

    /// Returns what makes way for a new version, or `None` if that has no room. It takes `added` bytes beside its predecessors.
    pub(super) fn plan_admission(&mut self, new: &KeptCopy, added: u64, today: u32) -> Option<Vec<Holding>> {
        let key = new.id().key;
        if self.has_files(key) {
            return self.plan_version(new, added, today);
        }
        if self.has_free_room(added) {
            self.copies.ranking.iter_mut().for_each(|ranking| ranking.record_admitted(key));
            return Some(Vec::new());
        }
        let last = self.copies.ranking.take().filter(|ranking| ranking.is_for(self.size, today));
        let mut ranking = last.unwrap_or_else(|| Ranking::new(self.measure_room(today, None), today));
        let used = self.count_used();
        let evicted = if used.saturating_add(added) <= self.size {
            // The copies are too many. One byte more than is free pushes out the first spare one.
            ranking.admit(key, self.size, 1, u64::MAX)
        } else {
            // A hidden one takes only spare room. A row that went now would show everybody when it was handed over.
            ranking.admit(key, used, added, if new.is_hidden { u64::MAX } else { new.space })
        };
        self.copies.ranking = Some(ranking);
        evicted
    }

    /// Does the same for a version that may have predecessors, which it can push out too.
    fn plan_version(&self, new: &KeptCopy, added: u64, today: u32) -> Option<Vec<Holding>> {
        let (key, predecessors) = (new.id().key, self.list_predecessors(new));
        let plan = |staying: &[Arc<KeptCopy>], added| {
            let goes = |it: &KeptCopy| {
                (it.id().key, it.is_previews()) == (key, new.is_previews()) && staying.iter().all(|s| s.id() != it.id())
            };
            let own = self.list_relatives(key, new.is_previews()).filter(|it| goes(it));
            let own: Vec<_> = own.map(|it| Holding::Version(it.id())).collect();
            if self.has_free_room(added) {
                return Some((true, own));
            }
            let mut held = self.list_holdings(today, Some(key), |it| !goes(it));
            held.retain(|(it, ..)| *it != Holding::Strays(key) || new.is_previews());
            let room = Quota::new(self.size, held);
            let mut evicted = room.admit(added, new.space)?;
            if self.copies.len() >= MAX_COPIES && evicted.is_empty() {
                evicted.push(*room.find_spare(1).first()?);
            }
            evicted.extend(own);
            Some((room.has_spare(added), evicted))
        };
        let beside = plan(&predecessors, added);
        if new.is_hidden {
            // A row that went now would show everybody when it was handed over.
            return beside.filter(|(is_spare, _)| *is_spare).map(|(_, evicted)| evicted);
        }
        let may_replace = new.standing == Standing::Current
            && predecessors.iter().all(|it| it.standing == Standing::Changed && !it.is_adopted);
        if !may_replace || beside.as_ref().is_some_and(|(is_spare, _)| *is_spare) {
            return beside.map(|(_, evicted)| evicted);
        }
        // It pushes out its own predecessors sooner than another's copy that is served.
        let instead = plan(&[], new.space).filter(|(is_spare, _)| *is_spare || beside.is_none());
        instead.or(beside).map(|(_, evicted)| evicted)
    }

    /// Lists the copies that go with something that makes way.
    pub(super) fn list_evicted(&self, holding: Holding) -> Vec<&Arc<KeptCopy>> {
        match holding {
            Holding::Relatives(id) => {
                self.copies.get(&id).into_iter().flat_map(|it| self.list_relatives(id.key, it.is_previews())).collect()
            }
            Holding::Version(id) => self.copies.get(&id).into_iter().collect(),
            Holding::Strays(_) => Vec::new(),
        }
    }
}

/// Reads how much of a copy its publisher has taken back. A revocation can shrink to some files, if their list arrives after it.
pub(super) fn read_standing(copy: &KeptCopy, leases: &Leases, today: u32) -> Standing {
    match (leases.find_revocation(copy.id()), leases.find_changes(copy.id()), copy.standing) {
        (Some(revocation), ..) if revocation.is_final => Standing::Removed,
        (_, Some(changes), standing) if changes.is_withdrawn(&copy.root()) => match standing {
            Standing::Replaced(_) if copy.retains_files() => standing,
            _ if copy.retains_files() => Standing::Replaced(today),
            _ => Standing::Removed,
        },
        (Some(_), _, Standing::Current | Standing::Changed) => Standing::Replaced(today),
        (None, Some(_), Standing::Current | Standing::Replaced(_)) => Standing::Changed,
        (.., standing) => standing,
    }
}

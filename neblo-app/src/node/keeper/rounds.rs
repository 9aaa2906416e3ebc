//! Compares the copies with the catalogue after each change, and starts the work that follows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use neblo_behaviour::{protocol::backoff::Backoff, swarm::CatalogueState};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    Keeper,
    copies::Refused,
    fetch::{CopyError, CopyJob},
};
use crate::{
    api::KeeperTrouble,
    index::LeasedRow,
    kept_files::{KeptFolder, estimate_space},
    metadata::lease::{LeaseId, LeaseKey},
    problem::NodeProblem,
    store::{CopyState, KeptCopy},
};

/// Interval of rounds without a change. Pauses between them take four times as long as the last one, and at least `LEAST_PAUSE`.
const ROUND_EVERY: Duration = Duration::from_secs(3);
const LEAST_PAUSE: Duration = Duration::from_millis(100);
/// Time in which the members that are here tell a returning keeper what was revoked.
const REVOCATIONS_ARRIVE_WITHIN: Duration = Duration::from_secs(6);
/// Copies that a keeper works on at once. Some of their publishers may be away or slow.
const MAX_JOBS: usize = 4;
/// Most copies that a round queues. The next round queues further ones.
const MAX_QUEUED: usize = 128;
/// Most copies. Leaders and the protocol hold 100,000 rows of a node, and folders need several.
const MAX_COPIES: usize = 50_000;
/// Pauses after a failed try. A new row or member ends them, because the publisher may be back.
const RETRY: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(600) };
/// Days after which a keeper reads a whole copy again, to find damage before a requester does.
const CHECK_AFTER_DAYS: u32 = 30;

/// A publication whose last try has failed.
#[derive(Debug)]
struct Failure {
    count: u32,
    retry_at: Instant,
    error: CopyError,
    /// The number of its rows at that time.
    rows: usize,
}

/// The state of the rounds.
#[derive(Default)]
struct Rounds {
    /// The next work comes last. A row stands for a publication that the keeper has not taken on yet.
    queue: Vec<(LeaseId, Option<LeasedRow>)>,
    /// One version of a publication at a time, because they share their files. Dropping the guard cancels the work.
    running: BTreeMap<LeaseKey, (LeaseId, Option<DropGuard>)>,
    failures: BTreeMap<LeaseId, Failure>,
    members: BTreeSet<Vec<u8>>,
    /// Since when other members are here.
    connected_at: Option<Instant>,
    /// The folder whose files match the database.
    checked: Option<KeptFolder>,
}

impl Keeper {
    /// Keeps copies until the node stops.
    pub(in crate::node) async fn keep_copies(self) {
        let (mut changes, mut rounds) = (self.node.catalogue.watch(), Rounds::default());
        let mut jobs = JoinSet::new();
        let (mut next_round, mut earliest) = (Instant::now(), Instant::now());
        loop {
            while jobs.len() < MAX_JOBS
                && let Some(folder) = rounds.checked.clone()
                && let Some((id, row)) = rounds.queue.pop()
            {
                if let std::collections::btree_map::Entry::Vacant(free) = rounds.running.entry(id.key) {
                    let cancel = CancellationToken::new();
                    let job = CopyJob::new(self.clone(), id, folder, cancel.clone());
                    free.insert((id, Some(cancel.drop_guard())));
                    jobs.spawn(futures::FutureExt::boxed(async move { (id, job.run(row).await) }));
                }
            }
            tokio::select! {
                Some(Ok((id, result))) = jobs.join_next() => self.record_result(&mut rounds, id, result),
                _ = changes.changed() => {}
                () = self.shared.wake.notified() => {}
                () = sleep_until(next_round) => {
                    let began = Instant::now();
                    if let Err(problem) = self.run_round(&mut rounds).await {
                        tracing::debug!(target: "neblo", %problem, "a keeper's round has failed");
                    }
                    earliest = Instant::now() + began.elapsed().saturating_mul(4).clamp(LEAST_PAUSE, ROUND_EVERY);
                    let is_idle = !self.is_on() && !self.state().offered.has_stale();
                    next_round = (began + ROUND_EVERY * if is_idle { 1_000 } else { 1 }).max(earliest);
                    continue;
                }
            }
            next_round = next_round.min(earliest);
        }
    }

    async fn run_round(&self, rounds: &mut Rounds) -> Result<(), NodeProblem> {
        rounds.queue.clear();
        let folder = self.folder();
        let is_there = match &folder {
            Some(folder) => self.check_folder(rounds, folder).await,
            None => false,
        };
        if !is_there {
            rounds.checked = None;
            rounds.running.values_mut().for_each(|(_, guard)| *guard = None);
            self.state().offered.clear();
        }
        // A node that is alone knows neither the date nor the revocations.
        if self.node.catalogue.state() == CatalogueState::Loading {
            return Ok(());
        }
        if folder.is_some() {
            self.note_members(rounds).await;
            let refused = self.remove_ended().await?;
            if let Some(folder) = folder.filter(|_| is_there) {
                self.plan_work(rounds, &refused).await;
                self.announce_copies(&folder).await?;
            }
        }
        self.withdraw_stale_rows();
        Ok(())
    }

    /// Returns whether the folder is there. When it appears, the keeper compares it with the database.
    async fn check_folder(&self, rounds: &mut Rounds, folder: &KeptFolder) -> bool {
        let _changing = self.shared.changing.lock().await;
        let is_new = rounds.checked.as_ref() != Some(folder);
        let (is_elsewhere, copies) = {
            let state = self.state();
            let copies: Vec<KeptCopy> = state.copies.values().take_while(|_| is_new).copied().collect();
            (state.settings.as_ref().is_none_or(|settings| settings.is_elsewhere()), copies)
        };
        let looked_at = folder.clone();
        let looking = self.node.run_at(&folder.0, move || {
            if !looked_at.0.is_dir() {
                // The next round finds it empty.
                let _has_failed = (!is_elsewhere).then(|| std::fs::create_dir(&looked_at.0));
                return Ok(None);
            }
            if is_new && looked_at.retain(&copies.iter().map(|copy| copy.id.key).collect()).is_err() {
                tracing::warn!(target: "neblo", "cannot delete the files of a copy");
            }
            Ok(Some(copies.into_iter().filter(|it| !looked_at.find(&it.id.key).exists(&it.root)).collect::<Vec<_>>()))
        });
        let Ok(Some(gone)) = looking.await else {
            if self.state().trouble.replace(KeeperTrouble::DiskMissing) != Some(KeeperTrouble::DiskMissing) {
                tracing::warn!(target: "neblo", "the folder with the copies for others is not there");
            }
            return false;
        };
        self.state().trouble.take_if(|trouble| *trouble == KeeperTrouble::DiskMissing);
        if is_new {
            rounds.running.values_mut().for_each(|(_, guard)| *guard = None);
        }
        for copy in gone {
            self.mark_damaged(copy.id).await;
        }
        rounds.checked = Some(folder.clone());
        true
    }

    async fn note_members(&self, rounds: &mut Rounds) {
        let members: BTreeSet<_> = self.node.handle().details().await.unwrap_or_default().members.into_iter().collect();
        if !members.is_subset(&rounds.members) {
            // A publisher announces its rows some seconds after it has joined.
            let soon = Instant::now() + RETRY.first;
            let unavailable = rounds.failures.values_mut().filter(|failure| failure.error == CopyError::Unavailable);
            unavailable.for_each(|failure| (failure.count, failure.retry_at) = (0, failure.retry_at.min(soon)));
        }
        let mut state = self.state();
        if state.has_slept() {
            (state.may_serve, rounds.connected_at) = (false, None);
        }
        state.awake_at = Some(SystemTime::now());
        rounds.connected_at = (members.len() > 1).then(|| rounds.connected_at.unwrap_or_else(Instant::now));
        rounds.members = members;
        match rounds.connected_at {
            Some(since) => state.may_serve |= state.copies.is_empty() || since.elapsed() >= REVOCATIONS_ARRIVE_WITHIN,
            // Its network may have been down.
            None => state.may_serve = false,
        }
    }

    /// Queues the copies that need work, previews and small ones first, and takes over newer leases.
    async fn plan_work(&self, rounds: &mut Rounds, refused: &Refused) {
        let (today, mut renewals, mut work) = (self.node.today(), Vec::new(), BTreeSet::new());
        {
            let (leases, mut state) = (self.node.catalogue.leases.read(), self.state());
            let (room, mut left_out) = (state.measure_room(today), BTreeSet::new());
            let mut wanted = BTreeMap::<LeaseId, &LeasedRow>::new();
            for row in leases.iter().filter(|row| row.lease.is_current(today)) {
                let (id, last_day) = (row.lease.id, row.lease.last_day);
                match state.copies.get(&id) {
                    _ if leases.find_revocation(id).is_some() || refused.contains(id, &row.root) => {}
                    Some(copy) => renewals.extend((last_day > copy.last_day).then_some(row.lease)),
                    None if wanted.get(&id).is_some_and(|other| other.lease.last_day >= last_day) => {}
                    None => drop(wanted.insert(id, row)),
                }
            }
            let is_needed = |id: &LeaseId| {
                wanted.contains_key(id) || state.copies.get(id).is_some_and(|copy| copy.state != CopyState::Replaced)
            };
            rounds.failures.retain(|id, _| is_needed(id));
            rounds.running.values_mut().filter(|(id, _)| !is_needed(id)).for_each(|(_, guard)| *guard = None);
            let is_due = |id: &LeaseId| {
                let is_over =
                    |failure: &Failure| failure.retry_at <= Instant::now() || leases.rows(*id).count() > failure.rows;
                rounds.failures.get(id).is_none_or(is_over)
            };
            // Those whose publishers are away must not hold up the others.
            let mut queue = |order: (bool, u64), id: LeaseId| {
                work.insert((rounds.failures.get(&id).map_or(0, |failure| failure.count), order, id));
                if work.len() > MAX_QUEUED {
                    work.pop_last();
                }
            };
            for (id, row) in &wanted {
                let space = match rounds.failures.get(id).map(|failure| &failure.error) {
                    Some(CopyError::NoRoom(space)) => *space,
                    _ => estimate_space(row.bytes, 0),
                };
                if !room.can_admit(space) || state.copies.len() >= MAX_COPIES {
                    left_out.insert(*id);
                } else if is_due(id) {
                    queue((row.is_listed, space), *id);
                }
            }
            for copy in state.copies.values().filter(|copy| copy.state != CopyState::Replaced && is_due(&copy.id)) {
                if copy.state != CopyState::Whole {
                    queue((true, copy.space), copy.id);
                } else if today >= copy.checked_day.saturating_add(CHECK_AFTER_DAYS) {
                    queue((true, u64::MAX), copy.id);
                }
            }
            rounds.queue =
                work.into_iter().rev().map(|(.., id)| (id, wanted.get(&id).map(|row| (*row).clone()))).collect();
            let find_trouble = |failure: &Failure| match &failure.error {
                CopyError::DiskFull => Some(KeeperTrouble::DiskFull),
                CopyError::Local(reason) => Some(KeeperTrouble::Failed { reason: reason.clone() }),
                _ => None,
            };
            state.trouble = rounds.failures.values().find_map(find_trouble);
            (state.waiting, state.left_out) = (wanted.len().saturating_sub(left_out.len()), left_out);
        }
        for lease in renewals {
            self.renew(lease.id, lease).await;
        }
    }

    fn record_result(&self, rounds: &mut Rounds, id: LeaseId, result: Result<(), CopyError>) {
        rounds.running.remove(&id.key);
        rounds.queue.retain(|(queued, _)| *queued != id);
        let count = rounds.failures.remove(&id).map_or(0, |failure| failure.count);
        let Err(error) = result else { return };
        tracing::debug!(target: "neblo", ?error, "a copy is not whole yet");
        let pause = if error == CopyError::Invalid { RETRY.longest * 100 } else { RETRY.after(count) };
        let rows = self.node.catalogue.leases.read().rows(id).count();
        rounds
            .failures
            .insert(id, Failure { count: count.saturating_add(1), retry_at: Instant::now() + pause, error, rows });
    }

    /// Records that a whole copy lacks a file. The keeper fetches it again, and its publisher returns meanwhile.
    pub(super) async fn mark_damaged(&self, id: LeaseId) {
        let is_whole = self.state().copies.get(&id).is_some_and(|copy| copy.state == CopyState::Whole);
        if is_whole {
            tracing::warn!(target: "neblo", "a copy for others is damaged, and is fetched again");
            self.update(id, None, |copy| copy.state = CopyState::Damaged).await;
        }
    }
}

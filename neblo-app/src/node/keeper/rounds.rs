//! Compares the copies with the catalogue after each change, and starts the work that follows.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use neblo_behaviour::internal::CatalogueState;
use neblo_protocol::backoff::Backoff;
use tokio::task::JoinSet;
use tokio_util::sync::DropGuard;

use super::{
    Keeper, REVOCATIONS_ARRIVE_WITHIN, SMALL_SPACE,
    copies::{Copies, CopyError},
    deposits::BatchRounds,
    fetch::Task,
    ledger::Ledger,
};
use crate::{
    formats::metadata::{
        keeper::Declined,
        lease::{LeaseId, LeaseKey},
    },
    model::KeeperTrouble,
    problem::NodeProblem,
    storage::{
        index::{LeasedRow, Leases},
        kept_files::{KeptFolder, estimate_space},
    },
};

/// Interval of rounds without a change. Each asks the disk whether the folder is there.
///
/// Pauses between them take four times as long as the last one, and at least `LEAST_PAUSE`.
const ROUND_EVERY: Duration = Duration::from_secs(3);
/// Interval of rounds while there is nothing to keep or to withdraw. A change wakes the keeper sooner.
const IDLE_ROUND_EVERY: Duration = Duration::from_secs(3_000);
const LEAST_PAUSE: Duration = Duration::from_millis(100);
/// Copies that a keeper works on at once. Some of their publishers may be away or slow.
const MAX_JOBS: usize = 8;
/// Most of them that are not small.
const MAX_LARGE_JOBS: usize = 4;
/// Pauses after a failed try. A new row or member ends them, because the publisher may be back.
const RETRY: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(600) };

/// A publication whose last try has failed.
#[derive(Debug)]
struct Failure {
    count: u32,
    retry_at: Instant,
    error: CopyError,
    /// The number of its rows at that time.
    rows: usize,
}

/// Work that a round has planned for one copy. The least comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Work {
    /// Those whose publishers are away must not hold up the others.
    failures: u32,
    /// Previews come before what searches show.
    is_listed: bool,
    space: u64,
    id: LeaseId,
    step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Take,
    Complete,
    Check,
}

impl Work {
    fn is_large_fetch(&self) -> bool {
        self.step != Step::Check && self.space > SMALL_SPACE
    }
}

struct RunningJob {
    work: Work,
    /// Dropping it cancels the work.
    guard: Option<DropGuard>,
}

/// The state of the rounds.
#[derive(Default)]
struct Rounds {
    /// All work that is due, so that a round's time is shared by all of it. The next work comes last.
    queue: Vec<Work>,
    /// The same for checks. One runs at a time, so that they leave the disk to others.
    checks: Vec<Work>,
    /// One version of a publication at a time, because they share their files.
    running: BTreeMap<LeaseKey, RunningJob>,
    failures: BTreeMap<LeaseId, Failure>,
    /// The folder and its generation in the last round.
    place: (Option<KeptFolder>, u64),
    /// When the keeper may try again to clear an earlier folder.
    clear_at: Option<Instant>,
    members: BTreeSet<libp2p::PeerId>,
    /// Since when other members are here.
    connected_at: Option<Instant>,
    batches: BatchRounds,
}

impl Rounds {
    fn pop(&mut self) -> Option<Work> {
        let checks = self.running.values().filter(|job| job.work.step == Step::Check).count();
        if checks == 0 && !self.checks.is_empty() {
            return self.checks.pop();
        }
        let has_room = self.running.len().saturating_sub(checks) < MAX_JOBS;
        let large = self.running.values().filter(|job| job.work.is_large_fetch()).count();
        self.queue.pop_if(|next| has_room && (large < MAX_LARGE_JOBS || !next.is_large_fetch()))
    }

    /// Plans a step, unless the copy pauses after a failure, or a job works on its publication.
    fn plan(
        &self,
        id: LeaseId,
        step: Step,
        (is_listed, space): (bool, u64),
        leases: &Leases,
        now: Instant,
    ) -> Option<Work> {
        if !self.is_due(id, leases, now) || self.running.contains_key(&id.key) {
            return None;
        }
        let failures = self.failures.get(&id).map_or(0, |failure| failure.count);
        Some(Work { failures, is_listed, space, id, step })
    }

    /// Returns when the next pause ends that still ran at the time `after`.
    fn find_deadline(&self, after: Instant) -> Option<Instant> {
        let serves_at = self.connected_at.map(|since| since + REVOCATIONS_ARRIVE_WITHIN);
        let retries = self.failures.values().map(|failure| failure.retry_at);
        retries.chain(serves_at).filter(|time| *time > after).min()
    }

    fn is_due(&self, id: LeaseId, leases: &Leases, now: Instant) -> bool {
        let is_over = |failure: &Failure| failure.retry_at <= now || leases.rows(id).count() > failure.rows;
        self.failures.get(&id).is_none_or(is_over)
    }
}

impl Keeper {
    /// Keeps copies until the node stops.
    pub(in crate::node) async fn keep_copies(self) {
        let clock = self.node.clock();
        let (mut changes, mut rounds) = (self.node.catalogue.watch(), Rounds::default());
        let mut watcher = self.node.watcher.clone();
        let mut jobs = JoinSet::new();
        let (mut next_round, mut earliest) = (clock.now(), clock.now());
        loop {
            while let Some(work @ Work { id, .. }) = rounds.pop() {
                if let std::collections::btree_map::Entry::Vacant(free) = rounds.running.entry(id.key)
                    && let Some(task) = self.find_task(work)
                {
                    let (keeper, cancel) = (self.clone(), self.state().jobs.child_token());
                    free.insert(RunningJob { work, guard: Some(cancel.clone().drop_guard()) });
                    jobs.spawn(futures::FutureExt::boxed(
                        async move { (id, keeper.run_job(id, task, None, cancel).await) },
                    ));
                }
            }
            tokio::select! {
                Some(Ok((id, result))) = jobs.join_next() => self.record_result(&mut rounds, id, result),
                _ = changes.changed() => {}
                Ok(()) = watcher.changed(), if self.is_on() => {}
                () = self.shared.wake.notified() => {}
                () = clock.sleep_until(next_round) => {
                    let began = clock.now();
                    if let Err(problem) = self.run_round(&mut rounds).await {
                        tracing::debug!(target: "neblo", %problem, "a keeper's round has failed");
                    }
                    earliest = clock.now() + clock.elapsed(began).saturating_mul(4).clamp(LEAST_PAUSE, ROUND_EVERY);
                    let has_work = self.is_on() || !self.copies().list_leftovers().is_empty();
                    let is_idle = !has_work && !self.state().offered.has_stale();
                    let interval = if is_idle { IDLE_ROUND_EVERY } else { ROUND_EVERY };
                    next_round = rounds.find_deadline(began).into_iter().fold(began + interval, Ord::min).max(earliest);
                    continue;
                }
            }
            next_round = next_round.min(earliest);
        }
    }

    /// Describes the task of a job. `None` if the row that it would take has gone since the round.
    fn find_task(&self, work: Work) -> Option<Task> {
        match work.step {
            Step::Take => {
                let (today, leases) = (self.node.today(), self.node.catalogue.leases.read());
                let current = leases.rows(work.id).filter(|row| row.lease.is_current(today));
                Some(Task::Take(Box::new(current.max_by_key(|row| row.lease.last_day)?.clone())))
            }
            Step::Complete => Some(Task::Complete),
            Step::Check => Some(Task::Check),
        }
    }

    async fn run_round(&self, rounds: &mut Rounds) -> Result<(), NodeProblem> {
        (rounds.queue, rounds.checks) = Default::default();
        if let Some(folder) = self.folder()
            && self.change_at(Some(folder.0), Copies::look_at_folder).await.is_err()
        {
            self.copies().detach(KeeperTrouble::DiskMissing);
        }
        self.clear_leftovers(rounds).await;
        let place = (self.copies().attached(), self.copies().generation());
        let before = std::mem::replace(&mut rounds.place, place.clone());
        if before != place {
            rounds.failures.clear();
        }
        if before.0 != place.0 {
            rounds.running.values_mut().for_each(|job| job.guard = None);
        }
        if place.0.is_none() {
            self.state().offered.clear();
        }
        let is_loaded = self.node.catalogue.state() != CatalogueState::Loading;
        self.follow_batches(&mut rounds.batches).await?;
        if self.is_on() {
            if is_loaded {
                self.note_members(rounds);
            }
            let (today, has_company) = (self.node.today(), rounds.connected_at.is_some());
            let settle = move |copies: &Copies| {
                copies.record_duty(today, has_company);
                copies.settle(today);
            };
            self.change(settle).await?;
        }
        if let Some(folder) = self.copies().attached() {
            self.plan_work(rounds);
            if is_loaded {
                self.announce_copies(&folder).await?;
                self.shared.new_copies.send_replace(());
            }
        }
        if is_loaded {
            self.withdraw_stale_rows();
        }
        Ok(())
    }

    /// Moves in or deletes the copies in earlier folders whose disks are back.
    async fn clear_leftovers(&self, rounds: &mut Rounds) {
        let clock = self.node.clock();
        let (leftovers, may_move) = (self.copies().list_leftovers(), self.copies().attached().is_some());
        let is_due = rounds.clear_at.is_none_or(|at| at <= clock.now());
        for leftover in leftovers.into_iter().filter(|it| is_due && (may_move || !it.is_wanted)) {
            let (path, asked) = (leftover.path.clone(), leftover.clone());
            if self.node.run_at(&path, move || Ok(asked.is_back())).await == Ok(true)
                && self.change_folder(Some(path), move |copies| copies.clear_leftover(&leftover.path)).await
                    != Ok(Ok(()))
            {
                tracing::warn!(target: "neblo", "cannot move or delete the copies in an earlier folder");
                rounds.clear_at = Some(clock.now() + RETRY.longest);
            }
        }
    }

    fn note_members(&self, rounds: &mut Rounds) {
        let clock = self.node.clock();
        let snapshot = self.node.watcher.get();
        let members = BTreeSet::from_iter(snapshot.members);
        if !members.is_subset(&rounds.members) {
            // A publisher announces its rows some seconds after it has joined.
            let soon = clock.now() + RETRY.first;
            let unavailable = rounds.failures.values_mut().filter(|failure| failure.error == CopyError::Unavailable);
            unavailable.for_each(|failure| (failure.count, failure.retry_at) = (0, failure.retry_at.min(soon)));
        }
        let is_empty = self.copies().ledger().copies.is_empty();
        let mut state = self.state();
        if std::mem::replace(&mut state.time_asleep, snapshot.time_asleep) != snapshot.time_asleep {
            (state.may_serve, rounds.connected_at) = (false, None);
        }
        rounds.connected_at = (members.len() > 1).then(|| rounds.connected_at.unwrap_or_else(|| clock.now()));
        rounds.members = members;
        match rounds.connected_at {
            Some(since) => state.may_serve |= is_empty || clock.elapsed(since) >= REVOCATIONS_ARRIVE_WITHIN,
            // Its network may have been down.
            None => state.may_serve = false,
        }
    }

    /// Queues the copies that need work, previews and small ones first.
    fn plan_work(&self, rounds: &mut Rounds) {
        let (today, me) = (self.node.today(), self.node.net.peer_id());
        let (leases, ledger) = (self.node.catalogue.leases.read(), self.copies().ledger());
        let wanted = ledger.list_wanted(&leases, today);
        let is_needed =
            |id: &LeaseId| wanted.contains_key(id) || ledger.copies.get(id).is_some_and(|it| it.is_shared());
        rounds.failures.retain(|id, _| is_needed(id));
        rounds.running.values_mut().filter(|job| !is_needed(&job.work.id)).for_each(|job| job.guard = None);
        let (mut work, mut checks, mut left_out) = (Vec::new(), Vec::new(), BTreeSet::new());
        let now = self.node.clock().now();
        let room = (!wanted.is_empty()).then(|| ledger.measure_room(today, None));
        for (id, row) in &wanted {
            let space = match rounds.failures.get(id).map(|failure| &failure.error) {
                Some(CopyError::NoRoom(space)) => Some(*space),
                _ => None,
            };
            let may_admit = room.as_ref().is_some_and(|room| ledger.may_admit(room, row, space));
            left_out.extend((!may_admit || space.is_some()).then_some(*id));
            if may_admit {
                work.extend(rounds.plan(*id, Step::Take, (row.is_listed, estimate_space(row.bytes, 0)), &leases, now));
            }
        }
        for (id, copy) in ledger.copies.iter() {
            let has_source = || leases.rows(*id).any(|row| row.holder.is_none_or(|holder| holder.keeper != me));
            let is_in_vain =
                || rounds.failures.get(id).is_some_and(|it| it.error == CopyError::Unavailable) && !has_source();
            if ledger.is_check_due(copy, today) {
                checks.extend(rounds.plan(*id, Step::Check, (true, copy.space), &leases, now));
            } else if !copy.is_whole() && !copy.is_hidden && ledger.is_live(copy, today) && !is_in_vain() {
                work.extend(rounds.plan(*id, Step::Complete, (true, copy.space), &leases, now));
            }
        }
        work.sort_unstable_by_key(|it| Reverse(*it));
        checks.sort_unstable_by_key(|it| Reverse(*it));
        (rounds.queue, rounds.checks) = (work, checks);
        let diagnose = |failure: &Failure| match &failure.error {
            CopyError::DiskFull => Some(KeeperTrouble::DiskFull),
            CopyError::Local(reason) => {
                Some(KeeperTrouble::Failed { reason: format!("it cannot save a copy: {reason}") })
            }
            _ => None,
        };
        let mut state = self.state();
        state.trouble = rounds.failures.values().find_map(diagnose);
        state.declined = list_declined(rounds, &leases, &ledger, &left_out);
        (state.waiting, state.left_out) = (wanted.len().saturating_sub(left_out.len()), left_out.len());
    }

    fn record_result(&self, rounds: &mut Rounds, id: LeaseId, result: Result<(), CopyError>) {
        rounds.running.remove(&id.key);
        let count = rounds.failures.remove(&id).map_or(0, |failure| failure.count);
        let Err(error) = result else { return };
        tracing::debug!(target: "neblo", ?error, "a copy is not whole yet");
        let pause = if error == CopyError::Invalid { RETRY.longest * 100 } else { RETRY.after(count) };
        let rows = self.node.catalogue.leases.read().rows(id).count();
        rounds.failures.insert(
            id,
            Failure { count: count.saturating_add(1), retry_at: self.node.clock().now() + pause, error, rows },
        );
    }
}

/// Lists the versions that the keeper cannot take.
fn list_declined(rounds: &Rounds, leases: &Leases, ledger: &Ledger, left_out: &BTreeSet<LeaseId>) -> Declined {
    let is_declined = |row: &&LeasedRow| {
        let id = row.lease.id;
        let has_failed = rounds.failures.get(&id).is_some_and(|failure| failure.error != CopyError::Unavailable);
        let is_kept = ledger.copies.get(&id).is_some_and(|copy| copy.is_whole());
        row.holder.is_none() && !is_kept && (has_failed || left_out.contains(&id) || ledger.is_refused(id, &row.root))
    };
    Declined::new(leases.iter().filter(is_declined).map(|row| row.lease.id))
}

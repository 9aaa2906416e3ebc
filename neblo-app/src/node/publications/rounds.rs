//! Tells the ledger of time, keepers and sessions, and runs the jobs that it starts.

use std::time::Duration;

use futures::{FutureExt, StreamExt, future::join_all, stream};
use neblo_behaviour::internal::{Announcement, CatalogueState};
use tokio::sync::Semaphore;

use super::{
    checks::MAX_CHECKS,
    executor::{Jobs, MAX_TURNS, Scope},
    ledger::{Event, Job, Round},
};
use crate::{
    node::publications::Publications,
    problem::NodeProblem,
    storage::store::{PublicationRow, Store},
    tasks,
};

/// Pauses between rounds take ten times as long as the last one, within these bounds. A round then waits for a change or a deadline.
const LEAST_PAUSE: Duration = Duration::from_millis(200);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// A round takes further threads once so many rows had something to do.
const BUSY_ROWS_FOR_THREADS: usize = 16;
/// Most visits at once.
const MAX_VISITS: usize = 4;
/// A look at the sources is repeated if the node joins more than this time after it.
const LOOK_VALID_FOR: Duration = Duration::from_secs(20);

impl Publications {
    pub(super) fn list_rows(&self) -> Vec<PublicationRow> {
        self.executor.select(|slot| Some(slot.record.version.publication.row))
    }

    /// Gives each saved publication a record, unless it has one. Those wait like all after a start.
    pub(super) async fn read_records(&self) -> Result<(), NodeProblem> {
        let mut unread = self.node.store().run(Store::list_publication_rows).await?;
        unread.retain(|row| self.executor.inspect(*row, |_| ()).is_none());
        if unread.is_empty() {
            return Ok(());
        }
        let executor = self.executor.clone();
        let reading = self.executor.run(Scope::All, move |turn| {
            // One that was being published has its record by now.
            for row in unread.into_iter().filter(|row| executor.inspect(*row, |_| ()).is_none()) {
                turn.read(row)?;
                turn.node().delays_returns().then(|| turn.apply(row, Event::Left)).transpose()?;
            }
            Ok(())
        });
        reading.await
    }

    pub(super) async fn keep_offering(self, mut jobs: Jobs, overdue_checks: impl Future<Output = ()>) {
        let jobs = stream::poll_fn(move |cx| jobs.poll_recv(cx));
        let permits = [MAX_CHECKS, MAX_VISITS, 1].map(Semaphore::new);
        let working = jobs.for_each_concurrent(None, |(row, job)| self.run_job(row, job, &permits)).boxed();
        let watching = [
            self.keep_running_rounds().boxed(),
            self.keep_reporting_sessions().boxed(),
            self.keep_checking().boxed(),
            self.inspect_uncleaned().boxed(),
        ];
        tokio::join!(join_all(watching), working, overdue_checks, self.keep_withdrawing(), self.keep_previews());
    }

    /// Thousands of jobs may wait for their permits, so each takes its memory only then.
    async fn run_job(&self, row: PublicationRow, job: Job, [checks, visits, deposits]: &[Semaphore; 3]) {
        let _permit = match job {
            Job::Check => checks.acquire().await,
            Job::Visit(..) | Job::EndPreviews(_) => visits.acquire().await,
            Job::Deposit => deposits.acquire().await,
        };
        match job {
            Job::Check => {
                Box::pin(self.check(row)).await;
                self.sources.needs_previews.notify_one();
            }
            Job::Visit(id, keeper, hit) => {
                let result = Box::pin(self.visit(row, id, keeper, *hit)).await;
                self.executor.report(row, Event::Visited(id, keeper, result)).await;
            }
            Job::Deposit => Box::pin(self.deposit_if_awaited(row)).await,
            Job::EndPreviews(folder) => {
                if let Err(error) = self.remove_previews(folder).await {
                    tracing::debug!(target: "neblo", %error, "cannot remove previews");
                }
            }
        }
    }

    async fn keep_running_rounds(&self) {
        let (clock, mut changes, mut keepers) =
            (self.node.clock(), self.node.catalogue.watch(), self.node.keepers.subscribe());
        let (mut attendance, mut first_round) = (self.node.attendance.subscribe(), None);
        let mut has_too_few = self.node.has_too_few.subscribe();
        let mut consents = self.node.consents.subscribe();
        let mut watcher = self.node.watcher.clone();
        loop {
            let (began, session) = (clock.now(), attendance.borrow_and_update().find_start());
            first_round.take_if(|(before, _)| *before != session);
            let (is_first, is_loaded) = (first_round.is_none(), self.node.catalogue.state() != CatalogueState::Loading);
            let loaded_at = is_loaded.then(|| first_round.get_or_insert((session, began)).1);
            let has_holder = self.has_any_for_later() && !self.node.list_holding_keepers().await.is_empty();
            let rows = self.list_rows();
            let has_rows = !rows.is_empty();
            if has_rows {
                self.run_round(rows, Round { loaded_at, is_first, has_holder }).await;
            }
            clock.sleep(clock.elapsed(began).saturating_mul(10).clamp(LEAST_PAUSE, LONGEST_PAUSE)).await;
            let due = self.executor.select(|slot| slot.record.due_at).into_iter().min();
            tokio::select! {
                _ = changes.changed() => {}
                _ = keepers.changed() => {}
                _ = attendance.changed() => {}
                _ = has_too_few.changed() => {}
                _ = consents.changed() => {}
                // A leader may hold a row with a new key now, or the date may have jumped.
                Ok(()) = watcher.changed(), if has_rows => {}
                () = self.executor.needs_round.notified() => {}
                () = clock.sleep_until(due.unwrap_or(began)), if due.is_some() => {}
            }
        }
    }

    /// Most rounds find nothing to do, which one thread sees fastest. If much is to be saved, several threads share the syncs.
    async fn run_round(&self, rows: Vec<PublicationRow>, round: Round) {
        let executor = self.executor.clone();
        let run = move |row| executor.take_turn(Scope::Row(row), |turn| turn.run_round(row, round));
        let run_alone = run.clone();
        let beginning = tasks::spawn_blocking(move || {
            let (mut rest, mut busy) = (rows.into_iter(), 0);
            while busy < BUSY_ROWS_FOR_THREADS
                && let Some(row) = rest.next()
            {
                busy += usize::from(run_alone(row));
            }
            Vec::from_iter(rest)
        });
        let rest = beginning.await.unwrap_or_default();
        let mut threads = Vec::new();
        for some in rest.chunks(rest.len().div_ceil(MAX_TURNS).max(1)) {
            let (run, some) = (run.clone(), some.to_vec());
            threads.push(tasks::spawn_blocking(move || some.into_iter().for_each(|row| _ = run(row))));
        }
        join_all(threads).await;
    }

    async fn keep_reporting_sessions(&self) {
        let mut attendance = self.node.attendance.subscribe();
        while self.node.delays_returns() {
            let looked_at = self.node.clock().now();
            self.look_at_sources().await;
            let joined = attendance.wait_for(|now| now.session().is_some()).await.map(|now| now.find_start());
            let Ok(joined_at) = joined else { return };
            let joining = async {
                if joined_at > Some(looked_at + LOOK_VALID_FOR) {
                    self.look_at_sources().await;
                }
                self.report_listed_rows().await;
                std::future::pending().await
            };
            tokio::select! {
                () = joining => {}
                _ = attendance.wait_for(|now| now.find_start() != joined_at) => {}
            }
            stream::iter(self.list_rows()).for_each(|row| self.executor.report(row, Event::Left)).await;
        }
    }

    async fn report_listed_rows(&self) {
        if self.list_rows().is_empty() {
            return;
        }
        self.node.wait_after_start().await;
        let keys = self.node.list_row_keys().await;
        for row in self.list_rows() {
            let secret =
                self.executor.inspect(row, |slot| slot.record.version.publication.secret_key).unwrap_or_default();
            let is_listed = keys.contains(&Announcement { secret, payload: Vec::new(), expiry_day: 0 }.key());
            self.executor.report(row, Event::Joined { is_listed }).await;
        }
    }
}

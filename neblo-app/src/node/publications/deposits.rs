//! Hands publications for later to a keeper, which lists them with a batch (design D41). Their publisher never has a row.
//!
//! The publisher opens a stream to the keeper, and serves the keeper's requests over it. Then it opens another, and asks again. It
//! renews the lease in the same way. Other keepers copy both from the first, once that has listed them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use libp2p::PeerId;
use neblo_behaviour::{
    Failure,
    swarm::{AnonymousStream, Hit},
};
use parking_lot::Mutex;
use rand::seq::SliceRandom;
use tokio::sync::Notify;

use super::lessor::Lessor;
use crate::{
    node::{failure, path_locks::PathLocks, publications::Publications, run_blocking, served_streams::Activity},
    problem::{Code, NextStep, NodeProblem},
    storage::store::{Publication, PublicationRow, Store},
    streams::transfer::keeping::{DepositAnswer, FOR_A_BATCH, FOR_A_COPY, send_deposit},
};

/// Interval at which the node looks for publications to hand over.
const ROUND_EVERY: Duration = Duration::from_secs(30);
/// Pause after a deposit that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(600);
/// Time after its batch until a copy without a row counts as lost, and the pause before the node asks for it again.
const LOST_AFTER: Duration = Duration::from_secs(6 * 3_600);
/// A stream that lasts this long has carried data. The node gives up after `MAX_SHORT_STREAMS` shorter ones in a row.
const LONG_STREAM: Duration = Duration::from_secs(30);
const MAX_SHORT_STREAMS: u32 = 8;
/// Pause before the next stream, and between looks for a keeper. Members hear of a keeper some seconds after they have joined.
const STREAM_PAUSE: Duration = Duration::from_millis(500);
const KEEPER_LOOKS: u32 = 10;

#[derive(Debug, Default)]
pub(super) struct Deposits {
    /// Why the last deposit of a publication has failed.
    pub(super) problems: Mutex<BTreeMap<PublicationRow, String>>,
    pub(super) wake: Notify,
    /// Whether the node has any publication for later.
    pub(super) has_any: AtomicBool,
    /// Lets one task at a time hand a publication over.
    locks: PathLocks,
}

fn explain_no_keeper() -> NodeProblem {
    NodeProblem::new(Code::Unreachable, "cannot publish it later: no keeper that holds for batches is online")
        .next(NextStep::WaitForKeeper)
}

impl Publications {
    pub(in crate::node) fn has_any_for_later(&self) -> bool {
        self.offers.deposits.has_any.load(Ordering::Relaxed)
    }

    /// Finds a keeper that holds for batches, with its row. One that has a copy of this lease comes first.
    pub(super) async fn find_holding_keeper(&self, lessor: Option<&Lessor>) -> Result<(PeerId, Hit), NodeProblem> {
        if !self.node.is_in_circle() {
            return Err(
                NodeProblem::usage("cannot publish it later: only a circle has batches").next(NextStep::PublishNow)
            );
        }
        for _ in 0..KEEPER_LOOKS {
            let mut keepers = self.node.list_holding_keepers().await;
            keepers.shuffle(&mut rand::rng());
            keepers.sort_by_key(|keeper| lessor.and_then(|lessor| lessor.find_confirmed(keeper)).is_none());
            let find_row =
                |keeper: PeerId| self.node.catalogue.leases.read().keepers().find(|(it, _)| *it == keeper).cloned();
            if let Some(found) = keepers.into_iter().find_map(find_row) {
                return Ok(found);
            }
            self.node.clock().sleep(STREAM_PAUSE).await;
        }
        Err(explain_no_keeper())
    }

    /// Hands a publication over or renews its lease, and returns once a keeper has it whole.
    pub(super) async fn deposit(&self, row: PublicationRow) -> Result<(), NodeProblem> {
        let (clock, deposits) = (self.node.clock(), &self.offers.deposits);
        deposits.has_any.store(true, Ordering::Relaxed);
        let _one_at_a_time = deposits.locks.lock(row.to_string().as_ref()).await;
        let mut short_streams = 0u32;
        loop {
            let began = clock.now();
            let problem = match self.try_deposit(row).await? {
                Ok(()) => break,
                Err(problem) => problem,
            };
            short_streams = if clock.elapsed(began) < LONG_STREAM { short_streams.saturating_add(1) } else { 0 };
            if short_streams >= MAX_SHORT_STREAMS {
                return Err(problem);
            }
            clock.sleep(STREAM_PAUSE).await;
        }
        deposits.problems.lock().remove(&row);
        self.offers.handed_over.lock().insert(row);
        Ok(())
    }

    /// Uses one stream. The inner error says that another may help.
    async fn try_deposit(&self, row: PublicationRow) -> Result<Result<(), NodeProblem>, NodeProblem> {
        let day = self.node.find_window_day();
        let renew = move |store: &Store| {
            Lessor::change(store, row, |lessor| lessor.renew(day))?;
            Ok(store.publication(row)?.zip(Lessor::read(store, row)))
        };
        let unpublished = || NodeProblem::new(Code::NotFound, "it was unpublished meanwhile");
        let (publication, lessor) = self.node.store().run(renew).await?.ok_or_else(unpublished)?;
        let lease = lessor.sign(&publication.metadata).ok_or_else(unpublished)?;
        let payload =
            publication.metadata.encode().ok().and_then(|plain| lease.add_to(&plain)).ok_or_else(unpublished)?;
        let (keeper, hit) = self.find_holding_keeper(Some(&lessor)).await?;
        let handle = self.node.handle().clone().with_weak_anonymity(publication.allow_weak);
        let mut finder = handle.find(Vec::new(), 0, |_| true).with_hits(vec![hit]).with_servers(move |_| Some(keeper));
        let broken = |failure: &Failure| failure::explain("hand it to the keeper", failure);
        let mut stream = match finder.connect(FOR_A_BATCH).await {
            Some((_, Ok((stream, true)))) => stream,
            Some((_, Err(failure))) => return Ok(Err(broken(&failure))),
            _ => return Ok(Err(broken(&Failure::NoPath))),
        };
        let refusal =
            |why| Err(NodeProblem::failed(format!("cannot publish it later: {why}")).next(NextStep::PublishNow));
        match send_deposit(&mut stream, self.node.clock(), &payload).await {
            Ok(DepositAnswer::Held { batch }) => {
                let confirm = move |saved: &mut Lessor| saved.confirm_deposit(&keeper, &lease, batch);
                self.node.store().run(move |store| Lessor::change(store, row, confirm)).await?;
                return Ok(Ok(()));
            }
            Ok(DepositAnswer::NoRoom) => return refusal("the keeper has no room for it"),
            Ok(DepositAnswer::Refused) => return refusal("the keeper does not take it"),
            Ok(DepositAnswer::Send) => self.serve_deposit(stream, &publication).await?,
            Err(error) => tracing::debug!(target: "neblo", %error, "a keeper has not answered"),
        }
        Ok(Err(broken(&Failure::TimedOut)))
    }

    async fn serve_deposit(&self, stream: AnonymousStream, publication: &Publication) -> Result<(), NodeProblem> {
        let (publications, row) = (self.clone(), publication.row);
        let catalogue = run_blocking(move || publications.catalogue(row)).await?;
        let source = (publication.metadata.root, self.node.disks.find(&publication.path));
        self.uploads
            .serve((stream, FOR_A_COPY, Activity::new(self.node.clock().now())), source, Arc::new(catalogue))
            .await;
        Ok(())
    }

    /// Hands over new versions, previews and renewals, until the node stops.
    pub(super) async fn keep_depositing(&self) {
        let (clock, deposits) = (self.node.clock(), &self.offers.deposits);
        let mut paused_until = BTreeMap::<PublicationRow, Instant>::new();
        loop {
            let mut lessors = self.node.store().run(Lessor::read_all).await.unwrap_or_default();
            lessors.retain(|(_, lessor)| lessor.later.is_some() && !lessor.is_revoked);
            deposits.has_any.store(!lessors.is_empty(), Ordering::Relaxed);
            let rows: BTreeSet<_> = lessors.iter().map(|(row, _)| *row).collect();
            paused_until.retain(|row, until| rows.contains(row) && clock.now() < *until);
            deposits.problems.lock().retain(|row, _| rows.contains(row));
            for (row, lessor) in lessors {
                let is_held = lessor.find_confirmed_day() == Some(lessor.last_day);
                if is_held && !lessor.predecessors.is_empty() {
                    self.revoke_predecessors(row, lessor.clone()).await;
                }
                let is_due = !is_held || lessor.is_renewal_due(self.node.find_window_day()) || self.is_lost(&lessor);
                let is_paused = paused_until.contains_key(&row) || self.offers.holds.contains(row);
                if !is_due || is_paused || self.node.list_holding_keepers().await.is_empty() {
                    continue;
                }
                match self.deposit(row).await {
                    Ok(()) => {
                        paused_until.extend(is_held.then(|| (row, clock.now() + LOST_AFTER)));
                        deposits.wake.notify_one();
                    }
                    Err(problem) => {
                        deposits.problems.lock().insert(row, problem.message);
                        paused_until.insert(row, clock.now() + RETRY_PAUSE);
                    }
                }
            }
            let pause = if rows.is_empty() { Duration::MAX } else { ROUND_EVERY };
            let _is_due = clock.timeout(pause, deposits.wake.notified()).await;
        }
    }

    /// Returns when a version appears that a keeper holds. If that keeper has missed the batch, it is the next one.
    pub(super) fn find_pending_batch(&self, lessor: &Lessor) -> Option<u64> {
        let is_listed = self.node.catalogue.leases.read_recursive().holders(lessor.id()).next().is_some();
        lessor.later?.batch.filter(|_| !is_listed).map(|batch| batch.max(self.node.find_next_batch()))
    }

    /// Returns whether no keeper lists a whole copy, although its batch is long past.
    fn is_lost(&self, lessor: &Lessor) -> bool {
        let is_listed = self.node.catalogue.leases.read().holders(lessor.id()).any(|(holder, _)| holder.is_whole);
        let batch = lessor.later.and_then(|later| later.batch).unwrap_or(0);
        !is_listed && batch.saturating_add(LOST_AFTER.as_secs()) < self.node.now()
    }
}

//! Deposits publications for later at a keeper, which lists them with a batch (design D41). Their publisher never has a row.
//!
//! The publisher opens a stream to the keeper, and serves the keeper's requests over it. Then it opens another, and asks again. It
//! renews the lease in the same way. Other keepers copy both from the first, once that has listed them.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use neblo_behaviour::Failure;
use neblo_behaviour::internal::AnonymousStream;
use rand::seq::SliceRandom;
use tokio::sync::OwnedMutexGuard;

use super::ledger::{Event, Lessor, Record, Version};
use crate::{
    formats::metadata::lease::Lease,
    node::{failure, publications::Publications, run_blocking, served_streams::Activity},
    problem::{Code, NextStep, NodeProblem},
    storage::store::{Publication, PublicationRow},
    streams::transfer::keeping::{DepositAnswer, FOR_A_COPY, add_batch, send_deposit},
};

/// A stream that lasts this long has carried data. The node gives up after `MAX_SHORT_STREAMS` shorter ones in a row.
const LONG_STREAM: Duration = Duration::from_secs(30);
const MAX_SHORT_STREAMS: u32 = 9;
/// Pause before the next stream, and between looks for a keeper. Members hear of a keeper some seconds after they have joined.
const STREAM_PAUSE: Duration = Duration::from_millis(500);
/// The same before the second stream. That usually only asks whether the keeper has all.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const KEEPER_LOOKS: u32 = 10;
/// Most deposits at once. A keeper takes four, and closes further streams.
pub(super) const MAX_DEPOSITS: usize = 3;

/// The keeper that has a whole copy, its lease, and its batch.
type Deposited = (PeerId, Lease, Option<u64>);

fn explain_no_keeper() -> NodeProblem {
    NodeProblem::new(Code::Unreachable, "cannot publish it later: no keeper that holds for batches is online")
        .next(NextStep::WaitForKeeper)
}

impl Publications {
    pub(in crate::node) fn has_any_for_later(&self) -> bool {
        !self
            .executor
            .select_unsettled(|slot| slot.record.version.lessor.as_ref().filter(|it| !it.is_revoked)?.later)
            .is_empty()
    }

    /// Finds a keeper that holds for batches. One that has got this publication before comes first, and this node's first relay last.
    pub(super) async fn find_holding_keeper(
        &self,
        lessor: Option<&Lessor>,
        first_relay: Option<PeerId>,
    ) -> Result<PeerId, NodeProblem> {
        if !self.node.is_in_circle() {
            return Err(
                NodeProblem::usage("cannot publish it later: only a circle has batches").next(NextStep::PublishNow)
            );
        }
        for _ in 0..KEEPER_LOOKS {
            let mut keepers = self.node.list_holding_keepers().await;
            keepers.shuffle(&mut self.node.rng());
            let is_new =
                |keeper: &PeerId| lessor.is_none_or(|lessor| !lessor.deposited_at.contains(&keeper.to_base58()));
            let rank = |keeper: &PeerId| (Some(*keeper) == first_relay, is_new(keeper));
            if let Some(found) = keepers.into_iter().min_by_key(rank) {
                return Ok(found);
            }
            self.node.clock().sleep(STREAM_PAUSE).await;
        }
        Err(explain_no_keeper())
    }

    /// Deposits a publication or renews its lease, and returns once a keeper has it whole.
    pub(super) async fn deposit(&self, row: PublicationRow) -> Result<(), NodeProblem> {
        let _one_at_a_time = self.lock_deposits(row).await;
        self.run_deposit(row).await
    }

    /// Does the same for the ledger, unless another deposit has ended since that asked for one.
    pub(super) async fn deposit_if_awaited(&self, row: PublicationRow) {
        let _one_at_a_time = self.lock_deposits(row).await;
        if self.executor.inspect(row, |slot| slot.record.awaits_deposit()) == Some(true) {
            let _the_ledger_has_it = self.run_deposit(row).await;
        }
    }

    async fn lock_deposits(&self, row: PublicationRow) -> OwnedMutexGuard<()> {
        self.sources.paths.lock(format!("\0{row}").as_ref()).await
    }

    async fn run_deposit(&self, row: PublicationRow) -> Result<(), NodeProblem> {
        let _permit = self.permits.depositing.acquire().await;
        let (clock, mut short_streams) = (self.node.clock(), 0u32);
        let mut first_relay = None;
        let result = loop {
            let began = clock.now();
            let tried = self.try_deposit(row, &mut first_relay).await;
            short_streams = if clock.elapsed(began) < LONG_STREAM { short_streams.saturating_add(1) } else { 0 };
            match tried {
                Ok(Err(_)) if short_streams == 1 => clock.sleep(FIRST_PAUSE).await,
                Ok(Err(_)) if short_streams < MAX_SHORT_STREAMS => clock.sleep(STREAM_PAUSE).await,
                result => break result.flatten(),
            }
        };
        self.executor.report(row, Event::DepositEnded(result.clone().map_err(|problem| problem.message))).await;
        result.map(drop)
    }

    /// Uses one stream. The inner error says that another may help. `first_relay` records a keeper that would learn who deposits.
    async fn try_deposit(
        &self,
        row: PublicationRow,
        first_relay: &mut Option<PeerId>,
    ) -> Result<Result<Deposited, NodeProblem>, NodeProblem> {
        let stopped =
            || NodeProblem::new(Code::NotFound, "it was unpublished meanwhile, or the node has lost its circle");
        let is_wanted = |record: &Record| record.may_show_news() && record.version.choices.is_later;
        let read = || self.executor.inspect(row, |slot| slot.record.clone()).filter(is_wanted).ok_or_else(stopped);
        let keeper = self.find_holding_keeper(read()?.version.lessor.as_ref(), *first_relay).await?;
        self.executor.apply(row, Event::DepositBegan(keeper)).await?;
        let Version { publication, lessor, .. } = read()?.version;
        let lease = lessor.and_then(|lessor| lessor.sign(&publication.metadata)).ok_or_else(stopped)?;
        let payload = publication.metadata.encode().ok().and_then(|plain| lease.add_to(&plain));
        let payload = payload.and_then(|row| add_batch(&row, self.node.find_next_batch()));
        let payload = payload.ok_or_else(|| NodeProblem::usage("its tags leave no room for a lease"))?;
        let broken = |failure: &Failure| failure::explain("hand it to the keeper", failure);
        let mut stream = match self.node.open_deposit(keeper, publication.allow_weak).await {
            Ok(stream) => stream,
            Err(failure) => {
                if failure == Failure::ServerIsFirstRelay {
                    *first_relay = Some(keeper);
                }
                return Ok(Err(broken(&failure)));
            }
        };
        let refusal =
            |why| Err(NodeProblem::failed(format!("cannot publish it later: {why}")).next(NextStep::PublishNow));
        match send_deposit(&mut stream, self.node.clock(), &payload).await {
            Ok(DepositAnswer::Held { batch }) => return Ok(Ok((keeper, lease, batch))),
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
}

//! Takes the copies that publishers hand over for a batch, and lists them when that appears (design D41).
//!
//! Until then, nothing that members can see changes: such a copy has no row, and pushes out no copy that has one.

use std::collections::BTreeMap;

use futures::{FutureExt, StreamExt};
use neblo_behaviour::internal::AnonymousStream;
use neblo_behaviour::topic::{Posts, TopicEvent};
use tokio::sync::Semaphore;

use super::{Keeper, copies::CopyError, fetch::Task};
use crate::{
    formats::metadata::{
        Metadata,
        kept_copy::KeptCopy,
        lease::{Lease, LeaseId},
        revocation::RevocationRow,
    },
    problem::NodeProblem,
    streams::transfer::keeping::{DepositAnswer, answer_deposit, read_batch, receive_deposit},
};

/// Deposits that a keeper takes at once. It closes further streams, and their publishers try again.
const MAX_DEPOSITS: usize = 4;
/// Most refusals that wait for their publishers' next streams. One makes way for each further one.
const MAX_REFUSALS: usize = 64;

#[derive(Debug)]
pub(super) struct Deposits {
    permits: Semaphore,
    /// A transfer has no room for an answer, so the publisher asks over its next stream.
    refusals: parking_lot::Mutex<BTreeMap<LeaseId, DepositAnswer>>,
}

impl Default for Deposits {
    fn default() -> Self {
        Self { permits: Semaphore::new(MAX_DEPOSITS), refusals: Default::default() }
    }
}

/// The part of a keeper's rounds that concerns batches.
#[derive(Debug, Default)]
pub(super) struct BatchRounds {
    is_holding: bool,
    revocations: Option<Posts>,
}

impl Keeper {
    pub(super) async fn take_deposit(self, mut stream: AnonymousStream) {
        let Ok(_permit) = self.shared.deposits.permits.try_acquire() else { return };
        let received = receive_deposit(&mut stream, self.node.clock()).await;
        let Ok(row) =
            received.inspect_err(|error| tracing::debug!(target: "neblo", %error, "a deposit has not arrived"))
        else {
            return;
        };
        let copy = self.read_deposit(&row);
        let answer = match &copy {
            Some(copy) => {
                self.judge_deposit(copy.lease, self.choose_batch(&row)).await.unwrap_or(DepositAnswer::Refused)
            }
            None => self.revoke_hidden(row).await,
        };
        if answer_deposit(&mut stream, answer).await.is_err() {
            return;
        }
        match (answer, copy) {
            (DepositAnswer::Send, Some(copy)) => self.fetch_deposit(copy, stream).await,
            // Dropping the stream could cut the answer off. The publisher ends it.
            _ => _ = receive_deposit(&mut stream, self.node.clock()).await,
        }
    }

    /// Reads an untrusted row, and describes its hidden copy.
    fn read_deposit(&self, row: &[u8]) -> Option<KeptCopy> {
        let metadata = Metadata::decode(row).ok()?;
        let lease = Lease::read(row, &metadata)?;
        let (batch, admitted) = (Some(self.choose_batch(row)), self.node.find_window_start());
        Some(KeptCopy { batch, is_hidden: true, admitted, ..KeptCopy::new(metadata, None, lease, self.node.now()) })
    }

    /// Returns the batch that the publisher names, unless that has passed. This node's clock may be behind.
    fn choose_batch(&self, row: &[u8]) -> u64 {
        self.node.find_next_batch().max(read_batch(row).unwrap_or(0))
    }

    /// Obeys an untrusted revocation at once, if nobody can see that. The others wait for their batch.
    async fn revoke_hidden(&self, row: Vec<u8>) -> DepositAnswer {
        let id = RevocationRow::decode_unverified(&row).map(|row| row.id);
        match id.filter(|id| !self.node.catalogue.leases.read().is_listed(*id)).map(|id| self.copies().find(id)) {
            Some(Some(copy)) if copy.is_hidden => self.node.restore_revocations(vec![row]).await,
            // Its deposit may be under way.
            Some(None) => self.node.add_untrusted_revocations(vec![row]).await,
            _ => {}
        }
        DepositAnswer::Refused
    }

    async fn judge_deposit(&self, lease: Lease, batch: u64) -> Result<DepositAnswer, NodeProblem> {
        let (id, today) = (lease.id, self.node.today());
        if let Some(refusal) = self.shared.deposits.refusals.lock().remove(&id) {
            return Ok(refusal);
        }
        let is_revoked = self.node.catalogue.leases.read().find_revocation(id).is_some();
        if is_revoked || !lease.is_current(today) || self.copies().attached().is_none() {
            return Ok(DepositAnswer::Refused);
        }
        let copy = self.change(move |copies| copies.renew_later(lease, batch, today)).await?;
        Ok(match copy {
            Some(copy) if !copy.is_shared() => DepositAnswer::Refused,
            Some(copy) if copy.is_whole() => DepositAnswer::Held { batch: copy.batch.filter(|_| copy.is_hidden) },
            _ => DepositAnswer::Send,
        })
    }

    async fn fetch_deposit(&self, copy: KeptCopy, stream: AnonymousStream) {
        let (id, cancel) = (copy.id(), self.state().jobs.child_token());
        let is_refused = self.copies().ledger().is_refused(id, &copy.root());
        let fetched = match is_refused {
            true => Err(CopyError::Invalid),
            false => self.clone().run_job(id, Task::Deposit(Box::new(copy)), Some(stream), cancel).await,
        };
        let refusal = match fetched {
            Ok(()) | Err(CopyError::Unavailable) => return,
            Err(CopyError::NoRoom(_) | CopyError::DiskFull) => DepositAnswer::NoRoom,
            Err(CopyError::Invalid | CopyError::Local(_)) => DepositAnswer::Refused,
        };
        let mut refusals = self.shared.deposits.refusals.lock();
        if refusals.len() >= MAX_REFUSALS {
            refusals.pop_first();
        }
        refusals.insert(id, refusal);
    }

    /// Holds posts while this node is a keeper. After a batch, it obeys the revocations in that, and then lists the copies.
    pub(super) async fn follow_batches(&self, rounds: &mut BatchRounds) -> Result<(), NodeProblem> {
        let is_on = self.is_on();
        if std::mem::replace(&mut rounds.is_holding, is_on) != is_on {
            let _has_no_circle = self.node.handle().hold_posts(is_on).await;
            rounds.revocations = self.node.read_batch_revocations().filter(|_| is_on);
        }
        let (released, mut rows) = (self.node.find_released_batch(), Vec::new());
        while let Some(Some(Some(event))) = rounds.revocations.as_mut().map(|posts| posts.next().now_or_never()) {
            let TopicEvent::Posted(post) = event else { continue };
            let row = RevocationRow::decode_unverified(post.payload());
            rows.extend(row.and_then(|row| self.copies().find(row.id)).map(|_| post.payload().to_vec()));
        }
        if !rows.is_empty() {
            self.node.restore_revocations(rows).await;
        }
        let is_due = |released: &u64| self.copies().ledger().list_due(*released).next().is_some();
        let Some(released) = released.filter(is_due) else { return Ok(()) };
        let (next, today) = (self.node.find_next_batch(), self.node.today());
        self.change(move |copies| copies.release_batch(released, next, today)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::{keeper::copies::KeepOrder, tests::start_node};

    #[test]
    fn a_keeper_takes_no_deposit_whose_lease_has_ended_or_lasts_over_31_days() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let keeper = &node.service().keeper;
            let order = KeepOrder::On { size: Some(1_000_000), dir: None };
            keeper.change(|copies| copies.configure(order)).await.unwrap().unwrap();
            keeper.change(|copies| copies.look_at_folder()).await.unwrap();
            let photo = Metadata::file("photo.jpg".into(), [3; 32], 9);
            let today = keeper.node.today();
            for (last_day, answer) in [
                (today - 1, DepositAnswer::Refused),
                (today, DepositAnswer::Send),
                (today + 31, DepositAnswer::Send),
                (today + 32, DepositAnswer::Refused),
            ] {
                let lease = Lease::sign([1; 32], 7, last_day, &photo).unwrap();
                assert_eq!(keeper.judge_deposit(lease, 0).await.unwrap(), answer, "day {last_day} on day {today}");
            }
        });
    }
}

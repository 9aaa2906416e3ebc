//! The batches of the circle (design D41).

use std::time::SystemTime;

use libp2p::PeerId;
use neblo_behaviour::Failure;
use neblo_behaviour::internal::{AnonymousStream, HandleExt};
use neblo_behaviour::topic::BatchSchedule;

use super::Context;
use crate::streams::transfer::keeping::FOR_A_BATCH;

impl Context {
    pub(in crate::node) fn schedule(&self) -> BatchSchedule {
        self.config().paths.describe_batches()
    }

    /// Returns the time of the next batch, in seconds since 1970.
    pub(in crate::node) fn find_next_batch(&self) -> u64 {
        self.schedule().find_next(self.now())
    }

    /// Returns the time of the batch before it. All that waits for a batch bears this date, because the true one would tell too much.
    pub(in crate::node) fn find_window_start(&self) -> u64 {
        self.schedule().find_last(self.now())
    }

    pub(in crate::node) fn find_window_day(&self) -> u32 {
        u32::try_from(self.find_window_start() / 86_400).unwrap_or(u32::MAX)
    }

    /// Returns the time of the last batch that this node has released as a holder.
    pub(in crate::node) fn find_released_batch(&self) -> Option<u64> {
        Some(self.handle().find_last_batch()?.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs())
    }

    /// Lists the keepers that are here, and hold for this node's batches.
    pub(in crate::node) async fn list_holding_keepers(&self) -> Vec<PeerId> {
        let holders = self.handle().details().await.unwrap_or_default().holders;
        self.keepers.borrow().present.iter().copied().filter(|keeper| holders.contains(&keeper.to_bytes())).collect()
    }

    /// Opens a stream for a deposit at a keeper.
    pub(in crate::node) async fn open_deposit(
        &self,
        keeper: PeerId,
        allow_weak: bool,
    ) -> Result<AnonymousStream, Failure> {
        let row = self.catalogue.leases.read().keepers().find(|(other, _)| *other == keeper).cloned();
        let (_, hit) = row.ok_or(Failure::NotFound)?;
        self.connect_to_keeper(keeper, hit, FOR_A_BATCH, allow_weak).await
    }
}

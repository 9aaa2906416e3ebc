//! Opens streams to the sources of one copy. A keeper does that in the open, so its user's paths carry none of it.

use std::sync::Arc;

use futures::TryFutureExt;
use neblo_behaviour::internal::{AnonymousStream, HandleExt};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Keeper, growth::Growth};
use crate::{
    formats::metadata::lease::LeaseId,
    node::steering::{MovingStream, Steering, has_moved},
    streams::transfer::{NoMoreSources, Sources, StreamEnd, keeping::FOR_A_COPY},
};

/// The rows with one lease. A row with the same root but another lease does not count.
pub(super) struct CopySources {
    keeper: Keeper,
    growth: Arc<Growth>,
    steering: Steering,
    is_urgent: watch::Receiver<bool>,
    /// The stream of a publisher that hands the copy over. The lock only keeps a job `Sync`.
    deposit: Mutex<Option<AnonymousStream>>,
}

impl CopySources {
    pub(super) fn new(
        keeper: Keeper,
        id: LeaseId,
        growth: Arc<Growth>,
        is_urgent: watch::Receiver<bool>,
        deposit: Option<AnonymousStream>,
    ) -> Self {
        let counted = growth.clone();
        let steering = Steering::for_copy(keeper.node.clone(), id, move || counted.count_lacking());
        Self { keeper, growth, steering, is_urgent, deposit: deposit.into() }
    }
}

impl Sources for CopySources {
    type Stream = MovingStream<AnonymousStream>;

    async fn open(&mut self) -> Result<Self::Stream, NoMoreSources> {
        if let Some(stream) = self.deposit.get_mut().take() {
            return Ok(MovingStream::fixed(stream, self.keeper.node.clock().clone()));
        }
        let handle = self.keeper.node.handle().clone().without_anonymity();
        let mut urgency = self.is_urgent.clone();
        let was_urgent = *urgency.borrow();
        let early = if was_urgent { &[] } else { FOR_A_COPY };
        let mut opened = self.steering.connect(&handle, early).await;
        let mut hits = self.steering.list_rows().into_iter();
        while opened.is_none()
            && let Some(hit) = hits.next()
        {
            opened = handle
                .connect_early(&hit, false, early)
                .await
                .inspect_err(|error| tracing::debug!(target: "neblo", %error, "a keeper cannot reach a source"))
                .ok();
            self.steering.record_listed(&hit);
        }
        let (stream, _) = opened.ok_or_else(|| NoMoreSources { why: "no source answers".to_owned() })?;
        self.growth.record_source();
        let faster_paths = self.keeper.node.net.watch_faster_paths();
        // A stream says only at its start whether it is urgent.
        let is_outdated = async move {
            tokio::select! {
                biased;
                () = faster_paths.cancelled() => {}
                Ok(()) = urgency.wait_for(|is_urgent| *is_urgent != was_urgent).map_ok(drop) => {}
            }
        };
        Ok(self.steering.watch(stream, handle, is_outdated))
    }

    fn report_end(&mut self, end: &StreamEnd) {
        if !has_moved(end) {
            self.steering.record_end(end);
        }
    }
}

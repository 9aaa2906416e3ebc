//! Removes a listener's row. Among too few people, that would name its node, so it waits for the end of a pause.

use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::select;
use neblo_protocol::interface::{DEFAULT_DEADLINE, Failure};

use super::Port;

impl Port {
    /// Returns once the row is gone. If a pause outlasts the deadline, a task of the node goes on.
    pub(in crate::net) async fn withdraw(self: Arc<Self>) -> Result<(), Failure> {
        let handle = self.handle.clone();
        handle.wait_until_deadline(self.wait_until_offered_or_paused()).await?;
        let offer = self.state.lock().offer.take().ok_or(Failure::Closed)?;
        if !self.is_paused() {
            return offer.withdraw().await;
        }
        // The end of the pause must not announce what nobody has seen yet.
        drop(offer);
        let (reply, answer) = oneshot::channel();
        let withdrawing = async move {
            let _has_given_up = reply.send(self.withdraw_after_pause().await);
        };
        handle.shared.spawn(withdrawing.boxed());
        handle.wait_until_deadline(answer.map(|withdrawn| withdrawn.unwrap_or(Err(Failure::Closed)))).await
    }

    async fn wait_until_offered_or_paused(&self) -> Result<(), Failure> {
        let offered = self.handle.wait_until_offered(self.id);
        let paused = self.wait_for_pause(true);
        select(pin!(offered), pin!(paused)).await.factor_first().0
    }

    async fn wait_for_pause(&self, is_paused: bool) -> Result<(), Failure> {
        let mut pauses = self.paused.subscribe();
        pauses.wait_for(|pause| pause.is_some() == is_paused).await.map(drop).map_err(|_| Failure::Closed)
    }

    async fn withdraw_after_pause(&self) -> Result<(), Failure> {
        if !self.may_be_listed_after_pause().await? {
            return Ok(());
        }
        // Only a node that serves a row can remove it.
        let offer = self.handle.offer_row(self.announcement.clone());
        offer.linger();
        self.wait_until_reachable().await?;
        // The program may have offered it again meanwhile.
        let has_listener = self.state.lock().backlog.as_ref().is_some_and(|backlog| !backlog.is_closed());
        if has_listener {
            return Err(Failure::StillListed);
        }
        offer.withdraw().await
    }

    async fn may_be_listed_after_pause(&self) -> Result<bool, Failure> {
        let handle = self.handle.clone().with_deadline(DEFAULT_DEADLINE);
        loop {
            self.wait_for_pause(false).await?;
            match handle.may_be_listed(self.address.key()).await {
                Err(failure) if failure.is_retryable() => {}
                answer => return answer,
            }
        }
    }
}

//! Fetches this node's share from the other members: after a change, and at intervals.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use futures::future::{Either, join, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::Failure;
use tokio::sync::Semaphore;

use super::reconciliation::{Purpose, Reconciliation};
use super::{COMPARE_EVERY, RETRY, Upkeep};
use crate::store::coverage::Fetched;
use crate::store::error::Error;
use crate::store::view::View;

/// Members that get their first request at once.
const MAX_ASKED: usize = 32;

impl Upkeep {
    pub(super) async fn keep_fetching(&self) {
        join(self.keep_repeating(), self.follow_views(|view| self.fetch_when_due(view).boxed())).await;
    }

    /// Deletes the expired records, and compares the others with their other copies.
    async fn keep_repeating(&self) {
        loop {
            self.clock().sleep(COMPARE_EVERY).await;
            self.sweep().await;
            for section in &self.owners.view().share {
                for owner in &section.owners {
                    self.coverage.lock().repeat(*owner);
                }
            }
            self.fetch_is_due.notify_one();
        }
    }

    async fn sweep(&self) {
        let now = self.owners.read_time().confirmed;
        if let Err(error) = self.worker.call(move |replica| replica.sweep(now)).await {
            tracing::warn!(%error, "a store cannot delete its expired values");
        }
    }

    async fn fetch_when_due(&self, view: Arc<View>) {
        self.sweep().await;
        let (mut members, asked) = (BTreeSet::new(), Semaphore::new(MAX_ASKED));
        let mut running = FuturesUnordered::new();
        loop {
            let due = self.coverage.lock().list_due();
            for member in due {
                if members.insert(member) {
                    running.push(self.fetch_until_done(&view, member, &asked));
                }
            }
            let waking = pin!(self.fetch_is_due.notified());
            if running.is_empty() {
                waking.await;
            } else if let Either::Left((Some(member), _)) = select(running.next(), waking).await {
                members.remove(&member);
            }
        }
    }

    /// Returns the member.
    async fn fetch_until_done(&self, view: &View, member: OverlayAddr, asked: &Semaphore) -> OverlayAddr {
        let mut failures = 0;
        loop {
            let Some(number) = self.coverage.lock().find_number(member) else { return member };
            let reconciliation = Reconciliation::new(self, view, Purpose::Fetch, member);
            let result = self.clock().timeout(COMPARE_EVERY, self.fetch(view, &reconciliation, asked)).await;
            let fetched = match result.unwrap_or(Err(Failure::TimedOut.into())) {
                Ok(()) => Fetched::All { agrees: reconciliation.agrees() },
                Err(Error::Full) => Fetched::Full,
                Err(error) => {
                    tracing::debug!(%error, failures, "a store could not fetch all its copies");
                    let is_own_fault = matches!(error, Error::Backend(_));
                    if is_own_fault || reconciliation.count_moved() > 0 { Fetched::Part } else { Fetched::Nothing }
                }
            };
            if !self.coverage.lock().finish(self.clock().now(), member, number, fetched) {
                return member;
            }
            if !reconciliation.agrees() && failures > 0 {
                self.change_membership(|membership| membership.compare_with(member));
            }
            self.clock().sleep(RETRY.after(failures)).await;
            failures += 1;
        }
    }

    async fn fetch(&self, view: &View, reconciliation: &Reconciliation<'_>, asked: &Semaphore) -> Result<(), Error> {
        let spans: Vec<_> = view.share.iter().map(|section| section.span).collect();
        let permit = asked.acquire().await;
        let steps = reconciliation.begin(&spans).await?;
        drop(permit);
        if steps.is_empty() {
            return Ok(());
        }
        let _turn = self.fetch_turn.lock().await;
        reconciliation.finish(steps).await
    }
}

//! Serves a copy while it arrives. It has no row, so it never counts as kept. Friends ask for it at the keeper's own row.
//!
//! No request changes what the keeper fetches, or in which order.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use neblo_behaviour::internal::AnonymousStream;

use super::{Keeper, growth::Growth, serve::ServedCopy};
use crate::{
    formats::metadata::lease::LeaseId,
    node::served_streams::Activity,
    storage::content::{Attributes, Content, ContentError, Root},
    streams::transfer::{
        Catalogue, GrowingCatalogue, Status,
        keeping::{answer_copy_request, receive_copy_request},
    },
};

/// Time in which a round takes on a new version, or lists a whole copy. A friend may see the publisher's row a moment before the keeper.
const ROUND_WITHIN: Duration = Duration::from_millis(400);
/// Time for the publisher to answer the keeper.
const STARTS_WITHIN: Duration = Duration::from_secs(4);
/// A keeper whose user allows fewer bytes in a second is slower than a usual path, and leaves friends to the publisher.
const LEAST_RATE: u64 = 512 * 1024;

impl Keeper {
    /// Whether its user's limits let it help friends while it fetches.
    pub(super) fn is_fast(&self) -> bool {
        [&self.uploads.rate, &self.download].iter().all(|limit| limit.rate().is_none_or(|rate| rate >= LEAST_RATE))
    }

    pub(super) async fn serve_growing(self, mut stream: AnonymousStream, activity: Activity) {
        let clock = self.node.clock();
        let Ok(id) = receive_copy_request(&mut stream, clock).await.inspect_err(
            |error| tracing::debug!(target: "neblo", %error, "a request for a growing copy has not arrived"),
        ) else {
            return;
        };
        let served = clock.timeout(STARTS_WITHIN, self.wait_for_copy(id)).await.ok().flatten();
        let lacking = served.as_ref().map(|served| served.growth.as_ref().map_or(0, |growth| growth.count_lacking()));
        if let (Ok(()), Some(served)) = (answer_copy_request(&mut stream, lacking).await, served) {
            let disk = self.node.disks.find(served.copy.reader.files.path());
            self.uploads.serve_growing(stream, activity, disk, Arc::new(served)).await;
        }
    }

    /// Lists what a member gets who asks for each copy, even for a hidden one. Each name comes with whether its copy still grows.
    #[cfg(test)]
    pub(crate) async fn list_askable(&self) -> Vec<(String, bool)> {
        let ids: Vec<_> = self.copies().ledger().copies.keys().copied().collect();
        let asking = ids.into_iter().map(|id| self.node.clock().timeout(ROUND_WITHIN, self.wait_for_copy(id)));
        let served = futures::future::join_all(asking).await.into_iter().flatten().flatten();
        let is_growing = |growth: Arc<Growth>| growth.count_lacking() > 0;
        served
            .map(|served| (served.copy.reader.copy.metadata.name.clone(), served.growth.is_some_and(is_growing)))
            .collect()
    }

    /// A copy that waits for its batch takes as long, and gets the same answer, as one that the keeper has never heard of.
    async fn wait_for_copy(&self, id: LeaseId) -> Option<GrowingCopy> {
        let clock = self.node.clock();
        let began = clock.now();
        let mut new_copies = self.shared.new_copies.subscribe();
        while self.is_fast() && self.is_serving() && clock.elapsed(began) < ROUND_WITHIN {
            let growth = self.state().growing.get(&id).cloned();
            if let Some(growth) = growth
                && growth.wait_for_start().await
            {
                let reader = self.copies().read_growing(id, self.node.today())?;
                let ended = Arc::new(self.state().jobs.child_token());
                return Some(GrowingCopy { copy: ServedCopy::new(self.clone(), reader, ended), growth: Some(growth) });
            }
            let reader = self.copies().read(id, self.node.today()).filter(|reader| reader.copy.is_whole());
            if let Some((reader, ended)) = reader.zip(self.state().offered.find_served(id, clock.now())) {
                return Some(GrowingCopy { copy: ServedCopy::new(self.clone(), reader, ended), growth: None });
            }
            let _is_late = clock.timeout_at(began + ROUND_WITHIN, new_copies.changed()).await;
        }
        None
    }
}

struct GrowingCopy {
    copy: ServedCopy,
    /// `None` if it was whole before the stream began.
    growth: Option<Arc<Growth>>,
}

impl Catalogue for GrowingCopy {
    fn open(&self, root: &Root) -> Option<Result<Arc<dyn Content>, ContentError>> {
        self.copy.reader.open_growing(root, self.growth.as_ref().and_then(|growth| growth.find_open(root)))
    }

    fn attributes(&self, root: &Root) -> Vec<Attributes> {
        self.copy.attributes(root)
    }

    fn wait_for_end(&self) -> BoxFuture<'_, Status> {
        let ServedCopy { keeper, reader, .. } = &self.copy;
        let mut changes = keeper.node.catalogue.watch();
        let withdrawal = async move {
            while !keeper.copies().is_withdrawn(reader.copy.id(), &reader.copy.root())
                && changes.changed().await.is_ok()
            {}
            Status::NotOffered
        };
        futures::future::select(self.copy.wait_for_end(), withdrawal.boxed())
            .map(|ended| ended.factor_first().0)
            .boxed()
    }

    fn report_failure(&self, root: &Root, error: &ContentError) {
        self.copy.report_failure(root, error);
    }
}

impl GrowingCatalogue for GrowingCopy {
    async fn wait_for_data(&self, root: Root, range: Range<u64>) -> Option<u64> {
        match &self.growth {
            Some(growth) => growth.wait_for_data(root, range).await,
            None => Some(range.end),
        }
    }
}

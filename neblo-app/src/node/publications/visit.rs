//! Visits a keeper: brings it the latest lease, and checks its copy by a random piece.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use neblo_behaviour::internal::{AnonymousStream, Hit};
use rand::seq::IteratorRandom;

use super::ledger::{Version, VisitError};
use crate::{
    formats::metadata::lease::LeaseId,
    node::publications::Publications,
    storage::{
        content::Sample,
        store::{PublicationRow, Store},
    },
    streams::transfer::{
        FetchError, FetchOptions, Fetcher, NoMoreSources, RateLimiter, Sources,
        keeping::{WITH_A_LEASE, send_lease},
    },
    tasks,
};

/// Time for the piece to arrive.
const SAMPLE_WITHIN: Duration = Duration::from_secs(20);

impl Publications {
    /// Returns the last day of the lease that the keeper has now.
    pub(super) async fn visit(
        &self,
        row: PublicationRow,
        id: LeaseId,
        keeper: PeerId,
        hit: Hit,
    ) -> Result<u32, VisitError> {
        let changes = self.node.catalogue.leases.read().find_changes(id).cloned().unwrap_or_default();
        let mut rng = self.node.rng();
        let read = move |store: &Store| {
            let files = store.entries(row)?.into_iter();
            let files = files.filter(|file| file.len() > 0 && !changes.is_withdrawn(&file.root));
            Ok(files.choose(&mut rng).map(|file| (file.root, file.len())))
        };
        let file = self.node.store().run(read).await.map_err(|_| VisitError::Unreachable)?;
        let version = self.executor.inspect(row, |slot| slot.record.version.clone());
        let Some(Version { publication, lessor: Some(lessor), .. }) = version else {
            return Err(VisitError::Unreachable);
        };
        let lease = lessor.sign(&publication.metadata).filter(|lease| lease.id == id).ok_or(VisitError::Unreachable)?;
        let stream = self.node.connect_to_keeper(keeper, hit, WITH_A_LEASE, publication.allow_weak).await;
        let mut stream = stream
            .inspect_err(|error| tracing::debug!(target: "neblo", %error, "no stream for a visit to a keeper"))
            .map_err(|_| VisitError::Unreachable)?;
        let sent = send_lease(&mut stream, self.node.clock(), &lease).await;
        if !sent
            .inspect_err(|error| tracing::debug!(target: "neblo", %error, "a keeper has not answered a lease"))
            .map_err(|_| VisitError::Unreachable)?
        {
            return Err(VisitError::Failed);
        }
        let (root, len) = file.unwrap_or((publication.metadata.root, publication.metadata.len));
        let download = RateLimiter::with_clock(None, self.node.clock().clone());
        let options = FetchOptions { no_progress: SAMPLE_WITHIN, download, ..FetchOptions::default() };
        let mut fetcher = Fetcher::new(OneStream(Some(stream)), options);
        let sample = Arc::new(Sample::random(root, len, &mut self.node.rng()));
        match fetcher.fetch(sample, &self.node.stopping, &mut |_| {}).await {
            Ok(()) => {
                tasks::spawn(fetcher.finish());
                Ok(lease.last_day)
            }
            Err(FetchError::NoSources { last: Some(end), .. }) if end.is_publishers_fault() => Err(VisitError::Failed),
            Err(_) => Err(VisitError::Unreachable),
        }
    }
}

struct OneStream(Option<AnonymousStream>);

impl Sources for OneStream {
    type Stream = AnonymousStream;

    async fn open(&mut self) -> Result<AnonymousStream, NoMoreSources> {
        self.0.take().ok_or_else(|| NoMoreSources { why: "the stream has ended".to_owned() })
    }
}

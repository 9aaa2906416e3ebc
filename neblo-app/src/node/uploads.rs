//! Sends content to a requester, for publications and copies alike.

use std::fmt::Debug;
use std::sync::Arc;

use neblo_behaviour::internal::AnonymousStream;
use tokio::io::DuplexStream;
use tokio_util::compat::Compat;

use super::served_streams::{ActiveStream, Activity};
use crate::{
    storage::{content::Root, disks::Disk},
    streams::transfer::{
        Catalogue, EarlyRequest, GrowingCatalogue, Precedence, RateLimiter, ServeOptions, keeping::FOR_A_COPY,
        serve_from, serve_growing,
    },
};

/// A stream to content on this computer.
pub(super) type LocalStream = Compat<DuplexStream>;

/// Serves content to this node's own downloads.
pub(super) trait LocalSource: Debug + Send + Sync {
    /// Opens a stream to the publication of `root`, if it has that.
    fn open_local(&self, root: &Root) -> Option<LocalStream>;
}

/// This node's line, as all uploads share it. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Uploads {
    pub(super) rate: RateLimiter,
    precedence: Precedence,
}

impl Uploads {
    pub(super) fn new(rate: RateLimiter) -> Self {
        Self { precedence: Precedence::new(rate.clock().clone()), rate }
    }

    /// Serves a stream to a copy that may still grow.
    pub(super) async fn serve_growing(
        &self,
        stream: AnonymousStream,
        activity: Activity,
        disk: Disk,
        catalogue: Arc<impl GrowingCatalogue>,
    ) {
        let stream = self.precedence.wrap(ActiveStream::new(stream, activity, self.rate.clock().clone()), false);
        let options = ServeOptions { upload: self.rate.clone(), ..ServeOptions::default() };
        let ended = serve_growing(&disk, stream, catalogue, &options).await;
        tracing::debug!(target: "neblo", ?ended, "served a growing copy");
    }

    /// Serves a stream to the publication of `root`, which lies on `disk`. `early` came with its handshake.
    pub(super) async fn serve(
        &self,
        (stream, early, activity): (AnonymousStream, &[u8], Activity),
        (root, disk): (Root, Disk),
        catalogue: Arc<dyn Catalogue>,
    ) {
        let (first, is_for_keeper) = (EarlyRequest::decode(early, root), early == FOR_A_COPY);
        if first.is_some() {
            // It came with the handshake, so nobody reads it from the stream.
            activity.record(self.rate.clock().now());
        } else if !early.is_empty() && !is_for_keeper {
            return tracing::debug!(target: "neblo", "a stream began with an invalid request");
        }
        let stream = ActiveStream::new(stream, activity, self.rate.clock().clone());
        let stream = self.precedence.wrap(stream, is_for_keeper);
        let options = ServeOptions { upload: self.rate.clone(), ..ServeOptions::default() };
        match serve_from(&disk, stream, first, catalogue, options).await {
            Ok(served) => tracing::debug!(target: "neblo", ?served, "served a stream"),
            Err(error) => tracing::debug!(target: "neblo", %error, "serving ended"),
        }
    }
}

//! Serves copies. Each stream may ask only for the content of its own copy.

use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt};
use neblo_behaviour::internal::IncomingStream;
use tokio::runtime;
use tokio_util::{compat::TokioAsyncReadCompatExt, sync::CancellationToken};

use super::{
    Keeper,
    copies::{CopyReader, Fault},
};
use crate::{
    formats::metadata::lease::Lease,
    node::{
        served_streams::Activity,
        uploads::{LocalSource, LocalStream},
    },
    storage::content::{Attributes, Content, ContentError, Root},
    streams::transfer::{
        Catalogue, RateLimiter, ServeOptions, Status,
        keeping::{FOR_A_BATCH, FOR_A_GROWING_COPY, WITH_A_LEASE, receive_lease},
        serve_from,
    },
    tasks,
};

/// Bytes between a copy and this node's own download of it.
const LOCAL_BUFFER: usize = 256 * 1024;

impl Keeper {
    /// Serves a stream to a copy. Returns any other stream.
    pub(in crate::node) fn accept(&self, stream: IncomingStream) -> Option<IncomingStream> {
        let now = self.node.clock().now();
        if self.state().offered.is_keepers_row(stream.publication) {
            self.shared
                .served_streams
                .spawn(stream, now, |stream, activity| self.clone().serve_own_row(stream, activity));
            return None;
        }
        let Some((id, ended)) = self.state().offered.find(&stream.publication, now) else { return Some(stream) };
        let may_serve = self.is_serving();
        let reader = self.copies().read(id, self.node.today()).filter(|_| may_serve);
        let served = reader.zip(ended).map(|(reader, ended)| ServedCopy::new(self.clone(), reader, ended));
        self.shared.served_streams.spawn(stream, now, |stream, activity| async move {
            match served {
                Some(served) => served.serve(stream, activity).await,
                None => stream.refuse().await,
            }
        });
        None
    }

    async fn serve_own_row(self, stream: IncomingStream, activity: Activity) {
        let Ok((stream, early)) = stream
            .accept_early()
            .await
            .inspect_err(|error| tracing::debug!(target: "neblo", %error, "a handshake with a keeper has failed"))
        else {
            return;
        };
        match &early[..] {
            FOR_A_BATCH => self.take_deposit(stream).await,
            FOR_A_GROWING_COPY => self.serve_growing(stream, activity).await,
            _ => {}
        }
    }

    /// Takes an untrusted lease. Returns whether its copy now lasts as long as that says.
    async fn renew(&self, lease: Lease) -> bool {
        let today = self.node.today();
        self.change(move |copies| copies.renew(lease, today)).await.unwrap_or(false)
    }
}

impl LocalSource for Keeper {
    fn open_local(&self, root: &Root) -> Option<LocalStream> {
        let id = self.copies().ledger().copies.values().find(|it| it.root() == *root && it.is_whole())?.id();
        let reader = self.copies().read(id, self.node.today()).filter(|_| self.is_serving())?;
        let disk = self.node.disks.find(reader.files.path());
        let served = Arc::new(ServedCopy::new(self.clone(), reader, Arc::new(self.node.stopping.clone())));
        let upload = RateLimiter::with_clock(None, self.node.clock().clone());
        let (here, there) = tokio::io::duplex(LOCAL_BUFFER);
        tasks::spawn(async move {
            let options = ServeOptions { upload, ..ServeOptions::default() };
            let ended = serve_from(&disk, there.compat(), None, served, options).await;
            tracing::debug!(target: "neblo", ?ended, "served a copy to this node");
        });
        Some(here.compat())
    }
}

pub(super) struct ServedCopy {
    pub(super) keeper: Keeper,
    runtime: runtime::Handle,
    pub(super) reader: CopyReader,
    ended: Arc<CancellationToken>,
}

impl ServedCopy {
    pub(super) fn new(keeper: Keeper, reader: CopyReader, ended: Arc<CancellationToken>) -> Self {
        Self { keeper, runtime: runtime::Handle::current(), reader, ended }
    }

    async fn serve(self, stream: IncomingStream, activity: Activity) {
        let Ok((mut stream, mut early)) = stream
            .accept_early()
            .await
            .inspect_err(|error| tracing::debug!(target: "neblo", %error, "a handshake with a keeper has failed"))
        else {
            return;
        };
        let (keeper, id) = (self.keeper.clone(), self.reader.copy.id());
        if early == WITH_A_LEASE {
            early.clear();
            let keeper = &keeper;
            let renew = |lease: Lease| async move { lease.id == id && keeper.renew(lease).await };
            if let Err(error) = receive_lease(&mut stream, keeper.node.clock(), renew).await {
                return tracing::debug!(target: "neblo", %error, "a lease did not arrive");
            }
        }
        let source = (self.reader.copy.root(), keeper.node.disks.find(self.reader.files.path()));
        keeper.uploads.serve((stream, &early, activity), source, Arc::new(self)).await;
    }
}

impl Catalogue for ServedCopy {
    fn open(&self, root: &Root) -> Option<Result<Arc<dyn Content>, ContentError>> {
        self.reader.open(root)
    }

    fn attributes(&self, root: &Root) -> Vec<Attributes> {
        self.reader.read_attributes(root)
    }

    fn wait_for_end(&self) -> BoxFuture<'_, Status> {
        self.ended.cancelled().map(|()| Status::NotOffered).boxed()
    }

    fn report_failure(&self, root: &Root, error: &ContentError) {
        let (keeper, id, root) = (self.keeper.clone(), self.reader.copy.id(), *root);
        let is_news =
            |fault: &Fault| *fault != Fault::Missing || keeper.copies().find(id).is_some_and(|it| it.is_whole());
        let Some(fault) = Fault::read(error).filter(is_news) else { return };
        self.runtime.spawn(async move {
            let _is_silent = keeper.change(move |copies| copies.record_failure(id, &root, fault)).await;
            keeper.shared.wake.notify_one();
        });
    }
}

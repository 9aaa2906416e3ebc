//! Sends the bytes of a download to a command, in order, as they arrive.
//!
//! `neblo get -o -` writes them to its standard output. A command also writes a file to a folder that the node cannot see.

use std::sync::Arc;

use data_encoding::BASE64;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::{
    fetch_failure::explain,
    progress::{DownloadProgress, watch_download},
    request::DownloadRequest,
};
use crate::{
    formats::codes::link::Kind,
    model::{GetEvent, Transfer, TransferState},
    node::downloads::Downloads,
    problem::{NextStep, NodeProblem},
    storage::content::OrderedTarget,
    streams::transfer::Progress,
    tasks,
};

/// Bytes in one event.
const AT_ONCE: usize = 64 * 1024;

impl Downloads {
    /// Sends a file's bytes to `events`. The download ends when the reader disconnects.
    pub(super) async fn stream_file(
        &self,
        download: DownloadRequest,
        events: mpsc::Sender<GetEvent>,
        waiting: bool,
    ) -> Result<(), NodeProblem> {
        self.node.check_nodes("fetch", download.allow_weak).await?;
        self.send_warning(&events).await?;
        let link = &download.link;
        if link.kind == Kind::Collection {
            return Err(NodeProblem::usage(format!(
                "{} is a folder, which cannot be written as one stream",
                link.name
            ))
            .next(NextStep::ChooseFolder));
        }
        let transfer = Transfer {
            id: 0,
            name: link.name.clone(),
            root: hex::encode(link.root),
            output: String::new(),
            state: TransferState::Searching,
            done: 0,
            total: link.len,
            reason: None,
        };
        let (sender, progress) = watch::channel(DownloadProgress::new(transfer, download.known_hits.len()));
        let (bytes, arriving) = mpsc::channel(1);
        let fetch = async {
            let (fetched, ()) = futures::join!(self.fetch_to(&download, bytes, &sender), send_bytes(arriving, &events));
            sender.send_modify(|progress| progress.ended = Some(fetched.map(|()| "-".into())));
        };
        tokio::select! {
            ((), ended) = async { futures::join!(fetch, watch_download(progress, events.clone(), waiting)) } => ended,
            () = events.closed() => Ok(()),
        }
    }

    async fn fetch_to(
        &self,
        download: &DownloadRequest,
        bytes: mpsc::Sender<Vec<u8>>,
        progress: &watch::Sender<DownloadProgress>,
    ) -> Result<(), NodeProblem> {
        let link = &download.link;
        let target = OrderedTarget::new(link.root, link.len, bytes);
        let target = Arc::new(target.map_err(|error| NodeProblem::usage(error.to_string()))?);
        let (_, allow_weak) = watch::channel(download.allow_weak);
        // It does not wait for other downloads, because they may wait for it: `cat` reads one pipe after the other.
        let turns = Arc::new(Semaphore::new(1));
        let mut fetcher = self.fetcher(download, allow_weak, progress, turns);
        // The download ends when the reader disconnects.
        let never = CancellationToken::new();
        let mut record =
            |report: Progress| progress.send_modify(|progress| progress.record_data(report.present, report.streams));
        match fetcher.fetch(target, &never, &mut record).await {
            Ok(()) => {
                // The publisher's goodbye can wait.
                tasks::spawn(fetcher.finish());
                Ok(())
            }
            Err(error) => {
                let why = fetcher.into_sources().problem;
                Err(explain(&error, why, &progress.borrow(), None))
            }
        }
    }
}

/// Sends bytes until they end or the reader disconnects.
async fn send_bytes(mut arriving: mpsc::Receiver<Vec<u8>>, events: &mpsc::Sender<GetEvent>) {
    while let Some(bytes) = arriving.recv().await {
        for piece in bytes.chunks(AT_ONCE) {
            if events.send(GetEvent::Data { base64: BASE64.encode(piece) }).await.is_err() {
                return;
            }
        }
    }
}

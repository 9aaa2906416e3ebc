//! Transfers between a requester and publishers in one process.

mod attributes;
mod downloads;
mod folders;
mod padding;
mod publishers;
mod streams;

use std::{
    collections::{HashMap, VecDeque},
    io,
    path::PathBuf,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use futures::io::{AsyncRead, AsyncWrite};
use neblo_behaviour::Clock;
use neblo_testing::Testnet;
use tokio::sync::mpsc;
use tokio_util::{
    compat::{Compat, TokioAsyncReadCompatExt},
    sync::CancellationToken,
};

use super::{serve::Served, *};
use crate::storage::content::{Attributes, Content, ContentError, MemoryTarget, PartFile, Root, Sink};
use crate::storage::disks::Disk;
use crate::tasks;

type Duplex = Compat<tokio::io::DuplexStream>;

/// A stream that breaks after `left` written bytes, like a dying relay.
struct Cut {
    inner: Duplex,
    left: usize,
    /// Bytes written to all streams.
    sent: Arc<AtomicU64>,
}

impl AsyncRead for Cut {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for Cut {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let n = buf.len().min(self.left);
        if n == 0 {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let written = Pin::new(&mut self.inner).poll_write(cx, &buf[..n]);
        if let Poll::Ready(Ok(n)) = written {
            self.left -= n;
            self.sent.fetch_add(n as u64, Ordering::Relaxed);
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}

/// Serves fixed content and records failures.
#[derive(Default)]
struct Shelf {
    contents: HashMap<Root, Arc<dyn Content>>,
    /// Attributes sent for any request.
    attributes: Vec<Attributes>,
    failures: Mutex<Vec<String>>,
}

impl Shelf {
    fn of(contents: impl IntoIterator<Item = Arc<dyn Content>>) -> Arc<Self> {
        Arc::new(Self { contents: contents.into_iter().map(|c| (c.root(), c)).collect(), ..Self::default() })
    }
}

impl Catalogue for Shelf {
    fn open(&self, root: &Root) -> Option<Result<Arc<dyn Content>, ContentError>> {
        self.contents.get(root).cloned().map(Ok)
    }

    fn attributes(&self, _: &Root) -> Vec<Attributes> {
        self.attributes.clone()
    }

    fn report_failure(&self, _: &Root, error: &ContentError) {
        self.failures.lock().unwrap().push(error.to_string());
    }
}

/// Serves a stream that has brought no request with its handshake.
pub(crate) async fn serve<S>(
    stream: S,
    catalogue: Arc<dyn Catalogue>,
    options: ServeOptions,
) -> Result<Served, ServeError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    serve_from(&Disk::default(), stream, None, catalogue, options).await
}

type ServeTask = tokio::task::JoinHandle<Result<Served, ServeError>>;

/// Opens each stream to the first publisher, and removes it once it was at fault.
#[derive(Default)]
struct Publishers {
    shelves: VecDeque<Arc<Shelf>>,
    /// Bytes after which each stream breaks. The last value applies to all later streams.
    cuts: VecDeque<usize>,
    tasks: Vec<ServeTask>,
    ends: Vec<String>,
    /// Rate limit of each stream, in bytes a second.
    rate: Option<u64>,
    handshake_time: Duration,
    /// Bytes that all streams have carried.
    sent: Arc<AtomicU64>,
    clock: Clock,
}

impl Publishers {
    fn new(net: &Testnet, shelves: impl IntoIterator<Item = Arc<Shelf>>) -> Self {
        Self { shelves: shelves.into_iter().collect(), clock: net.clock().clone(), ..Self::default() }
    }
}

impl Sources for Publishers {
    type Stream = Duplex;

    async fn open(&mut self) -> Result<Duplex, NoMoreSources> {
        let Some(shelf) = self.shelves.front().cloned() else {
            return Err(NoMoreSources { why: "all were asked".into() });
        };
        let (here, there) = tokio::io::duplex(64 * 1024);
        let left = self.cuts.pop_front().unwrap_or(usize::MAX);
        let stream = Cut { inner: there.compat(), left, sent: self.sent.clone() };
        let options =
            ServeOptions { upload: RateLimiter::with_clock(self.rate, self.clock.clone()), ..ServeOptions::default() };
        self.tasks.push(tasks::spawn(serve(stream, shelf, options)));
        Ok(here.compat())
    }

    fn handshake_time(&self) -> Duration {
        self.handshake_time
    }

    fn report_end(&mut self, end: &StreamEnd) {
        self.ends.push(end.to_string());
        if end.is_publishers_fault() {
            self.shelves.pop_front();
        }
    }
}

fn limit(net: &Testnet, rate: Option<u64>) -> RateLimiter {
    RateLimiter::with_clock(rate, net.clock().clone())
}

fn options(net: &Testnet) -> FetchOptions {
    FetchOptions { pause: Duration::ZERO, download: limit(net, None), ..FetchOptions::default() }
}

fn data(len: usize) -> Vec<u8> {
    (0..len).map(|i| (i / 3 + i / 16_384) as u8).collect()
}

struct Target {
    dir: tempfile::TempDir,
    part: Arc<PartFile>,
}

impl Target {
    fn new(content: &dyn Content) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let part = Self::open(&dir, content);
        Self { dir, part }
    }

    fn open(dir: &tempfile::TempDir, content: &dyn Content) -> Arc<PartFile> {
        let path = dir.path().join("out");
        Arc::new(PartFile::open(&path, content.root(), content.len(), false).unwrap())
    }

    fn out(&self) -> PathBuf {
        self.dir.path().join("out")
    }
}

async fn fetch<S: Sources>(fetcher: &mut Fetcher<S>, sink: Arc<dyn Sink>) -> Result<(), FetchError> {
    fetcher.fetch(sink, &CancellationToken::new(), &mut |_| {}).await
}

/// Fetches the files of a folder. Returns those that the publisher refused.
pub(super) async fn fetch_files<S: Sources>(
    fetcher: &mut Fetcher<S>,
    files: impl IntoIterator<Item = Arc<MemoryTarget>>,
) -> Vec<(usize, Status)> {
    let groups: Vec<_> = files.into_iter().map(|file| vec![Some(file as Arc<dyn Sink>)]).collect();
    let (sender, opened) = mpsc::channel(groups.len());
    groups.into_iter().for_each(|group| sender.try_send(group).unwrap());
    drop(sender);
    let so_far = Progress { present: 0, len: 0, streams: 0 };
    fetcher.fetch_served(opened, so_far, &CancellationToken::new(), &mut |_| {}).await.unwrap()
}

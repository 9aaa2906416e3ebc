//! Downloads content from any available publisher.

use std::{fmt, sync::Arc, time::Duration};

use futures::io::{AsyncRead, AsyncWrite};
use neblo_behaviour::{Clock, protocol::backoff::Backoff};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{
    EarlyRequest, RateLimiter, Status, StreamEnd, padding::Padding, publisher_stream::PublisherStream, queue::Queue,
    saving::Saving,
};
use crate::storage::{
    content::{Attributes, GROUP, MemoryTarget, PartError, Root, Sink},
    disks::Disk,
};

/// Opens streams to publishers.
pub(crate) trait Sources: Send {
    /// A stream to a publisher.
    type Stream: AsyncRead + AsyncWrite + Unpin + Send;

    /// Waits until another stream may be opened. The caller's deadline does not include this time.
    fn wait_for_turn(&mut self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// Whether it may open a stream now. False after another download was let in first: the caller then waits for the
    /// next turn.
    fn has_turn(&self) -> bool {
        true
    }

    /// Opens a stream to a publisher. It chooses another publisher if the last one was at fault. It needs no deadline,
    /// because the caller has one.
    fn open(&mut self) -> impl Future<Output = Result<Self::Stream, NoMoreSources>> + Send;

    /// Opens a stream like [`open`](Self::open), and sends `first` with the handshake. Also returns whether the publisher has
    /// accepted it.
    fn open_early(
        &mut self,
        first: &EarlyRequest,
    ) -> impl Future<Output = Result<(Self::Stream, bool), NoMoreSources>> + Send {
        let _ = first;
        async { self.open().await.map(|stream| (stream, false)) }
    }

    /// Returns how long the handshake of the last stream has taken. That stream may then pause for twice as long.
    fn handshake_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Reports how an incomplete stream ended. [`StreamEnd::is_publishers_fault`] says whether to avoid its publisher from now on.
    fn report_end(&mut self, _end: &StreamEnd) {}
}

/// No publisher is left.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub(crate) struct NoMoreSources {
    /// The reason why there is none.
    pub why: String,
}

/// Settings of a download.
#[derive(Debug, Clone)]
pub(crate) struct FetchOptions {
    /// Concurrent windows. Sixteen of 2 MiB keep a path busy that has 7 links with 40 ms each. They wait at the publisher, not in memory.
    pub windows: usize,
    /// Size of a stream's first windows, 64 KiB to 2 MiB. Later windows adapt to its speed.
    pub first: u64,
    /// A stream is abandoned after this time without data.
    pub idle: Duration,
    /// Upper limit of that time. It doubles with each replaced stream, so that a slow path is not replaced again and
    /// again. It is reset after a stream that lasted a minute.
    pub longest_idle: Duration,
    /// A stream is also abandoned if one window takes this long.
    pub window: Duration,
    /// The transfer is abandoned after this time without progress on any stream.
    pub no_progress: Duration,
    /// First pause after a stream without progress. It doubles up to 30 times its length.
    pub pause: Duration,
    /// Download rate limit, shared with other transfers.
    pub download: RateLimiter,
}

impl Default for FetchOptions {
    fn default() -> Self {
        Self {
            windows: 16,
            // Padding comes a round trip after the first window. A longer one would show relays where a file ends.
            first: 16 * GROUP,
            idle: Duration::from_secs(30),
            longest_idle: Duration::from_secs(30),
            window: Duration::from_secs(120),
            no_progress: Duration::from_secs(180),
            pause: Duration::from_millis(200),
            download: RateLimiter::unlimited(),
        }
    }
}

impl FetchOptions {
    pub(super) fn clock(&self) -> &Clock {
        self.download.clock()
    }
}

/// Progress of a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Bytes verified and written.
    pub present: u64,
    /// Total size in bytes.
    pub len: u64,
    /// Streams opened so far.
    pub streams: u64,
}

/// The reason why a download failed. Received data is kept.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub(crate) enum FetchError {
    /// The caller asked to stop.
    #[error("the download was cancelled")]
    Cancelled,
    /// No publisher is left.
    #[error("no publisher is left to ask: {why}{}; run the same command again later to continue", Last(last))]
    NoSources {
        /// The reason why there is none.
        why: String,
        last: Option<StreamEnd>,
    },
    /// Publishers respond but send no data.
    #[error("nothing arrived for {} s{}; run the same command again later to continue", after.as_secs(), Last(last))]
    Stalled {
        /// Time without progress.
        after: Duration,
        last: Option<StreamEnd>,
    },
    /// The data cannot be written here.
    #[error(transparent)]
    Part(#[from] PartError),
}

impl FetchError {
    /// Whether the last publisher sent data that did not match the root.
    pub(crate) fn is_integrity(&self) -> bool {
        let (Self::NoSources { last, .. } | Self::Stalled { last, .. }) = self else {
            return matches!(self, Self::Part(PartError::Damaged { .. }));
        };
        matches!(last, Some(StreamEnd::BadData(_)))
    }
}

struct Last<'a>(&'a Option<StreamEnd>);

impl fmt::Display for Last<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(end) => write!(f, " (the last one: {end})"),
            None => Ok(()),
        }
    }
}

/// A stream that lasts this long was on a working path.
const STABLE_AFTER: Duration = Duration::from_secs(60);
/// Time for the padding of a complete download. It is an eighth of the download at most.
const PAD_WITHIN: Duration = Duration::from_secs(300);

/// Downloads contents in order, over as few streams as possible.
#[derive(Debug)]
pub(crate) struct Fetcher<S: Sources> {
    sources: S,
    options: FetchOptions,
    stream: Option<PublisherStream<S::Stream>>,
    streams: u64,
    padding: Option<Padding>,
    disk: Disk,
}

impl<S: Sources> Fetcher<S> {
    /// Creates a fetcher that opens its streams with `sources`.
    pub(crate) fn new(sources: S, options: FetchOptions) -> Self {
        Self { sources, options, stream: None, streams: 0, padding: None, disk: Disk::default() }
    }

    /// Continues the stream count of an earlier fetcher.
    pub(crate) fn with_streams(self, streams: u64) -> Self {
        Self { streams, ..self }
    }

    /// Hides from relays how long the download is, by requesting some data again.
    ///
    /// `is_single` says that the first content is the whole download. The data then follows it without a pause, as it
    /// does after [`fetch_served`](Self::fetch_served). Otherwise it comes in [`finish`](Self::finish).
    pub(crate) fn with_padding(self, is_single: bool) -> Self {
        Self { padding: Some(Padding::new(is_single)), ..self }
    }

    /// Names the disk to which all contents are written.
    pub(crate) fn with_disk(self, disk: Disk) -> Self {
        Self { disk, ..self }
    }

    /// Downloads everything that `sink` still needs, from any publisher. It saves received data even if it fails.
    pub(crate) async fn fetch(
        &mut self,
        sink: Arc<dyn Sink>,
        cancel: &CancellationToken,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<(), FetchError> {
        let present = sink.present();
        // Count data from an earlier run too. A relay that saw both runs could add them up.
        if let Some(padding) = self.padding.as_ref().filter(|padding| padding.is_immediate()) {
            padding.start(present);
        }
        let so_far = Progress { present, len: sink.len(), streams: self.streams };
        self.fetch_and_save(Queue::single(sink), so_far, cancel, progress).await.map(drop)
    }

    /// Downloads everything that `groups` of contents still need. Returns the indices of refused contents, with the
    /// reasons. `None` is a content that is complete already, and still counts in the indices. It saves received data
    /// even if it fails.
    ///
    /// It requests the next group while the previous one still arrives, so the stream does not pause between contents.
    /// Each content is [saved](Sink::save) as soon as it is complete. `progress` continues from `so_far`.
    pub(crate) async fn fetch_served(
        &mut self,
        groups: mpsc::Receiver<Vec<Option<Arc<dyn Sink>>>>,
        so_far: Progress,
        cancel: &CancellationToken,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<Vec<(usize, Status)>, FetchError> {
        // With a rate limit, the padding comes at the end of the download, and hides the length of all of it.
        if let Some(padding) = self.padding.as_ref().filter(|_| self.options.download.rate().is_none()) {
            padding.start(0);
        }
        self.fetch_and_save(Queue::new(groups), so_far, cancel, progress).await
    }

    async fn fetch_and_save(
        &mut self,
        mut queue: Queue,
        so_far: Progress,
        cancel: &CancellationToken,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<Vec<(usize, Status)>, FetchError> {
        let mut saving = Saving::new(self.disk.clone());
        let fetched = tokio::select! {
            fetched = self.fetch_all(&mut queue, &mut saving, so_far, progress) => fetched,
            () = cancel.cancelled() => Err(FetchError::Cancelled),
        };
        let saved = saving.finish(queue.list_open()).await;
        fetched?;
        saved?;
        Ok(queue.skipped)
    }

    async fn fetch_all(
        &mut self,
        queue: &mut Queue,
        saving: &mut Saving,
        mut so_far: Progress,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<(), FetchError> {
        let clock = self.options.clock().clone();
        // Start the clock after this. Opening the content is this node's own work.
        queue.first().await;
        let mut progress_at = clock.now();
        let mut opened_at = clock.now();
        let mut last = None;
        let mut pauses = 0u32;
        let mut options = self.options.clone();
        loop {
            let Some(first) = queue.first().await.and_then(|content| content.first_request(&options)) else {
                return Ok(());
            };
            if self.stream.is_none() {
                let since = clock.now();
                self.sources.wait_for_turn().await;
                progress_at += clock.elapsed(since);
            }
            let time_left = self.options.no_progress.saturating_sub(clock.elapsed(progress_at));
            if time_left.is_zero() {
                return Err(self.stalled(last));
            }
            let mut stream = match self.stream.take() {
                Some(stream) => stream,
                None => match clock.timeout(time_left, self.open_stream(first)).await {
                    Ok(Ok(stream)) => {
                        opened_at = clock.now();
                        // Replacing a stream on a slow path would waste what is under way, and slow the path further.
                        let pause = self.sources.handshake_time().saturating_mul(2);
                        options.idle = options.idle.max(pause.min(self.options.longest_idle));
                        stream
                    }
                    Ok(Err(_)) if !self.sources.has_turn() => continue,
                    Ok(Err(NoMoreSources { why })) => return Err(FetchError::NoSources { why, last }),
                    Err(_) => return Err(self.stalled(last)),
                },
            };
            so_far.streams = self.streams;
            let mut arrived = |bytes| {
                progress_at = clock.now();
                pauses = 0;
                so_far.present = so_far.present.saturating_add(bytes);
                progress(so_far);
            };
            let ended = stream.run(queue, &options, self.padding.as_ref(), saving, &mut arrived).await;
            let refused = queue.rewind();
            let end = match (ended, refused) {
                (Err(StreamEnd::Local(error)), _) => return Err(error.into()),
                (Err(end), _) => end,
                (Ok(()), Some(status)) => status.into(),
                (Ok(()), None) => {
                    self.stream = Some(stream);
                    continue;
                }
            };
            tracing::debug!(%end, "a stream ended before all was there");
            let was_idle = matches!(end, StreamEnd::Idle(_));
            if was_idle {
                // The path may be too slow for a whole window, whose data would be lost each time.
                options.first = 0;
            }
            if clock.elapsed(opened_at) > STABLE_AFTER {
                options.idle = self.options.idle;
            } else if was_idle {
                options.idle = options.idle.saturating_mul(2).min(self.options.longest_idle);
            }
            self.sources.report_end(&end);
            last = Some(end);
            self.pause(&mut pauses).await;
        }
    }

    /// Opens a stream that starts with the request `first`.
    async fn open_stream(&mut self, first: EarlyRequest) -> Result<PublisherStream<S::Stream>, NoMoreSources> {
        let (stream, is_sent) = self.sources.open_early(&first).await?;
        self.padding.iter().for_each(Padding::start_stream);
        self.streams = self.streams.saturating_add(1);
        Ok(PublisherStream::new(stream, is_sent.then_some(first)))
    }

    /// Changes the time without progress after which a transfer is abandoned.
    pub(crate) fn set_no_progress_limit(&mut self, limit: Duration) {
        self.options.no_progress = limit;
    }

    /// Tells the publisher that the download is complete. With [padding](Self::with_padding), this takes up to five minutes.
    pub(crate) async fn finish(mut self) -> S {
        if let Some(mut stream) = self.stream.take() {
            let is_whole = match &self.padding {
                None => true,
                Some(padding) => {
                    let padded = self.options.clock().timeout(PAD_WITHIN, stream.pad(padding, &self.options));
                    matches!(padded.await, Ok(Ok(())))
                }
            };
            if is_whole {
                stream.goodbye(self.options.clock()).await;
            }
        }
        self.sources
    }

    /// Ends a failed download at once, without padding. Returns the sources.
    pub(crate) fn into_sources(self) -> S {
        self.sources
    }

    fn stalled(&self, last: Option<StreamEnd>) -> FetchError {
        FetchError::Stalled { after: self.options.no_progress, last }
    }

    /// Pauses between streams that break immediately.
    async fn pause(&mut self, pauses: &mut u32) {
        if let Some(before) = pauses.checked_sub(1) {
            let first = self.options.pause;
            self.options.clock().sleep(Backoff { first, longest: first.saturating_mul(30) }.after(before)).await;
        }
        *pauses = pauses.saturating_add(1);
    }
}

/// Downloads at most `max` bytes into memory. It also returns the attributes that the publisher sent for the files of a manifest.
pub(crate) async fn fetch_with_attributes<S: Sources>(
    fetcher: &mut Fetcher<S>,
    root: Root,
    len: u64,
    max: usize,
    cancel: &CancellationToken,
) -> Result<(Vec<u8>, Vec<Attributes>), FetchError> {
    let target = Arc::new(MemoryTarget::new(root, len, max)?);
    fetcher.fetch(target.clone(), cancel, &mut |_| {}).await?;
    // The download succeeded, so the content is complete.
    Ok((target.take().unwrap_or_default(), target.attributes()))
}

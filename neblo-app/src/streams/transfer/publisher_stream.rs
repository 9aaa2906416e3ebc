//! The requester's side of one stream.

use std::{
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::{
    FutureExt,
    future::{Either, join, select},
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf},
};
use neblo_behaviour::Clock;
use tokio::{
    sync::{Semaphore, mpsc},
    task::JoinHandle,
};

use super::{
    EarlyRequest, FetchOptions,
    padding::Padding,
    queue::{Queue, QueuedContent},
    saving::Saving,
    wire::{self, Request, Response, Status, Window, WireError},
};
use crate::{
    formats::cbor,
    storage::content::{
        GROUP, MAX_ATTRIBUTES, MAX_WINDOW, PartError, Sink, SliceError, ZeroGroups, max_slice_len, restore_zeros,
    },
    tasks,
};

/// After a window that arrives within this time, the next one is larger.
const FAST: Duration = Duration::from_millis(500);
/// After a window that takes this long, the next one is smaller.
const SLOW: Duration = Duration::from_secs(4);
/// Time for the publisher to answer `Done`.
const GOODBYE: Duration = Duration::from_secs(5);
/// Slots of a window with more than one group. A shorter window takes one slot, so small files need not wait for each other.
const LONG_WINDOW_SLOTS: usize = 16;

/// The reason why a stream ended before the content was complete.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StreamEnd {
    /// It broke, or the publisher violated the protocol.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// No data arrived for too long.
    #[error("nothing came from the publisher for {} s", .0.as_secs())]
    Idle(Duration),
    /// The publisher refused the request.
    #[error(transparent)]
    Refused(#[from] Status),
    /// The publisher sent data that does not match the root. None of it was kept.
    #[error("the publisher sent wrong data: {0}")]
    BadData(SliceError),
    /// The data cannot be written here. Another publisher would not help.
    #[error(transparent)]
    Local(PartError),
}

impl StreamEnd {
    /// Whether to avoid this publisher for this content. A broken or slow stream does not count, because the path may be the cause.
    pub(crate) fn is_publishers_fault(&self) -> bool {
        match self {
            Self::BadData(_) => true,
            Self::Refused(status) => *status != Status::Unavailable,
            Self::Wire(error) => !matches!(error, WireError::Io(_)),
            Self::Idle(_) | Self::Local(_) => false,
        }
    }
}

impl From<io::Error> for StreamEnd {
    fn from(error: io::Error) -> Self {
        Self::Wire(error.into())
    }
}

impl From<PartError> for StreamEnd {
    fn from(error: PartError) -> Self {
        match error {
            PartError::Slice(error) => Self::BadData(error),
            error => Self::Local(error),
        }
    }
}

/// One stream to a publisher. It is unusable after an error.
#[derive(Debug)]
pub(super) struct PublisherStream<S> {
    reader: ReadHalf<S>,
    writer: WriteHalf<S>,
    /// The first request, if it has left with the handshake.
    early: Option<EarlyRequest>,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> PublisherStream<S> {
    pub(super) fn new(stream: S, early: Option<EarlyRequest>) -> Self {
        let (reader, writer) = stream.split();
        Self { reader, writer, early }
    }

    /// Downloads everything in `queue`, except refused content. `arrived` gets the length of each window that was verified
    /// and written.
    pub(super) async fn run(
        &mut self,
        queue: &mut Queue,
        options: &FetchOptions,
        padding: Option<&Padding>,
        saving: &mut Saving,
        arrived: &mut (dyn FnMut(u64) + Send),
    ) -> Result<(), StreamEnd> {
        let room = options.windows.max(1).saturating_mul(LONG_WINDOW_SLOTS);
        let slots = Semaphore::new(room);
        let window_size = AtomicU64::new(options.first_window());
        let (sender, pending) = mpsc::channel(room);
        let unanswered = padding.map_or(0, Padding::unanswered);
        let mut requester = Requester {
            writer: &mut self.writer,
            early: self.early.take(),
            options,
            slots: &slots,
            window_size: &window_size,
            padding,
        };
        let mut receiver = Receiver {
            reader: &mut self.reader,
            options,
            slots: &slots,
            window_size: &window_size,
            padding,
            spare: Vec::new(),
            refusal: None,
            is_over: false,
        };
        let requesting = requester.run(queue, sender);
        let receiving = receiver.run(unanswered, pending, saving, arrived);
        futures::pin_mut!(requesting, receiving);
        match select(requesting, receiving).await {
            // If sending requests failed, earlier answers may still arrive, or the reason for the end.
            Either::Left((result, receiving)) => {
                receiving.await?;
                result
            }
            Either::Right((result, _)) => result,
        }
    }

    /// Completes the padding. The data is dropped.
    pub(super) async fn pad(&mut self, padding: &Padding, options: &FetchOptions) -> Result<(), WireError> {
        loop {
            while let Some(window) = padding.next_window(options.largest_window()) {
                options.download.acquire(window.end.saturating_sub(window.start)).await;
                wire::write(&mut self.writer, &Request::Window(window)).await?;
            }
            self.writer.flush().await?;
            if padding.unanswered() == 0 {
                return Ok(());
            }
            let len = match wire::read::<_, Response>(&mut self.reader).await? {
                Some(Response::Slice(len)) => len,
                // It was requested before the publisher refused the content itself.
                Some(Response::Refused(_)) => 0,
                _ => return Err(WireError::Protocol("padding was not answered")),
            };
            if u64::from(len) > max_slice_len(MAX_WINDOW) {
                return Err(WireError::Protocol("a slice is longer than any window"));
            }
            let slice = (&mut self.reader).take(len.into());
            if futures::io::copy(slice, &mut futures::io::sink()).await? < u64::from(len) {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            padding.record_padding_answers(1);
        }
    }

    /// Ends the stream with `Done`, so that the publisher knows that the transfer is complete.
    pub(super) async fn goodbye(mut self, clock: &Clock) {
        let end = async {
            wire::write(&mut self.writer, &Request::Done).await?;
            self.writer.flush().await?;
            let _ = wire::read::<_, Response>(&mut self.reader).await?;
            self.writer.close().await?;
            Ok::<_, WireError>(())
        };
        if !matches!(clock.timeout(GOODBYE, end).await, Ok(Ok(()))) {
            tracing::debug!("the publisher did not answer the end of the stream");
        }
    }
}

struct RequestedWindow {
    content: Arc<QueuedContent>,
    range: Range<u64>,
}

/// Number of slots that a window takes.
fn count_slots(window: &Range<u64>) -> u32 {
    if window.end.saturating_sub(window.start) <= GROUP { 1 } else { LONG_WINDOW_SLOTS as u32 }
}

/// Sends the requests of a stream.
struct Requester<'a, W> {
    writer: &'a mut W,
    /// The first request, if it has left with the handshake.
    early: Option<EarlyRequest>,
    options: &'a FetchOptions,
    slots: &'a Semaphore,
    /// Size of the next window.
    window_size: &'a AtomicU64,
    padding: Option<&'a Padding>,
}

impl<W: AsyncWrite + Unpin> Requester<'_, W> {
    /// Requests all windows. It requests the next content before the previous one has arrived, because a pause would show
    /// relays where a file ends.
    async fn run(&mut self, queue: &mut Queue, pending: mpsc::Sender<RequestedWindow>) -> Result<(), StreamEnd> {
        while let Some(content) = flush_before_pause(self.writer, queue.take()).await? {
            let (root, len) = (content.sink.root(), content.sink.len());
            // The first answer has the attributes of all files.
            let mut attributes = content.sink.wants_attributes();
            for range in &content.ranges {
                let mut start = range.start;
                while start < range.end && content.refused.get().is_none() {
                    let early = self.early.take();
                    let size = self.window_size.load(Ordering::Relaxed).min(content.sink.limit_window().max(GROUP));
                    let end = match &early {
                        Some(EarlyRequest(window)) => window.end,
                        None => start.saturating_add(size).min(range.end),
                    };
                    self.wait_for_room(&(start..end)).await?;
                    if let Some(padding) = self.padding {
                        padding.record_request(root, len, &(start..end));
                    }
                    // The receiver learns of a window before the request is written, so its time-out also covers a blocked write.
                    if pending.send(RequestedWindow { content: content.clone(), range: start..end }).await.is_err() {
                        return Ok(());
                    }
                    let attributes = std::mem::take(&mut attributes);
                    let window = Window { root, len, start, end, attributes, packed: true };
                    if early.is_none() {
                        wire::write(self.writer, &Request::Window(window)).await?;
                    }
                    start = end;
                }
            }
        }
        // If all content has arrived, no answer is pending. Only this time-out notices that the publisher stopped reading.
        let idle = self.options.idle;
        self.options.clock().timeout(idle, self.finish(queue)).await.unwrap_or(Err(StreamEnd::Idle(idle)))
    }

    /// Takes the slots of a window, and waits until the rate limit allows its answer.
    async fn wait_for_room(&mut self, window: &Range<u64>) -> Result<(), StreamEnd> {
        let count = count_slots(window);
        if self.slots.available_permits() < count as usize {
            self.writer.flush().await?;
            // Small files wait until several fit. Their requests then share a record.
            drop(self.slots.acquire_many(LONG_WINDOW_SLOTS as u32).await);
        }
        // This fails only if the semaphore is closed, which never happens.
        if let Ok(slots) = self.slots.acquire_many(count).await {
            slots.forget();
        }
        flush_before_pause(self.writer, self.options.download.acquire(window.end.saturating_sub(window.start))).await?;
        Ok(())
    }

    /// Requests padding if it follows the content without a pause, and flushes all requests.
    async fn finish(&mut self, queue: &Queue) -> Result<(), StreamEnd> {
        if let Some(padding) = self.padding.filter(|padding| padding.is_immediate())
            && self.options.download.rate().is_none()
        {
            // A pause here would show relays where the content ends. After a refusal, the length is known only later.
            while !queue.has_refused()
                && let Some(window) = padding.next_window(MAX_WINDOW)
            {
                wire::write(self.writer, &Request::Window(window)).await?;
            }
        }
        self.writer.flush().await?;
        Ok(())
    }
}

/// Waits for `next`. If that takes time, it flushes all requests together first.
pub(super) async fn flush_before_pause<W: AsyncWrite + Unpin, T>(
    writer: &mut W,
    next: impl Future<Output = T>,
) -> io::Result<T> {
    futures::pin_mut!(next);
    if let Some(next) = next.as_mut().now_or_never() {
        return Ok(next);
    }
    writer.flush().await?;
    Ok(next.await)
}

/// The answer to a window.
struct Answer {
    content: Arc<QueuedContent>,
    range: Range<u64>,
    /// `None` if the publisher refused the window, or an earlier one that the sink needs first.
    slice: Option<Vec<u8>>,
}

impl Answer {
    /// Verifies and writes the window. Blocks on the disk.
    fn write(mut self) -> Result<Self, PartError> {
        if let Some(slice) = &self.slice {
            match self.content.sink.write_slice(self.range.clone(), slice) {
                // The publisher refused an earlier window, and this sink needs the bytes in order.
                Err(PartError::OutOfOrder { .. }) if self.content.refused.get().is_some() => self.slice = None,
                written => written?,
            }
        }
        Ok(self)
    }
}

/// An answer as it comes.
struct Received {
    slice: Vec<u8>,
    /// Length of the attributes that follow.
    attributes: u32,
    /// Groups that the slice leaves out.
    zeros: ZeroGroups,
}

/// Reads the answers of a stream.
struct Receiver<'a, R> {
    reader: &'a mut R,
    options: &'a FetchOptions,
    slots: &'a Semaphore,
    window_size: &'a AtomicU64,
    padding: Option<&'a Padding>,
    /// A buffer to reuse.
    spare: Vec<u8>,
    /// Set if the last answer was a refusal.
    refusal: Option<Status>,
    /// Whether the publisher has ended the stream with a refusal. It then holds for all requests.
    is_over: bool,
}

impl<R: AsyncRead + Unpin> Receiver<'_, R> {
    /// Reads all answers, and first those to `unanswered` windows of padding. While one window is verified and written, the
    /// next one arrives.
    async fn run(
        &mut self,
        unanswered: usize,
        mut pending: mpsc::Receiver<RequestedWindow>,
        saving: &mut Saving,
        arrived: &mut (dyn FnMut(u64) + Send),
    ) -> Result<(), StreamEnd> {
        for _ in 0..unanswered {
            self.skip_padding().await?;
            // The stream works, although it brings nothing new yet.
            arrived(0);
        }
        if let Some(padding) = self.padding {
            padding.record_padding_answers(unanswered);
        }
        let mut writing = None;
        loop {
            // A window counts as soon as it is written. On a long path, the next one may take much longer.
            let (answer, written) = join(self.receive(&mut pending), finish_writing(writing, saving, arrived)).await;
            self.spare = written?;
            // Complete windows are kept even if the stream broke after them.
            let Some(answer) = answer? else { return Ok(()) };
            writing = Some(tasks::spawn(saving.write(move || answer.write())));
        }
    }

    /// Reads the next answer. `None` after the last one.
    async fn receive(&mut self, pending: &mut mpsc::Receiver<RequestedWindow>) -> Result<Option<Answer>, StreamEnd> {
        let Some(RequestedWindow { content, range }) = pending.recv().await else { return Ok(None) };
        let (clock, limit) = (self.options.clock(), self.options.window);
        let begun = clock.now();
        let received =
            clock.timeout(limit, self.read_slice(&*content.sink, &range)).await.map_err(|_| StreamEnd::Idle(limit))?;
        self.slots.add_permits(count_slots(&range) as usize);
        let (root, len) = (content.sink.root(), content.sink.len());
        let slice = match received {
            Ok(slice) => {
                self.adapt_window(clock.elapsed(begun));
                self.padding.iter().for_each(|padding| padding.record_arrival(root, len, &range));
                Some(slice)
            }
            // Reads the answers to earlier requests too, so that the stream can be used for other content.
            Err(StreamEnd::Refused(status)) if !self.is_over => {
                self.padding.iter().for_each(|padding| padding.record_refusal(root, len, &range));
                _ = content.refused.get_or_init(|| status);
                None
            }
            Err(end) => return Err(end),
        };
        Ok(Some(Answer { content, range, slice }))
    }

    /// Reads an answer to padding, and drops it.
    async fn skip_padding(&mut self) -> Result<(), StreamEnd> {
        match self.read_answer(MAX_WINDOW).await {
            Ok(Received { slice, attributes: 0, zeros: 0 }) => self.spare = slice,
            Ok(_) => return Err(WireError::Protocol("padding was not a plain slice").into()),
            // It was requested before the publisher refused the content itself.
            Err(StreamEnd::Refused(_)) if !self.is_over => {}
            Err(end) => return Err(end),
        }
        Ok(())
    }

    /// Reads the answer to one window.
    async fn read_slice(&mut self, sink: &dyn Sink, range: &Range<u64>) -> Result<Vec<u8>, StreamEnd> {
        let Received { slice, attributes, zeros } = self.read_answer(range.end.saturating_sub(range.start)).await?;
        if attributes > 0 {
            self.read_attributes(sink, attributes).await?;
        }
        if zeros == 0 {
            return Ok(slice);
        }
        let whole = restore_zeros(sink.len(), range, &slice, zeros).map_err(StreamEnd::BadData)?;
        let left_out = whole.len().saturating_sub(slice.len()) as u64;
        self.options.download.give_back(left_out);
        self.padding.iter().for_each(|padding| padding.record_omission(left_out));
        self.spare = slice;
        Ok(whole)
    }

    /// Reads an answer up to the end of its slice.
    async fn read_answer(&mut self, window: u64) -> Result<Received, StreamEnd> {
        let idle = self.options.idle;
        let late = |_| StreamEnd::Idle(idle);
        let response = self.options.clock().timeout(idle, wire::read(self.reader)).await.map_err(late)??;
        let (len, attributes, zeros) = match response {
            Some(Response::Slice(len)) => (len, 0, 0),
            Some(Response::Described(len, attributes)) => (len, attributes, 0),
            Some(Response::Packed(len, low, high)) => (len, 0, ZeroGroups::from(high) << 64 | ZeroGroups::from(low)),
            Some(Response::Refused(status)) => {
                self.refusal = Some(status);
                return Err(status.into());
            }
            Some(Response::Bye) => {
                return Err(WireError::Protocol("the end was not asked for").into());
            }
            None => return Err(self.explain_end(self.refusal)),
        };
        self.refusal = None;
        if u64::from(len) > max_slice_len(window) {
            return Err(WireError::Protocol("a slice is longer than its window").into());
        }
        let mut slice = std::mem::take(&mut self.spare);
        slice.resize(usize::try_from(len).unwrap_or(usize::MAX), 0);
        self.fill(&mut slice).await?;
        Ok(Received { slice, attributes, zeros })
    }

    /// Reads the attributes after a slice and passes them to `sink`.
    async fn read_attributes(&mut self, sink: &dyn Sink, len: u32) -> Result<(), StreamEnd> {
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        if !sink.wants_attributes() || len > MAX_ATTRIBUTES {
            return Err(WireError::Protocol("attributes are too long, or were not asked for").into());
        }
        let mut bytes = vec![0; len];
        self.fill(&mut bytes).await?;
        sink.describe(cbor::decode(&bytes, MAX_ATTRIBUTES).map_err(WireError::Cbor)?);
        Ok(())
    }

    /// Explains why the publisher has ended the stream before its last answer.
    fn explain_end(&mut self, refusal: Option<Status>) -> StreamEnd {
        self.is_over = refusal.is_some();
        refusal.map_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof).into(), StreamEnd::from)
    }

    async fn fill(&mut self, buffer: &mut [u8]) -> Result<(), StreamEnd> {
        let (clock, idle) = (self.options.clock(), self.options.idle);
        let (mut filled, mut read_at, mut time_left) = (0usize, clock.now(), idle);
        loop {
            let reading = async {
                while let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty()) {
                    match self.reader.read(rest).await? {
                        0 => return Err(self.explain_end(buffer.get(..filled).and_then(wire::find_refusal))),
                        n => (filled, read_at) = (filled.saturating_add(n), clock.now()),
                    }
                }
                Ok(())
            };
            // One timer serves many reads, because starting one wakes another thread.
            if let Ok(ended) = clock.timeout(time_left, reading).await {
                return ended;
            }
            time_left = idle.saturating_sub(clock.elapsed(read_at));
            if time_left.is_zero() {
                return Err(StreamEnd::Idle(idle));
            }
        }
    }

    /// Chooses the size of the next window by the time that the last one took.
    fn adapt_window(&self, took: Duration) {
        let size = self.window_size.load(Ordering::Relaxed);
        let next = if took < FAST {
            size.saturating_mul(2).min(self.options.largest_window())
        } else if took > SLOW {
            (size >> 1).max(self.options.smallest_window())
        } else {
            size
        };
        self.window_size.store(next, Ordering::Relaxed);
    }
}

/// Waits until a window is written, and reports it. Begins to save its content after the last window. Returns the window's
/// buffer.
async fn finish_writing(
    writing: Option<JoinHandle<Result<Answer, PartError>>>,
    saving: &mut Saving,
    arrived: &mut (dyn FnMut(u64) + Send),
) -> Result<Vec<u8>, StreamEnd> {
    let Some(writing) = writing else { return Ok(Vec::new()) };
    let Answer { content, range, slice } =
        writing.await.map_err(|error| io::Error::other(format!("writing was stopped: {error}")))??;
    if slice.is_some() {
        arrived(range.end.saturating_sub(range.start));
    }
    if content.is_over() {
        saving.start(content.sink.clone()).await?;
    }
    Ok(slice.unwrap_or_default())
}

impl FetchOptions {
    fn smallest_window(&self) -> u64 {
        4 * GROUP
    }

    /// With a rate limit, a window holds about a quarter of a second of data. A broken stream loses its current window.
    fn largest_window(&self) -> u64 {
        let capped = self.download.rate().map_or(MAX_WINDOW, |rate| rate / 4);
        (capped & !(GROUP - 1)).clamp(self.smallest_window(), MAX_WINDOW)
    }

    pub(super) fn first_window(&self) -> u64 {
        self.first.clamp(self.smallest_window(), self.largest_window())
    }
}

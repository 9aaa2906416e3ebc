//! The publisher's side of a transfer.

use std::{io, sync::Arc, time::Duration};

use futures::future::{self, BoxFuture, FutureExt};
use futures::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

use super::{
    EarlyRequest, RateLimiter,
    wire::{self, REFUSAL_LEN, Request, Response, Status, Window, WireError},
};
use crate::{
    formats::cbor,
    storage::{
        content::{Attributes, Content, ContentError, GROUP, MAX_ATTRIBUTES, Root, is_window, remove_zeros},
        disks::{Disk, DiskError},
    },
};

/// Bytes in one write without a rate limit.
const PORTION: usize = 256 * 1024;
/// Bytes in one write with a rate limit. They fit a record that is padded to 16 KiB.
const LIMITED_PORTION: usize = 16_000;
/// Bytes in one write with a rate limit below [`SLOW`]. They fit a record that is padded to 1 KiB.
const SLOW_PORTION: usize = 1_000;
/// Rate limit in bytes a second below which writes are short. Requesters abandon a stream after some seconds without
/// data, so each must get its turn in time.
const SLOW: u64 = 512 * 1024;

/// Requests that wait for their answers. Our requesters send fewer. Further ones stay in the stream.
const MAX_READ_AHEAD: usize = 1_100;

/// The content of one publication, which one stream may request.
pub(crate) trait Catalogue: Send + Sync + 'static {
    /// Opens the content of `root`; `None` if it is not part of the publication. May block on the disk.
    fn open(&self, root: &Root) -> Option<Result<Arc<dyn Content>, ContentError>>;

    /// The attributes of the file `root`, or of all files that the manifest `root` lists, in order. Empty if unknown.
    /// May block on the disk.
    fn attributes(&self, root: &Root) -> Vec<Attributes> {
        let _ = root;
        Vec::new()
    }

    /// Waits until the publication ends. Returns the reason for the requester, which gets no more data.
    fn wait_for_end(&self) -> BoxFuture<'_, Status> {
        future::pending().boxed()
    }

    /// Reports that content cannot be served, so that the publication can be checked.
    fn report_failure(&self, _root: &Root, _error: &ContentError) {}
}

/// Settings of a publisher.
#[derive(Debug, Clone)]
pub(crate) struct ServeOptions {
    /// Upload rate limit, shared with other streams.
    pub upload: RateLimiter,
    /// Disconnects a requester that neither sends requests nor reads data for this time.
    pub idle: Duration,
}

impl Default for ServeOptions {
    fn default() -> Self {
        Self { upload: RateLimiter::unlimited(), idle: Duration::from_secs(120) }
    }
}

/// Statistics of one stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Served {
    /// Windows answered with a slice.
    pub windows: u64,
    /// Bytes of content sent, without hashes.
    pub bytes: u64,
    /// Number of refused windows.
    pub refused: u64,
}

/// The reason why a stream ended early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServeError {
    /// The stream broke, or the requester violated the protocol.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The requester closed the stream without `Done`.
    #[error("the requester went away before it was done")]
    Gone,
    /// The requester sent or read nothing for too long.
    #[error("the requester was idle for too long")]
    Idle,
    /// The publication has ended, or the task was cancelled.
    #[error("the publication has ended, or the node is stopping")]
    Stopped,
}

/// Serves one stream until the requester has finished. `first` is a request that came with the handshake. The content is on `disk`.
pub(crate) async fn serve_from<S>(
    disk: &Disk,
    stream: S,
    first: Option<EarlyRequest>,
    catalogue: Arc<dyn Catalogue>,
    options: ServeOptions,
) -> Result<Served, ServeError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    let (reader, mut writer) = stream.split();
    // One answer is written, one waits and one is prepared, so memory holds at most three windows.
    let (answers, waiting) = mpsc::channel(1);
    let (requests, received) = mpsc::channel(MAX_READ_AHEAD);
    let making = make_answers(disk, received, first, catalogue.clone(), answers, &options);
    let writing = write_answers(&mut writer, waiting, &options, catalogue.wait_for_end());
    let (made, served) = tokio::select! {
        biased;
        ended = future::join(making, writing) => ended,
        Some(error) = read_requests(reader, requests) => return Err(error.into()),
    };
    let served = served?;
    made?;
    options.within(writer.close()).await??;
    Ok(served)
}

pub(super) struct Answer {
    pub(super) response: Response,
    /// The slice, and the attributes if the requester wants them.
    pub(super) data: Vec<u8>,
    /// Bytes of content in the slice.
    content_len: u64,
}

impl Answer {
    fn refuse(status: Status) -> Self {
        Self { response: Response::Refused(status), data: Vec::new(), content_len: 0 }
    }
}

type ReadRequest = Result<Option<Request>, WireError>;

/// Reads requests ahead of their answers, and returns the error if the stream breaks.
///
/// Over TCP, writes succeed for a while after the requester has left. They would take the line from those who stay.
async fn read_requests<R: AsyncRead + Unpin>(mut reader: R, requests: mpsc::Sender<ReadRequest>) -> Option<io::Error> {
    loop {
        let request = match wire::read(&mut reader).await {
            Err(WireError::Io(error)) => return Some(error),
            request => request,
        };
        let is_last = !matches!(request, Ok(Some(Request::Window(_))));
        if requests.send(request).await.is_err() || is_last {
            return None;
        }
    }
}

/// Prepares the answers in order. Ends when the requester has finished or the writer has stopped.
async fn make_answers(
    disk: &Disk,
    mut requests: mpsc::Receiver<ReadRequest>,
    mut first: Option<EarlyRequest>,
    catalogue: Arc<dyn Catalogue>,
    answers: mpsc::Sender<Answer>,
    options: &ServeOptions,
) -> Result<(), ServeError> {
    let mut open: Option<Arc<dyn Content>> = None;
    loop {
        let request = match first.take() {
            Some(EarlyRequest(window)) => Some(Request::Window(window)),
            None => tokio::select! {
                request = options.within(requests.recv()) => request?.ok_or(ServeError::Gone)??,
                () = answers.closed() => return Ok(()),
            },
        };
        let answer = match request {
            None => return Err(ServeError::Gone),
            Some(Request::Done) => {
                let bye = Answer { response: Response::Bye, data: Vec::new(), content_len: 0 };
                let _ = answers.send(bye).await;
                return Ok(());
            }
            Some(Request::Window(window)) => {
                let catalogue = catalogue.clone();
                let opened = open.take();
                let (answer, opened) = match disk.run(move || make_answer(&*catalogue, opened, &window)).await {
                    Ok(made) => made,
                    Err(DiskError::Silent(_)) => (Answer::refuse(Status::Unavailable), None),
                    Err(DiskError::Stopped(_)) => return Err(ServeError::Stopped),
                };
                open = opened;
                answer
            }
        };
        if answers.send(answer).await.is_err() {
            return Ok(());
        }
    }
}

/// Prepares one answer. `open` is the content of the previous request.
pub(super) fn make_answer(
    catalogue: &dyn Catalogue,
    open: Option<Arc<dyn Content>>,
    window: &Window,
) -> (Answer, Option<Arc<dyn Content>>) {
    let refuse = Answer::refuse;
    let failed = |error: ContentError| {
        catalogue.report_failure(&window.root, &error);
        refuse(if error.is_source_lost() { Status::SourceLost } else { Status::Unavailable })
    };
    let content = match open.filter(|content| content.root() == window.root) {
        Some(content) => content,
        None => match catalogue.open(&window.root) {
            None => return (refuse(Status::NotOffered), None),
            Some(Err(error)) => return (failed(error), None),
            Some(Ok(content)) => content,
        },
    };
    if content.len() != window.len {
        return (refuse(Status::WrongLength), Some(content));
    }
    let range = window.start..window.end;
    if !is_window(&range, window.len) {
        return (refuse(Status::BadRange), Some(content));
    }
    let mut slice = Vec::with_capacity(slice_capacity(&range));
    if let Err(error) = content.encode(range.clone(), &mut slice) {
        return (failed(error), None);
    }
    // The answer with attributes is short anyway, and so is that to a small file.
    let is_packed = window.packed && !window.attributes && range.end.saturating_sub(range.start) >= GROUP;
    let zeros = if is_packed { remove_zeros(window.len, &range, &mut slice) } else { 0 };
    let Ok(len) = u32::try_from(slice.len()) else {
        return (refuse(Status::BadRange), Some(content));
    };
    let mut response = match zeros {
        0 => Response::Slice(len),
        _ => Response::Packed(len, zeros as u64, (zeros >> 64) as u64),
    };
    if window.attributes
        && let Some((described, attributes)) = encode_attributes(&catalogue.attributes(&window.root))
    {
        response = Response::Described(len, described);
        slice.extend_from_slice(&attributes);
    }
    (Answer { response, data: slice, content_len: range.end.saturating_sub(range.start) }, Some(content))
}

/// Encodes attributes. Returns their length too.
fn encode_attributes(attributes: &[Attributes]) -> Option<(u32, Vec<u8>)> {
    let bytes = cbor::encode(&attributes, MAX_ATTRIBUTES).ok().filter(|_| !attributes.is_empty())?;
    Some((u32::try_from(bytes.len()).ok()?, bytes))
}

fn slice_capacity(range: &std::ops::Range<u64>) -> usize {
    let bound = crate::storage::content::max_slice_len(range.end.saturating_sub(range.start));
    usize::try_from(bound).unwrap_or_default()
}

/// Writes answers until the requester has finished or the publication has ended.
async fn write_answers<W: AsyncWrite + Unpin>(
    writer: &mut W,
    mut answers: mpsc::Receiver<Answer>,
    options: &ServeOptions,
    mut end: BoxFuture<'_, Status>,
) -> Result<Served, ServeError> {
    let mut served = Served::default();
    let status = loop {
        let answer = tokio::select! {
            biased;
            status = &mut end => break status,
            answer = answers.recv() => answer,
        };
        let Some(answer) = answer else { return Ok(served) };
        options.within(wire::write(writer, &answer.response)).await??;
        if let Some(status) = write_data(writer, &answer.data, options, &mut end).await? {
            break status;
        }
        if answers.is_empty() {
            // Flushes several short answers together.
            options.within(writer.flush()).await??;
        }
        match answer.response {
            Response::Slice(_) | Response::Described(..) | Response::Packed(..) => {
                served.windows = served.windows.saturating_add(1);
                served.bytes = served.bytes.saturating_add(answer.content_len);
            }
            Response::Refused(_) => served.refused = served.refused.saturating_add(1),
            Response::Bye => {}
        }
    };
    // The other side of this stream ends too.
    drop(answers);
    Err(end_with_refusal(writer, status, options).await)
}

/// Tells the requester why the publication has ended.
pub(super) async fn end_with_refusal<W: AsyncWrite + Unpin>(
    writer: &mut W,
    status: Status,
    options: &ServeOptions,
) -> ServeError {
    let goodbye = async {
        wire::write(writer, &Response::Refused(status)).await?;
        writer.close().await.map_err(WireError::from)
    };
    // A slow path still holds earlier data. A requester that does not read learns only that the stream broke.
    let _told = options.within(goodbye).await;
    ServeError::Stopped
}

/// Writes a slice. If the publication ends meanwhile, it stops within the slice, and returns the reason.
pub(super) async fn write_data<W: AsyncWrite + Unpin>(
    writer: &mut W,
    mut rest: &[u8],
    options: &ServeOptions,
    end: &mut BoxFuture<'_, Status>,
) -> Result<Option<Status>, ServeError> {
    while !rest.is_empty() {
        let status = tokio::select! {
            biased;
            status = &mut *end => status,
            written = write_portion(writer, &mut rest, options) => {
                written?;
                continue;
            }
        };
        // The requester finds the reason only if it ends before the slice does.
        if rest.len() <= REFUSAL_LEN {
            options.within(writer.write_all(rest)).await??;
        }
        return Ok(Some(status));
    }
    Ok(None)
}

/// Writes the next bytes, as soon as the rate limit allows, and removes them from `rest`. It may be cancelled at any time.
async fn write_portion<W: AsyncWrite + Unpin>(
    writer: &mut W,
    rest: &mut &[u8],
    options: &ServeOptions,
) -> Result<(), ServeError> {
    let rate = options.upload.rate();
    if rate.is_some() {
        // Flushes before the next pause. If the requester has disconnected, this fails, and no more bytes count against the limit.
        options.within(writer.flush()).await??;
    }
    let mut left = choose_portion(rate).min(rest.len());
    options.upload.acquire(left as u64).await;
    let writing = async {
        while let Some(portion) = rest.get(..left).filter(|portion| !portion.is_empty()) {
            let written = writer.write(portion).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            *rest = rest.get(written..).unwrap_or_default();
            left = left.saturating_sub(written);
        }
        Ok::<_, io::Error>(())
    };
    Ok(options.within(writing).await??)
}

/// Bytes in one write for a rate limit.
fn choose_portion(rate: Option<u64>) -> usize {
    match rate {
        None => PORTION,
        Some(..SLOW) => SLOW_PORTION,
        Some(SLOW..) => LIMITED_PORTION,
    }
}

impl ServeOptions {
    /// Waits for `future`, but not longer than a requester may be idle.
    pub(super) async fn within<F: Future>(&self, future: F) -> Result<F::Output, ServeError> {
        self.upload.clock().timeout(self.idle, future).await.map_err(|_| ServeError::Idle)
    }
}

impl From<std::io::Error> for ServeError {
    fn from(error: std::io::Error) -> Self {
        Self::Wire(error.into())
    }
}

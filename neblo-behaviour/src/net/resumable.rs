//! A stream that goes on over another one when it is cut.

use std::fmt;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, watch};

use super::segments::Segments;
use crate::budget::{Account, Charge};

/// Time for which both ends of a connection wait for another stream, unless their programs choose otherwise.
///
/// Linux repeats unanswered TCP data for about as long (`tcp_retries2`). So a connection lasts like one in a home network.
pub const RESUME_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Most bytes of one read. One record of the anonymous stream.
const CHUNK: usize = 16 * 1024;
/// Reads that bring nothing for the caller, before the task yields. The other side could send those without end.
const MAX_IDLE_READS: usize = 16;

/// The state of a connection's stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamState {
    /// It works.
    Open,
    /// It was cut. The connection waits for another one.
    Cut,
    /// The other side has ended the connection in order.
    Ended,
}

/// The state of a stream, and how often it was cut. It may be cut again before anybody sees that it was open.
#[derive(Clone, Copy, Debug)]
pub(super) struct Status {
    pub(super) state: StreamState,
    pub(super) cuts: u64,
    /// The streams on which the other side has reported so far.
    pub(super) paths: u64,
}

impl Status {
    /// The status of a stream that cannot be replaced.
    pub(super) const PLAIN: Self = Self { state: StreamState::Open, cuts: 0, paths: 1 };
}

/// A stream between both ends of a connection. When an anonymous stream is cut, it goes on over the next one, and no byte is lost.
///
/// The [`StreamSupply`] brings the next one. Without a supply, the stream ends in order, or with an error if it is cut.
///
/// It works only while somebody reads from it. Written bytes may also leave during a later read.
pub struct ResumableStream<S> {
    /// `None` while it is cut.
    stream: Option<S>,
    /// `None` cuts the stream.
    next: mpsc::Receiver<Option<S>>,
    segments: Segments,
    /// The memory of `segments`.
    charge: Charge,
    /// Bytes of `stream`.
    input: Box<[u8]>,
    /// The part of `input` that is not read yet.
    arrived: Range<usize>,
    is_flushed: bool,
    /// Without this, only `flush` and `close` do. Each flush pads a record.
    flushes_on_read: bool,
    /// Everything is sent, and `stream` is closing.
    is_closing: bool,
    ended: Option<Result<(), ErrorKind>>,
    /// Waits until the other side reports bytes.
    writer: Option<Waker>,
    status: watch::Sender<Status>,
}

impl<S> fmt::Debug for ResumableStream<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResumableStream").field("status", &*self.status.borrow()).finish_non_exhaustive()
    }
}

/// Replaces the stream of a connection.
#[derive(Debug)]
pub struct StreamSupply<S> {
    next: mpsc::Sender<Option<S>>,
    status: watch::Receiver<Status>,
    /// Cuts that [`wait_for_cut`](Self::wait_for_cut) has returned.
    seen: u64,
}

impl<S> Clone for StreamSupply<S> {
    fn clone(&self) -> Self {
        Self { next: self.next.clone(), status: self.status.clone(), seen: self.seen }
    }
}

impl<S> StreamSupply<S> {
    /// Waits until the stream is cut once more. Returns false if the connection has ended.
    pub async fn wait_for_cut(&mut self) -> bool {
        let cut = self.status.wait_for(|now| now.state == StreamState::Cut && now.cuts > self.seen).await;
        cut.map(|now| self.seen = now.cuts).is_ok()
    }

    /// Waits until the connection goes on over another stream. Returns false if it has ended.
    pub async fn wait_until_open(&mut self) -> bool {
        self.status.wait_for(|now| now.state == StreamState::Open).await.is_ok()
    }

    /// Waits until the other side has reported for the first time. Returns false if the connection has ended before.
    pub(super) async fn wait_until_confirmed(&mut self) -> bool {
        self.status.wait_for(|now| now.paths > 0).await.is_ok()
    }

    pub(super) fn is_cut(&self) -> bool {
        self.status.borrow().state == StreamState::Cut
    }

    /// Lets the connection go on over another stream.
    pub async fn replace(&self, stream: S) {
        // If the connection has ended, the stream ends too.
        let _ended = self.next.send(Some(stream)).await;
    }

    /// Cuts the stream, as a relay does that leaves.
    pub(super) async fn cut(&self) {
        let _ended = self.next.send(None).await;
    }

    /// Ends the connection in order, and waits until the other side knows. If its stream is cut, it ends at once.
    pub async fn end(self) {
        let Self { next, mut status, .. } = self;
        drop(next);
        while status.changed().await.is_ok() {}
    }
}

impl<S> ResumableStream<S> {
    /// Begins on a stream after the greeting. The other side must do so, too.
    pub fn new(stream: S) -> (Self, StreamSupply<S>) {
        let (mut this, supply) = Self::with_account(stream, &Account::default());
        this.flushes_on_read = true;
        (this, supply)
    }

    /// The same for a [`Driver`](super::driver::Driver), which flushes by itself. The memory counts in this account.
    pub(super) fn with_account(stream: S, account: &Account) -> (Self, StreamSupply<S>) {
        let (sender, next) = mpsc::channel(1);
        let (status, statuses) = watch::channel(Status { paths: 0, ..Status::PLAIN });
        let mut this = Self {
            stream: None,
            next,
            segments: Segments::default(),
            charge: account.open_charge(),
            input: vec![0; CHUNK].into(),
            arrived: 0..0,
            is_flushed: true,
            flushes_on_read: false,
            is_closing: false,
            ended: None,
            writer: None,
            status,
        };
        this.begin(stream);
        (this, StreamSupply { next: sender, status: statuses, seen: 0 })
    }

    pub(super) fn status(&self) -> watch::Receiver<Status> {
        self.status.subscribe()
    }

    pub(super) fn account(&self) -> Account {
        self.charge.account().clone()
    }

    fn set_state(&self, state: StreamState) {
        self.status.send_modify(|now| {
            now.state = state;
            now.cuts = now.cuts.saturating_add(u64::from(state == StreamState::Cut));
        });
    }

    fn begin(&mut self, stream: S) {
        self.segments.begin_stream();
        (self.stream, self.arrived, self.is_closing) = (Some(stream), 0..0, false);
        self.set_state(StreamState::Open);
    }

    fn cut(&mut self) {
        (self.stream, self.is_closing) = (None, false);
        self.set_state(StreamState::Cut);
    }

    fn end(&mut self, result: Result<(), ErrorKind>) {
        (self.stream, self.ended) = (None, Some(result));
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> ResumableStream<S> {
    /// Sends as much as the stream takes, and goes on over the next stream if there is one. Pending without a stream, and while it closes.
    fn poll_send(&mut self, cx: &mut Context<'_>, flushes: bool) -> Poll<()> {
        while self.ended.is_none() {
            match self.next.poll_recv(cx) {
                Poll::Ready(Some(next)) => {
                    match next {
                        Some(stream) => self.begin(stream),
                        None if self.stream.is_some() => self.cut(),
                        None => {}
                    }
                    continue;
                }
                Poll::Ready(None) => self.is_closing = true,
                Poll::Pending => {}
            }
            match &mut self.stream {
                Some(stream) if self.is_closing => match ready!(Pin::new(stream).poll_close(cx)) {
                    Ok(()) => self.end(Ok(())),
                    Err(_) => self.cut(),
                },
                Some(stream) => match send(stream, &mut self.segments, &mut self.is_flushed, flushes, cx) {
                    Ok(()) => break,
                    Err(_) => self.cut(),
                },
                None if self.is_closing => self.end(Err(ErrorKind::ConnectionAborted)),
                None => return Poll::Pending,
            }
        }
        Poll::Ready(())
    }
}

/// Writes as much as the stream takes.
fn send<S: AsyncWrite + Unpin>(
    stream: &mut S,
    segments: &mut Segments,
    is_flushed: &mut bool,
    flushes: bool,
    cx: &mut Context<'_>,
) -> io::Result<()> {
    loop {
        let unsent = segments.unsent();
        if unsent.is_empty() {
            break;
        }
        match Pin::new(&mut *stream).poll_write(cx, unsent)? {
            Poll::Ready(0) => return Err(ErrorKind::WriteZero.into()),
            Poll::Ready(len) => segments.record_sent(len),
            Poll::Pending => break,
        }
        *is_flushed = false;
    }
    if flushes && !*is_flushed {
        *is_flushed = Pin::new(stream).poll_flush(cx)?.is_ready();
    }
    Ok(())
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for ResumableStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        for _ in 0..MAX_IDLE_READS {
            if let Some(ended) = this.ended {
                return Poll::Ready(ended.map(|()| 0).map_err(io::Error::from));
            }
            let mut arrived = this.input.get(this.arrived.clone()).unwrap_or_default();
            let (was_agreed, read) = (this.segments.is_agreed(), this.segments.read(&mut arrived, buffer));
            if !was_agreed && this.segments.is_agreed() {
                this.status.send_modify(|now| now.paths = now.paths.saturating_add(1));
            }
            this.arrived.start = this.arrived.end.saturating_sub(arrived.len());
            this.charge.set(this.segments.count_memory());
            if this.segments.has_room() {
                this.writer.take().into_iter().for_each(Waker::wake);
            }
            let sent = this.poll_send(cx, this.flushes_on_read);
            match read {
                Ok(0) => ready!(sent),
                Ok(length) => return Poll::Ready(Ok(length)),
                // The other side violates the protocol.
                Err(error) => this.end(Err(error.kind())),
            }
            let Some(stream) = &mut this.stream else { continue };
            match ready!(Pin::new(stream).poll_read(cx, &mut this.input)) {
                Ok(0) => {
                    this.set_state(StreamState::Ended);
                    this.end(Ok(()));
                }
                Ok(length) => this.arrived = 0..length,
                Err(_) => this.cut(),
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ResumableStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if let Some(ended) = self.ended {
            return Poll::Ready(Err(ended.err().unwrap_or(ErrorKind::BrokenPipe).into()));
        }
        let taken = self.segments.write(bytes);
        let memory = self.segments.count_memory();
        self.charge.set(memory);
        let _sent_later = self.poll_send(cx, false);
        if taken == 0 && !bytes.is_empty() {
            self.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(taken))
    }

    /// Sends what it can. The rest follows without another call.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let _sent_later = self.poll_send(cx, true);
        Poll::Ready(Ok(()))
    }

    /// Waits until the other side has read everything, if need be over another stream. Drops the data that still arrives.
    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        for _ in 0..MAX_IDLE_READS {
            if let Some(ended) = self.ended {
                return Poll::Ready(ended.map_err(io::Error::from));
            }
            self.is_closing |= self.stream.is_some() && self.segments.is_sent();
            // This also reads the other side's report on another stream.
            let read = self.as_mut().poll_read(cx, &mut [0; CHUNK]);
            let can_begin = !self.is_closing && self.stream.is_some() && self.segments.is_sent();
            if read.is_pending() && !can_begin {
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

//! A QUIC stream that tells its connection how it is used.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::SeqCst};
use std::task::{Context, Poll, Wake, Waker, ready};

use futures::{AsyncRead, AsyncWrite, task::AtomicWaker};

use crate::budget::{COPY_BUFFER, Charge, STREAM};

/// Shortest read that suggests more data, if it fills its buffer. Such a stream counts as unread without a further check.
const LONG_READ: usize = 4 * 1024;
/// Most bytes with which multistream-select confirms a protocol.
const MAX_CONFIRMATION: usize = 256;

/// Counters that all streams of a connection share. They need no lock, because the library wakes streams under its own.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    pub(super) read: AtomicU64,
    pub(super) written: AtomicU64,
    /// Streams in which a write waits.
    pub(super) blocked: AtomicU64,
    /// The send window has room for so many of them.
    pub(super) may_block: AtomicU64,
    /// Whether a write may wait for the send window. That must not last until the next look.
    pub(super) is_narrow: AtomicBool,
    /// Whether anything has happened since the last look.
    pub(super) is_new: AtomicBool,
    /// The task that runs the connection.
    pub(super) task: AtomicWaker,
}

impl Traffic {
    fn announce(&self) {
        if !self.is_new.swap(true, SeqCst) {
            self.task.wake();
        }
    }
}

/// The states of an [`Arrival`]. Data is paused if it has waited since the connection's last look.
const EMPTY: u8 = 0;
const UNREAD: u8 = 1;
const PAUSED: u8 = 2;

/// Learns that data has arrived in a stream, also if nobody reads it.
pub(super) struct Arrival {
    state: AtomicU8,
    reader: AtomicWaker,
    traffic: Arc<Traffic>,
}

impl Arrival {
    /// Returns whether data has waited since the last call. If it begins to wait, the connection must look again.
    pub(super) fn check_paused(&self) -> bool {
        let before = self.state.compare_exchange(UNREAD, PAUSED, SeqCst, SeqCst);
        if before.is_ok() {
            self.traffic.is_new.store(true, SeqCst);
        }
        before == Err(PAUSED)
    }
}

impl Wake for Arrival {
    fn wake(self: Arc<Self>) {
        self.state.fetch_max(UNREAD, SeqCst);
        self.reader.wake();
        self.traffic.announce();
    }
}

pub(crate) struct Stream {
    send: noq::SendStream,
    receive: noq::RecvStream,
    pub(super) arrival: Arc<Arrival>,
    /// Wakes `arrival`.
    waker: Waker,
    /// The next byte or error, if it was read ahead.
    ahead: Option<io::Result<u8>>,
    /// The size of the reader's own buffer, at most.
    copied: usize,
    /// Bytes written so far.
    written: usize,
    /// Whether the last write had to wait.
    is_blocked: bool,
    /// All but the data in the connection's windows.
    charge: Charge,
}

impl Stream {
    pub(super) fn new(halves: (noq::SendStream, noq::RecvStream), traffic: Arc<Traffic>, mut charge: Charge) -> Self {
        charge.set(STREAM);
        let arrival = Arc::new(Arrival { state: EMPTY.into(), reader: AtomicWaker::new(), traffic });
        let ((send, receive), waker) = (halves, arrival.clone().into());
        let mut stream =
            Self { send, receive, arrival, waker, ahead: None, copied: 0, written: 0, is_blocked: false, charge };
        stream.read_ahead();
        stream
    }

    fn read(&mut self, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        // Data may arrive right after the read, so this comes first.
        let before = self.arrival.state.swap(EMPTY, SeqCst);
        let read = ready!(self.receive.poll_read(&mut Context::from_waker(&self.waker), buffer))?;
        if read > 0 {
            self.arrival.state.fetch_max(before.max(UNREAD), SeqCst);
            self.arrival.traffic.read.fetch_add(read as u64, SeqCst);
            self.arrival.traffic.announce();
        }
        Poll::Ready(Ok(read))
    }

    /// Finds out whether the stream is empty.
    fn read_ahead(&mut self) {
        let mut byte = [0];
        self.ahead = match self.read(&mut byte) {
            Poll::Pending | Poll::Ready(Ok(0)) => None,
            Poll::Ready(read) => Some(read.map(|_| byte[0])),
        };
    }

    /// Writes, and discards the first bytes if the peer no longer reads.
    ///
    /// A peer that negotiates lazily may send its message, and drop the stream before the protocol is confirmed. Identify pushes that way.
    /// If the confirmation failed, libp2p would discard the message.
    fn poll_send(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize, noq::WriteError>> {
        let may_confirm = self.written.saturating_add(bytes.len()) <= MAX_CONFIRMATION;
        let written = match ready!(Pin::new(&mut self.send).poll_write(cx, bytes)) {
            Err(noq::WriteError::Stopped(_)) if may_confirm => bytes.len(),
            written => written?,
        };
        self.written = self.written.saturating_add(written);
        Poll::Ready(Ok(written))
    }

    fn set_blocked(&mut self, is_blocked: bool) {
        let traffic = &self.arrival.traffic;
        match (std::mem::replace(&mut self.is_blocked, is_blocked), is_blocked) {
            (false, true) => _ = traffic.blocked.fetch_add(1, SeqCst),
            (true, false) => _ = traffic.blocked.fetch_sub(1, SeqCst),
            _ => {}
        }
        traffic.announce();
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.set_blocked(false);
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let Some((first, rest)) = buffer.split_first_mut() else { return Poll::Ready(Ok(0)) };
        self.arrival.reader.register(cx.waker());
        let read = match self.ahead.take().transpose()? {
            None => ready!(self.read(buffer))?,
            Some(byte) => {
                *first = byte;
                match if rest.is_empty() { Poll::Pending } else { self.read(rest) } {
                    Poll::Ready(Ok(more)) => 1 + more,
                    Poll::Ready(Err(error)) => {
                        self.ahead = Some(Err(error));
                        return Poll::Ready(Ok(1));
                    }
                    Poll::Pending => 1,
                }
            }
        };
        if read > 0 && read < buffer.len().max(LONG_READ) {
            self.read_ahead();
        }
        let copied = (self.copied + read).min(COPY_BUFFER);
        self.copied = copied;
        self.charge.set(STREAM + copied);
        Poll::Ready(Ok(read))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = self.poll_send(cx, bytes);
        self.set_blocked(written.is_pending());
        let traffic = &self.arrival.traffic;
        if let Poll::Ready(Ok(written)) = written {
            traffic.written.fetch_add(written as u64, SeqCst);
        } else if traffic.blocked.load(SeqCst) > traffic.may_block.load(SeqCst) {
            traffic.is_narrow.store(true, SeqCst);
            traffic.task.wake();
        }
        written.map_err(Into::into)
    }

    /// The library sends at once.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let _was_closed = self.send.finish();
        Poll::Ready(Ok(()))
    }
}

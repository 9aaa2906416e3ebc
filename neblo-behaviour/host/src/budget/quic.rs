//! A QUIC connection that counts its buffers.
//!
//! libp2p does not tell how much waits in a stream. So a stream counts with its whole window while it has any unread data, and with
//! another while a write waits. Data behind a missing packet stays unseen.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};

use futures::{AsyncRead, AsyncWrite, task::AtomicWaker};
use libp2p::core::muxing::{StreamMuxer, StreamMuxerEvent, StreamMuxerExt};
use libp2p::quic;
use parking_lot::Mutex;

use super::{Account, CONNECTION, COPY_BUFFER, Charge, Revocable, STREAM};

/// Shortest read that suggests more data, if it fills its buffer. Such a stream counts as full without a further check.
const LONG_READ: usize = 4 * 1024;

pub(crate) struct QuicMuxer {
    connection: quic::Connection,
    /// Streams that the peer has opened, and that the swarm has not taken yet. QUIC limits their number.
    accepted: VecDeque<Revocable<Stream>>,
    window: usize,
    account: Account,
    _charge: Charge,
}

impl QuicMuxer {
    /// Counts a connection whose streams have this window.
    pub(crate) fn new(connection: quic::Connection, window: u32, account: Account) -> Self {
        let mut charge = account.open_charge();
        charge.set(CONNECTION);
        Self { connection, accepted: VecDeque::new(), window: window as usize, account, _charge: charge }
    }

    fn count(&self, stream: quic::Stream) -> Revocable<Stream> {
        let (unread, reader) = (self.account.open_charge().into(), AtomicWaker::new());
        let arrival = Arc::new(Arrival { unread, window: self.window, reader });
        let (waker, charge) = (arrival.clone().into(), self.account.open_charge());
        let mut stream = Stream { stream, arrival, waker, ahead: None, copied: 0, is_blocked: false, charge };
        stream.update_charge();
        stream.read_ahead();
        Revocable::new(stream, &self.account)
    }

    /// Accepts all new streams, because they hold data before the swarm asks for them.
    fn accept(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        self.account.watch(cx)?;
        while let Poll::Ready(stream) = self.connection.poll_inbound_unpin(cx) {
            self.accepted.push_back(self.count(stream.map_err(io::Error::other)?));
            cx.waker().wake_by_ref();
        }
        Ok(())
    }
}

impl Drop for QuicMuxer {
    /// Closes the connection if it was cut off. It would stay open while any part of the program has one of its streams.
    fn drop(&mut self) {
        if self.account.is_cut_off() {
            let _closes_by_itself = self.connection.poll_close_unpin(&mut Context::from_waker(Waker::noop()));
        }
    }
}

impl StreamMuxer for QuicMuxer {
    type Substream = Revocable<Stream>;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Self::Substream>> {
        if self.accepted.is_empty() {
            self.accept(cx)?;
        }
        self.accepted.pop_front().map_or(Poll::Pending, |stream| Poll::Ready(Ok(stream)))
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Self::Substream>> {
        self.connection.poll_outbound_unpin(cx).map_ok(|stream| self.count(stream)).map_err(io::Error::other)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.connection.poll_close_unpin(cx).map_err(io::Error::other)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        self.accept(cx)?;
        self.connection.poll_unpin(cx).map_err(io::Error::other)
    }
}

/// Learns that data has arrived in a stream, also if nobody reads it.
struct Arrival {
    unread: Mutex<Charge>,
    window: usize,
    reader: AtomicWaker,
}

impl Wake for Arrival {
    fn wake(self: Arc<Self>) {
        self.unread.lock().set(self.window);
        self.reader.wake();
    }
}

pub(crate) struct Stream {
    stream: quic::Stream,
    arrival: Arc<Arrival>,
    /// Wakes `arrival`.
    waker: Waker,
    /// The next byte or error, if it was read ahead.
    ahead: Option<io::Result<u8>>,
    /// The size of the reader's own buffer, at most.
    copied: usize,
    /// Whether the last write had to wait.
    is_blocked: bool,
    /// All but the unread data.
    charge: Charge,
}

impl Stream {
    fn update_charge(&mut self) {
        self.charge.set(STREAM + self.copied + if self.is_blocked { self.arrival.window } else { 0 });
    }

    fn read(&mut self, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        // Data may arrive right after the read, so this comes first.
        self.arrival.unread.lock().set(0);
        let read = Pin::new(&mut self.stream).poll_read(&mut Context::from_waker(&self.waker), buffer);
        if matches!(read, Poll::Ready(Ok(1..))) {
            self.arrival.unread.lock().set(self.arrival.window);
        }
        read
    }

    /// Finds out whether the stream is empty.
    fn read_ahead(&mut self) {
        let mut byte = [0];
        self.ahead = match self.read(&mut byte) {
            Poll::Pending | Poll::Ready(Ok(0)) => None,
            Poll::Ready(read) => Some(read.map(|_| byte[0])),
        };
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
        self.copied = (self.copied + read).min(COPY_BUFFER);
        self.update_charge();
        Poll::Ready(Ok(read))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.is_blocked = written.is_pending();
        self.update_charge();
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

//! Frames on a substream: each is a length as unsigned varint, then the bytes.

#[cfg(test)]
mod fuzz;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};

use bytes::{Buf, Bytes};
use futures::task::AtomicWaker;
use futures::{AsyncRead, AsyncWrite};
use libp2p_swarm::Stream;
use neblo_protocol::codec::Pieces;
use neblo_protocol::interface::MAX_FRAME;
use unsigned_varint::{decode, encode};

/// Size of the read buffer. The rest of a longer frame is read directly into the frame's own memory.
const READ_BUFFER: usize = 512;
/// A long frame gets memory in steps of this size as its bytes arrive. So a peer that sends only a length costs nothing.
const STEP: usize = 16 * 1024;
/// Size of the write buffer. It joins short frames.
const WRITE_BUFFER: usize = 16 * 1024;
/// First bytes of a long frame that go into the write buffer. The rest is written without a copy.
const HEAD: usize = 1024;

/// Why a reader stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadError {
    /// The substream ended or failed.
    Closed,
    /// The remote sent an invalid length, or one over the limit.
    Framing,
}

/// Says whether a substream may have data.
///
/// Checking this costs far less than polling the substream, and a handler is polled many times for each frame.
struct Signal {
    raised: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.raised.store(true, Ordering::Release);
        self.task.wake();
    }
}

/// Polls a substream for data, but only if it may have some.
struct ReadPoller {
    signal: Arc<Signal>,
    /// Raises the signal.
    waker: Waker,
}

impl ReadPoller {
    fn new() -> Self {
        let signal = Arc::new(Signal { raised: AtomicBool::new(true), task: AtomicWaker::new() });
        Self { waker: signal.clone().into(), signal }
    }

    fn poll<S: AsyncRead + Unpin>(
        &self,
        stream: &mut S,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        self.signal.task.register(cx.waker());
        if !self.signal.raised.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let read = ready!(Pin::new(stream).poll_read(&mut Context::from_waker(&self.waker), buffer));
        // There may be more data.
        self.signal.raised.store(true, Ordering::Release);
        Poll::Ready(read)
    }
}

/// Reads frames from a substream.
pub(super) struct FrameReader<S = Stream> {
    stream: S,
    poller: ReadPoller,
    buffer: [u8; READ_BUFFER],
    /// The unread part of `buffer`.
    start: usize,
    end: usize,
    /// A frame whose length is known and whose bytes are arriving.
    frame: Option<PartialFrame>,
}

impl<S: AsyncRead + Unpin> FrameReader<S> {
    pub(super) fn new(stream: S) -> Self {
        Self { stream, poller: ReadPoller::new(), buffer: [0; READ_BUFFER], start: 0, end: 0, frame: None }
    }

    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Vec<u8>, ReadError>> {
        loop {
            if let Some(partial) = self.frame.take() {
                return self.poll_frame(cx, partial);
            }
            if !self.start_frame()? {
                ready!(self.poll_buffer(cx))?;
            }
        }
    }

    /// Reads the rest of a frame.
    fn poll_frame(&mut self, cx: &mut Context<'_>, mut partial: PartialFrame) -> Poll<Result<Vec<u8>, ReadError>> {
        while let Some(room) = partial.room() {
            match self.poller.poll(&mut self.stream, cx, room) {
                Poll::Ready(Ok(read)) if read > 0 => partial.filled += read,
                Poll::Ready(_) => return Poll::Ready(Err(ReadError::Closed)),
                Poll::Pending => {
                    self.frame = Some(partial);
                    return Poll::Pending;
                }
            }
        }
        Poll::Ready(Ok(partial.bytes))
    }

    fn poll_buffer(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ReadError>> {
        self.buffer.copy_within(self.start..self.end, 0);
        self.end -= self.start;
        self.start = 0;
        let room = self.buffer.get_mut(self.end..).unwrap_or_default();
        match ready!(self.poller.poll(&mut self.stream, cx, room)) {
            Ok(read) if read > 0 => {
                self.end += read;
                Poll::Ready(Ok(()))
            }
            _ => Poll::Ready(Err(ReadError::Closed)),
        }
    }

    /// Starts a frame if its length is complete.
    fn start_frame(&mut self) -> Result<bool, ReadError> {
        let read = self.buffer.get(self.start..self.end).unwrap_or_default();
        let (len, rest) = match decode::usize(read) {
            Ok(decoded) => decoded,
            Err(decode::Error::Insufficient) => return Ok(false),
            Err(_) => return Err(ReadError::Framing),
        };
        if len > MAX_FRAME {
            return Err(ReadError::Framing);
        }
        let mut bytes = Vec::with_capacity(len);
        bytes.extend(rest.iter().take(len));
        let filled = bytes.len();
        self.start = self.end - rest.len() + filled;
        self.frame = Some(PartialFrame { bytes, filled, len });
        Ok(true)
    }
}

/// A partly read frame.
struct PartialFrame {
    bytes: Vec<u8>,
    /// Bytes read so far.
    filled: usize,
    len: usize,
}

impl PartialFrame {
    /// The buffer for the next bytes; `None` when the frame is complete.
    fn room(&mut self) -> Option<&mut [u8]> {
        if self.filled == self.bytes.len() {
            self.bytes.resize(self.len.min(self.filled + STEP), 0);
        }
        self.bytes.get_mut(self.filled..).filter(|room| !room.is_empty())
    }
}

/// Writes frames to a substream and combines short ones.
pub(super) struct FrameWriter<S = Stream> {
    stream: S,
    poller: ReadPoller,
    /// Short frames and the head of a long one.
    buffer: Vec<u8>,
    /// Bytes of `buffer` that are written.
    written: usize,
    /// The rest of the long frame.
    rest: [Bytes; 3],
    unflushed: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> FrameWriter<S> {
    pub(super) fn new(stream: S) -> Self {
        let rest = Default::default();
        Self { stream, poller: ReadPoller::new(), buffer: Vec::new(), written: 0, rest, unflushed: false }
    }

    /// Whether another frame can be pushed.
    pub(super) fn has_room(&self) -> bool {
        self.buffer.len() < WRITE_BUFFER && self.rest.iter().all(Bytes::is_empty)
    }

    /// Queues a frame.
    pub(super) fn push(&mut self, frame: Pieces) {
        let mut prefix = encode::usize_buffer();
        self.buffer.extend_from_slice(encode::usize(frame.len(), &mut prefix));
        let is_short = self.buffer.len() + frame.len() <= WRITE_BUFFER;
        let mut to_copy = if is_short { frame.len() } else { HEAD };
        self.rest = frame.0.map(|mut piece| {
            let copied = piece.split_to(to_copy.min(piece.len()));
            self.buffer.extend_from_slice(&copied);
            to_copy -= copied.len();
            piece
        });
    }

    /// Ready when all frames are written, though perhaps not flushed.
    pub(super) fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(rest) = self.buffer.get(self.written..).filter(|rest| !rest.is_empty()) {
            let written = ready!(Pin::new(&mut self.stream).poll_write(cx, rest))?;
            self.written += check_written(written)?;
            self.unflushed = true;
        }
        self.written = 0;
        // Free the buffer, because most links are idle most of the time.
        self.buffer = Vec::new();
        for piece in &mut self.rest {
            while !piece.is_empty() {
                let written = ready!(Pin::new(&mut self.stream).poll_write(cx, piece))?;
                piece.advance(check_written(written)?.min(piece.len()));
                self.unflushed = true;
            }
            // Even an empty slice would keep the whole frame in memory.
            *piece = Bytes::new();
        }
        Poll::Ready(Ok(()))
    }

    pub(super) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.unflushed {
            ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
            self.unflushed = false;
        }
        Poll::Ready(Ok(()))
    }

    /// Ready when the substream ended or failed, or when the remote breaks the rules by sending on it.
    pub(super) fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        let read = ready!(self.poller.poll(&mut self.stream, cx, &mut [0]));
        Poll::Ready(match read {
            Ok(0) => io::ErrorKind::UnexpectedEof.into(),
            Ok(_) => io::ErrorKind::InvalidData.into(),
            Err(error) => error,
        })
    }
}

fn check_written(written: usize) -> io::Result<usize> {
    if written == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(written) }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::future::poll_fn;

    use super::*;

    /// Moves a few bytes at a time and blocks on every second call.
    struct Pipe {
        bytes: VecDeque<u8>,
        most: usize,
        pause: bool,
    }

    impl Pipe {
        fn pauses(&mut self, cx: &mut Context<'_>) -> bool {
            self.pause = !self.pause;
            if self.pause {
                cx.waker().wake_by_ref();
            }
            self.pause
        }
    }

    impl AsyncRead for Pipe {
        fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
            if self.pauses(cx) {
                return Poll::Pending;
            }
            let most = self.most.min(buffer.len()).min(self.bytes.len());
            for (to, from) in buffer.iter_mut().zip(self.bytes.drain(..most)) {
                *to = from;
            }
            Poll::Ready(Ok(most))
        }
    }

    impl AsyncWrite for Pipe {
        fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &[u8]) -> Poll<io::Result<usize>> {
            if self.pauses(cx) {
                return Poll::Pending;
            }
            let most = self.most.min(buffer.len());
            self.bytes.extend(&buffer[..most]);
            Poll::Ready(Ok(most))
        }
        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
        fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    async fn through(lengths: &[usize], most: usize) -> Vec<Result<Vec<u8>, ReadError>> {
        let mut writer = FrameWriter::new(Pipe { bytes: VecDeque::new(), most, pause: false });
        for (number, length) in lengths.iter().enumerate() {
            while !writer.has_room() {
                poll_fn(|cx| writer.poll_write(cx)).await.unwrap();
            }
            writer.push(vec![number as u8; *length].into());
        }
        poll_fn(|cx| writer.poll_write(cx)).await.unwrap();
        let mut reader = FrameReader::new(writer.stream);
        let mut read = Vec::new();
        while read.last().is_none_or(Result::is_ok) {
            read.push(poll_fn(|cx| reader.poll_next(cx)).await);
        }
        read
    }

    #[test]
    fn frames_of_all_lengths_come_through_whole_and_in_order() {
        let lengths = [1, 0, 509, 510, 511, 512, 5, 16_381, 16_384, 3, 65_536, 7, MAX_FRAME, 2];
        for most in [1, 7, 600, 100_000] {
            let read = futures::executor::block_on(through(&lengths, most));
            let sent = lengths.iter().enumerate().map(|(number, length)| Ok(vec![number as u8; *length]));
            assert!(read.into_iter().eq(sent.chain([Err(ReadError::Closed)])), "{most} at a time");
        }
    }

    #[test]
    fn a_frame_that_is_too_long_is_refused_by_its_length() {
        let read = futures::executor::block_on(through(&[3, MAX_FRAME + 1], 1));
        assert_eq!(read, [Ok(vec![0; 3]), Err(ReadError::Framing)]);
    }
}

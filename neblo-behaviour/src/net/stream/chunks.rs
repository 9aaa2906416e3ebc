//! Reads and writes the chunks of one direction.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite};

/// Bytes of a length.
const LENGTH: usize = 2;
/// Most data in a chunk that this side sends. With its length, it fills one frame of Yamux. Released nodes refuse more than 16 KiB.
const MAX_DATA: usize = 16 * 1024 - LENGTH;

#[derive(Debug, Default)]
pub(super) struct ChunkReader {
    length: [u8; LENGTH],
    /// Bytes of `length` that have arrived.
    filled: usize,
    /// Missing bytes of the chunk.
    left: usize,
    pub(super) has_ended: bool,
}

impl ChunkReader {
    /// Fills `buffer` with data, as far as it has arrived.
    pub(super) fn poll_read(
        &mut self,
        io: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let mut taken = 0;
        while taken < buffer.len() && !self.has_ended {
            let end = buffer.len().min(taken + self.left);
            let room = if self.left == 0 { &mut self.length[self.filled..] } else { &mut buffer[taken..end] };
            match Pin::new(&mut *io).poll_read(cx, room) {
                Poll::Ready(Ok(read @ 1..)) if self.left == 0 => self.advance_length(read),
                Poll::Ready(Ok(read @ 1..)) => (taken, self.left) = (taken + read, self.left - read),
                // The next call reports it.
                _ if taken > 0 => break,
                Poll::Ready(_) => return Poll::Ready(Err(ErrorKind::ConnectionReset.into())),
                Poll::Pending => return Poll::Pending,
            }
        }
        Poll::Ready(Ok(taken))
    }

    fn advance_length(&mut self, read: usize) {
        self.filled = (self.filled + read) % LENGTH;
        if self.filled == 0 {
            self.left = u16::from_be_bytes(self.length).into();
            self.has_ended = self.left == 0;
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct ChunkWriter {
    /// Chunks that the stream has not taken whole.
    unsent: Vec<u8>,
    /// Bytes of `unsent` that it has taken.
    sent: usize,
    has_ended: bool,
}

impl ChunkWriter {
    /// Writes one chunk. If the stream takes only a part, the rest waits for [`poll_send`](Self::poll_send).
    pub(super) fn poll_write(
        &mut self,
        io: &mut (impl AsyncWrite + Unpin),
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.has_ended {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        ready!(self.poll_send(io, cx))?;
        let data = &bytes[..bytes.len().min(MAX_DATA)];
        if !data.is_empty() {
            self.push(data);
        }
        if self.poll_send(io, cx)?.is_pending() && self.sent == 0 {
            self.unsent.clear();
            return Poll::Pending;
        }
        Poll::Ready(Ok(data.len()))
    }

    fn push(&mut self, data: &[u8]) {
        self.unsent.extend((data.len() as u16).to_be_bytes());
        self.unsent.extend(data);
    }

    /// Adds the empty chunk, once.
    pub(super) fn end(&mut self) {
        if !std::mem::replace(&mut self.has_ended, true) {
            self.push(&[]);
        }
    }

    pub(super) fn is_sent(&self) -> bool {
        self.unsent.is_empty()
    }

    pub(super) fn poll_send(
        &mut self,
        io: &mut (impl AsyncWrite + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while self.sent < self.unsent.len() {
            match ready!(Pin::new(&mut *io).poll_write(cx, &self.unsent[self.sent..])) {
                Ok(sent @ 1..) => self.sent += sent,
                _ => return Poll::Ready(Err(ErrorKind::BrokenPipe.into())),
            }
        }
        self.unsent.clear();
        self.sent = 0;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    fn encode(mut data: &[u8]) -> Vec<u8> {
        let (mut writer, mut wire, cx) = (ChunkWriter::default(), Vec::new(), &mut Context::from_waker(Waker::noop()));
        while let Poll::Ready(Ok(taken @ 1..)) = writer.poll_write(&mut wire, cx, data) {
            data = &data[taken..];
        }
        writer.end();
        assert!(writer.poll_send(&mut wire, cx).is_ready());
        wire
    }

    fn decode(mut wire: &[u8]) -> Option<Vec<u8>> {
        let (mut reader, mut data, mut buffer) = (ChunkReader::default(), Vec::new(), [0; 100]);
        loop {
            match reader.poll_read(&mut wire, &mut Context::from_waker(Waker::noop()), &mut buffer) {
                Poll::Ready(Ok(0)) => return Some(data),
                Poll::Ready(Ok(read)) => data.extend(&buffer[..read]),
                _ => return None,
            }
        }
    }

    #[test]
    fn a_direction_that_is_cut_anywhere_does_not_end() {
        let wire = encode(b"hello");
        assert_eq!((&wire[..], decode(&wire).unwrap()), (&b"\0\x05hello\0\0"[..], b"hello".into()));
        assert!((0..wire.len()).all(|cut| decode(&wire[..cut]).is_none()));
    }

    fn fuzz(run: Run) {
        run.fuzz("chunks of a stream", &[encode(b"hello"), encode(&[7; MAX_DATA + 1])], |wire| {
            let Some(data) = decode(wire) else { return false };
            assert_eq!(decode(&encode(&data)), Some(data));
            true
        });
    }

    fuzz_tests!(fuzz);
}

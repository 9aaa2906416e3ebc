//! Reads and writes the chunks of one direction.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite};

/// Bytes of a length.
const LENGTH: usize = 2;
/// Longest chunk that this side sends, with its length. It fills one record, and leaves room for the headers and signals around it.
pub(in crate::net) const MAX_CHUNK: usize = 16 * 1024 - 96;
/// Most chunks that wait in a stream. A further write waits. They fit into half of Yamux's least window, which closing relies on.
const MAX_WAITING: usize = 4;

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
    /// Chunks that Yamux has not taken whole, each with its length.
    unsent: VecDeque<Vec<u8>>,
    /// Bytes of the first one that it has taken.
    sent: usize,
    has_ended: bool,
}

impl ChunkWriter {
    /// Takes bytes, as far as there is room. Returns their number.
    pub(super) fn write(&mut self, bytes: &[u8]) -> usize {
        let mut rest = bytes;
        while !rest.is_empty() {
            let (count, has_begun) = (self.unsent.len(), self.sent > 0);
            match self.unsent.back_mut().filter(|last| last.len() < MAX_CHUNK && (count > 1 || !has_begun)) {
                Some(chunk) => {
                    let data;
                    (data, rest) = rest.split_at(rest.len().min(MAX_CHUNK - chunk.len()));
                    chunk.extend_from_slice(data);
                    let length = (chunk.len() - LENGTH) as u16;
                    chunk[..LENGTH].copy_from_slice(&length.to_be_bytes());
                }
                None if count < MAX_WAITING => self.unsent.push_back(vec![0; LENGTH]),
                None => break,
            }
        }
        bytes.len() - rest.len()
    }

    /// Adds the empty chunk. Nothing may be written afterwards.
    pub(super) fn end(&mut self) {
        self.has_ended = true;
        self.unsent.push_back(vec![0; LENGTH]);
    }

    /// Returns whether the empty chunk is sent, or waits.
    pub(super) fn has_ended(&self) -> bool {
        self.has_ended
    }

    pub(super) fn is_sent(&self) -> bool {
        self.unsent.is_empty()
    }

    pub(super) fn count_memory(&self) -> usize {
        self.unsent.iter().map(Vec::capacity).sum()
    }

    /// Drops all chunks that wait. Returns whether they had any data.
    pub(super) fn discard(&mut self) -> bool {
        self.has_ended &= self.is_sent();
        self.unsent.drain(..).any(|chunk| chunk.len() > LENGTH)
    }

    /// Sends the first chunk, or a part of it. Returns the number of bytes.
    pub(super) fn poll_send(
        &mut self,
        io: &mut (impl AsyncWrite + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let Some(chunk) = self.unsent.front() else { return Poll::Ready(Ok(0)) };
        let sent = ready!(Pin::new(io).poll_write(cx, &chunk[self.sent..]))?;
        self.sent = (self.sent + sent) % chunk.len();
        if self.sent == 0 && sent > 0 {
            self.unsent.pop_front();
        }
        Poll::Ready(Ok(sent))
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    fn encode(mut data: &[u8]) -> Vec<u8> {
        let (mut writer, mut wire, cx) = (ChunkWriter::default(), Vec::new(), &mut Context::from_waker(Waker::noop()));
        while !writer.has_ended() {
            match writer.write(data) {
                0 => writer.end(),
                taken => data = &data[taken..],
            }
            while let Poll::Ready(Ok(1..)) = writer.poll_send(&mut wire, cx) {}
        }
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
        run.fuzz("chunks of a stream", &[encode(b"hello"), encode(&[7; MAX_CHUNK])], |wire| {
            let Some(data) = decode(wire) else { return false };
            assert_eq!(decode(&encode(&data)), Some(data));
            true
        });
    }

    fuzz_tests!(fuzz);
}

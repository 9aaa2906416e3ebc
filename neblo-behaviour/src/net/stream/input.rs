//! The incoming direction of a stream.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use futures::AsyncRead;

use super::chunks::{ChunkReader, MAX_CHUNK};
use crate::budget::{Account, Charge, MultiplexedStream, Revocable};

#[derive(Default)]
pub(super) struct Input {
    chunks: ChunkReader,
    prefetched: Option<Revocable<Prefetched>>,
    /// The other end sends nothing more.
    pub(super) is_complete: bool,
}

/// Data that has left Yamux before the program has asked for it.
struct Prefetched {
    data: VecDeque<u8>,
    _charge: Charge,
}

impl AsyncRead for Prefetched {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(self.data.read(buffer))
    }
}

impl Input {
    /// Returns whether the empty chunk has been read or prefetched.
    pub(super) fn has_regular_end(&self) -> bool {
        self.chunks.has_ended
    }

    pub(super) fn poll_read(
        &mut self,
        raw: &mut MultiplexedStream,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        if let Some(prefetched) = &mut self.prefetched {
            match Pin::new(prefetched).poll_read(cx, buffer) {
                Poll::Ready(Ok(0)) if !buffer.is_empty() => self.prefetched = None,
                read => return read.map_err(|_| ErrorKind::ConnectionReset.into()),
            }
        }
        match self.chunks.poll_read(raw, cx, buffer) {
            Poll::Pending if self.is_complete => Poll::Ready(Err(ErrorKind::ConnectionReset.into())),
            read => read,
        }
    }

    /// Takes all data that has arrived, which is a window at most. Yamux forgets the reader's waker, so wake that.
    pub(super) fn prefetch(&mut self, raw: &mut MultiplexedStream, account: &Account) {
        let (mut data, mut buffer) = (VecDeque::new(), [0; MAX_CHUNK]);
        while let Poll::Ready(Ok(read @ 1..)) =
            self.poll_read(raw, &mut Context::from_waker(Waker::noop()), &mut buffer)
        {
            data.extend(&buffer[..read]);
        }
        // If the budget has taken earlier data, the reader must still meet that error.
        if !data.is_empty() && self.prefetched.is_none() {
            let mut charge = account.open_charge();
            data.shrink_to_fit();
            charge.set(data.capacity());
            self.prefetched = Some(Revocable::new(Prefetched { data, _charge: charge }, account));
        }
    }

    /// Drops all data that has arrived.
    pub(super) fn discard(&mut self, raw: &mut MultiplexedStream, cx: &mut Context<'_>) {
        let mut buffer = [0; MAX_CHUNK];
        while let Poll::Ready(Ok(1..)) = self.poll_read(raw, cx, &mut buffer) {}
    }
}

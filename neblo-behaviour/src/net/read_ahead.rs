//! Reads from a stream while a write to it waits.
//!
//! Yamux answers a ping before it reads on. If both directions are full, both sides may wait to send their answer, and neither reads
//! (rust-yamux issue 227). Reading ahead makes room for the other side's answer. It is enough if one side does so.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::{AsyncRead, AsyncWrite};

use crate::budget::{Account, Charge};

/// Most bytes read ahead. Each relay makes room in steps of half a window, and windows grow to some MiB on fast links.
const MAX_AHEAD: usize = 4 << 20;
/// Most bytes of one read.
const CHUNK: usize = 16 * 1024;

/// A stream that keeps reading while a write waits.
///
/// Once `S` has returned an error or its end, it must return the same again.
pub(super) struct ReadAhead<S> {
    stream: S,
    /// Bytes that Yamux has not taken yet.
    ahead: VecDeque<u8>,
    charge: Charge,
}

impl<S: AsyncRead + Unpin> ReadAhead<S> {
    pub(super) fn new(stream: S, account: &Account) -> Self {
        Self { stream, ahead: VecDeque::new(), charge: account.open_charge() }
    }

    /// Reads what has arrived. The task wakes when more arrives.
    fn read_ahead(&mut self, cx: &mut Context<'_>) {
        let mut chunk = [0; CHUNK];
        while self.ahead.len() < MAX_AHEAD
            && let Poll::Ready(Ok(length @ 1..)) = Pin::new(&mut self.stream).poll_read(cx, &mut chunk)
        {
            self.ahead.extend(chunk.get(..length).unwrap_or_default());
        }
        self.charge.set(self.ahead.capacity());
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        if self.ahead.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, buffer);
        }
        let read = self.ahead.read(buffer);
        if self.ahead.is_empty() {
            // Frees the memory.
            self.ahead = VecDeque::new();
            self.charge.set(0);
        }
        Poll::Ready(read)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
    /// Reports a broken stream only when Yamux has taken all bytes that arrived before.
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        match written {
            Poll::Pending => self.read_ahead(cx),
            Poll::Ready(Err(_)) if !self.ahead.is_empty() => return Poll::Ready(Ok(bytes.len())),
            Poll::Ready(_) => {}
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_flush(cx) {
            Poll::Ready(Err(_)) if !self.ahead.is_empty() => Poll::Ready(Ok(())),
            flushed => flushed,
        }
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::{AsyncReadExt, AsyncWriteExt, FutureExt};
    use tokio::io::duplex;
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;

    #[tokio::test]
    async fn arrived_bytes_are_read_after_the_stream_broke() {
        let (here, there) = duplex(8);
        let (mut here, mut there) = (ReadAhead::new(here.compat(), &Account::default()), there.compat());
        there.write_all(b"hello").await.unwrap();
        assert!(here.write_all(&[0; 100]).now_or_never().is_none(), "the pipe is full");
        assert_eq!(here.ahead, b"hello");
        drop(there);
        here.write_all(&[0; 100]).await.unwrap();
        let mut arrived = Vec::new();
        here.read_to_end(&mut arrived).await.unwrap();
        assert_eq!(arrived, b"hello");
        assert!(here.write_all(&[0]).await.is_err());
    }
}

//! The writing side of a session: collects bytes, seals them in records and writes these to the substream.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite};

use super::Session;
use super::record::{DATA, HEAD, LARGE, capacity};

/// Ciphertext to collect before writing it without a flush.
const PUSH_AT: usize = 4 * LARGE;

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Session<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.check_writing()?;
        if self.fin_sent {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        self.wakers.writer.register(cx.waker());
        self.sent_after_fin |= self.fin_received;
        let mut taken = 0;
        while taken < buf.len() {
            if self.staged_len == capacity(LARGE) {
                match self.poll_room() {
                    Poll::Ready(Ok(())) => self.seal(DATA)?,
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(self.fail_writing(error))),
                    Poll::Pending => break,
                }
            }
            let len = (capacity(LARGE) - self.staged_len).min(buf.len() - taken);
            let at = HEAD + self.staged_len;
            self.staged[at..at + len].copy_from_slice(&buf[taken..taken + len]);
            self.staged_len += len;
            taken += len;
        }
        if self.output.filled().len() >= PUSH_AT
            && let Poll::Ready(Err(error)) = self.poll_push()
        {
            return Poll::Ready(Err(self.fail_writing(error)));
        }
        if taken == 0 && !buf.is_empty() {
            return Poll::Pending;
        }
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_writing()?;
        self.wakers.writer.register(cx.waker());
        self.poll_send_staged().map_err(|error| self.fail_writing(error))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.fin_acknowledged {
            return Poll::Ready(Ok(()));
        }
        self.check_writing()?;
        self.wakers.closer.register(cx.waker());
        self.poll_end(cx)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    /// Waits until `output` has room for a record.
    pub(super) fn poll_room(&mut self) -> Poll<io::Result<()>> {
        if self.output.room().len() >= LARGE { Poll::Ready(Ok(())) } else { self.poll_push() }
    }

    /// Writes `output` to the substream.
    pub(super) fn poll_push(&mut self) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            match Pin::new(&mut self.io).poll_write(&mut Context::from_waker(&self.waker), self.output.filled())? {
                Poll::Ready(0) => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                Poll::Ready(len) => self.output.remove(len),
                Poll::Pending => return self.poll_substream_end().map(|()| Err(ErrorKind::BrokenPipe.into())),
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Ready once the neighbour has ended the substream. It reads ahead as far as `input` has room.
    ///
    /// A relay that has sent its end reads no more. Yamux does not reset such a substream, so a blocked write would wait for ever.
    fn poll_substream_end(&mut self) -> Poll<()> {
        loop {
            self.input.make_room(LARGE);
            if self.input.room().is_empty() {
                return Poll::Pending;
            }
            match ready!(Pin::new(&mut self.io).poll_read(&mut Context::from_waker(&self.waker), self.input.room())) {
                Ok(len @ 1..) => self.input.add(len),
                _ => return Poll::Ready(()),
            }
        }
    }

    /// Seals the collected bytes.
    pub(super) fn poll_seal_staged(&mut self) -> Poll<io::Result<()>> {
        if self.staged_len > 0 {
            ready!(self.poll_room())?;
            self.seal(DATA)?;
        }
        Poll::Ready(Ok(()))
    }

    pub(super) fn poll_push_and_flush(&mut self) -> Poll<io::Result<()>> {
        ready!(self.poll_push())?;
        Pin::new(&mut self.io).poll_flush(&mut Context::from_waker(&self.waker))
    }

    /// Sends all collected bytes.
    fn poll_send_staged(&mut self) -> Poll<io::Result<()>> {
        ready!(self.poll_seal_staged())?;
        self.poll_push_and_flush()
    }
}

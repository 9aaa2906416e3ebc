//! The reading side of a session: reads records from the substream, opens them and returns their data.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite};

use super::Session;
use super::record::LARGE;

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Session<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        if buf.is_empty() {
            return Poll::Ready(Ok(0));
        }
        self.wakers.reader.register(cx.waker());
        self.poll_data(buf)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    /// Fills `buf` with data, as far as it has arrived.
    fn poll_data(&mut self, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut filled = 0;
        loop {
            filled += self.take_plain(&mut buf[filled..]);
            if filled == buf.len() {
                return Poll::Ready(Ok(filled));
            }
            if !self.ahead.is_empty() || !self.plain.is_empty() {
                continue;
            }
            if self.fin_received {
                // The peer's data is complete. If our acknowledgement fails, only the peer notices.
                if filled == 0 && self.check_writing().is_ok() {
                    let _ = ready!(self.poll_acknowledge());
                }
                return Poll::Ready(Ok(filled));
            }
            self.check()?;
            match self.poll_open() {
                Poll::Ready(Ok(true)) => {}
                Poll::Ready(Ok(false)) if filled > 0 => return Poll::Ready(Ok(filled)),
                Poll::Ready(Ok(false)) => {
                    let error = io::Error::new(ErrorKind::UnexpectedEof, "the stream was cut");
                    return Poll::Ready(Err(self.fail(error)));
                }
                Poll::Ready(Err(error)) if filled > 0 => {
                    self.fail(error);
                    return Poll::Ready(Ok(filled));
                }
                Poll::Ready(Err(error)) => return Poll::Ready(Err(self.fail(error))),
                Poll::Pending if filled > 0 => return Poll::Ready(Ok(filled)),
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    /// Moves decrypted bytes into `to`. Returns how many.
    fn take_plain(&mut self, to: &mut [u8]) -> usize {
        if !self.ahead.is_empty() {
            // Reading from memory never fails.
            let len = self.ahead.read(to).unwrap_or(0);
            if self.ahead.is_empty() {
                // Free the memory.
                self.ahead = VecDeque::new();
                self.wakers.closer.wake();
            }
            return len;
        }
        let from = self.plain.filled();
        let len = from.len().min(to.len());
        to[..len].copy_from_slice(&from[..len]);
        self.plain.remove(len);
        len
    }

    /// Opens the next record and reads from the substream if necessary. False at the end of the substream.
    pub(super) fn poll_open(&mut self) -> Poll<io::Result<bool>> {
        loop {
            if self.open()? {
                return Poll::Ready(Ok(true));
            }
            self.input.make_room(LARGE);
            let cx = &mut Context::from_waker(&self.waker);
            match ready!(Pin::new(&mut self.io).poll_read(cx, self.input.room()))? {
                0 => return Poll::Ready(Ok(false)),
                len => self.input.add(len),
            }
        }
    }
}

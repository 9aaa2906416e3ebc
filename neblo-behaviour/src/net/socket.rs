//! The stream below Yamux. Its driver shares it, because Yamux alone would flush too often, read for too long, and close it too seldom.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite};
use parking_lot::Mutex;

/// Bytes that a connection reads in one turn. The node and all other connections wait meanwhile.
const TURN: usize = 256 * 1024;

/// A stream that flushes only at the end of its driver's turn. Clones share it.
///
/// Yamux flushes after each frame, and each flush pads a record.
pub(super) struct Socket<S>(Arc<Mutex<Turn<S>>>);

struct Turn<S> {
    stream: S,
    read: usize,
}

impl<S> Clone for Socket<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<S: AsyncWrite + Unpin> Socket<S> {
    pub(super) fn new(stream: S) -> Self {
        Self(Arc::new(Mutex::new(Turn { stream, read: 0 })))
    }

    /// Sends what was written in this turn. If that blocks, the task wakes later.
    pub(super) fn end_turn(&self, cx: &mut Context<'_>) {
        let mut turn = self.0.lock();
        turn.read = 0;
        let _reported_by_the_next_read = Pin::new(&mut turn.stream).poll_flush(cx);
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Socket<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut turn = self.0.lock();
        if turn.read >= TURN {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let read = ready!(Pin::new(&mut turn.stream).poll_read(cx, buffer))?;
        turn.read += read;
        Poll::Ready(Ok(read))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Socket<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0.lock().stream).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_close(cx)
    }
}

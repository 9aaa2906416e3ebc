//! One stream of a connection.
//!
//! Each direction is a sequence of chunks. A chunk begins with its length in two big-endian bytes. An empty chunk ends the direction. Yamux
//! cannot do this alone: the reader of a broken Yamux stream sees a regular end.

mod chunks;
mod input;
mod shared;

use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::channel::oneshot;
use futures::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

pub(super) use self::chunks::MAX_CHUNK;
pub(super) use self::shared::{Progress, SharedStream};

/// Asks a connection's driver for a stream. The connection closes when all senders of such requests are gone.
pub(super) type OpenRequest = (OwnedSemaphorePermit, oneshot::Sender<StreamGuard>);

/// Gives a stream up when it is dropped, also on its way to the program.
pub(super) struct StreamGuard(pub(super) Arc<SharedStream>);

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

/// A stream of a [`Connection`](super::Connection). Read and write it like a TCP stream.
///
/// - **Writing** needs no flush. It waits while the other end does not read, and holds up no other stream.
/// - **Closing** ends your direction, and you can still read. With tokio's traits, that is `shutdown`.
/// - **Reading** gives `Ok(0)` only after the other end has closed or dropped the stream. If that has [reset](Self::reset) it, or the
///   connection has ended, you get [`ConnectionReset`](io::ErrorKind::ConnectionReset).
/// - **Dropping** closes it, and what you wrote still arrives. Later writes of the other end fail. In a panic, or after a
///   cancelled write, the other end gets an error in place of the end.
///
/// It has the I/O traits of `futures`, and with the feature `tokio` those of tokio. It keeps its connection open. The
/// [contract](super#the-contract) says what each call promises.
pub struct Stream {
    guard: StreamGuard,
    resets_on_drop: bool,
    _connection: mpsc::Sender<OpenRequest>,
}

impl Stream {
    /// Returns `None` if the driver has refused the stream meanwhile.
    pub(super) fn claim(guard: StreamGuard, connection: &mpsc::Sender<OpenRequest>) -> Option<Self> {
        guard.0.claim().then(|| Self { guard, resets_on_drop: false, _connection: connection.clone() })
    }

    /// Breaks the stream. The other end gets an error, so it does not take half an answer for a whole one.
    ///
    /// Bytes that would have to wait for the other end's reader are dropped.
    pub fn reset(&mut self) {
        self.guard.0.reset();
    }

    /// Lets a drop [reset](Self::reset) the stream, unless you have closed it.
    ///
    /// Call it before you write a message in several steps. An early `?` or an aborted task between two writes would otherwise look
    /// like the end of the message.
    pub fn reset_on_drop(&mut self) {
        self.resets_on_drop = true;
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        if self.resets_on_drop && !self.guard.0.is_closed() {
            self.reset();
        }
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").finish_non_exhaustive()
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        self.guard.0.poll_read(cx, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.guard.0.poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.guard.0.poll_flush(cx)
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.guard.0.poll_close(cx)
    }
}

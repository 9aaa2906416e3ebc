//! One stream of a connection.
//!
//! Each direction is a sequence of chunks. A chunk begins with its length in two big-endian bytes. An empty chunk ends the direction. Yamux
//! cannot do this alone: the reader of a broken Yamux stream sees a regular end.

mod chunks;
mod shared;

use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::channel::oneshot;
use futures::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

pub(super) use self::shared::Flush;
use self::shared::SharedStream;
use crate::budget::MultiplexedStream;

/// A Yamux stream with its place in the connection.
pub(super) type RawStream = (MultiplexedStream, OwnedSemaphorePermit);

/// Work for a connection's driver. Each stream has at most one in the queue. The connection closes when all senders are gone.
#[derive(Debug)]
pub(super) enum Command {
    Open(OwnedSemaphorePermit, oneshot::Sender<RawStream>),
    Flush(Flush),
}

/// A stream of a [`Connection`](super::Connection). Read and write it like a TCP stream.
///
/// - **Writing** needs no flush. It waits while the other end does not read, and holds up no other stream.
/// - **Closing** ends your direction, and you can still read. With tokio's traits, that is `shutdown`.
/// - **Reading** gives `Ok(0)` only after the other end has closed or dropped the stream. If that has [reset](Self::reset) it, or the
///   connection has ended, you get [`ConnectionReset`](io::ErrorKind::ConnectionReset).
/// - **Dropping** closes it, and what you wrote still arrives. Later writes of the other end fail.
///
/// It has the I/O traits of `futures`, and with the feature `tokio` those of tokio. It keeps its connection open.
pub struct Stream(Arc<SharedStream>);

impl Stream {
    pub(super) fn new(raw: RawStream, driver: mpsc::Sender<Command>) -> Self {
        Self(SharedStream::new(raw, driver))
    }

    /// Breaks the stream. The other end gets an error, so it does not take half an answer for a whole one.
    pub fn reset(&mut self) {
        self.0.reset();
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").finish_non_exhaustive()
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        self.0.poll_read(cx, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.0.poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_flush(cx)
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_close(cx)
    }
}

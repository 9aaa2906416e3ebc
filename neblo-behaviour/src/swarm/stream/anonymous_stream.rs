//! The stream that a program reads and writes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::{AsyncRead, AsyncWrite};

use super::OwnStream;
use super::session::Session;

/// An encrypted stream between two programs that do not know each other.
///
/// It ends when one of its relays leaves. Read and write it like a TCP stream:
///
/// - **Writing:** bytes leave when 16 KiB are together, or when you call `flush`.
/// - **Closing:** `close` waits until the other side has read everything. You can still read afterwards.
/// - **Reading:** `Ok(0)` means that the other side closed the stream. If a relay cut it, you get
///   [`UnexpectedEof`](io::ErrorKind::UnexpectedEof) or another error. If somebody changed a byte, you get
///   [`InvalidData`](io::ErrorKind::InvalidData).
/// - **Two tasks:** `AsyncReadExt::split` returns a half for each.
/// - **Tokio:** the stream has the traits of `futures`. `compat()` of `tokio_util::compat::FuturesAsyncReadCompatExt` gives it tokio's.
#[derive(Debug)]
pub struct AnonymousStream(Box<Session<OwnStream>>);

impl AnonymousStream {
    pub(crate) fn new(session: Session<OwnStream>) -> Self {
        Self(Box::new(session))
    }
}

impl AsyncRead for AnonymousStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for AnonymousStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }
    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_close(cx)
    }
}

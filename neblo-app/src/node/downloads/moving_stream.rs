//! Ends a download's stream when members have replaced their slow paths. The download then continues over the new ones.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;

use crate::streams::transfer::{StreamEnd, WireError};

#[derive(Debug, thiserror::Error)]
#[error("the download moves to a faster path")]
struct Moved;

/// A stream whose next read fails once there are faster paths.
#[derive(Debug)]
pub(super) struct MovingStream<S> {
    stream: S,
    faster_paths: CancellationToken,
}

impl<S> MovingStream<S> {
    pub(super) fn new(stream: S, faster_paths: CancellationToken) -> Self {
        Self { stream, faster_paths }
    }
}

/// Returns whether a stream has ended only because there are faster paths.
pub(super) fn has_moved(end: &StreamEnd) -> bool {
    matches!(end, StreamEnd::Wire(WireError::Io(error)) if error.get_ref().is_some_and(|cause| cause.is::<Moved>()))
}

impl<S: AsyncRead + Unpin> AsyncRead for MovingStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        if self.faster_paths.is_cancelled() {
            return Poll::Ready(Err(io::Error::other(Moved)));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MovingStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }
    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::io::{AsyncReadExt, Cursor};

    use super::*;

    #[tokio::test]
    async fn a_move_is_neither_a_break_nor_the_publishers_fault() {
        let faster_paths = CancellationToken::new();
        let (mut stream, mut byte) = (MovingStream::new(Cursor::new([1, 2]), faster_paths.clone()), [0]);
        stream.read_exact(&mut byte).await.unwrap();
        faster_paths.cancel();
        let end = StreamEnd::from(stream.read_exact(&mut byte).await.unwrap_err());
        assert!(has_moved(&end) && !end.is_publishers_fault());
        assert!(!has_moved(&io::Error::other("reset").into()));
    }
}

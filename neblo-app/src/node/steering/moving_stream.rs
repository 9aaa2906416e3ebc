//! A download's stream that measures its speed, and ends when there is a better way. The download then goes on over a new one.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use futures::future::{BoxFuture, FutureExt};
use futures::io::{AsyncRead, AsyncWrite};
use neblo_behaviour::Clock;
use parking_lot::Mutex;

use super::choice::Sample;
use crate::streams::transfer::{StreamEnd, WireError};

#[derive(Debug, thiserror::Error)]
#[error("the download moves to a faster path or source")]
struct Moved;

pub(in crate::node) struct MovingStream<S> {
    stream: S,
    /// Completes when the download should move. `None` after that.
    review: Option<BoxFuture<'static, ()>>,
    sample: Arc<Mutex<Sample>>,
    /// Only the time in which a read waits counts. A slow disk or a rate limit says nothing about the source.
    waits_since: Option<Instant>,
    clock: Clock,
}

impl<S> MovingStream<S> {
    pub(super) fn new(stream: S, review: BoxFuture<'static, ()>, sample: Arc<Mutex<Sample>>, clock: Clock) -> Self {
        Self { stream, review: Some(review), sample, waits_since: None, clock }
    }

    /// Wraps a stream that has no alternative.
    pub(in crate::node) fn fixed(stream: S, clock: Clock) -> Self {
        Self::new(stream, std::future::pending().boxed(), Arc::default(), clock)
    }
}

/// Returns whether a stream has ended only because there is a better way.
pub(in crate::node) fn has_moved(end: &StreamEnd) -> bool {
    matches!(end, StreamEnd::Wire(WireError::Io(error)) if error.get_ref().is_some_and(|cause| cause.is::<Moved>()))
}

impl<S: AsyncRead + Unpin> AsyncRead for MovingStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let now = self.clock.now();
        let waited = self.waits_since.take().map(|since| now.saturating_duration_since(since)).unwrap_or_default();
        self.review.take_if(|review| review.poll_unpin(cx).is_ready());
        if self.review.is_none() {
            return Poll::Ready(Err(io::Error::other(Moved)));
        }
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
        self.waits_since = polled.is_pending().then_some(now);
        let bytes = if let Poll::Ready(Ok(bytes)) = polled { bytes as u64 } else { 0 };
        self.sample.lock().add(Sample { bytes, waited });
        polled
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
        let faster_paths = tokio_util::sync::CancellationToken::new();
        let review = faster_paths.clone().cancelled_owned().boxed();
        let mut stream = MovingStream::new(Cursor::new([1, 2]), review, Arc::default(), Clock::system());
        let mut byte = [0];
        stream.read_exact(&mut byte).await.unwrap();
        faster_paths.cancel();
        let end = StreamEnd::from(stream.read_exact(&mut byte).await.unwrap_err());
        assert!(has_moved(&end) && !end.is_publishers_fault());
        assert!(!has_moved(&io::Error::other("reset").into()));
    }
}

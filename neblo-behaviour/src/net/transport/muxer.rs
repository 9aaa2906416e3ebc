//! Gives a swarm the streams of a connection as its substreams.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::FutureExt;
use futures::future::BoxFuture;
use libp2p_core::muxing::{StreamMuxer, StreamMuxerEvent};

use crate::net::{Connection, Stream};

/// A call of the connection that has not returned yet.
type Call<T> = Option<BoxFuture<'static, io::Result<T>>>;

pub(super) struct Muxer {
    connection: Connection,
    accepting: Call<Stream>,
    /// A stream that was still waiting when the connection ended.
    last: Option<Stream>,
    opening: Call<Stream>,
    closing: Call<()>,
    watching: Call<()>,
}

impl Muxer {
    pub(super) fn new(connection: Connection) -> Self {
        Self { connection, accepting: None, last: None, opening: None, closing: None, watching: None }
    }
}

/// Polls a call, and starts it first if need be.
fn poll_call<T, F: Future<Output = io::Result<T>> + Send + 'static>(
    call: &mut Call<T>,
    connection: &Connection,
    cx: &mut Context<'_>,
    start: impl FnOnce(Connection) -> F,
) -> Poll<io::Result<T>> {
    let result = ready!(call.get_or_insert_with(|| start(connection.clone()).boxed()).poll_unpin(cx));
    *call = None;
    Poll::Ready(result)
}

impl StreamMuxer for Muxer {
    type Substream = Stream;
    type Error = io::Error;

    fn poll_inbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        let Self { accepting, connection, last, .. } = self.get_mut();
        if let Some(stream) = last.take() {
            return Poll::Ready(Ok(stream));
        }
        poll_call(accepting, connection, cx, async |connection| connection.accept_stream().await)
    }

    fn poll_outbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        let Self { opening, connection, .. } = self.get_mut();
        poll_call(opening, connection, cx, async |connection| connection.open_stream().await)
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { closing, connection, .. } = self.get_mut();
        poll_call(closing, connection, cx, async |connection| connection.close().await)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        let Self { watching, connection, .. } = &mut *self;
        let ended =
            ready!(poll_call(watching, connection, cx, async |connection| connection.wait_until_closed().await));
        // The other end counts its streams as arrived. So the swarm gets them all before it learns of the end.
        if let Ok(stream) = ready!(self.as_mut().poll_inbound(cx)) {
            self.last = Some(stream);
            return Poll::Pending;
        }
        ended?;
        Poll::Ready(Err(io::Error::new(io::ErrorKind::NotConnected, "the other end has closed the connection")))
    }
}

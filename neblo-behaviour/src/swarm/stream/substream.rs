//! The substreams of streams, which end with their link or their connection.
//!
//! Closing a muxer does not wake the tasks that wait for its substreams. yamux 0.14 wakes them only if the remote closed the connection
//! or it failed. Since a stream outlives its handler, the handler must signal its own end. Otherwise readers and writers would hang until
//! they time out.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::channel::oneshot;
use futures::{AsyncRead, AsyncWrite};
use libp2p_swarm::Stream;
use void::Void;

use super::activity::StreamActivity;
use super::pauses::{PauseWatch, Pauses};
use crate::swarm::clock::Clock;
use crate::swarm::shared::Shared;

/// A substream that ends with its connection's handler. It records when its bytes show that the connection is alive.
#[derive(Debug)]
pub struct Substream<S = Stream> {
    io: S,
    end: HandlerEnd,
    /// The last write blocked, because the peer must read first.
    full: bool,
    pause: Box<PauseWatch>,
    activity: Arc<StreamActivity>,
    shared: Arc<Shared>,
}

impl<S> Substream<S> {
    /// Returns the clock of its node.
    pub(super) fn clock(&self) -> Clock {
        self.shared.clock.clone()
    }
}

/// Resolves when the handler has ended. Reader and writer have a receiver each, since they may be separate tasks and a receiver wakes
/// only one.
#[derive(Debug)]
struct HandlerEnd {
    reader: oneshot::Receiver<Void>,
    writer: oneshot::Receiver<Void>,
}

/// Returns the result of polling a substream, or an error if its connection's handler has ended.
fn end_with_handler<T>(
    polled: Poll<io::Result<T>>,
    end: &mut oneshot::Receiver<Void>,
    cx: &mut Context<'_>,
) -> Poll<io::Result<T>> {
    if polled.is_pending() && Pin::new(end).poll(cx).is_ready() {
        return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
    }
    polled
}

fn record_traffic(activity: &StreamActivity, shared: &Shared, bytes: usize, is_peer_alive: bool) {
    let now = shared.now();
    if is_peer_alive {
        activity.record_heard(now);
    }
    if activity.record_traffic(now, bytes) {
        shared.note(|notes| notes.has_stream_load_risen = true);
    }
}

/// The handler's side of its substreams. Dropping it ends them all.
#[derive(Debug)]
pub(crate) struct Substreams {
    activity: Arc<StreamActivity>,
    shared: Arc<Shared>,
    pauses: Pauses,
    /// Dropping such a pair ends the substream's reader and writer.
    open: Vec<[oneshot::Sender<Void>; 2]>,
}

impl Substreams {
    pub(crate) fn new(activity: Arc<StreamActivity>, shared: Arc<Shared>) -> Self {
        Self { activity, shared, pauses: Pauses::default(), open: Vec::new() }
    }

    /// Adds a substream. It needs no limit of its own, because the number of open streams has one.
    pub(crate) fn add<S>(&mut self, io: S) -> Substream<S> {
        self.open.retain(|[reader, _]| !reader.is_canceled());
        let ((end_reader, reader), (end_writer, writer)) = (oneshot::channel(), oneshot::channel());
        self.open.push([end_reader, end_writer]);
        let end = HandlerEnd { reader, writer };
        Substream {
            io,
            end,
            full: false,
            pause: self.pauses.watch().into(),
            activity: self.activity.clone(),
            shared: self.shared.clone(),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Substream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let Self { io, end, activity, shared, .. } = &mut *self;
        // Read the data that has already arrived before reporting the end.
        let read = Pin::new(io).poll_read(cx, buf);
        if let Poll::Ready(Ok(bytes @ 1..)) = read {
            // On a slow link, answers to our probes wait behind this data.
            record_traffic(activity, shared, bytes, true);
        }
        end_with_handler(read, &mut end.reader, cx)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Substream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let Self { io, end, full, pause, activity, shared } = &mut *self;
        let written = Pin::new(io).poll_write(cx, buf);
        let was_full = std::mem::replace(full, written.is_pending());
        if let Poll::Ready(Ok(bytes @ 1..)) = written {
            // On a slow uplink, our probes wait behind this data, and the peer may send nothing else.
            record_traffic(activity, shared, bytes, was_full);
        }
        if written.is_ready() {
            pause.record_progress();
        } else if let Poll::Ready(error) = pause.poll_blocked(&shared.clock, cx) {
            return Poll::Ready(Err(error));
        }
        end_with_handler(written, &mut end.writer, cx)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { io, end, .. } = &mut *self;
        end_with_handler(Pin::new(io).poll_flush(cx), &mut end.writer, cx)
    }
    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { io, end, .. } = &mut *self;
        end_with_handler(Pin::new(io).poll_close(cx), &mut end.writer, cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::{AsyncReadExt, AsyncWriteExt, FutureExt};

    use super::*;
    use crate::swarm::stream::session::testing::duplex;

    #[test]
    fn a_peer_that_reads_after_a_blocked_write_is_alive() {
        let activity = Arc::<StreamActivity>::default();
        let (here, mut there) = duplex(100);
        let mut substreams = Substreams::new(activity.clone(), Arc::default());
        let mut stream = substreams.add(here);
        // These bytes may still be in our own buffers.
        assert!(matches!(stream.write(&[7; 100]).now_or_never(), Some(Ok(100))));
        assert!(stream.write(&[7]).now_or_never().is_none());
        assert_eq!(activity.last_heard(), None);
        there.read_exact(&mut [0; 50]).now_or_never().unwrap().unwrap();
        assert!(matches!(stream.write(&[7]).now_or_never(), Some(Ok(1))));
        assert!(activity.last_heard().is_some());
    }
}

//! The downloads that others have open to this node.
//!
//! Anybody can open streams and leave them idle. Those end before they use up the node's places at its relays.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::io::{AsyncRead, AsyncWrite};
use neblo_behaviour::Clock;
use neblo_behaviour::internal::{IncomingStream, PublicationId};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::AbortHandle;

use crate::tasks;

/// Most streams, unless more are busy. The node's own requests need places at the same relays.
const STREAMS: usize = 24;
/// Most downloads of one publication. Somebody who takes them all leaves as many to another one, and so cannot tell that both have
/// one owner.
const STREAMS_PER_PUBLICATION: usize = STREAMS / 2;
/// Idle streams that stay while all others are busy. A new requester needs a moment to ask for something.
const NEWCOMERS: usize = 4;
/// Silence after which a download counts as idle. Requesters replace a silent stream after 16 s at most.
const IDLE_AFTER: Duration = Duration::from_secs(20);

/// A stream that somebody has opened to this node.
#[derive(Debug)]
struct ServedStream {
    publication: PublicationId,
    activity: Activity,
    /// Serves the stream.
    task: AbortHandle,
}

impl ServedStream {
    /// Anybody can open a stream, so it is idle until its requester asks for something.
    fn is_busy(&self, now: Instant) -> bool {
        let LastUse { at, has_data } = *self.activity.lock();
        has_data && now.saturating_duration_since(at) < IDLE_AFTER
    }
}

/// The streams that others have open to this node.
#[derive(Debug, Default)]
pub(super) struct ServedStreams(Mutex<Vec<ServedStream>>);

impl ServedStreams {
    /// Returns whether this publication may have another download.
    pub(super) fn has_room(&self, publication: PublicationId, now: Instant) -> bool {
        let streams = self.lock();
        let busy = || streams.iter().filter(|stream| stream.is_busy(now));
        let same = busy().filter(|stream| stream.publication == publication).count();
        same < STREAMS_PER_PUBLICATION && busy().count() < STREAMS
    }

    /// Serves a download in a task of its own, or refuses it if too many are open.
    pub(super) fn spawn<F>(
        &self,
        stream: IncomingStream,
        now: Instant,
        serve: impl FnOnce(IncomingStream, Activity) -> F,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let publication = stream.publication;
        if !self.has_room(publication, now) {
            tracing::debug!(target: "neblo", "refused a stream, because too many are open");
            // A slow neighbour must not delay the next stream.
            return drop(tasks::spawn(stream.refuse()));
        }
        let activity = Activity::new(now);
        let task = tasks::spawn(serve(stream, activity.clone())).abort_handle();
        self.add(ServedStream { publication, activity, task }, now);
    }

    /// Adds a stream. If there are too many, idle ones end.
    fn add(&self, stream: ServedStream, now: Instant) {
        self.lock().push(stream);
        self.end_idle(now);
    }

    /// If there are too many streams, ends those that have been idle for longest.
    ///
    /// Call it from time to time. Busy streams may fill the relays. Once they are idle, no new one arrives to replace them.
    pub(super) fn end_idle(&self, now: Instant) {
        let mut streams = self.lock();
        let (busy, mut idle): (Vec<_>, Vec<_>) = streams.drain(..).partition(|stream| stream.is_busy(now));
        idle.sort_by_cached_key(|stream| stream.activity.last());
        let room = STREAMS.saturating_sub(busy.len()).max(NEWCOMERS);
        let surplus = idle.len().saturating_sub(room);
        idle.drain(..surplus).for_each(|stream| stream.task.abort());
        streams.extend(busy.into_iter().chain(idle));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// Counts the downloads that receive data.
    pub(super) fn count_busy(&self, now: Instant) -> usize {
        self.lock().iter().filter(|stream| stream.is_busy(now)).count()
    }

    /// Returns the open streams.
    fn lock(&self) -> MutexGuard<'_, Vec<ServedStream>> {
        let mut streams = self.0.lock();
        streams.retain(|stream| !stream.task.is_finished());
        streams
    }
}

/// The last use of a stream. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct Activity(Arc<Mutex<LastUse>>);

#[derive(Debug)]
struct LastUse {
    at: Instant,
    /// Whether the stream has carried data. Otherwise it has only been opened.
    has_data: bool,
}

impl Activity {
    /// The activity of a stream that opens `now`.
    pub(super) fn new(now: Instant) -> Self {
        Self(Arc::new(Mutex::new(LastUse { at: now, has_data: false })))
    }

    fn last(&self) -> Instant {
        self.lock().at
    }

    /// Records that the stream carries data.
    pub(super) fn record(&self, now: Instant) {
        *self.lock() = LastUse { at: now, has_data: true };
    }

    fn lock(&self) -> MutexGuard<'_, LastUse> {
        self.0.lock()
    }
}

/// A stream that records its activity.
pub(super) struct ActiveStream<S> {
    stream: S,
    activity: Activity,
    clock: Clock,
}

impl<S> ActiveStream<S> {
    pub(super) fn new(stream: S, activity: Activity, clock: Clock) -> Self {
        Self { stream, activity, clock }
    }

    fn record(&self, carried: &Poll<io::Result<usize>>) {
        if matches!(carried, Poll::Ready(Ok(1..))) {
            self.activity.record(self.clock.now());
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ActiveStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        self.record(&read);
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ActiveStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.record(&written);
        written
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
    use std::future::pending;

    use futures::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::task::JoinHandle;
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;

    /// Opens a stream that never ends by itself.
    fn open(streams: &ServedStreams, id: u8, activity: Activity, now: Instant) -> JoinHandle<()> {
        let task = crate::tasks::spawn(pending::<()>());
        streams.add(ServedStream { publication: PublicationId([id; 32]), activity, task: task.abort_handle() }, now);
        task
    }

    /// The activity of a stream that carried data at this time.
    fn data_at(time: Instant) -> Activity {
        let activity = Activity::new(time);
        activity.record(time);
        activity
    }

    /// Opens downloads of a publication until it may have no more. Returns their number.
    fn fill(streams: &ServedStreams, id: u8, now: Instant) -> usize {
        let mut number = 0;
        while streams.has_room(PublicationId([id; 32]), now) {
            open(streams, id, data_at(now), now);
            number += 1;
        }
        number
    }

    /// Waits until a stream has made room.
    async fn wait_for_end(task: JoinHandle<()>) {
        assert!(task.await.unwrap_err().is_cancelled());
    }

    #[test]
    fn a_full_publication_leaves_another_one_its_whole_limit() {
        neblo_testing::run(async |net| {
            let (streams, now) = (ServedStreams::default(), net.clock().now());
            assert_eq!([1, 2, 3, 4].map(|id| fill(&streams, id, now)), [12, 12, 0, 0]);
        });
    }

    #[test]
    fn idle_downloads_make_room_for_new_ones() {
        neblo_testing::run(async |net| {
            let (streams, start) = (ServedStreams::default(), net.clock().now());
            let later = start + Duration::from_secs(1);
            let first = open(&streams, 0, data_at(start), start);
            // Slow readers of several publications take all places.
            assert_eq!([1, 2, 3, 4].map(|id| fill(&streams, id, later)), [12, 11, 0, 0]);
            assert_eq!(fill(&streams, 5, start + IDLE_AFTER), 1);
            // Now all are idle but the new one.
            assert_eq!([6, 7, 8, 9].map(|id| fill(&streams, id, later + IDLE_AFTER)), [12, 11, 0, 0]);
            wait_for_end(first).await;
            assert_eq!(streams.lock().len(), STREAMS + NEWCOMERS);
        });
    }

    #[test]
    fn requesters_that_ask_for_nothing_block_nobody() {
        neblo_testing::run(async |net| {
            let (streams, now) = (ServedStreams::default(), net.clock().now());
            let reader = open(&streams, 1, data_at(now), now);
            let open_silent = || open(&streams, 1, Activity::new(now), now);
            let first = open_silent();
            let others: Vec<_> = (0..STREAMS).map(|_| open_silent()).collect();
            wait_for_end(first).await;
            assert_eq!(streams.lock().len(), STREAMS);
            assert_eq!(fill(&streams, 1, now), 11);
            // A new requester has a moment to ask, even if all others are busy.
            assert_eq!(fill(&streams, 2, now), 12);
            let newcomers: Vec<_> = (0..NEWCOMERS).map(|_| open_silent()).collect();
            for other in others {
                wait_for_end(other).await;
            }
            assert!(!reader.is_finished() && !newcomers.iter().any(JoinHandle::is_finished));
        });
    }

    #[test]
    fn only_data_counts_as_activity() {
        neblo_testing::run(async |net| {
            let start = net.clock().now();
            let activity = Activity::new(start);
            let (here, there) = tokio::io::duplex(4);
            let (mut stream, mut other) =
                (ActiveStream::new(here.compat(), activity.clone(), net.clock().clone()), there.compat());
            let mut buffer = [0; 4];
            net.advance(IDLE_AFTER).await;
            assert!(futures::poll!(stream.read(&mut buffer)).is_pending());
            assert_eq!(activity.last(), start);
            stream.write_all(b"data").await.unwrap();
            let written = activity.last();
            assert!(written > start);
            // The other side does not read.
            net.advance(IDLE_AFTER).await;
            assert!(futures::poll!(stream.write(b"more")).is_pending());
            assert_eq!(activity.last(), written);
            other.write_all(b"more").await.unwrap();
            stream.read_exact(&mut buffer).await.unwrap();
            assert!(activity.last() > written);
        });
    }
}

//! The streams that others have open to this node: downloads, and tunnels to exposed addresses.
//!
//! Relays carry only 32 streams of a node, and refuse further ones. So idle streams end before that. A tunnel whose stream was cut waits
//! for another one, and takes only memory.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::io::{AsyncRead, AsyncWrite};
use neblo_behaviour::swarm::{IncomingStream, PublicationId};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::AbortHandle;
use tokio_util::sync::CancellationToken;

use crate::tasks;

/// Most streams, unless more are busy. Relays carry 32 streams of this node, and its own requests need the others.
const STREAMS: usize = 24;
/// Most downloads of one publication. Somebody who takes them all leaves as many to another one, and so cannot tell that both have
/// one owner.
const STREAMS_PER_PUBLICATION: usize = STREAMS / 2;
/// Idle streams that stay while all others are busy. A new requester needs a moment to ask for something.
const NEWCOMERS: usize = 4;
/// Silence after which a download counts as idle. Requesters replace a silent stream after 16 s at most.
const IDLE_AFTER: Duration = Duration::from_secs(20);
/// Most tunnels without a stream. As many as relays carry streams of this node, because all may be cut at once.
const CUT_TUNNELS: usize = 32;

/// A stream that somebody has opened to this node.
#[derive(Debug)]
pub(super) struct ServedStream {
    pub(super) publication: PublicationId,
    pub(super) activity: Activity,
    /// `None` for a download.
    pub(super) tunnel: Option<Arc<ServedTunnel>>,
    /// Serves the stream.
    pub(super) task: AbortHandle,
}

/// A tunnel that somebody has opened to this node.
#[derive(Debug)]
pub(super) struct ServedTunnel {
    pub(super) connections: Arc<AtomicUsize>,
    pub(super) opened: Instant,
    /// Whether its stream was cut, and it waits for another one.
    pub(super) is_cut: AtomicBool,
    /// Ends it in order.
    pub(super) stop: CancellationToken,
}

impl ServedTunnel {
    pub(super) fn new(opened: Instant, stop: CancellationToken) -> Self {
        Self { connections: Arc::default(), opened, is_cut: AtomicBool::new(false), stop }
    }

    fn has_connections(&self) -> bool {
        self.connections.load(Ordering::Relaxed) > 0
    }
}

impl ServedStream {
    /// Anybody can open a stream, so it is idle until its requester asks for something.
    fn is_busy(&self, now: Instant) -> bool {
        match &self.tunnel {
            // A connection may be silent for hours.
            Some(tunnel) => tunnel.has_connections(),
            None => {
                let LastUse { at, has_data } = *self.activity.lock();
                has_data && now.saturating_duration_since(at) < IDLE_AFTER
            }
        }
    }

    /// Returns the tunnel if it has no stream at present.
    fn cut_tunnel(&self) -> Option<&ServedTunnel> {
        self.tunnel.as_deref().filter(|tunnel| tunnel.is_cut.load(Ordering::Relaxed))
    }

    fn end(&self) {
        match &self.tunnel {
            Some(tunnel) => tunnel.stop.cancel(),
            None => self.task.abort(),
        }
    }
}

/// The streams that others have open to this node.
#[derive(Debug, Default)]
pub(super) struct ServedStreams(Mutex<Vec<ServedStream>>);

impl ServedStreams {
    /// Returns whether this publication may have another download.
    pub(super) fn has_room(&self, publication: PublicationId, now: Instant) -> bool {
        let streams = self.lock();
        let busy = || streams.iter().filter(|stream| stream.cut_tunnel().is_none() && stream.is_busy(now));
        let same = busy().filter(|stream| stream.publication == publication).count();
        same < STREAMS_PER_PUBLICATION && busy().count() < STREAMS
    }

    /// Serves a download in a task of its own, or refuses it if too many are open.
    pub(super) fn spawn<F>(&self, stream: IncomingStream, serve: impl FnOnce(IncomingStream, Activity) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (publication, now) = (stream.publication, Instant::now());
        if !self.has_room(publication, now) {
            tracing::debug!(target: "neblo", "refused a stream, because too many are open");
            // A slow neighbour must not delay the next stream.
            return drop(tasks::spawn(stream.refuse()));
        }
        let activity = Activity::new(now);
        let task = tasks::spawn(serve(stream, activity.clone())).abort_handle();
        self.add(ServedStream { publication, activity, tunnel: None, task }, now);
    }

    /// Adds a stream. If there are too many, idle ones end.
    pub(super) fn add(&self, stream: ServedStream, now: Instant) {
        self.lock().push(stream);
        self.end_idle(now);
    }

    /// If there are too many streams, ends those that have been idle for longest.
    ///
    /// Call it from time to time. Busy streams may fill the relays. Once they are idle, no new one arrives to replace them.
    pub(super) fn end_idle(&self, now: Instant) {
        let mut streams = self.lock();
        let (mut cut, open): (Vec<_>, Vec<_>) = streams.drain(..).partition(|stream| stream.cut_tunnel().is_some());
        // Nobody can tell requesters apart. If one keeps opening tunnels and cutting them, it loses its own, and not those of others.
        cut.sort_by_key(|stream| stream.cut_tunnel().map(|tunnel| (!tunnel.has_connections(), tunnel.opened)));
        cut.drain(CUT_TUNNELS.min(cut.len())..).for_each(|stream| stream.end());
        let (busy, mut idle): (Vec<_>, Vec<_>) = open.into_iter().partition(|stream| stream.is_busy(now));
        idle.sort_by_cached_key(|stream| stream.activity.last());
        let room = STREAMS.saturating_sub(busy.len()).max(NEWCOMERS);
        let surplus = idle.len().saturating_sub(room);
        idle.drain(..surplus).for_each(|stream| stream.end());
        streams.extend(cut.into_iter().chain(busy).chain(idle));
    }

    /// Counts the downloads that receive data, and the connections to exposed services.
    pub(super) fn count_busy(&self, now: Instant) -> (usize, usize) {
        let streams = self.lock();
        let downloads = streams.iter().filter(|stream| stream.tunnel.is_none() && stream.is_busy(now)).count();
        let tunnels = streams.iter().filter_map(|stream| stream.tunnel.as_ref());
        (downloads, tunnels.map(|tunnel| tunnel.connections.load(Ordering::Relaxed)).sum())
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
}

impl<S> ActiveStream<S> {
    pub(super) fn new(stream: S, activity: Activity) -> Self {
        Self { stream, activity }
    }

    fn record(&self, carried: &Poll<io::Result<usize>>) {
        if matches!(carried, Poll::Ready(Ok(1..))) {
            self.activity.record(Instant::now());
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

    /// Opens a stream that never ends by itself. A tunnel has a number of connections.
    fn open(
        streams: &ServedStreams,
        id: u8,
        activity: Activity,
        connections: Option<usize>,
        now: Instant,
    ) -> JoinHandle<()> {
        let task = crate::tasks::spawn(pending::<()>());
        let tunnel = connections.map(|number| {
            let tunnel = ServedTunnel::new(now, CancellationToken::new());
            tunnel.connections.store(number, Ordering::Relaxed);
            Arc::new(tunnel)
        });
        let stream = ServedStream { publication: PublicationId([id; 32]), activity, tunnel, task: task.abort_handle() };
        streams.add(stream, now);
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
            open(streams, id, data_at(now), None, now);
            number += 1;
        }
        number
    }

    /// Waits until a stream has made room.
    async fn wait_for_end(task: JoinHandle<()>) {
        let ended = tokio::time::timeout(Duration::from_secs(20), task).await.expect("in time");
        assert!(ended.unwrap_err().is_cancelled());
    }

    #[tokio::test]
    async fn a_full_publication_leaves_another_one_its_whole_limit() {
        let (streams, now) = (ServedStreams::default(), Instant::now());
        assert_eq!([1, 2, 3, 4].map(|id| fill(&streams, id, now)), [12, 12, 0, 0]);
    }

    #[tokio::test]
    async fn idle_downloads_make_room_for_new_ones() {
        let (streams, start) = (ServedStreams::default(), Instant::now());
        let later = start + Duration::from_secs(1);
        let first = open(&streams, 0, data_at(start), None, start);
        // Slow readers of several publications take all places.
        assert_eq!([1, 2, 3, 4].map(|id| fill(&streams, id, later)), [12, 11, 0, 0]);
        assert_eq!(fill(&streams, 5, start + IDLE_AFTER), 1);
        // Now all are idle but the new one.
        assert_eq!([6, 7, 8, 9].map(|id| fill(&streams, id, later + IDLE_AFTER)), [12, 11, 0, 0]);
        wait_for_end(first).await;
        assert_eq!(streams.lock().len(), STREAMS + NEWCOMERS);
    }

    #[tokio::test]
    async fn requesters_that_ask_for_nothing_block_nobody() {
        let (streams, now) = (ServedStreams::default(), Instant::now());
        let reader = open(&streams, 1, data_at(now), None, now);
        let open_silent = || open(&streams, 1, Activity::new(now), None, now);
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
    }

    /// Returns the open tunnels, in the order in which they began.
    fn tunnels(streams: &ServedStreams) -> Vec<Arc<ServedTunnel>> {
        let mut tunnels: Vec<_> = streams.lock().iter().filter_map(|stream| stream.tunnel.clone()).collect();
        tunnels.sort_by_key(|tunnel| tunnel.opened);
        tunnels
    }

    #[tokio::test]
    async fn tunnels_make_room_once_they_have_no_connection() {
        let (streams, start) = (ServedStreams::default(), Instant::now());
        (0..=STREAMS).for_each(|_| drop(open(&streams, 1, data_at(start), Some(1), start)));
        let now = start + 100 * IDLE_AFTER;
        streams.end_idle(now);
        let all = tunnels(&streams);
        assert_eq!(all.len(), STREAMS + 1);
        all.iter().for_each(|tunnel| tunnel.connections.store(0, Ordering::Relaxed));
        streams.end_idle(now);
        assert_eq!(tunnels(&streams).len(), STREAMS);
        assert_eq!(all.iter().filter(|tunnel| tunnel.stop.is_cancelled()).count(), 1);
    }

    #[tokio::test]
    async fn the_oldest_tunnels_wait_for_another_stream_if_too_many_are_cut() {
        let (streams, start) = (ServedStreams::default(), Instant::now());
        for second in 0..=CUT_TUNNELS as u64 + 1 {
            open(&streams, 1, data_at(start), Some(1), start + Duration::from_secs(second));
        }
        let all = tunnels(&streams);
        all[0].connections.store(0, Ordering::Relaxed);
        all.iter().for_each(|tunnel| tunnel.is_cut.store(true, Ordering::Relaxed));
        assert!(streams.has_room(PublicationId([2; 32]), start), "cut tunnels take no stream");
        streams.end_idle(start);
        let ended: Vec<_> = (0..all.len()).filter(|at| all[*at].stop.is_cancelled()).collect();
        assert_eq!(ended, [0, CUT_TUNNELS + 1], "the one without a connection, and the newest");
        assert_eq!(tunnels(&streams).len(), CUT_TUNNELS);
    }

    #[tokio::test]
    async fn only_data_counts_as_activity() {
        let start = Instant::now();
        let activity = Activity::new(start);
        let (here, there) = tokio::io::duplex(4);
        let (mut stream, mut other) = (ActiveStream::new(here.compat(), activity.clone()), there.compat());
        let mut buffer = [0; 4];
        assert!(futures::poll!(stream.read(&mut buffer)).is_pending());
        assert_eq!(activity.last(), start);
        stream.write_all(b"data").await.unwrap();
        let written = activity.last();
        assert!(written > start);
        // The other side does not read.
        assert!(futures::poll!(stream.write(b"more")).is_pending());
        assert_eq!(activity.last(), written);
        other.write_all(b"more").await.unwrap();
        stream.read_exact(&mut buffer).await.unwrap();
        assert!(activity.last() > written);
    }
}

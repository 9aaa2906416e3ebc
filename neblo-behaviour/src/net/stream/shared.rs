//! The state of a stream. Its user shares it with the driver, which sends the bytes that had to wait.

use std::fmt;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};

use futures::AsyncRead;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::chunks::{ChunkReader, ChunkWriter};
use super::{Command, RawStream};

/// Bytes that a dropped stream discards in one step.
const DISCARD: usize = 16 * 1024;

/// Wakes all who wait for a stream. Yamux keeps one waker for its queue of frames, which reader and writer both use.
#[derive(Default)]
struct Wakers {
    reader: AtomicWaker,
    writer: AtomicWaker,
    driver: AtomicWaker,
}

impl Wake for Wakers {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        [&self.reader, &self.writer, &self.driver].into_iter().for_each(AtomicWaker::wake);
    }
}

pub(super) struct SharedStream {
    state: Mutex<State>,
    wakers: Arc<Wakers>,
    /// Wakes all of `wakers`.
    waker: Waker,
    driver: mpsc::Sender<Command>,
}

struct State {
    /// `None` after a reset. Dropping a Yamux stream resets it.
    raw: Option<RawStream>,
    reader: ChunkReader,
    writer: ChunkWriter,
    /// The driver has a [`Flush`] for it.
    is_queued: bool,
    is_abandoned: bool,
}

impl State {
    fn poll_send(&mut self, waker: &Waker) -> Poll<io::Result<()>> {
        let (io, _) = self.raw.as_mut().ok_or(ErrorKind::BrokenPipe)?;
        self.writer.poll_send(io, &mut Context::from_waker(waker))
    }
}

impl SharedStream {
    pub(super) fn new(raw: RawStream, driver: mpsc::Sender<Command>) -> Arc<Self> {
        let (reader, writer, wakers) = <(_, _, Arc<Wakers>)>::default();
        let state = State { raw: Some(raw), reader, writer, is_queued: false, is_abandoned: false };
        Arc::new(Self { state: state.into(), waker: wakers.clone().into(), wakers, driver })
    }

    pub(super) fn poll_read(&self, cx: &Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        self.wakers.reader.register(cx.waker());
        let State { raw, reader, .. } = &mut *self.state.lock();
        let (io, _) = raw.as_mut().ok_or(ErrorKind::ConnectionReset)?;
        reader.poll_read(io, &mut Context::from_waker(&self.waker), buffer)
    }

    pub(super) fn poll_write(self: &Arc<Self>, cx: &Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.wakers.writer.register(cx.waker());
        let state = &mut *self.state.lock();
        let (io, _) = state.raw.as_mut().ok_or(ErrorKind::BrokenPipe)?;
        let taken = ready!(state.writer.poll_write(io, &mut Context::from_waker(&self.waker), bytes))?;
        self.queue_rest(state);
        Poll::Ready(Ok(taken))
    }

    pub(super) fn poll_flush(&self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        self.wakers.writer.register(cx.waker());
        self.state.lock().poll_send(&self.waker)
    }

    pub(super) fn poll_close(self: &Arc<Self>, cx: &Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_flush(cx))?;
        let state = &mut *self.state.lock();
        state.writer.end();
        match state.poll_send(&self.waker) {
            // The other end has dropped the stream, so it waits for no end.
            Poll::Ready(Err(_)) if state.reader.has_ended || !self.driver.is_closed() => Poll::Ready(Ok(())),
            sent => {
                self.queue_rest(state);
                sent
            }
        }
    }

    pub(super) fn reset(&self) {
        self.state.lock().raw = None;
        self.waker.wake_by_ref();
    }

    /// Ends the stream for a user that has dropped it.
    pub(super) fn abandon(self: &Arc<Self>) {
        let state = &mut *self.state.lock();
        state.writer.end();
        state.is_abandoned = true;
        if state.poll_send(&self.waker).is_pending() {
            self.queue_rest(state);
        }
        self.wakers.driver.wake();
    }

    /// Lets the driver send what Yamux has not taken yet. So a writer need not flush.
    fn queue_rest(self: &Arc<Self>, state: &mut State) {
        if !state.writer.is_sent() && !std::mem::replace(&mut state.is_queued, true) {
            // The queue has room for all streams. So this fails only if the connection has ended.
            let _ended = self.driver.try_send(Command::Flush(Flush(self.clone())));
        }
    }
}

/// Sends the bytes of a stream that had to wait for its window. The driver polls it.
pub(in crate::net) struct Flush(Arc<SharedStream>);

impl fmt::Debug for Flush {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flush").finish_non_exhaustive()
    }
}

impl Future for Flush {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let stream = &self.0;
        stream.wakers.driver.register(cx.waker());
        let state = &mut *stream.state.lock();
        if state.poll_send(&stream.waker).is_ready() {
            state.is_queued = false;
            return Poll::Ready(());
        }
        // The other end may have dropped the stream too, and wait for its own window.
        if let (Some((io, _)), true) = (&mut state.raw, state.is_abandoned)
            && let Poll::Ready(Ok(1..)) =
                Pin::new(io).poll_read(&mut Context::from_waker(&stream.waker), &mut [0; DISCARD])
        {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

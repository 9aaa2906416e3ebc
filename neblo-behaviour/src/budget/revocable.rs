//! A stream that the budget can take from its user.
//!
//! A stream keeps its buffer after its connection has closed. Its user may be waiting for something else, and would not notice.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::{AsyncRead, AsyncWrite};
use parking_lot::Mutex;

use super::{Account, add_weak, explain_cut};

pub(super) trait Revoke: Send + Sync {
    /// Drops the stream. Its reader and writer get an error.
    fn revoke(&self);
}

/// A stream that fails once its account is cut off.
#[derive(Debug)]
pub struct Revocable<S>(Arc<Mutex<Slot<S>>>);

#[derive(Debug)]
struct Slot<S> {
    stream: Option<S>,
    wakers: [Waker; 2],
}

/// The places of the wakers.
const READER: usize = 0;
const WRITER: usize = 1;

impl<S: Send> Revoke for Mutex<Slot<S>> {
    fn revoke(&self) {
        let mut slot = self.lock();
        slot.stream = None;
        slot.wakers.iter().for_each(Waker::wake_by_ref);
    }
}

impl<S: Send + 'static> Revocable<S> {
    /// Lets the account take this stream.
    pub fn new(stream: S, account: &Account) -> Self {
        let wakers = [Waker::noop().clone(), Waker::noop().clone()];
        let slot = Arc::new(Mutex::new(Slot { stream: Some(stream), wakers }));
        add_weak(&mut account.0.streams.lock(), Arc::<Mutex<Slot<S>>>::downgrade(&slot));
        Self(slot)
    }
}

impl<S: Unpin> Revocable<S> {
    fn poll<T>(
        &self,
        side: usize,
        cx: &mut Context<'_>,
        poll: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut slot = self.0.lock();
        let polled = poll(Pin::new(slot.stream.as_mut().ok_or_else(explain_cut)?), cx);
        if polled.is_pending() {
            slot.wakers[side].clone_from(cx.waker());
        }
        polled
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Revocable<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        self.poll(READER, cx, |stream, cx| stream.poll_read(cx, buffer))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Revocable<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll(WRITER, cx, |stream, cx| stream.poll_write(cx, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(WRITER, cx, AsyncWrite::poll_flush)
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(WRITER, cx, AsyncWrite::poll_close)
    }
}

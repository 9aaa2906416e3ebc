//! A stream that begins or ends at this node.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use futures::{AsyncRead, AsyncWrite};
use neblo_protocol::interface::Refusal;

use super::header;
use super::substream::Substream;
use crate::swarm::clock::Clock;
use crate::swarm::counters::add;
use crate::swarm::shared::Shared;

/// Reports the end of a stream to the behaviour when dropped, with the bytes that it carried.
#[derive(Debug)]
pub(crate) struct EndGuard {
    stream: u64,
    pub(super) carried: AtomicU64,
    shared: Arc<Shared>,
}

impl EndGuard {
    pub(crate) fn new(stream: u64, shared: Arc<Shared>) -> Self {
        Self { stream, carried: AtomicU64::new(0), shared }
    }

    /// The stream's number.
    pub(crate) fn stream(&self) -> u64 {
        self.stream
    }
}

impl Drop for EndGuard {
    fn drop(&mut self) {
        let ended = (self.stream, self.carried.load(Ordering::Relaxed));
        self.shared.note(|notes| notes.ended.push(ended));
    }
}

/// A stream that begins or ends at this node. It counts its bytes.
#[derive(Debug)]
pub(crate) struct OwnStream {
    io: Substream,
    guard: EndGuard,
    /// A peer opened this stream and waits for our answer.
    needs_grant: bool,
}

impl OwnStream {
    /// Wraps a stream that a peer requested. The peer still waits for our answer.
    pub(crate) fn inbound(io: Substream, guard: EndGuard) -> Self {
        Self { io, guard, needs_grant: true }
    }

    /// Wraps a stream that a peer has granted us.
    pub(super) fn outbound(io: Substream, guard: EndGuard) -> Self {
        Self { io, guard, needs_grant: false }
    }

    /// Returns the clock of its node.
    pub(crate) fn clock(&self) -> Clock {
        self.io.clock()
    }

    /// Returns the substream and reports the stream as ended.
    pub(crate) fn into_substream(self) -> Substream {
        self.io
    }

    /// Grants the stream if a peer waits for that.
    pub(crate) async fn grant(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.needs_grant) {
            header::grant(&mut self.io).await?;
        }
        Ok(())
    }

    /// Refuses the stream to the peer that requested it.
    pub(crate) async fn refuse(self, reason: Refusal) {
        header::refuse(self.io, reason).await;
    }
}

impl AsyncRead for OwnStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let read = Pin::new(&mut self.io).poll_read(cx, buf);
        if let Poll::Ready(Ok(len)) = read {
            add(&self.guard.carried, len as u64);
        }
        read
    }
}

impl AsyncWrite for OwnStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write(cx, buf);
        if let Poll::Ready(Ok(len)) = written {
            add(&self.guard.carried, len as u64);
        }
        written
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }
    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_close(cx)
    }
}

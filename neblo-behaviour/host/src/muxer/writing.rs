//! Ends connections whose peer has stopped reading.
//!
//! Yamux frees closed streams only when it can write. Meanwhile, it goes on reading. So a peer that reads nothing could fill 1 GiB of this node's
//! memory. Therefore the node stops reading too, and later ends the connection.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::{Duration, Instant};

use futures::io::{AsyncRead, AsyncWrite};
use neblo_behaviour::swarm::clock::{Clock, Sleep};

/// Time in which the other side must read something, if this side has anything to send.
///
/// The system's buffer may hold 200 kB, and takes more bytes once a third of them is gone. Even a line of 3 kB/s is faster.
const READS_WITHIN: Duration = Duration::from_secs(30);
/// Bytes that this side reads while one write waits.
///
/// It is more than the buffers of two systems hold. So if both sides send much, one of them can write again before both stop reading.
const MAX_READ_AHEAD: usize = 16 << 20;

/// A connection that fails if its peer reads nothing for too long.
#[derive(Debug)]
pub(super) struct WatchedWrites<C> {
    connection: C,
    clock: Clock,
    /// Since when a write waits.
    blocked_since: Option<Instant>,
    /// Expires at that write's deadline, or before. Writes block often, so they share one timer.
    timer: Option<Sleep>,
    /// Bytes read since that write began to wait.
    read_ahead: usize,
    /// A reader that waits for it too.
    reader: Option<Waker>,
}

impl<C> WatchedWrites<C> {
    pub(super) fn new(connection: C, clock: Clock) -> Self {
        Self { connection, clock, blocked_since: None, timer: None, read_ahead: 0, reader: None }
    }

    /// Passes the result of a write on, unless it has waited for too long.
    fn watch<T>(&mut self, cx: &mut Context<'_>, result: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if result.is_ready() {
            (self.blocked_since, self.read_ahead) = (None, 0);
            self.reader.take().into_iter().for_each(Waker::wake);
            return result;
        }
        let since = *self.blocked_since.get_or_insert_with(|| self.clock.now());
        let timer = self.timer.get_or_insert_with(|| self.clock.sleep(READS_WITHIN));
        loop {
            ready!(Pin::new(&mut *timer).poll(cx));
            match READS_WITHIN.saturating_sub(self.clock.elapsed(since)) {
                Duration::ZERO => return Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
                left => timer.reset(left),
            }
        }
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for WatchedWrites<C> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &mut [u8]) -> Poll<io::Result<usize>> {
        if self.read_ahead >= MAX_READ_AHEAD {
            self.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let read = ready!(Pin::new(&mut self.connection).poll_read(cx, bytes))?;
        if self.blocked_since.is_some() {
            self.read_ahead += read;
        }
        Poll::Ready(Ok(read))
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for WatchedWrites<C> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let result = Pin::new(&mut this.connection).poll_write(cx, bytes);
        this.watch(cx, result)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let result = Pin::new(&mut this.connection).poll_flush(cx);
        this.watch(cx, result)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::{AsyncReadExt, AsyncWriteExt, FutureExt};
    use tokio::{io::duplex, task::unconstrained};
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;

    #[test]
    fn a_peer_that_stops_reading_is_cut_off() {
        neblo_testing::run(async |net| {
            let (socket, _peer) = duplex(8);
            let mut connection = WatchedWrites::new(socket.compat(), net.clock().clone());
            let written = connection.write_all(&[0; 99]).await;
            assert_eq!(written.unwrap_err().kind(), io::ErrorKind::TimedOut);
            assert_eq!(net.elapsed(), READS_WITHIN);
        });
    }

    #[tokio::test]
    async fn a_peer_that_stops_reading_can_send_only_so_much() {
        const PIECE: usize = 1 << 16;
        let (socket, peer) = duplex(PIECE);
        let (mut connection, mut peer) = (WatchedWrites::new(socket.compat(), Clock::system()), peer.compat());
        let mut piece = vec![0; PIECE];
        let test = async {
            connection.write_all(&piece).await.unwrap();
            assert!(connection.write(&[0]).now_or_never().is_none());
            let mut taken = 0;
            while taken <= 2 * MAX_READ_AHEAD {
                peer.write_all(&piece).await.unwrap();
                let Some(read) = connection.read(&mut piece).now_or_never() else { break };
                taken += read.unwrap();
            }
            assert_eq!(taken, MAX_READ_AHEAD);
            // The peer was only slow.
            peer.read_exact(&mut piece).await.unwrap();
            connection.write_all(&[0]).await.unwrap();
            assert_eq!(connection.read(&mut piece).now_or_never().unwrap().unwrap(), PIECE);
        };
        // Otherwise, tokio would let some reads wait, so that other tasks can run.
        unconstrained(test).await;
    }
}

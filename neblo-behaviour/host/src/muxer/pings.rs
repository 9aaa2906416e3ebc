//! Keeps Yamux from measuring round trips on idle connections.
//!
//! Yamux pings the other side whenever it sends something and its last ping is 10 s old. It needs the round trip only to choose the windows
//! of large transfers. On an idle connection, these pings and their answers would take twice as much as our own probes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::io::{AsyncRead, AsyncWrite};

/// Length of a Yamux header: version, type, flags (2 bytes), stream (4 bytes) and length (4 bytes).
const HEADER: usize = 12;
/// Type of a frame with a body.
const DATA: u8 = 0;
/// Type and flags of a ping that asks for an answer.
const PING: [u8; 3] = [2, 0, 1];
/// Pings that always pass. The first one may be slow, because the handshake has only just ended.
const FIRST_PINGS: u8 = 2;
/// Bytes since the last ping that make a connection busy. Hours of probes, or the first moment of a download.
const BUSY: usize = 64 * 1024;

/// A connection that drops the pings of its Yamux while it is idle. Yamux then keeps the last measurement.
#[derive(Debug)]
pub(super) struct FewPings<C> {
    connection: C,
    pings: u8,
    /// Bytes in both directions since the last ping.
    traffic: usize,
    header: [u8; HEADER],
    /// Bytes of the header that Yamux has written.
    written: usize,
    /// Bytes of the complete header that the connection has taken.
    taken: usize,
    /// Bytes of the frame's body that Yamux has not written yet.
    body: usize,
}

impl<C> FewPings<C> {
    pub(super) fn new(connection: C) -> Self {
        Self { connection, pings: 0, traffic: 0, header: [0; HEADER], written: 0, taken: 0, body: 0 }
    }

    /// Reads a complete header. Drops it if it is a ping that nobody needs.
    fn on_header(&mut self) {
        let [_, kind, flags, more_flags, .., a, b, c, d] = self.header;
        if kind == DATA {
            self.body = usize::try_from(u32::from_be_bytes([a, b, c, d])).unwrap_or(usize::MAX);
        }
        if [kind, flags, more_flags] != PING {
            return;
        }
        if self.pings >= FIRST_PINGS && self.traffic < BUSY {
            self.written = 0;
        } else {
            (self.pings, self.traffic) = (self.pings.saturating_add(1), 0);
        }
    }
}

impl<C: AsyncWrite + Unpin> FewPings<C> {
    /// Passes a complete header on.
    fn poll_header(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written == HEADER {
            let left = self.header.get(self.taken..).unwrap_or_default();
            match ready!(Pin::new(&mut self.connection).poll_write(cx, left))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                taken => self.taken += taken,
            }
            if self.taken == HEADER {
                (self.written, self.taken) = (0, 0);
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for FewPings<C> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_header(cx))?;
        if this.body > 0 {
            let bytes = bytes.get(..this.body).unwrap_or(bytes);
            let taken = ready!(Pin::new(&mut this.connection).poll_write(cx, bytes))?;
            this.body -= taken;
            this.traffic = this.traffic.saturating_add(taken);
            return Poll::Ready(Ok(taken));
        }
        let free = this.header.get_mut(this.written..).unwrap_or_default();
        let taken = free.len().min(bytes.len());
        free.iter_mut().zip(bytes).for_each(|(to, from)| *to = *from);
        this.written += taken;
        if this.written == HEADER {
            this.on_header();
        }
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_header(cx))?;
        Pin::new(&mut this.connection).poll_flush(cx)
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_header(cx))?;
        Pin::new(&mut this.connection).poll_close(cx)
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for FewPings<C> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &mut [u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let read = ready!(Pin::new(&mut this.connection).poll_read(cx, bytes))?;
        this.traffic = this.traffic.saturating_add(read);
        Poll::Ready(Ok(read))
    }
}

#[cfg(test)]
mod tests {
    use futures::{AsyncWriteExt, io::Cursor};

    use super::*;

    const ASKS: [u8; HEADER] = [0, 2, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9];
    const ANSWERS: [u8; HEADER] = [0, 2, 0, 2, 0, 0, 0, 0, 0, 0, 0, 9];

    fn data(body: &[u8]) -> Vec<u8> {
        let length = u32::try_from(body.len()).unwrap().to_be_bytes();
        [&[0, 0, 0, 0, 0, 0, 0, 1], &length[..], body].concat()
    }

    /// Writes these frames in pieces of `size` bytes, and returns what arrives.
    async fn pass(frames: &[&[u8]], size: usize) -> Vec<u8> {
        let mut connection = FewPings::new(Cursor::new(Vec::new()));
        for piece in frames.concat().chunks(size) {
            connection.write_all(piece).await.unwrap();
        }
        connection.flush().await.unwrap();
        connection.connection.into_inner()
    }

    #[tokio::test]
    async fn only_a_busy_connection_is_measured_again() {
        // The body looks like a ping.
        let (small, large) = (data(&ASKS), data(&vec![7; BUSY]));
        let idle = [&ASKS[..], &small, &ASKS, &ANSWERS, &ASKS, &small];
        let busy = [&ASKS[..], &ASKS, &large, &ASKS, &ASKS, &ANSWERS];
        for size in [1, 5, HEADER, 100_000] {
            assert_eq!(pass(&idle, size).await, [&ASKS[..], &small, &ASKS, &ANSWERS, &small].concat());
            assert_eq!(pass(&busy, size).await, [&ASKS[..], &ASKS, &large, &ASKS, &ANSWERS].concat());
        }
    }
}

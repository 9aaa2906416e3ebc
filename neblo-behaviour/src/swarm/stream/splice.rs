//! A relay's part of a stream: copies bytes between two substreams until one of them ends.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{AsyncRead, AsyncWrite};

use crate::swarm::clock::Sleep;
use crate::swarm::counters::add;
use crate::swarm::shared::Shared;

/// Largest buffer for one direction. It starts small and grows while reads fill it.
const BUFFER: usize = 64 * 1024;
const FIRST_BUFFER: usize = 4 * 1024;
/// Bytes that one direction copies before the splice yields.
const TURN: usize = 512 * 1024;
/// How long the last bytes of an ended direction may take to be written.
const LINGER: Duration = Duration::from_secs(10);

/// Copies bytes between two streams and **never half-closes** them.
///
/// When one direction ends, the splice writes the bytes it has read and ends both. If it half-closed and the other direction stayed
/// silent, both peers would hang.
///
/// When a write fails, the other direction goes on until it ends. A peer that has stopped reading may have sent its last bytes just before.
///
/// It resolves when both have ended, and drops both streams.
pub(crate) struct Splice<A, B> {
    a: A,
    b: B,
    forth: Direction,
    back: Direction,
    linger: Option<Sleep>,
    shared: Arc<Shared>,
}

/// One direction of a splice, with the bytes that it has read and not yet written.
struct Direction {
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    /// Holds those bytes back until the rate limit lets them pass.
    pause: Option<Sleep>,
    unflushed: bool,
    ended: bool,
    /// A write has failed, so it copies no more.
    refused: bool,
}

enum Step {
    /// Waits for one of the streams, or for the rate limit.
    Waiting,
    /// Has copied enough for now.
    Yield,
    /// The reading side ended and all its bytes are written, or it failed.
    Ended,
}

impl Direction {
    fn new() -> Self {
        Self { buffer: Vec::new(), start: 0, end: 0, pause: None, unflushed: false, ended: false, refused: false }
    }

    /// Copies bytes until a stream blocks, ends or fails.
    fn advance<R, W>(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut R,
        to: &mut W,
        shared: &Shared,
        carried: &AtomicU64,
    ) -> Step
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        if self.refused {
            return Step::Waiting;
        }
        self.copy(cx, from, to, shared, carried).unwrap_or_else(|_| {
            self.refused = true;
            if self.ended { Step::Ended } else { Step::Waiting }
        })
    }

    /// Fails only if a write does.
    fn copy<R, W>(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut R,
        to: &mut W,
        shared: &Shared,
        carried: &AtomicU64,
    ) -> io::Result<Step>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        let mut moved = 0;
        loop {
            if self.pause.as_mut().is_some_and(|pause| Pin::new(pause).poll(cx).is_pending()) {
                return self.flush(cx, to);
            }
            self.pause = None;
            while self.start < self.end {
                match Pin::new(&mut *to).poll_write(cx, &self.buffer[self.start..self.end]) {
                    Poll::Pending => return Ok(Step::Waiting),
                    Poll::Ready(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
                    Poll::Ready(Err(error)) => return Err(error),
                    Poll::Ready(Ok(len)) => {
                        self.start += len;
                        self.unflushed = true;
                    }
                }
            }
            if self.ended {
                return Ok(match Pin::new(&mut *to).poll_close(cx)? {
                    Poll::Ready(()) => Step::Ended,
                    Poll::Pending => Step::Waiting,
                });
            }
            if moved >= TURN {
                return Ok(Step::Yield);
            }
            if self.buffer.is_empty() {
                self.buffer.resize(FIRST_BUFFER, 0);
            } else if self.end == self.buffer.len() && self.end < BUFFER {
                self.buffer.resize((self.end * 4).min(BUFFER), 0);
            }
            let portion = shared.limiter.choose_portion(self.buffer.len());
            match Pin::new(&mut *from).poll_read(cx, &mut self.buffer[..portion]) {
                Poll::Ready(Err(_)) => return Ok(Step::Ended),
                Poll::Ready(Ok(0)) => (self.start, self.end, self.ended) = (0, 0, true),
                Poll::Ready(Ok(len)) => {
                    (self.start, self.end) = (0, len);
                    self.pause = shared.limiter.reserve(len, || shared.now()).map(|wait| shared.clock.sleep(wait));
                    moved += len;
                    add(&shared.counters.relayed_bytes, len as u64);
                    add(carried, len as u64);
                }
                Poll::Pending => return self.flush(cx, to),
            }
        }
    }

    /// Sends on what is written, because this direction now waits.
    fn flush(&mut self, cx: &mut Context<'_>, to: &mut (impl AsyncWrite + Unpin)) -> io::Result<Step> {
        if self.unflushed && Pin::new(to).poll_flush(cx)?.is_ready() {
            self.unflushed = false;
        }
        Ok(Step::Waiting)
    }
}

impl<A, B> Splice<A, B>
where
    A: AsyncRead + AsyncWrite + Unpin,
    B: AsyncRead + AsyncWrite + Unpin,
{
    pub(crate) fn new(a: A, b: B, shared: Arc<Shared>) -> Self {
        Self { a, b, forth: Direction::new(), back: Direction::new(), linger: None, shared }
    }

    /// Copies bytes until the splice ends. `carried` counts them.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, carried: &AtomicU64) -> Poll<()> {
        // When one direction has ended, stop reading the other.
        if !self.back.ended {
            let copied = self.forth.advance(cx, &mut self.a, &mut self.b, &self.shared, carried);
            if ends_after(cx, copied) {
                return Poll::Ready(());
            }
        }
        if !self.forth.ended {
            let copied = self.back.advance(cx, &mut self.b, &mut self.a, &self.shared, carried);
            if ends_after(cx, copied) {
                return Poll::Ready(());
            }
        }
        if self.forth.refused && self.back.refused {
            return Poll::Ready(());
        }
        if [&self.forth, &self.back].iter().any(|direction| direction.ended || direction.refused) {
            let linger = self.linger.get_or_insert_with(|| self.shared.clock.sleep(LINGER));
            return Pin::new(linger).poll(cx);
        }
        Poll::Pending
    }
}

impl<A, B> Drop for Splice<A, B> {
    /// Cancels its reservations. Otherwise, streams that end at once could make all others wait for ever.
    fn drop(&mut self) {
        for direction in [&self.forth, &self.back].into_iter().filter(|direction| direction.pause.is_some()) {
            self.shared.limiter.give_back(direction.end - direction.start);
        }
    }
}

/// Returns whether a splice ends after this step. Otherwise, the task is woken for the next one.
fn ends_after(cx: &mut Context<'_>, copied: Step) -> bool {
    match copied {
        Step::Ended => return true,
        Step::Waiting => {}
        Step::Yield => cx.waker().wake_by_ref(),
    }
    false
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use futures::future::poll_fn;
    use futures::io::Cursor;
    use futures::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::swarm::stream::session::testing::duplex;
    use crate::swarm::{Clock, SwarmConfig};

    fn run<A, B>(a: A, b: B, rate: Option<u64>) -> u64
    where
        A: AsyncRead + AsyncWrite + Unpin,
        B: AsyncRead + AsyncWrite + Unpin,
    {
        let carried = AtomicU64::new(0);
        let mut splice = Splice::new(a, b, Arc::new(Shared::new(&SwarmConfig::default().with_relay_rate(rate))));
        block_on(poll_fn(|cx| splice.poll(cx, &carried)));
        carried.into_inner()
    }

    #[test]
    fn the_end_of_one_direction_ends_both_after_its_last_bytes() {
        let (mut a, left) = duplex(100);
        let (right, mut b) = duplex(100);
        let relay = std::thread::spawn(move || run(left, right, None));
        let said = vec![7; 100_000];
        let writer = std::thread::spawn({
            let said = said.clone();
            move || {
                block_on(a.write_all(&said)).unwrap();
                a.end_writing();
                let mut rest = Vec::new();
                let _ = block_on(a.read_to_end(&mut rest));
                rest
            }
        });
        let mut got = Vec::new();
        block_on(b.read_to_end(&mut got)).unwrap();
        assert_eq!(got, said);
        // `b` never ended its own direction, but the relay has finished and `a` has seen the end.
        assert_eq!(relay.join().unwrap(), 100_000);
        assert!(writer.join().unwrap().is_empty());
        assert!(block_on(b.write_all(b"too late")).is_err());
    }

    #[test]
    fn the_last_bytes_arrive_although_their_sender_reads_no_more() {
        let (mut a, left) = duplex(100);
        let (right, mut b) = duplex(100);
        block_on(a.write_all(b"one more request")).unwrap();
        block_on(b.write_all(b"goodbye")).unwrap();
        drop(b);
        run(left, right, None);
        let mut got = [0; 7];
        block_on(a.read_exact(&mut got)).unwrap();
        assert_eq!(&got, b"goodbye");
    }

    #[test]
    fn the_rate_is_kept() {
        let (mut a, left) = duplex(1 << 20);
        let (right, b) = duplex(1 << 20);
        block_on(a.write_all(&vec![1; 60_000])).unwrap();
        a.end_writing();
        let start = Clock::system().now();
        assert_eq!(run(left, right, Some(100_000)), 60_000);
        // The bucket starts with a quarter of a second's worth.
        let took = Clock::system().elapsed(start);
        assert!(took > Duration::from_millis(200), "{took:?}");
        drop(b);
    }

    #[test]
    fn a_busy_stream_does_not_starve_a_later_one() {
        let shared = Arc::new(Shared::new(&SwarmConfig::default().with_relay_rate(Some(1_000_000))));
        let [(mut busy, _busy_ends), (mut later, _later_ends)] = [4_000_000, 64_000].map(|len| {
            let ((mut a, left), (right, b)) = (duplex(len), duplex(len));
            block_on(a.write_all(&vec![1; len])).unwrap();
            a.end_writing();
            (Splice::new(left, right, shared.clone()), (a, b))
        });
        let (carried_by_busy, carried_by_later) = (AtomicU64::new(0), AtomicU64::new(0));
        block_on(poll_fn(|cx| {
            assert!(busy.poll(cx, &carried_by_busy).is_pending(), "the later one has only {carried_by_later:?}");
            later.poll(cx, &carried_by_later)
        }));
        assert_eq!(carried_by_later.into_inner(), 64_000);
    }

    #[test]
    fn streams_that_end_while_they_wait_delay_no_other() {
        let shared = Arc::new(Shared::new(&SwarmConfig::default().with_relay_rate(Some(16_000))));
        for _ in 0..100 {
            let ((mut a, left), (right, _b)) = (duplex(8_000), duplex(8_000));
            block_on(a.write_all(&[1; 8_000])).unwrap();
            let (mut splice, carried) = (Splice::new(left, right, shared.clone()), AtomicU64::new(0));
            assert!(block_on(poll_fn(|cx| Poll::Ready(splice.poll(cx, &carried)))).is_pending());
        }
        let wait = shared.limiter.reserve(1, || shared.now());
        assert!(wait < Some(Duration::from_secs(1)), "{wait:?}");
    }

    #[test]
    fn an_error_ends_both() {
        let (_a, left) = duplex(10);
        assert_eq!(run(left, Cursor::new(vec![0; 0]), None), 0);
    }
}

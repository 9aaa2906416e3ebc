//! A connection between two machines. Like TCP, it loses no byte while it lasts, and keeps their order: over a cut link, they wait.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::{AsyncRead, AsyncWrite};
use neblo_behaviour::swarm::clock::TimeSource;
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep};

use super::direction::{Direction, wake};
use super::{Endpoint, to_link};

/// Bytes on their way in one direction. Past this, the writer waits.
const WINDOW: usize = 1 << 20;
/// After a stall, a machine reads this much later than its timers expire. That is the worst order for a real one.
const READ_LAG: Duration = Duration::from_millis(1);
/// The frame with which Yamux begins. Once it has an answer, it pings again after ten real seconds, and that would reorder events.
const FIRST_YAMUX_PING: [u8; 12] = [0, 2, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0];

/// One end of a connection.
#[derive(Debug)]
pub(super) struct Pipe {
    here: Endpoint,
    link: [u16; 2],
    inbound: Arc<Mutex<Direction>>,
    outbound: Arc<Mutex<Direction>>,
    /// Runs until the next bytes arrive, or until a silence has lasted too long.
    timer: Pin<Box<Sleep>>,
    /// Whether it has yet to drop [`FIRST_YAMUX_PING`]. It does that only in virtual time.
    drops_ping: bool,
}

/// Connects two machines.
pub(super) fn connect(one: &Endpoint, other: &Endpoint) -> (Pipe, Pipe) {
    let link = to_link(one.machine, other.machine);
    let forth = one.wire.add_direction([one.machine, other.machine], one.clock.read());
    let back = one.wire.add_direction([other.machine, one.machine], one.clock.read());
    let create = |here: &Endpoint, inbound, outbound| {
        let timer = Box::pin(sleep(Duration::ZERO));
        Pipe { here: here.clone(), link, inbound, outbound, timer, drops_ping: !here.clock.is_system() }
    };
    (create(one, Arc::clone(&back), Arc::clone(&forth)), create(other, forth, back))
}

impl Pipe {
    /// Returns when something arrives that leaves now.
    fn find_arrival(&self) -> Instant {
        self.here.clock.read() + self.here.wire.delay(self.link)
    }

    fn send_end(&self) {
        let is_lossy = self.here.wire.links.lock().has_lossy_closes;
        let has_failed = self.inbound.lock().failure.is_some();
        let mut outbound = self.outbound.lock();
        if outbound.end.is_some() {
            return;
        }
        outbound.end = Some(self.find_arrival());
        if is_lossy || has_failed {
            outbound.lose_bytes();
        }
        if is_lossy && outbound.silent_since.is_some() {
            outbound.sever(self.here.clock.read());
        }
        wake(&mut outbound.reader);
    }
}

/// Ready from the time `due` on.
fn poll_until(timer: &mut Pin<Box<Sleep>>, cx: &mut Context<'_>, now: Instant, due: Instant) -> Poll<()> {
    if due <= now {
        return Poll::Ready(());
    }
    if timer.deadline() != due {
        timer.as_mut().reset(due);
    }
    timer.as_mut().poll(cx)
}

impl AsyncRead for Pipe {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let Self { here, inbound, timer, .. } = self.get_mut();
        let inbound = &mut *inbound.lock();
        if let Some(failure) = inbound.failure {
            return Poll::Ready(Err(failure.into()));
        }
        if inbound.silent_since.is_some() {
            inbound.reader = Some(cx.waker().clone());
            let silence_timeout = here.wire.links.lock().silence_timeout;
            let Some(deadline) = inbound.find_deadline(silence_timeout) else { return Poll::Pending };
            ready!(poll_until(timer, cx, here.clock.read(), deadline.max(here.clock.stalled_until())));
            inbound.fail(ErrorKind::TimedOut);
            return Poll::Ready(Err(ErrorKind::TimedOut.into()));
        }
        let Some(arrival) = inbound.arrivals.front().map(|(at, _)| *at).or(inbound.end) else {
            inbound.reader = Some(cx.waker().clone());
            return Poll::Pending;
        };
        let due = arrival.max(here.clock.stalled_until() + READ_LAG);
        ready!(poll_until(timer, cx, here.clock.read(), due));
        let Some((_, left)) = inbound.arrivals.front_mut() else { return Poll::Ready(Ok(0)) };
        let wanted = buffer.len().min(*left);
        let read = io::Read::read(&mut inbound.bytes, &mut buffer[..wanted])?;
        *left -= read;
        if *left == 0 {
            inbound.arrivals.pop_front();
        }
        wake(&mut inbound.writer);
        Poll::Ready(Ok(read))
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if std::mem::take(&mut self.drops_ping) && bytes == FIRST_YAMUX_PING {
            return Poll::Ready(Ok(bytes.len()));
        }
        let outbound = &mut *self.outbound.lock();
        if outbound.end.is_some() {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        // This side learns that the other has gone only when the end arrives.
        if outbound.has_lost_reader || outbound.is_severed || bytes.is_empty() {
            return Poll::Ready(Ok(bytes.len()));
        }
        let len = bytes.len().min(WINDOW - outbound.bytes.len());
        if len == 0 {
            outbound.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        outbound.bytes.extend(&bytes[..len]);
        self.here.wire.sent_bytes.fetch_add(len as u64, Ordering::Relaxed);
        let arrival = self.find_arrival();
        match outbound.arrivals.back_mut() {
            Some((at, count)) if *at >= arrival => *count += len,
            _ => outbound.arrivals.push_back((arrival, len)),
        }
        wake(&mut outbound.reader);
        Poll::Ready(Ok(len))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.send_end();
        Poll::Ready(Ok(()))
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        self.send_end();
        let mut inbound = self.inbound.lock();
        inbound.has_lost_reader = true;
        wake(&mut inbound.writer);
    }
}

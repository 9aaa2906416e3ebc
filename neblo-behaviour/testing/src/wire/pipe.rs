//! A connection between two machines. Like TCP, it loses no byte and keeps their order: over a cut link, they wait.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures::{AsyncRead, AsyncWrite};
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep};

use super::{Endpoint, to_link};

/// Bytes on their way in one direction. Past this, the writer waits.
const WINDOW: usize = 1 << 20;
/// After a stall, a machine reads this much later than its timers expire. That is the worst order for a real one.
const READ_LAG: Duration = Duration::from_millis(1);

/// The bytes on their way in one direction.
#[derive(Debug, Default)]
struct Direction {
    bytes: VecDeque<u8>,
    /// When they arrive, and how many each time.
    arrivals: VecDeque<(Instant, usize)>,
    /// When the end of the connection arrives.
    end: Option<Instant>,
    has_lost_reader: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

fn wake(waker: &mut Option<Waker>) {
    waker.take().into_iter().for_each(Waker::wake);
}

/// One end of a connection.
#[derive(Debug)]
pub(super) struct Pipe {
    here: Endpoint,
    link: [u16; 2],
    inbound: Arc<Mutex<Direction>>,
    outbound: Arc<Mutex<Direction>>,
    /// Runs until the next bytes arrive.
    timer: Pin<Box<Sleep>>,
}

/// Connects two machines.
pub(super) fn connect(one: &Endpoint, other: &Endpoint) -> (Pipe, Pipe) {
    let (link, forth, back) = (to_link(one.machine, other.machine), Arc::default(), Arc::default());
    let create = |here: &Endpoint, inbound, outbound| {
        let timer = Box::pin(sleep(Duration::ZERO));
        Pipe { here: here.clone(), link, inbound, outbound, timer }
    };
    (create(one, Arc::clone(&back), Arc::clone(&forth)), create(other, forth, back))
}

impl Pipe {
    /// Returns when something arrives that leaves now.
    fn find_arrival(&self) -> Instant {
        self.here.clock.read() + self.here.wire.delay(self.link)
    }

    fn send_end(&self) {
        let mut outbound = self.outbound.lock();
        outbound.end.get_or_insert_with(|| self.find_arrival());
        wake(&mut outbound.reader);
    }
}

impl AsyncRead for Pipe {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let Self { here, link, inbound, timer, .. } = self.get_mut();
        let inbound = &mut *inbound.lock();
        let Some(arrival) = inbound.arrivals.front().map(|(at, _)| *at).or(inbound.end) else {
            inbound.reader = Some(cx.waker().clone());
            return Poll::Pending;
        };
        let due = arrival.max(here.clock.stalled_until() + READ_LAG);
        if due > here.clock.read() {
            if timer.deadline() != due {
                timer.as_mut().reset(due);
            }
            ready!(timer.as_mut().poll(cx));
        }
        ready!(here.wire.poll_up(cx, *link));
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
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let outbound = &mut *self.outbound.lock();
        if outbound.end.is_some() {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        // This side learns that the other has gone only when the end arrives.
        if outbound.has_lost_reader || bytes.is_empty() {
            return Poll::Ready(Ok(bytes.len()));
        }
        let len = bytes.len().min(WINDOW - outbound.bytes.len());
        if len == 0 {
            outbound.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        outbound.bytes.extend(&bytes[..len]);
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

//! The stream below Yamux. It passes the driver's signals between Yamux's frames, and sends all frames of a turn together.
//!
//! Yamux can always write to it. Otherwise Yamux would stop reading, and two full ends could wait for each other (rust-yamux issue 227).

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite};
use parking_lot::Mutex;

use super::signal::Signal;
use crate::budget::frames::{FrameCursor, HEADER, PING};
use crate::budget::{Account, Charge};

/// Bytes that a connection reads in one turn, and that its streams send. The node and all other connections wait meanwhile.
const TURN: usize = 256 * 1024;
/// With this many unsent bytes, it stops reading. Only an end that asks for answers and does not read them gets here.
const MAX_OUTPUT: usize = 4 * TURN;
/// Memory that it keeps for sending after a small turn.
const RESTING_CAPACITY: usize = 1024;

pub(super) struct Socket<S> {
    stream: S,
    reading: FrameCursor,
    /// Headers that Yamux has not read yet.
    headers: VecDeque<u8>,
    /// Bytes that Yamux may still read in this turn. That also limits `signals`.
    read_budget: Option<usize>,
    signals: Vec<Signal>,
    writing: FrameCursor,
    output: VecDeque<u8>,
    /// The output of this turn waits for more.
    pub(super) is_corked: bool,
    /// Bytes of streams that Yamux has written.
    pub(super) payload: u64,
    /// Bytes of streams that Yamux has read.
    pub(super) received: u64,
    /// A ping of Yamux. It stays here, because the driver knows the round trip.
    pub(super) yamux_ping: Option<u32>,
    yamux_pong: Option<u32>,
    /// Reading reports it, after all bytes that have arrived.
    write_error: Option<ErrorKind>,
    charge: Charge,
}

impl<S: AsyncWrite + Unpin> Socket<S> {
    pub(super) fn new(stream: S, account: &Account) -> Self {
        Self {
            stream,
            reading: FrameCursor::default(),
            headers: VecDeque::new(),
            read_budget: None,
            signals: Vec::new(),
            writing: FrameCursor::default(),
            output: VecDeque::new(),
            is_corked: false,
            payload: 0,
            received: 0,
            yamux_ping: None,
            yamux_pong: None,
            write_error: None,
            charge: account.open_charge(),
        }
    }

    pub(super) fn start_reading(&mut self) {
        self.read_budget = (self.output.len() < MAX_OUTPUT).then_some(TURN);
    }

    pub(super) fn stop_reading(&mut self) {
        self.read_budget = None;
    }

    pub(super) fn take_signals(&mut self) -> Vec<Signal> {
        std::mem::take(&mut self.signals)
    }

    pub(super) fn answer_yamux_ping(&mut self) {
        self.yamux_pong = self.yamux_ping.take();
    }

    pub(super) fn send(&mut self, signal: Signal) {
        self.output.extend(&signal.encode().to_bytes());
    }

    pub(super) fn count_output(&self) -> usize {
        self.output.len()
    }

    /// Returns whether streams may send more. If not, the task wakes once they may.
    pub(super) fn has_room(&self) -> bool {
        self.output.len() < TURN
    }

    /// Sends what was written in this turn. Each flush pads a record, so there is only this one.
    pub(super) fn end_turn(&mut self, cx: &mut Context<'_>) {
        let before = self.output.len();
        let sent = if std::mem::take(&mut self.is_corked) { Poll::Pending } else { self.poll_send(cx) };
        if let (Poll::Ready(Err(error)), _) | (_, Poll::Ready(Err(error))) =
            (sent, Pin::new(&mut self.stream).poll_flush(cx))
        {
            self.output.clear();
            if self.write_error.replace(error.kind()).is_none() {
                cx.waker().wake_by_ref();
            }
        }
        if before >= TURN && self.output.len() < before {
            cx.waker().wake_by_ref();
        }
        if (1..RESTING_CAPACITY).contains(&before) {
            self.output.shrink_to(RESTING_CAPACITY);
        }
        self.charge.set(self.output.capacity());
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, self.output.as_slices().0))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                sent => _ = self.output.drain(..sent),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> Socket<S> {
    /// Reads for Yamux. That gets no ping of the other end.
    fn poll_read(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        while self.headers.is_empty() {
            if self.reading.is_in_body() {
                return self.poll_part(cx, buffer);
            }
            if let Some(value) = self.yamux_pong.take() {
                self.headers.extend(&Signal::Pong(value).encode().to_bytes());
            } else if ready!(self.poll_part(cx, &mut [0; HEADER]))? == 0 {
                break;
            }
        }
        Poll::Ready(self.headers.read(buffer))
    }

    /// Reads up to the end of a header or body.
    fn poll_part(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let Some(budget) = &mut self.read_budget else { return Poll::Pending };
        if *budget == 0 {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let wanted = buffer.len().min(self.reading.count_left());
        let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(cx, &mut buffer[..wanted])? else {
            return self.write_error.map_or(Poll::Pending, |kind| Poll::Ready(Err(kind.into())));
        };
        *budget = budget.saturating_sub(read);
        if self.reading.is_in_body() {
            self.received += read as u64;
        }
        self.reading.advance(&buffer[..read], |header| {
            self.signals.extend(Signal::decode(header));
            if header.kind != PING {
                self.headers.extend(&header.to_bytes());
            }
        });
        Poll::Ready(Ok(read))
    }
}

/// Yamux's access to the socket of its driver.
pub(super) struct SharedSocket<S>(pub(super) Arc<Mutex<Socket<S>>>);

impl<S: AsyncRead + Unpin> AsyncRead for SharedSocket<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        self.0.lock().poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for SharedSocket<S> {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Socket { writing, output, payload, yamux_ping, .. } = &mut *self.0.lock();
        let part = &bytes[..bytes.len().min(writing.count_left())];
        if writing.is_in_body() {
            output.extend(part);
            *payload += part.len() as u64;
        }
        writing.advance(part, |header| match header.kind {
            PING => *yamux_ping = Some(header.value),
            _ => output.extend(&header.to_bytes()),
        });
        Poll::Ready(Ok(part.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut socket = self.0.lock();
        ready!(socket.poll_send(cx))?;
        Pin::new(&mut socket.stream).poll_close(cx)
    }
}

//! The state of a stream. Its user reads, and writes into a buffer. The driver sends from there.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};

use futures::AsyncWrite;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use super::chunks::ChunkWriter;
use super::input::Input;
use crate::budget::{Charge, MultiplexedStream};
use crate::net::control::Control;

/// The state of a stream's outgoing direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::net) enum Progress {
    Idle,
    Sending,
    /// The program has given it up, and all its bytes are sent.
    Done,
}

/// The state of a flush that has not returned.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flush {
    /// The driver has not run since. Some programs never poll a flush again, and have not cancelled anything.
    Requested,
    /// It waits like a write. A program that flushes after each write waits only here.
    Blocked,
}

/// Tells the driver that one stream has changed.
struct DriverWaker(Arc<Control>, u32);

impl Wake for DriverWaker {
    fn wake(self: Arc<Self>) {
        self.0.mark_changed(self.1);
    }
}

pub(in crate::net) struct SharedStream {
    pub(in crate::net) id: u32,
    state: Mutex<State>,
    control: Arc<Control>,
    reader: AtomicWaker,
    writer: AtomicWaker,
    driver: Waker,
}

struct State {
    /// `None` once the driver has freed it.
    raw: Option<MultiplexedStream>,
    /// Its place in the connection. `None` once the program has given it up.
    permit: Option<OwnedSemaphorePermit>,
    input: Input,
    output: ChunkWriter,
    /// The memory of `output`.
    charge: Charge,
    /// A program has got it.
    is_claimed: bool,
    /// The last write has not succeeded, so the program had more to say.
    is_unfinished: bool,
    flush: Option<Flush>,
    /// The program has reset it, so its bytes do not wait for the reader.
    is_reset: bool,
    /// The other end has dropped or refused it.
    is_released: bool,
    /// Accepted bytes will never leave.
    has_lost_output: bool,
}

impl State {
    /// Returns whether there was any output.
    fn discard_output(&mut self) -> bool {
        let had_output = !self.output.is_sent();
        self.has_lost_output |= self.output.discard();
        self.charge.set(0);
        had_output
    }
}

/// # For the program
impl SharedStream {
    /// Gives the stream to a program. Returns false if it was refused before.
    pub(super) fn claim(&self) -> bool {
        let mut state = self.state.lock();
        state.is_claimed = state.permit.is_some();
        state.is_claimed
    }

    pub(super) fn poll_read(&self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        self.reader.register(cx.waker());
        match &mut *self.state.lock() {
            State { raw: Some(raw), permit: Some(_), input, .. } => input.poll_read(raw, cx, buffer),
            _ => Poll::Ready(Err(ErrorKind::ConnectionReset.into())),
        }
    }

    fn is_writable(&self, state: &State) -> bool {
        state.permit.is_some() && !state.is_released && !state.output.has_ended() && !self.control.is_closed()
    }

    pub(super) fn poll_write(&self, cx: &Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let state = &mut *self.state.lock();
        if !self.is_writable(state) {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        let (was_sent, taken) = (state.output.is_sent(), state.output.write(bytes));
        (state.is_unfinished, state.flush) = (taken == 0 && !bytes.is_empty(), None);
        if state.is_unfinished {
            self.writer.register(cx.waker());
            return Poll::Pending;
        }
        state.charge.set(state.output.count_memory());
        if was_sent {
            self.driver.wake_by_ref();
        }
        Poll::Ready(Ok(taken))
    }

    pub(super) fn poll_flush(&self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.state.lock();
        if state.has_lost_output || state.permit.is_none() {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        if !state.output.is_sent() {
            if *state.flush.get_or_insert(Flush::Requested) == Flush::Requested {
                self.driver.wake_by_ref();
            }
            self.writer.register(cx.waker());
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }

    pub(super) fn poll_close(&self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        self.write_end(&mut self.state.lock());
        ready!(self.poll_flush(cx))?;
        let State { raw, input, output, is_released, .. } = &mut *self.state.lock();
        if output.has_ended() {
            return Poll::Ready(Ok(()));
        }
        // An end that has finished and gone waits for nothing more. But it may have reset the stream.
        if let Some(raw) = raw.as_mut().filter(|_| *is_released || self.control.is_closed_by_peer()) {
            input.prefetch(raw, &self.control.account);
            self.reader.wake();
            if input.has_regular_end() {
                return Poll::Ready(Ok(()));
            }
        }
        Poll::Ready(Err(ErrorKind::BrokenPipe.into()))
    }

    fn write_end(&self, state: &mut State) {
        if self.is_writable(state) {
            state.output.end();
            self.driver.wake_by_ref();
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().output.has_ended()
    }

    pub(super) fn reset(&self) {
        let state = &mut *self.state.lock();
        (state.is_reset, state.permit) = (true, None);
        self.wake_user();
        self.driver.wake_by_ref();
    }

    /// Ends the stream for a user that has dropped it.
    pub(super) fn abandon(&self) {
        let state = &mut *self.state.lock();
        let is_cancelled = state.is_unfinished || state.flush == Some(Flush::Blocked);
        if state.is_claimed && !is_cancelled && !std::thread::panicking() {
            self.write_end(state);
        }
        state.permit = None;
        self.driver.wake_by_ref();
    }
}

/// # For the driver
impl SharedStream {
    pub(in crate::net) fn new(
        raw: MultiplexedStream,
        permit: OwnedSemaphorePermit,
        control: Arc<Control>,
    ) -> Arc<Self> {
        let id = raw.id();
        let state = State {
            raw: Some(raw),
            permit: Some(permit),
            input: Input::default(),
            output: ChunkWriter::default(),
            charge: control.account.open_charge(),
            is_claimed: false,
            is_unfinished: false,
            flush: None,
            is_reset: false,
            is_released: false,
            has_lost_output: false,
        };
        let (driver, (reader, writer)) = (Arc::new(DriverWaker(control.clone(), id)).into(), Default::default());
        Arc::new(Self { id, state: state.into(), control, reader, writer, driver })
    }

    pub(in crate::net) fn wake_user(&self) {
        self.reader.wake();
        self.writer.wake();
    }

    pub(in crate::net) fn check_progress(&self) -> Progress {
        let mut state = self.state.lock();
        state.flush = state.flush.filter(|_| !state.output.is_sent()).and(Some(Flush::Blocked));
        match (state.output.is_sent(), &state.permit) {
            (false, _) => Progress::Sending,
            (true, Some(_)) => Progress::Idle,
            (true, None) => Progress::Done,
        }
    }

    /// Passes up to one chunk to Yamux. Returns the number of bytes.
    pub(in crate::net) fn send_chunk(&self) -> usize {
        let (state, cx) = (&mut *self.state.lock(), &mut Context::from_waker(&self.driver));
        let Some(raw) = &mut state.raw else { return 0 };
        match state.output.poll_send(raw, cx) {
            Poll::Ready(Ok(sent)) => {
                state.charge.set(state.output.count_memory());
                self.writer.wake();
                return sent;
            }
            Poll::Pending if state.is_reset => {
                state.discard_output();
                self.driver.wake_by_ref();
            }
            // The other end may have dropped the stream too, and wait for its own window.
            Poll::Pending if state.permit.is_none() => state.input.discard(raw, cx),
            // After an error, the driver learns that the stream is released, or that the connection has ended.
            _ => {}
        }
        0
    }

    /// Tells the other end that the program has dropped the stream. Returns false if that has to wait.
    pub(in crate::net) fn send_fin(&self) -> bool {
        let cx = &mut Context::from_waker(&self.driver);
        self.state.lock().raw.as_mut().is_none_or(|raw| Pin::new(raw).poll_close(cx).is_ready())
    }

    /// Drops the Yamux stream, which tells the other end.
    pub(in crate::net) fn free(&self) {
        let mut state = self.state.lock();
        if let Some(mut raw) = state.raw.take().filter(|_| state.is_claimed) {
            // Yamux acknowledges a stream with its first frame. Without any, the stream would look refused.
            let _acknowledged_before = Pin::new(&mut raw).poll_write(&mut Context::from_waker(Waker::noop()), &[]);
        }
    }

    pub(in crate::net) fn refuse_unclaimed(&self) {
        let mut state = self.state.lock();
        if !state.is_claimed {
            state.permit = None;
            self.driver.wake_by_ref();
        }
    }

    /// Records that the other end has dropped or refused the stream. Returns whether bytes were still waiting.
    pub(in crate::net) fn on_released(&self) -> bool {
        let mut state = self.state.lock();
        state.is_released = true;
        self.writer.wake();
        state.discard_output()
    }

    pub(in crate::net) fn prefetch(&self) {
        if let State { raw: Some(raw), permit: Some(_), is_released: false, input, .. } = &mut *self.state.lock() {
            input.prefetch(raw, &self.control.account);
            self.reader.wake();
        }
    }

    pub(in crate::net) fn end_input(&self) {
        self.state.lock().input.is_complete = true;
        self.reader.wake();
    }

    pub(in crate::net) fn end_output(&self) {
        self.state.lock().discard_output();
        self.writer.wake();
    }
}

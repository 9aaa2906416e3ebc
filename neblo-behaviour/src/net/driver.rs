//! Moves the bytes of a connection's streams, with Yamux.
//!
//! Opening an anonymous stream takes several round trips, and a place at six relays. A stream of a connection takes neither.

use std::collections::VecDeque;
use std::fmt;
use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::select;
use futures::stream::FuturesUnordered;
use futures::{AsyncRead, AsyncWrite, AsyncWriteExt, FutureExt, StreamExt};
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use yamux::{ConnectionError, Mode};

use super::connection::{Connection, End};
use super::control::{Control, MAX_ACCEPTED, MAX_STREAMS};
use super::read_ahead::ReadAhead;
use super::resumable::{RESUME_TIMEOUT, ResumableStream, Status};
use super::socket::Socket;
use super::stream::{Command, Flush, RawStream};
use crate::budget::{Account, Multiplexer};
use crate::swarm::clock::{Clock, Sleep};
use crate::swarm::handle::FAREWELL_TIMEOUT;

/// Yamux's own limit on streams. Exceeding it breaks the whole connection, so it is higher than ours.
const YAMUX_LIMIT: usize = 4 * MAX_STREAMS;
/// Most bytes that wait for slow readers: Yamux's minimum for so many streams, and 64 MiB by which fast ones can grow.
const MAX_WAITING: usize = YAMUX_LIMIT * 256 * 1024 + (64 << 20);
/// Time limit for closing on order. It allows for one new path.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

enum Phase {
    Open,
    /// Dropped streams send their last bytes, until this timer expires.
    Flushing(Sleep),
    /// Yamux sends what it has, and waits until the other end has read it.
    Closing(Sleep),
}

/// Runs one connection over a stream, after the greeting.
pub struct Driver<S> {
    multiplexer: Multiplexer<Socket<ReadAhead<S>>>,
    socket: Socket<ReadAhead<S>>,
    account: Account,
    clock: Clock,
    control: Arc<Control>,
    commands: mpsc::Receiver<Command>,
    /// Requests for streams that Yamux has not granted yet.
    opening: VecDeque<(OwnedSemaphorePermit, oneshot::Sender<RawStream>)>,
    flushes: FuturesUnordered<Flush>,
    accepted: mpsc::Sender<RawStream>,
    end: watch::Sender<Option<End>>,
    phase: Phase,
    idle_check: Option<Sleep>,
    /// It has had no stream since the last check.
    was_idle: bool,
}

impl<S> fmt::Debug for Driver<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Driver").finish_non_exhaustive()
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Driver<ResumableStream<S>> {
    /// Begins a connection that goes on over another stream when one is cut.
    pub fn new_resumable(stream: ResumableStream<S>, mode: Mode, clock: Clock) -> (Self, Connection) {
        let (status, account) = (stream.status(), stream.account());
        Self::with_status(stream, mode, account, clock, status)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Driver<S> {
    /// Begins a connection that ends with its stream. It needs an account of its own.
    pub fn new(stream: S, mode: Mode, account: Account, clock: Clock) -> (Self, Connection) {
        Self::with_status(stream, mode, account, clock, watch::channel(Status::OPEN).1)
    }

    fn with_status(
        stream: S,
        mode: Mode,
        account: Account,
        clock: Clock,
        status: watch::Receiver<Status>,
    ) -> (Self, Connection) {
        let mut config = yamux::Config::default();
        config.set_max_num_streams(YAMUX_LIMIT).set_max_connection_receive_window(Some(MAX_WAITING));
        let socket = Socket::new(ReadAhead::new(stream, &account));
        let control = Arc::<Control>::default();
        let (sender, commands) = mpsc::channel(MAX_STREAMS + MAX_ACCEPTED);
        let (accepted, incoming) = mpsc::channel(MAX_ACCEPTED);
        let (end, ended) = watch::channel(None);
        let connection = Connection::new(control.clone(), sender, incoming, status, ended);
        let driver = Self {
            multiplexer: Multiplexer::new(socket.clone(), config, mode, account.clone()),
            socket,
            account,
            clock,
            control,
            commands,
            opening: VecDeque::new(),
            flushes: FuturesUnordered::new(),
            accepted,
            end,
            phase: Phase::Open,
            idle_check: None,
            was_idle: false,
        };
        (driver, connection)
    }

    /// Runs the connection until it ends.
    pub async fn run(self) {
        self.run_beside(pending()).await;
    }

    /// Does the same, and polls `supplier` meanwhile. That brings new streams, and may give up.
    pub(super) async fn run_beside(mut self, supplier: impl Future<Output = ()>) {
        select(poll_fn(|cx| self.poll_turn(cx)), pin!(supplier.then(|()| pending::<()>()))).await;
        let (mut socket, clock) = (self.socket.clone(), self.clock.clone());
        let is_cut_off = self.account.is_cut_off();
        drop(self);
        if !is_cut_off {
            // Without this answer to its close, the other end would take the end for a cut.
            let _gone = clock.timeout(FAREWELL_TIMEOUT, socket.close()).await;
        }
    }

    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        // Yamux wakes the streams when it ends. Their users must then find the reason, so it stays locked until it is known.
        let has_ended = self.end.clone().send_if_modified(|end| {
            if let Poll::Ready(reason) = self.poll_phase(cx) {
                *end = Some(if self.account.is_cut_off() { End::OverBudget } else { reason });
                self.commands.close();
            }
            end.is_some()
        });
        self.socket.end_turn(cx);
        if has_ended { Poll::Ready(()) } else { Poll::Pending }
    }

    fn poll_phase(&mut self, cx: &mut Context<'_>) -> Poll<End> {
        let orders = self.control.watch_orders(cx.waker());
        if matches!(self.phase, Phase::Open) && (orders.closes || self.poll_idle(cx, orders.idle_timeout).is_ready()) {
            self.control.close();
            self.phase = Phase::Flushing(self.clock.sleep(FAREWELL_TIMEOUT));
        }
        if !matches!(self.phase, Phase::Closing(_)) {
            let is_unused = self.read_commands(cx).is_ready();
            if let Poll::Ready(error) = self.poll_streams(cx) {
                return Poll::Ready(if matches!(error, ConnectionError::Closed) { End::Remote } else { End::Broken });
            }
            let has_flushed = self.flushes.is_empty();
            let limit = match &mut self.phase {
                // Nobody waits for it, so its last bytes have all the time that other bytes have.
                Phase::Open if is_unused => RESUME_TIMEOUT,
                Phase::Flushing(timer) => {
                    if !has_flushed {
                        ready!(timer.poll_unpin(cx));
                    }
                    CLOSE_TIMEOUT
                }
                _ => return Poll::Pending,
            };
            self.phase = Phase::Closing(self.clock.sleep(limit));
        }
        let closed = self.multiplexer.poll_close(cx);
        // A closing Yamux does not wake the users of its streams.
        self.account.revoke_streams();
        match (closed, &mut self.phase) {
            (Poll::Ready(Ok(())), _) => Poll::Ready(End::Local),
            (Poll::Pending, Phase::Closing(timer)) => timer.poll_unpin(cx).map(|()| End::Broken),
            _ => Poll::Ready(End::Broken),
        }
    }

    /// Ready if the connection has had no stream between two checks.
    fn poll_idle(&mut self, cx: &mut Context<'_>, timeout: Option<Duration>) -> Poll<()> {
        let Some(timeout) = timeout else { return Poll::Pending };
        loop {
            if let Some(check) = &mut self.idle_check {
                ready!(check.poll_unpin(cx));
            }
            if self.was_idle && self.control.count_streams() == 0 {
                return Poll::Ready(());
            }
            self.was_idle = self.control.count_streams() == 0;
            self.idle_check = Some(self.clock.sleep(timeout));
        }
    }

    /// Ready once neither a `Connection` nor a stream is left.
    fn read_commands(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            while let Poll::Ready(Some(())) = self.flushes.poll_next_unpin(cx) {}
            match ready!(self.commands.poll_recv(cx)) {
                Some(Command::Open(permit, reply)) => self.opening.push_back((permit, reply)),
                Some(Command::Flush(flush)) => self.flushes.push(flush),
                None => return Poll::Ready(()),
            }
        }
    }

    /// Opens and accepts streams, and moves their bytes. Ready once Yamux has ended.
    fn poll_streams(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionError> {
        self.opening.retain(|(_, reply)| !reply.is_canceled());
        while !self.opening.is_empty()
            && let Poll::Ready(opened) = self.multiplexer.poll_new_outbound(cx)
        {
            let mut stream = match opened {
                Ok(stream) => stream,
                Err(error) => return Poll::Ready(error),
            };
            // Some services speak first. An empty write tells them of the stream. A new stream always has room for it.
            let _sent = Pin::new(&mut stream).poll_write(cx, &[]);
            self.was_idle = false;
            if let Some((permit, reply)) = self.opening.pop_front() {
                let _caller_gone = reply.send((stream, permit));
            }
        }
        loop {
            let stream = match ready!(self.multiplexer.poll_next_inbound(cx)) {
                Ok(stream) => stream,
                Err(error) => return Poll::Ready(error),
            };
            // Without a permit or a listener, the stream is dropped. The other end sees a reset.
            if let Ok(permit) = self.control.inbound.clone().try_acquire_owned() {
                self.was_idle = false;
                let _refused = self.accepted.try_send((stream, permit));
            }
        }
    }
}

impl<S> Drop for Driver<S> {
    fn drop(&mut self) {
        self.control.outbound.close();
    }
}

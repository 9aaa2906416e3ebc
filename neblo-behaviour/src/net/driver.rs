//! Moves the bytes of a connection's streams, with Yamux.
//!
//! Opening an anonymous stream takes several round trips, and a place at six relays. A stream of a connection takes neither.
//!
//! | the driver | in |
//! |---|---|
//! | knows which streams each end holds, and which sends next | `stream_table`, `scheduler` |
//! | knows what has arrived, and how much may be under way | `delivery`, `window` |
//! | speaks with the other driver, between Yamux's frames | `signal`, `socket` |
//! | collects small frames | `cork` |
//! | ends the connection | `closing`, `timers`, `farewell` |

mod closing;
mod cork;
mod delivery;
mod farewell;
mod scheduler;
mod signal;
mod socket;
mod stream_table;
mod timers;
mod window;

use std::collections::VecDeque;
use std::fmt;
use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures::future::select;
use futures::{AsyncRead, AsyncWrite, FutureExt};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use yamux::{ConnectionError, Mode};

use self::closing::{CLOSE_TIMEOUT, Closing};
use self::cork::Cork;
use self::delivery::{Delivery, is_lazy};
use self::farewell::{Farewell, run_supplier};
use self::signal::{Notice, Signal};
use self::socket::{SharedSocket, Socket};
use self::stream_table::StreamTable;
use self::timers::{Deadline, IdleTimer, Stopwatch};
use super::connection::{Connection, End, Loss, Outcome};
use super::control::{Control, MAX_INBOUND, MAX_STREAMS, Orders};
use super::resumable::{RESUME_TIMEOUT, ResumableStream, Status, StreamState};
use super::stats::ConnectionStats;
use super::stream::{MAX_CHUNK, OpenRequest, SharedStream, StreamGuard};
use crate::budget::{Account, MultiplexedStream, Multiplexer};
use crate::swarm::clock::Clock;
use crate::swarm::count_padding;
use crate::swarm::handle::FAREWELL_TIMEOUT;
use crate::swarm::open_connections::CloseOrder;

/// Yamux's own limit on streams. Exceeding it breaks the whole connection, so it is higher than ours.
const YAMUX_LIMIT: usize = 4 * MAX_STREAMS;
/// Most bytes that wait for slow readers: Yamux's minimum for so many streams, and 64 MiB by which fast ones can grow.
const MAX_WAITING: usize = YAMUX_LIMIT * 256 * 1024 + (64 << 20);
/// Time for which it stops reading, because the other end has opened too many streams. The program may be waiting for the unread bytes.
const OVERFULL_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs one connection over a stream, after the greeting.
pub struct Driver<S> {
    multiplexer: Multiplexer<SharedSocket<S>>,
    socket: Arc<Mutex<Socket<S>>>,
    clock: Clock,
    control: Arc<Control>,
    requests: mpsc::Receiver<OpenRequest>,
    /// Requests for streams that the other end has no room for yet.
    opening: VecDeque<OpenRequest>,
    /// Leads to `accept_stream`, while further streams are welcome.
    accepted: Option<mpsc::Sender<StreamGuard>>,
    streams: StreamTable,
    delivery: Delivery,
    /// The pongs that it owes. Each also answers all pings before its own.
    urgent_pong: Option<u32>,
    lazy_pong: Option<u32>,
    cork: (Cork, Deadline),
    closing: Closing,
    status: watch::Receiver<Status>,
    /// The number of paths so far.
    paths: u64,
    /// The number of cuts so far.
    cuts: u64,
    outcome: watch::Sender<Option<Outcome>>,
    idle: IdleTimer,
    cut: Stopwatch,
    overfull: Stopwatch,
    deadline: Deadline,
    yamux_ping: (Stopwatch, Deadline),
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
        Self::with_status(stream, mode, account, clock, watch::channel(Status::PLAIN).1)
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
        let socket = Arc::new(Mutex::new(Socket::new(stream, &account)));
        socket.lock().send(Signal::Notice(Notice::Hello));
        let control = Arc::new(Control::new(account.clone()));
        let (sender, requests) = mpsc::channel(MAX_STREAMS);
        let (accepted, incoming) = mpsc::channel(MAX_INBOUND);
        let (outcome, ended) = watch::channel(None);
        let connection = Connection::new(control.clone(), sender, incoming, status.clone(), ended);
        let driver = Self {
            multiplexer: Multiplexer::new(SharedSocket(socket.clone()), config, mode, account),
            socket,
            clock,
            control,
            requests,
            opening: VecDeque::new(),
            accepted: Some(accepted),
            streams: StreamTable::default(),
            delivery: Delivery::default(),
            urgent_pong: None,
            lazy_pong: None,
            cork: Default::default(),
            closing: Closing::default(),
            status,
            paths: 0,
            cuts: 0,
            outcome,
            idle: IdleTimer::default(),
            cut: Stopwatch::default(),
            overfull: Stopwatch::default(),
            deadline: Deadline::default(),
            yamux_ping: Default::default(),
        };
        (driver, connection)
    }

    /// Runs the connection until it ends.
    pub async fn run(self) {
        self.run_beside(pending()).await.linger().await;
    }

    /// Does the same, and polls `supplier` meanwhile. That brings new streams, and may give up.
    ///
    /// Returns the farewell, because it may need longer than a program should wait.
    pub(super) async fn run_beside<F: Future<Output = ()> + Unpin>(mut self, supplier: F) -> Farewell<S, F> {
        let mut supplier = supplier.fuse();
        select(poll_fn(|cx| self.poll_turn(cx)), pin!(run_supplier(&mut supplier))).await;
        let is_cut_off = self.control.account.is_cut_off();
        let can_say_farewell = !is_cut_off && self.status.borrow().state != StreamState::Cut;
        let mut farewell = Farewell {
            socket: SharedSocket(self.socket.clone()),
            supplier,
            may_owe_pong: !is_cut_off && self.closing.may_owe_pong(),
            clock: self.clock.clone(),
        };
        // `Connection::close` waits for this sender, because its program may end right afterwards.
        let _outcome = self.outcome.clone();
        // Yamux is dropped and not closed, so that the bytes that have arrived stay readable.
        drop(self);
        if can_say_farewell {
            // Without this, the other end would take the end for a cut.
            farewell.say(FAREWELL_TIMEOUT).await;
        }
        farewell
    }

    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        // Yamux wakes the streams when it ends. Their users must then find the reason, so it stays locked until it is known.
        let has_ended = self.outcome.clone().send_if_modified(|outcome| {
            *outcome = self.poll_work(cx).is_ready().then(|| self.conclude());
            self.update_stats();
            outcome.is_some()
        });
        self.socket.lock().end_turn(cx);
        if self.status.has_changed().unwrap_or(false) {
            cx.waker().wake_by_ref();
        }
        if has_ended { Poll::Ready(()) } else { Poll::Pending }
    }

    fn update_stats(&self) {
        let window = self.delivery.window();
        *self.control.stats.lock() = ConnectionStats {
            sent_bytes: self.streams.payload,
            received_bytes: self.socket.lock().received,
            rtt: window.smoothed_rtt,
            min_rtt: window.min_rtt,
            congestion_window: window.limit(),
        };
    }

    /// Ready once the connection has ended. Its state then tells how.
    fn poll_work(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ConnectionError>> {
        let (orders, now) = (self.control.watch_orders(cx.waker()), self.clock.now());
        let is_paused = self.receive(cx, now)?;
        self.check_closing(cx, orders, now);
        self.send(cx, now)?;
        if is_paused && !self.streams.is_overfull() {
            cx.waker().wake_by_ref();
        }
        self.answer_yamux_ping(cx, now);
        if self.closing.is_confirmed(&self.delivery) && self.closing.has_peer_finished {
            return Poll::Ready(Ok(()));
        }
        let deadline = self.find_deadline(orders, now);
        self.deadline.poll(cx, &self.clock, deadline).map(Ok)
    }

    /// Reads frames, and acts on the signals among them. Returns whether it has stopped at a stream too many.
    fn receive(&mut self, cx: &mut Context<'_>, now: Instant) -> Result<bool, ConnectionError> {
        if !self.streams.is_overfull() {
            self.socket.lock().start_reading();
        }
        let result = self.run_yamux(cx);
        self.socket.lock().stop_reading();
        let Status { paths, cuts, .. } = *self.status.borrow_and_update();
        if std::mem::replace(&mut self.cuts, cuts) != cuts {
            self.closing.record_cut(now);
        }
        if std::mem::replace(&mut self.paths, paths) != paths {
            self.delivery.begin_path();
        }
        let (signals, is_paused) = (self.socket.lock().take_signals(), self.streams.is_overfull());
        signals.into_iter().for_each(|signal| self.on_signal(signal, now));
        result.map(|()| is_paused)
    }

    /// Lets Yamux write its frames, and read as far as the socket allows.
    fn run_yamux(&mut self, cx: &mut Context<'_>) -> Result<(), ConnectionError> {
        while let Poll::Ready(raw) = self.multiplexer.poll_next_inbound(cx)? {
            // A stream that is dropped here is refused.
            let backlog = self.accepted.clone().and_then(|backlog| backlog.try_reserve_owned().ok());
            if let (Some(backlog), Ok(permit)) = (backlog, self.control.inbound.clone().try_acquire_owned()) {
                backlog.send(self.add_stream(raw, permit, false));
            }
            if self.streams.is_overfull() {
                self.socket.lock().stop_reading();
            }
        }
        Ok(())
    }

    fn add_stream(&mut self, raw: MultiplexedStream, permit: OwnedSemaphorePermit, is_outbound: bool) -> StreamGuard {
        let stream = SharedStream::new(raw, permit, self.control.clone());
        self.idle.record_stream();
        self.streams.insert(stream.clone(), is_outbound);
        StreamGuard(stream)
    }

    fn on_signal(&mut self, signal: Signal, now: Instant) {
        match signal {
            Signal::Ping(value) if is_lazy(value) => self.lazy_pong = Some(value),
            Signal::Ping(value) => (self.urgent_pong, self.lazy_pong) = (Some(value), None),
            Signal::Pong(value) => {
                if self.delivery.on_pong(value, now) {
                    self.closing.record_progress(now);
                }
            }
            Signal::Accepted(stream) => self.streams.on_accepted(stream),
            Signal::Released(stream) => self.streams.on_released(stream, &mut self.delivery),
            Signal::Notice(Notice::Hello) => {}
            Signal::Notice(notice @ (Notice::Closing | Notice::Leaving)) => {
                self.control.mark_closed_by_peer();
                self.closing.is_peer_leaving |= notice == Notice::Leaving;
                if !std::mem::replace(&mut self.closing.is_peer_closing, true) {
                    // This opens all windows for the other end's last bytes, so that it need not wait for a late reader.
                    self.streams.list().for_each(SharedStream::prefetch);
                }
            }
            Signal::Notice(Notice::Finished) | Signal::GoAway => {
                self.control.mark_closed_by_peer();
                self.accepted = None;
                if !std::mem::replace(&mut self.closing.has_peer_finished, true) {
                    self.streams.list().for_each(SharedStream::end_input);
                }
            }
        }
    }

    /// Begins to close if an end wants that, or if nobody uses the connection.
    fn check_closing(&mut self, cx: &mut Context<'_>, orders: Orders, now: Instant) {
        let is_dropped = self.poll_requests(cx).is_ready();
        let is_idle = || self.control.count_streams() == 0;
        let closes = self.control.is_closed()
            || is_dropped && is_idle()
            || orders.idle_timeout.is_some_and(|timeout| self.idle.poll(cx, &self.clock, timeout, is_idle).is_ready());
        if !closes {
            return;
        }
        self.opening.clear();
        let Some(notice) = self.closing.begin(orders.close, now) else { return };
        self.control.outbound.close();
        self.streams.list().for_each(SharedStream::wake_user);
        // If the other end was first, it may already count its streams as arrived.
        if !self.control.is_closed_by_peer() && orders.close != Some(CloseOrder::Abort) {
            self.accepted = None;
            self.streams.list().for_each(SharedStream::refuse_unclaimed);
        }
        self.socket.lock().send(Signal::Notice(notice));
    }

    /// Ready once neither a `Connection` nor a stream is left.
    fn poll_requests(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Some(request) = ready!(self.requests.poll_recv(cx)) {
            self.opening.push_back(request);
        }
        Poll::Ready(())
    }

    /// Sends as much as the window allows, and then the signals that are due.
    fn send(&mut self, cx: &mut Context<'_>, now: Instant) -> Result<(), ConnectionError> {
        self.control.take_changed().into_iter().for_each(|stream| self.streams.update(stream, &mut self.delivery));
        if self.delivery.window().min_rtt.is_none() {
            // This ping measures the empty path, so it goes first.
            self.send_urgent_ping(now);
        }
        while self.socket.lock().has_room() && self.streams.send_next(&mut self.delivery, self.closing.is_leaving()) {
            self.run_yamux(cx)?;
            if self.socket.lock().count_output() >= MAX_CHUNK {
                self.send_urgent_ping(now);
            }
        }
        self.open_streams(cx)?;
        self.run_yamux(cx)?;
        let ((cork, timer), output) = (&mut self.cork, self.socket.lock().count_output());
        let may_wait = (1..MAX_CHUNK).contains(&output) && !self.closing.has_begun();
        let until = may_wait.then(|| cork.reserve(now, self.delivery.window().min_rtt)).flatten();
        if until.is_some() && timer.poll(cx, &self.clock, until).is_pending() {
            self.socket.lock().is_corked = true;
        } else if self.is_written() {
            self.delivery.record_padding(count_padding(output));
            self.send_signals(now);
        }
        Ok(())
    }

    /// Returns whether Yamux has written all bytes that it has taken. A signal must not overtake those.
    fn is_written(&self) -> bool {
        self.socket.lock().payload == self.streams.payload
    }

    fn send_urgent_ping(&mut self, now: Instant) {
        if self.is_written()
            && let Some(value) = self.delivery.take_urgent_ping(now)
        {
            self.socket.lock().send(Signal::Ping(value));
        }
    }

    fn send_signals(&mut self, now: Instant) {
        let finishes = self.closing.is_draining() && !self.streams.has_unsent();
        if finishes {
            self.closing.finish(&mut self.delivery);
        }
        let mut socket = self.socket.lock();
        let ping = self.delivery.take_urgent_ping(now).or_else(|| self.delivery.take_lazy_ping());
        let signals = ping.map(Signal::Ping).into_iter().chain(self.urgent_pong.take().map(Signal::Pong));
        signals.chain(finishes.then_some(Signal::Notice(Notice::Finished))).for_each(|signal| socket.send(signal));
        if let Some(value) = self.lazy_pong.take_if(|_| socket.count_output() > 0) {
            socket.send(Signal::Pong(value));
        }
    }

    fn open_streams(&mut self, cx: &mut Context<'_>) -> Result<(), ConnectionError> {
        self.opening.retain_mut(|(_, reply)| reply.poll_canceled(cx).is_pending());
        while !self.opening.is_empty()
            && self.streams.may_open()
            && let Poll::Ready(mut raw) = self.multiplexer.poll_new_outbound(cx)?
            && let Some((permit, reply)) = self.opening.pop_front()
        {
            // Some services speak first. An empty write tells them of the stream. A new stream always has room for it.
            let _sent = Pin::new(&mut raw).poll_write(cx, &[]);
            let _caller_gone = reply.send(self.add_stream(raw, permit, true));
        }
        Ok(())
    }

    /// Tells Yamux the round trip, by which it enlarges the windows of fast streams. Its own pings would cost two records each.
    ///
    /// Yamux measures real time. On another clock it gets no answer, so that a seed repeats a test.
    fn answer_yamux_ping(&mut self, cx: &mut Context<'_>, now: Instant) {
        let ((waiting, deadline), mut socket) = (&mut self.yamux_ping, self.socket.lock());
        let rtt = self.delivery.window().target().unwrap_or(Duration::MAX);
        let due = waiting.find_deadline(socket.yamux_ping.is_some() && self.clock.is_system(), now, rtt);
        if deadline.poll(cx, &self.clock, due).is_ready() {
            socket.answer_yamux_ping();
            cx.waker().wake_by_ref();
        }
    }

    /// Returns when the connection breaks, unless something changes.
    fn find_deadline(&mut self, orders: Orders, now: Instant) -> Option<Instant> {
        let resume_timeout = orders.resume_timeout.unwrap_or(RESUME_TIMEOUT);
        let has_unconfirmed =
            self.closing.has_begun() && self.streams.find_loss(&self.delivery) == Some(Loss::Unconfirmed);
        let cut_timeout = if self.closing.is_peer_leaving {
            Duration::ZERO
        } else if orders.close.is_some() && !has_unconfirmed {
            // A caller that has long been gone must not delay the end of a program.
            CLOSE_TIMEOUT.min(resume_timeout)
        } else {
            resume_timeout
        };
        let deadlines = [
            self.cut.find_deadline(self.status.borrow().state == StreamState::Cut, now, cut_timeout),
            self.overfull.find_deadline(self.streams.is_overfull(), now, OVERFULL_TIMEOUT),
            self.closing.find_deadline(has_unconfirmed, resume_timeout.max(RESUME_TIMEOUT)),
        ];
        deadlines.into_iter().flatten().min()
    }
}

impl<S> Driver<S> {
    /// Ends all streams, and returns how the connection has ended.
    fn conclude(&mut self) -> Outcome {
        self.control.outbound.close();
        let is_confirmed = self.closing.is_confirmed(&self.delivery) && !self.control.is_closed_by_peer();
        let end = if self.control.account.is_cut_off() {
            End::OverBudget
        } else if is_confirmed || self.closing.has_peer_finished {
            End::Closed
        } else {
            End::Broken
        };
        let loss = self.streams.find_loss(&self.delivery);
        if loss.is_some() {
            self.control.record_loss();
        }
        self.streams.list().for_each(SharedStream::end_output);
        Outcome { end, loss }
    }
}

impl<S> Drop for Driver<S> {
    fn drop(&mut self) {
        self.outcome.clone().send_modify(|outcome| _ = outcome.get_or_insert_with(|| self.conclude()));
    }
}

#[cfg(test)]
mod tests;

//! A QUIC connection that counts its buffers.
//!
//! `windows` decides how much it may hold, from what each `stream` reports.

mod stream;
mod windows;

use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures::{FutureExt, future::BoxFuture};
use libp2p::core::muxing::{StreamMuxer, StreamMuxerEvent};
use neblo_behaviour::swarm::QuicWindows;
use neblo_behaviour::swarm::clock::{Clock, Sleep};
use noq::{Connection, ConnectionError, PathId, RecvStream, SendStream, TransportConfig, VarInt};

use self::stream::{Arrival, Stream, Traffic};
use self::windows::{QUIET_RECEIVE, QUIET_SEND, Usage, Windows};
use super::{Account, Charge, Revocable};

/// Bytes that a connection needs without its windows.
const STATE: usize = 64 * 1024;
/// Interval between looks at a busy connection. Frames may wait twice as long behind a stream that has just paused.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The same while nothing arrives. The library does not report further data for a paused stream.
const LOOK_RARELY_EVERY: Duration = Duration::from_millis(500);
/// Looks in a second that need no second one if all data was read. A probe and its answer take up to four.
const MAX_SINGLE_LOOKS: u8 = 8;

type NextStream = BoxFuture<'static, Result<(SendStream, RecvStream), ConnectionError>>;

pub(crate) struct QuicMuxer {
    connection: Connection,
    /// The host with which the handshake took place.
    host: Option<IpAddr>,
    inbound: NextStream,
    outbound: Option<NextStream>,
    /// Streams that the peer has opened, and that the swarm has not taken yet. QUIC limits their number.
    accepted: VecDeque<Revocable<Stream>>,
    arrivals: Vec<Weak<Arrival>>,
    traffic: Arc<Traffic>,
    windows: Windows,
    /// The use at the last look.
    usage: Usage,
    /// `None` while the connection is quiet.
    next_look: Option<Sleep>,
    /// Whether that look is one of the rare ones. Any traffic brings it forward.
    looks_rarely: bool,
    /// The start of the present second, and the looks in it.
    second: (Instant, u8),
    /// The receive window and the send window that the library has. Setting one wakes the connection's task.
    applied: (u64, u64),
    clock: Clock,
    account: Account,
    charge: Charge,
}

impl QuicMuxer {
    /// Sets the windows with which each connection must begin.
    pub(crate) fn set_first_windows(config: &mut TransportConfig) {
        config.receive_window(to_var_int(QUIET_RECEIVE)).send_window(QUIET_SEND);
    }

    /// Counts a connection whose windows may grow to these limits.
    pub(crate) fn new(connection: Connection, limits: QuicWindows, account: Account, clock: Clock) -> Self {
        let (windows, mut charge) = (Windows::new(limits, clock.now()), account.open_charge());
        charge.set(STATE + windows.count_bytes());
        Self {
            host: find_host(&connection),
            inbound: accept_next(connection.clone()),
            outbound: None,
            connection,
            accepted: VecDeque::new(),
            arrivals: Vec::new(),
            traffic: Arc::default(),
            windows,
            usage: Usage::default(),
            next_look: None,
            looks_rarely: false,
            second: (clock.now(), 0),
            applied: (QUIET_RECEIVE, QUIET_SEND),
            clock,
            account,
            charge,
        }
    }

    fn count(&mut self, halves: (SendStream, RecvStream)) -> Revocable<Stream> {
        let stream = Stream::new(halves, self.traffic.clone(), self.account.open_charge());
        self.arrivals.retain(|arrival| arrival.strong_count() > 0);
        self.arrivals.push(Arc::downgrade(&stream.arrival));
        Revocable::new(stream, &self.account)
    }

    /// Accepts all new streams, because they hold data before the swarm asks for them.
    fn accept(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        self.account.watch(cx)?;
        while let Poll::Ready(halves) = self.inbound.poll_unpin(cx) {
            self.inbound = accept_next(self.connection.clone());
            let stream = self.count(halves.map_err(io::Error::other)?);
            self.accepted.push_back(stream);
            cx.waker().wake_by_ref();
        }
        Ok(())
    }

    /// Looks at the connection when that is due.
    fn watch_traffic(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        self.traffic.task.register(cx.waker());
        if self.traffic.is_narrow.swap(false, SeqCst) {
            self.windows.widen(self.traffic.blocked.load(SeqCst));
            self.adjust_windows(cx)?;
        }
        self.next_look.take_if(|_| self.looks_rarely && self.traffic.is_new.load(SeqCst));
        while self.next_look.as_mut().is_none_or(|sleep| sleep.poll_unpin(cx).is_ready()) {
            let is_new = self.traffic.is_new.swap(false, SeqCst);
            if !is_new && self.usage.paused == 0 && !self.windows.may_shrink(self.usage) {
                self.next_look = None;
                break;
            }
            let received = self.usage.received;
            self.look(cx)?;
            if self.count_look() <= MAX_SINGLE_LOOKS && self.is_quiet() {
                self.next_look = None;
                break;
            }
            self.looks_rarely = !is_new && received == self.usage.received;
            self.next_look = Some(self.clock.sleep(if self.looks_rarely { LOOK_RARELY_EVERY } else { LOOK_EVERY }));
        }
        Ok(())
    }

    /// Counts a look, and returns their number in this second.
    fn count_look(&mut self) -> u8 {
        let (began, looks) = self.second;
        let is_over = self.clock.elapsed(began) >= Duration::from_secs(1);
        self.second = if is_over { (self.clock.now(), 1) } else { (began, looks.saturating_add(1)) };
        self.second.1
    }

    /// Whether only new traffic can change the windows.
    fn is_quiet(&self) -> bool {
        !self.traffic.is_new.load(SeqCst) && self.usage.paused == 0 && !self.windows.may_shrink(self.usage)
    }

    fn look(&mut self, cx: &Context<'_>) -> io::Result<()> {
        // A connection may change its port. But limits for a network go by its first host, and identify would go on naming that.
        if find_host(&self.connection).is_some_and(|host| Some(host) != self.host) {
            self.close();
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the peer has moved to another address"));
        }
        let arrivals = self.arrivals.iter().filter_map(Weak::upgrade);
        self.usage.paused = arrivals.filter(|arrival| arrival.check_paused()).count() as u64;
        self.adjust_windows(cx)
    }

    /// Pays for the windows first, and then passes them to the library.
    fn adjust_windows(&mut self, cx: &Context<'_>) -> io::Result<()> {
        let Traffic { read, written, blocked, .. } = &*self.traffic;
        let [read, written, blocked] = [read, written, blocked].map(|count| count.load(SeqCst));
        self.usage = Usage { received: self.connection.stats().udp_rx.bytes, read, written, blocked, ..self.usage };
        self.windows.adjust(self.usage, self.clock.now());
        self.charge.set(STATE + self.windows.count_bytes());
        self.account.watch(cx)?;
        self.traffic.may_block.store(self.windows.count_senders(), SeqCst);
        let wanted = (self.windows.receive, self.windows.send);
        if std::mem::replace(&mut self.applied, wanted) != wanted {
            self.connection.set_receive_window(to_var_int(self.windows.receive));
            self.connection.set_send_window(self.windows.send);
        }
        Ok(())
    }

    fn close(&self) {
        self.connection.close(0u8.into(), &[]);
    }
}

fn accept_next(connection: Connection) -> NextStream {
    async move { connection.accept_bi().await }.boxed()
}

fn find_host(connection: &Connection) -> Option<IpAddr> {
    Some(connection.path(PathId::ZERO)?.remote_address().ok()?.ip())
}

fn to_var_int(bytes: u64) -> VarInt {
    VarInt::from_u64(bytes).unwrap_or(VarInt::MAX)
}

impl Drop for QuicMuxer {
    /// Closes the connection. It would stay open while any part of the program has one of its streams, and nobody would count it.
    fn drop(&mut self) {
        self.close();
    }
}

impl StreamMuxer for QuicMuxer {
    type Substream = Revocable<Stream>;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Self::Substream>> {
        if self.accepted.is_empty() {
            self.accept(cx)?;
        }
        self.accepted.pop_front().map_or(Poll::Pending, |stream| Poll::Ready(Ok(stream)))
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Self::Substream>> {
        let connection = self.connection.clone();
        let opening = self.outbound.get_or_insert_with(|| async move { connection.open_bi().await }.boxed());
        let halves = ready!(opening.poll_unpin(cx));
        self.outbound = None;
        Poll::Ready(Ok(self.count(halves.map_err(io::Error::other)?)))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.close();
        Poll::Ready(Ok(()))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        self.accept(cx)?;
        self.watch_traffic(cx)?;
        Poll::Pending
    }
}

//! The sockets and tasks of QUIC. A host that stops closes them.
//!
//! The library keeps a port for seconds after its last connection, and for as long as a program holds one of its streams.

mod batches;

use std::io::{self, ErrorKind, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::num::NonZeroUsize;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Instant;

use futures::FutureExt;
use futures::future::BoxFuture;
use neblo_behaviour::swarm::clock::{Clock, Sleep};
use noq::udp::{RecvMeta, Transmit};
use noq::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime, UdpSender};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use self::batches::SinglePeerBatches;

/// A runtime for QUIC that can close all its sockets. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct UdpSockets {
    users: Arc<Mutex<Vec<Weak<dyn Release>>>>,
    closed: CancellationToken,
    /// Replaces tokio's timers.
    clock: Option<Clock>,
}

#[derive(Debug)]
struct ClockTimer {
    clock: Clock,
    sleep: Sleep,
}

impl AsyncTimer for ClockTimer {
    fn reset(mut self: Pin<&mut Self>, at: Instant) {
        let after = at.saturating_duration_since(self.clock.now());
        self.sleep.reset(after);
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.sleep.poll_unpin(cx)
    }
}

/// Something that keeps a socket open.
trait Release: Send + Sync {
    fn release(&self);
}

impl<T: Send> Release for Mutex<Option<T>> {
    fn release(&self) {
        *self.lock() = None;
    }
}

/// A socket or one of its senders, until the host stops.
#[derive(Debug)]
struct Closable<T> {
    inner: Arc<Mutex<Option<T>>>,
    sockets: UdpSockets,
}

impl UdpSockets {
    /// Uses the timers of a program's own clock, if that tells real time. The default clock's would wake a thread for each packet.
    pub(crate) fn with_clock(self, clock: &Clock) -> Self {
        Self { clock: (clock.is_system() && *clock != Clock::system()).then(|| clock.clone()), ..self }
    }

    /// Frees all ports now, and ends the tasks.
    pub(crate) fn close(&self) {
        self.closed.cancel();
        let users = std::mem::take(&mut *self.users.lock());
        users.iter().filter_map(Weak::upgrade).for_each(|user| user.release());
    }

    fn track<T: Send + 'static>(&self, user: Option<T>) -> Closable<T> {
        let mut users = self.users.lock();
        let inner = Arc::new(Mutex::new(user.filter(|_| !self.closed.is_cancelled())));
        users.retain(|user| user.strong_count() > 0);
        users.push(Arc::<Mutex<Option<T>>>::downgrade(&inner));
        Closable { inner, sockets: self.clone() }
    }
}

impl Runtime for UdpSockets {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        match &self.clock {
            Some(clock) => Box::pin(ClockTimer { clock: clock.clone(), sleep: clock.sleep_until(at) }),
            None => TokioRuntime.new_timer(at),
        }
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        // With a token of its own, a task shares no lock with the others.
        TokioRuntime.spawn(self.closed.child_token().run_until_cancelled_owned(task).map(drop).boxed());
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Box<dyn AsyncUdpSocket>> {
        Ok(Box::new(self.track(Some(SinglePeerBatches::new(TokioRuntime.wrap_udp_socket(socket)?)))))
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}

impl AsyncUdpSocket for Closable<SinglePeerBatches> {
    fn create_sender(&self) -> Pin<Box<dyn UdpSender>> {
        Box::pin(self.sockets.track(self.inner.lock().as_ref().map(|socket| socket.create_sender())))
    }

    fn poll_recv(
        &mut self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.inner.lock().as_mut().map_or(Poll::Pending, |socket| socket.poll_recv(cx, buffers, meta))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.lock().as_ref().ok_or(ErrorKind::NotConnected)?.local_addr()
    }

    fn max_receive_segments(&self) -> NonZeroUsize {
        self.inner.lock().as_ref().map_or(NonZeroUsize::MIN, |socket| socket.max_receive_segments())
    }

    fn may_fragment(&self) -> bool {
        self.inner.lock().as_ref().is_none_or(|socket| socket.may_fragment())
    }
}

impl UdpSender for Closable<Pin<Box<dyn UdpSender>>> {
    fn poll_send(self: Pin<&mut Self>, transmit: &Transmit<'_>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.lock().as_mut().map_or(Poll::Pending, |sender| sender.as_mut().poll_send(transmit, cx))
    }

    fn max_transmit_segments(&self) -> NonZeroUsize {
        self.inner.lock().as_ref().map_or(NonZeroUsize::MIN, |sender| sender.max_transmit_segments())
    }
}

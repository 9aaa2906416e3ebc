//! A program's end of a connection.

use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{Either, select};
use neblo_protocol::interface::Failure;
use tokio::sync::{Mutex, OwnedSemaphorePermit, mpsc, watch};

use super::control::Control;
use super::error::EndedInPause;
use super::pause::CallerGate;
use super::resumable::{Status, StreamState};
use super::stats::ConnectionStats;
use super::stream::{OpenRequest, Stream, StreamGuard};
use crate::swarm::open_connections::{Close, CloseOrder};

/// How a connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// An end has closed it, and the other one knows.
    Closed,
    /// It has held too much of the node's memory.
    OverBudget,
    Broken,
}

/// The reason why accepted bytes may not have arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Unconfirmed,
    Refused,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Outcome {
    pub(super) end: End,
    pub(super) loss: Option<Loss>,
}

/// An encrypted connection between two programs that do not know each other. Cheap to clone.
///
/// [`Handle::dial`](crate::Handle::dial) and [`Listener::accept`](super::Listener::accept) return it. Either end opens streams.
///
/// If a relay leaves, the caller's node finds another path, and the streams only pause. After 15 minutes without a path, the connection
/// ends. It also ends if the other program has restarted. It closes by itself once all its clones and streams are dropped. The
/// [contract](super#the-contract) says what each call promises.
#[derive(Clone, Debug)]
pub struct Connection {
    pub(super) control: Arc<Control>,
    driver: mpsc::Sender<OpenRequest>,
    incoming: Arc<Mutex<mpsc::Receiver<StreamGuard>>>,
    status: watch::Receiver<Status>,
    outcome: watch::Receiver<Option<Outcome>>,
    gate: Option<CallerGate>,
}

impl Connection {
    pub(super) fn new(
        control: Arc<Control>,
        driver: mpsc::Sender<OpenRequest>,
        incoming: mpsc::Receiver<StreamGuard>,
        status: watch::Receiver<Status>,
        outcome: watch::Receiver<Option<Outcome>>,
    ) -> Self {
        Self { control, driver, incoming: Arc::new(incoming.into()), status, outcome, gate: None }
    }

    pub(super) fn with_gate(self, gate: CallerGate) -> Self {
        Self { gate: Some(gate), ..self }
    }

    /// Opens a stream. That takes no round trip, so you can write at once.
    ///
    /// Each end has at most 256 streams open. A further call waits until one is dropped. It also waits while the other end
    /// holds 384 of your streams, accepted or not. A caller that [pauses](Self::find_pause_reason) waits until four people are online.
    ///
    /// # Errors
    ///
    /// The connection has ended.
    pub async fn open_stream(&self) -> io::Result<Stream> {
        let permit = self.control.outbound.clone().acquire_owned().await.map_err(|_| explain_end())?;
        self.open_with(permit).await.ok_or_else(|| match self.find_pause_reason() {
            Some(reason) => io::Error::new(ErrorKind::NotConnected, EndedInPause(reason)),
            None => explain_end(),
        })
    }

    /// Opens a stream, unless 256 are open or the connection has ended.
    pub(crate) async fn try_open_stream(&self) -> Option<Stream> {
        self.open_with(self.control.outbound.clone().try_acquire_owned().ok()?).await
    }

    async fn open_with(&self, permit: OwnedSemaphorePermit) -> Option<Stream> {
        if let Some(gate) = &self.gate {
            let Either::Left((true, _)) = select(pin!(gate.wait_until_open()), pin!(self.wait_until_closed())).await
            else {
                return None;
            };
        }
        let (reply, opened) = oneshot::channel();
        self.driver.send((permit, reply)).await.ok()?;
        Stream::claim(opened.await.ok()?, &self.driver)
    }

    /// Waits for the next stream that the other end opens. Dropping the future loses none.
    ///
    /// # Errors
    ///
    /// The connection has ended.
    pub async fn accept_stream(&self) -> io::Result<Stream> {
        loop {
            let guard = self.incoming.lock().await.recv().await.ok_or_else(explain_end)?;
            if let Some(stream) = Stream::claim(guard, &self.driver) {
                return Ok(stream);
            }
        }
    }

    /// Refuses all streams that the other end opens from now on. Call it if you never accept any, because they would take memory.
    pub fn refuse_streams(&self) {
        self.control.inbound.close();
    }

    /// Lets the connection close once it has had no stream for this time, or for twice as long at most. The least is a second.
    pub fn set_idle_timeout(&self, timeout: Duration) {
        self.control.order(|orders| orders.idle_timeout = Some(timeout.max(Duration::from_secs(1))));
    }

    /// Returns the number of its streams, from both ends.
    pub fn count_streams(&self) -> usize {
        self.control.count_streams()
    }

    /// Returns the moving average of its round trip, or `None` until its present path is measured.
    ///
    /// An end measures that at the start of each path, and while it sends. So the value of an end that only reads is old.
    pub fn rtt(&self) -> Option<Duration> {
        self.stats().rtt
    }

    /// Returns the bytes that it has carried, and what it knows of its path. After its end, they stay as they were.
    pub fn stats(&self) -> ConnectionStats {
        *self.control.stats.lock()
    }

    /// Returns why this caller [pauses](super::Pause), if it does now.
    pub fn find_pause_reason(&self) -> Option<Failure> {
        self.gate.as_ref()?.find_reason()
    }

    /// Returns whether it has lost its path, and waits for another one.
    pub fn is_resuming(&self) -> bool {
        !self.is_closed() && self.stream_state() == StreamState::Cut
    }

    /// Returns whether it has ended, or is closing.
    pub fn is_closed(&self) -> bool {
        self.control.is_closed()
    }

    /// Returns the state of its anonymous stream.
    pub(crate) fn stream_state(&self) -> StreamState {
        // The driver holds this lock until it knows why a stream has broken.
        let _outcome = self.outcome.borrow();
        if self.control.is_closed_by_peer() { StreamState::Ended } else { self.status.borrow().state }
    }

    /// Returns whether it has ended because it held too much memory. Free your own buffers for it then.
    pub(crate) fn is_over_budget(&self) -> bool {
        self.outcome.borrow().is_some_and(|outcome| outcome.end == End::OverBudget)
    }

    /// Closes the connection, and waits until the other end has all bytes that you wrote. Open streams break.
    ///
    /// It waits for as long as bytes move. You can also call it after the other end has closed, to learn whether yours have arrived.
    ///
    /// # Errors
    ///
    /// - [`ConnectionAborted`](ErrorKind::ConnectionAborted): the connection broke, or nothing was confirmed for 30 s. A cut
    ///   restarts that time once.
    /// - [`ConnectionRefused`](ErrorKind::ConnectionRefused): the other end has refused a stream that you wrote to.
    pub async fn close(&self) -> io::Result<()> {
        self.control.close(CloseOrder::Close);
        let mut outcome = self.outcome.clone();
        while outcome.changed().await.is_ok() {}
        let Some(loss) = outcome.borrow().and_then(|outcome| outcome.loss) else {
            return self.wait_until_closed().await;
        };
        self.control.mark_loss_reported();
        Err(match loss {
            Loss::Refused => io::Error::new(ErrorKind::ConnectionRefused, "the other end has refused a stream"),
            Loss::Unconfirmed => {
                io::Error::new(ErrorKind::ConnectionAborted, "the connection ended before all bytes were confirmed")
            }
        })
    }

    /// Waits until the connection has ended.
    ///
    /// # Errors
    ///
    /// Neither end has closed it: it found no path, or it held too much of the node's memory, or a node has stopped or restarted.
    pub async fn wait_until_closed(&self) -> io::Result<()> {
        match self.outcome.clone().wait_for(Option::is_some).await.as_deref() {
            Ok(Some(Outcome { end: End::Closed, .. })) => Ok(()),
            _ => Err(io::Error::new(ErrorKind::ConnectionAborted, "the anonymous connection broke")),
        }
    }
}

fn explain_end() -> io::Error {
    io::Error::new(ErrorKind::NotConnected, "the anonymous connection has ended")
}

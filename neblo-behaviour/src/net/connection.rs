//! A program's end of a connection.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use tokio::sync::{Mutex, OwnedSemaphorePermit, mpsc, watch};

use super::control::Control;
use super::resumable::{Status, StreamState};
use super::stream::{Command, RawStream, Stream};

/// How a connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// This end has closed it, and the other one has confirmed that.
    Local,
    /// The other end has closed it.
    Remote,
    /// It has held too much of the node's memory.
    OverBudget,
    Broken,
}

/// An encrypted connection between two programs that do not know each other. Cheap to clone.
///
/// [`Handle::dial`](crate::Handle::dial) and [`Listener::accept`](super::Listener::accept) return it. Either end opens streams.
///
/// If a relay leaves, the caller's node finds another path, and the streams only pause. After 15 minutes without a path, the connection
/// ends. It also ends if the other program has restarted. It closes by itself once all its clones and streams are dropped.
#[derive(Clone, Debug)]
pub struct Connection {
    pub(super) control: Arc<Control>,
    driver: mpsc::Sender<Command>,
    incoming: Arc<Mutex<mpsc::Receiver<RawStream>>>,
    status: watch::Receiver<Status>,
    end: watch::Receiver<Option<End>>,
}

impl Connection {
    pub(super) fn new(
        control: Arc<Control>,
        driver: mpsc::Sender<Command>,
        incoming: mpsc::Receiver<RawStream>,
        status: watch::Receiver<Status>,
        end: watch::Receiver<Option<End>>,
    ) -> Self {
        Self { control, driver, incoming: Arc::new(incoming.into()), status, end }
    }

    /// Opens a stream. That takes no round trip, so you can write at once.
    ///
    /// Each end has at most 256 streams open. A further call waits until one is dropped.
    ///
    /// # Errors
    ///
    /// The connection has ended.
    pub async fn open_stream(&self) -> io::Result<Stream> {
        let permit = self.control.outbound.clone().acquire_owned().await.map_err(|_| explain_end())?;
        self.open_with(permit).await.ok_or_else(explain_end)
    }

    /// Opens a stream, unless 256 are open or the connection has ended.
    #[doc(hidden)]
    pub async fn try_open_stream(&self) -> Option<Stream> {
        self.open_with(self.control.outbound.clone().try_acquire_owned().ok()?).await
    }

    async fn open_with(&self, permit: OwnedSemaphorePermit) -> Option<Stream> {
        let (reply, opened) = oneshot::channel();
        self.driver.send(Command::Open(permit, reply)).await.ok()?;
        Some(Stream::new(opened.await.ok()?, self.driver.clone()))
    }

    /// Waits for the next stream that the other end opens. Dropping the future loses none.
    ///
    /// # Errors
    ///
    /// The connection has ended.
    pub async fn accept_stream(&self) -> io::Result<Stream> {
        let raw = self.incoming.lock().await.recv().await.ok_or_else(explain_end)?;
        Ok(Stream::new(raw, self.driver.clone()))
    }

    /// Resets all streams that the other end opens from now on. Call it if you never accept any, because they would take memory.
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

    /// Returns whether it has lost its path, and waits for another one.
    pub fn is_resuming(&self) -> bool {
        !self.is_closed() && self.stream_state() == StreamState::Cut
    }

    /// Returns whether it has ended, or is closing.
    pub fn is_closed(&self) -> bool {
        self.control.outbound.is_closed() || self.driver.is_closed()
    }

    /// Returns the state of its anonymous stream.
    #[doc(hidden)]
    pub fn stream_state(&self) -> StreamState {
        let end = *self.end.borrow();
        if end == Some(End::Remote) { StreamState::Ended } else { self.status.borrow().state }
    }

    /// Returns whether it has ended because it held too much memory. Free your own buffers for it then.
    #[doc(hidden)]
    pub fn is_over_budget(&self) -> bool {
        *self.end.borrow() == Some(End::OverBudget)
    }

    /// Closes the connection, and waits until the other end has all bytes that you wrote. Open streams break.
    ///
    /// # Errors
    ///
    /// The other end has not confirmed it within 30 s.
    pub async fn close(&self) -> io::Result<()> {
        self.control.close();
        self.wait_until_closed().await
    }

    /// Waits until the connection has ended.
    ///
    /// # Errors
    ///
    /// Neither end has closed it: it found no path, or it held too much of the node's memory, or the node has shut down.
    pub async fn wait_until_closed(&self) -> io::Result<()> {
        match self.end.clone().wait_for(Option::is_some).await.as_deref() {
            Ok(Some(End::Local | End::Remote)) => Ok(()),
            _ => Err(io::Error::new(ErrorKind::ConnectionAborted, "the anonymous connection broke")),
        }
    }
}

fn explain_end() -> io::Error {
    io::Error::new(ErrorKind::NotConnected, "the anonymous connection has ended")
}

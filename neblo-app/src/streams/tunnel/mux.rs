//! Many connections in one stream.
//!
//! Opening a stream takes several round trips, and relays allow only some tens of them. Connections in a tunnel avoid both.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{AsyncRead, AsyncWrite};
use neblo_host::{Account, Multiplexer, yamux};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::{Interval, interval};

use super::lasting_stream::Status;
use super::read_ahead::ReadAhead;
use super::{Connection, LastingStream, StreamState};
use crate::tasks;

/// Most connections in a tunnel.
pub(super) const MAX_CONNECTIONS: usize = 256;
/// Most connections that a service accepts in a tunnel. The other side opens fewer, but notices earlier that one has ended.
const MAX_ACCEPTED: usize = MAX_CONNECTIONS + MAX_CONNECTIONS / 2;
/// Yamux's own limit. Exceeding it breaks the whole tunnel, so it is higher than the others.
const YAMUX_LIMIT: usize = 2 * MAX_CONNECTIONS;
/// Most bytes that wait for slow readers. Yamux's minimum for so many connections, and half as much again.
const MAX_WAITING: usize = (YAMUX_LIMIT + MAX_CONNECTIONS) * 256 * 1024;
/// Requests for connections that may wait. Further callers wait for room.
const MAX_REQUESTS: usize = 64;
/// Interval of checks. A tunnel closes if it has no connection at two checks in a row.
const CHECK_INTERVAL: Duration = Duration::from_secs(120);

fn multiplex<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    mode: yamux::Mode,
    account: Account,
) -> Multiplexer<ReadAhead<S>> {
    let mut config = yamux::Config::default();
    config.set_max_num_streams(YAMUX_LIMIT);
    config.set_max_connection_receive_window(Some(MAX_WAITING));
    Multiplexer::new(ReadAhead::new(stream, &account), config, mode, account)
}

/// The side of a tunnel that opens connections. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Tunnel {
    requests: mpsc::Sender<OpenRequest>,
    /// One permit for each connection.
    room: Arc<Semaphore>,
    status: watch::Receiver<Status>,
}

/// A caller that waits for a connection.
#[derive(Debug)]
struct OpenRequest {
    permit: OwnedSemaphorePermit,
    reply: oneshot::Sender<Connection>,
}

impl Tunnel {
    /// Creates a tunnel on a stream after the greeting. A task runs it until the stream breaks or nobody uses it.
    pub fn new<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(stream: S) -> Self {
        Self::with_account(stream, Account::default())
    }

    /// The same, and its memory counts in this account.
    pub(crate) fn with_account<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        stream: S,
        account: Account,
    ) -> Self {
        Self::start(stream, watch::channel(Status::OPEN).1, account)
    }

    /// Creates a tunnel that goes on over another stream when one is cut.
    pub fn lasting<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(stream: LastingStream<S>) -> Self {
        let (status, account) = (stream.status(), stream.account());
        Self::start(stream, status, account)
    }

    fn start<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        stream: S,
        status: watch::Receiver<Status>,
        account: Account,
    ) -> Self {
        let (sender, requests) = mpsc::channel(MAX_REQUESTS);
        let room = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        let connection = multiplex(stream, yamux::Mode::Client, account);
        let mut opener = Opener {
            connection,
            requests,
            waiting: None,
            room: room.clone(),
            checks: interval(CHECK_INTERVAL),
            was_idle: false,
        };
        tasks::spawn(async move { poll_fn(|cx| opener.poll(cx)).await });
        Self { requests: sender, room, status }
    }

    /// Returns whether the tunnel works.
    pub fn is_open(&self) -> bool {
        !self.requests.is_closed()
    }

    /// Returns the state of its stream.
    pub fn state(&self) -> StreamState {
        self.status.borrow().state
    }

    /// Returns whether the tunnel works and has room for another connection.
    pub fn has_room(&self) -> bool {
        self.is_open() && self.state() == StreamState::Open && self.room.available_permits() > 0
    }

    /// Returns whether the tunnel works and has a connection.
    pub fn is_busy(&self) -> bool {
        self.is_open() && self.room.available_permits() < MAX_CONNECTIONS
    }

    /// Opens a connection. Returns `None` if the tunnel is full, broken or closed.
    pub async fn open(&self) -> Option<Connection> {
        // Takes its place before it waits. Otherwise, a thousand programs that connect at once would all choose this tunnel.
        let permit = self.room.clone().try_acquire_owned().ok()?;
        let (reply, connection) = oneshot::channel();
        self.requests.send(OpenRequest { permit, reply }).await.ok()?;
        connection.await.ok()
    }
}

/// Opens connections on request, and moves their bytes.
struct Opener<S> {
    connection: Multiplexer<S>,
    requests: mpsc::Receiver<OpenRequest>,
    waiting: Option<OpenRequest>,
    room: Arc<Semaphore>,
    checks: Interval,
    was_idle: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Opener<S> {
    fn is_idle(&self) -> bool {
        self.room.available_permits() == MAX_CONNECTIONS
    }

    /// Returns `Ready` once the tunnel has ended.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.checks.poll_tick(cx).is_ready() {
            let is_idle = self.is_idle();
            if is_idle && self.was_idle {
                return Poll::Ready(());
            }
            self.was_idle = is_idle;
        }
        loop {
            if self.waiting.is_none() {
                match self.requests.poll_recv(cx) {
                    Poll::Ready(Some(request)) => {
                        self.was_idle = false;
                        self.waiting = Some(request);
                    }
                    // Nobody can open another connection. Closing still sends the last bytes of earlier ones.
                    Poll::Ready(None) if self.is_idle() => return self.connection.poll_close(cx).map(drop),
                    _ => {}
                }
            }
            if let Some(request) = self.waiting.take() {
                match self.connection.poll_new_outbound(cx) {
                    Poll::Ready(Ok(stream)) => {
                        // If the caller has gone, the connection closes.
                        let _ = request.reply.send(Connection::new(stream, request.permit));
                        continue;
                    }
                    Poll::Ready(Err(_)) => return Poll::Ready(()),
                    Poll::Pending => self.waiting = Some(request),
                }
            }
            match self.connection.poll_next_inbound(cx) {
                // Only this side opens connections.
                Poll::Ready(Ok(stream)) => drop(stream),
                Poll::Ready(_) => return Poll::Ready(()),
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}

/// Accepts the connections of a tunnel until it ends. The greeting must have been checked.
pub async fn accept<S>(stream: S, handle: impl FnMut(Connection))
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    accept_with_account(stream, Account::default(), handle).await;
}

/// The same, and the tunnel's memory counts in this account.
pub(crate) async fn accept_with_account<S>(stream: S, account: Account, mut handle: impl FnMut(Connection))
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let room = Arc::new(Semaphore::new(MAX_ACCEPTED));
    let mut connection = multiplex(stream, yamux::Mode::Server, account);
    while let Ok(stream) = poll_fn(|cx| connection.poll_next_inbound(cx)).await {
        // Without a permit, the connection is dropped. The other side sees that.
        if let Ok(permit) = room.clone().try_acquire_owned() {
            handle(Connection::new(stream, permit));
        }
    }
}

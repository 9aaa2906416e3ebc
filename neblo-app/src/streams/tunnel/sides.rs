//! The two sides of a tunnel. Programs of earlier releases run them over any stream.

use std::time::Duration;

use futures::{AsyncRead, AsyncWrite};
use neblo_behaviour::Clock;
use neblo_behaviour::budget::Account;
use neblo_behaviour::net::{self, layers::Driver};
use neblo_host::yamux::Mode;

use super::{Connection, LastingStream, StreamState};
use crate::tasks;

/// Time after which the caller closes a tunnel without a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// The side of a tunnel that opens connections. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Tunnel(net::Connection);

impl Tunnel {
    /// Creates a tunnel on a stream after the greeting. A task runs it until the stream breaks or nobody uses it.
    pub fn new<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(stream: S) -> Self {
        Self::start(Driver::new(stream, Mode::Client, Account::default(), Clock::system()))
    }

    /// Creates a tunnel that goes on over another stream when one is cut.
    pub fn lasting<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(stream: LastingStream<S>) -> Self {
        Self::start(Driver::new_resumable(stream, Mode::Client, Clock::system()))
    }

    fn start<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        (driver, connection): (Driver<S>, net::Connection),
    ) -> Self {
        tasks::spawn(driver.run());
        Self::adopt(connection)
    }

    /// Takes a connection on which only this side opens streams.
    pub(crate) fn adopt(connection: net::Connection) -> Self {
        connection.refuse_streams();
        connection.set_idle_timeout(IDLE_TIMEOUT);
        Self(connection)
    }

    pub(crate) fn connection(&self) -> &net::Connection {
        &self.0
    }

    /// Returns whether the tunnel works.
    pub fn is_open(&self) -> bool {
        !self.0.is_closed()
    }

    /// Returns the state of its stream.
    pub fn state(&self) -> StreamState {
        self.0.stream_state()
    }

    /// Returns whether the tunnel works and has room for another connection.
    pub fn has_room(&self) -> bool {
        self.is_open() && self.state() == StreamState::Open && self.0.count_streams() < net::layers::MAX_STREAMS
    }

    /// Returns whether the tunnel works and has a connection.
    pub fn is_busy(&self) -> bool {
        self.is_open() && self.0.count_streams() > 0
    }

    /// Opens a connection. Returns `None` if the tunnel is full, broken or closed.
    pub async fn open(&self) -> Option<Connection> {
        self.0.try_open_stream().await.map(Connection::new)
    }
}

/// Accepts the connections of a tunnel until it ends. The greeting must have been checked.
pub async fn accept<S>(stream: S, mut handle: impl FnMut(Connection))
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let (driver, connection) = Driver::new(stream, Mode::Server, Account::default(), Clock::system());
    let accepting = async {
        while let Ok(stream) = connection.accept_stream().await {
            handle(Connection::new(stream));
        }
    };
    futures::future::join(driver.run(), accepting).await;
}

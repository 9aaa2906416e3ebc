//! The caller's side of a tunnel, which many local connections share.

use std::time::Duration;

use neblo_behaviour::net;

use super::{Connection, StreamState};

/// Time after which the caller closes a tunnel without a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// The side of a tunnel that opens connections. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Tunnel(net::Connection);

impl Tunnel {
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
    pub(crate) fn is_open(&self) -> bool {
        !self.0.is_closed()
    }

    /// Returns the state of its stream.
    pub(crate) fn state(&self) -> StreamState {
        self.0.stream_state()
    }

    /// Returns whether the tunnel works and has room for another connection.
    pub(crate) fn has_room(&self) -> bool {
        self.is_open() && self.state() == StreamState::Open && self.0.count_streams() < net::layers::MAX_STREAMS
    }

    /// Returns whether the tunnel works and has a connection.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_open() && self.0.count_streams() > 0
    }

    /// Opens a connection. Returns `None` if the tunnel is full, broken or closed.
    pub(crate) async fn open(&self) -> Option<Connection> {
        self.0.try_open_stream().await.map(Connection::new)
    }
}

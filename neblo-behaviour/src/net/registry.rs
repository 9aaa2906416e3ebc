//! The listeners and connections of one node.

use std::collections::BTreeMap;
use std::future::pending;
use std::pin::pin;
use std::sync::{Arc, Weak};

use futures::future::{BoxFuture, select};
use futures::{AsyncRead, AsyncWrite, FutureExt};
use parking_lot::Mutex;
use tokio::sync::watch;
use yamux::Mode;

use super::connection::Connection;
use super::driver::{Driver, FAREWELL_TIMEOUT};
use super::port::Port;
use super::resumable::{ResumableStream, StreamSupply};
use crate::budget::Account;
use crate::protocol::interface::PublicationId;
use crate::swarm::{AnonymousStream, Clock, Handle};

/// Memory of an anonymous stream: its buffers for ciphertext and for one record, in both directions.
const STREAM_MEMORY: usize = 2 * (128 + 16) * 1024;

/// Brings a connection new streams. When it returns, the connection gets no more.
pub(super) type Supplier = BoxFuture<'static, ()>;

#[derive(Debug, Default)]
pub(crate) struct Registry {
    /// A port lives as long as its listener or one of its connections.
    pub(super) ports: Mutex<BTreeMap<PublicationId, Weak<Port>>>,
    /// Each connection has a receiver. A change closes them.
    connections: watch::Sender<()>,
}

impl Registry {
    /// Closes all connections, so that their other ends do not wait for another path.
    pub(crate) async fn close_all(&self, clock: &Clock) {
        self.connections.send_replace(());
        let _late = clock.timeout(FAREWELL_TIMEOUT, self.connections.closed()).await;
    }
}

/// Starts a connection to or from the service with this key. `supply` gets the means to replace its stream.
pub(super) fn start_resumable(
    handle: &Handle,
    key: [u8; 32],
    mode: Mode,
    stream: AnonymousStream,
    supply: impl FnOnce(StreamSupply<AnonymousStream>) -> Supplier,
) -> Connection {
    let account = handle.shared.budget.open_anonymous(key);
    let (stream, streams) = ResumableStream::with_account(stream, &account);
    spawn(handle, &account, Driver::new_resumable(stream, mode, handle.clock().clone()), supply(streams))
}

/// Starts a connection with a node of release 0.2.0, which ends with its stream. `beside` is dropped then.
pub(super) fn start_plain(
    handle: &Handle,
    key: [u8; 32],
    mode: Mode,
    stream: AnonymousStream,
    beside: impl Send + 'static,
) -> Connection {
    let account = handle.shared.budget.open_anonymous(key);
    let hold = pending::<()>().map(move |()| drop(beside)).boxed();
    spawn(handle, &account, Driver::new(stream, mode, account.clone(), handle.clock().clone()), hold)
}

fn spawn<S>(
    handle: &Handle,
    account: &Account,
    (driver, connection): (Driver<S>, Connection),
    supplier: Supplier,
) -> Connection
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut node, control) = (handle.shared.net.connections.subscribe(), Arc::clone(&connection.control));
    let mut charge = account.open_charge();
    charge.set(STREAM_MEMORY);
    handle.shared.spawn(Box::pin(async move {
        let _charge = charge;
        let closing = async {
            let _leaves = node.changed().await;
            control.close();
            pending::<()>().await;
        };
        select(pin!(driver.run_beside(supplier)), pin!(closing)).await;
    }));
    connection
}

//! Starts a connection's task in the node.

use futures::FutureExt;
use futures::future::BoxFuture;
use yamux::Mode;

use super::connection::Connection;
use super::driver::Driver;
use super::resumable::{ResumableStream, StreamSupply};
use crate::swarm::{AnonymousStream, Handle};

/// Memory of an anonymous stream: its buffers for ciphertext and for one record, in both directions.
const STREAM_MEMORY: usize = 2 * (128 + 16) * 1024;

/// Brings a connection new streams. When it returns, the connection gets no more.
pub(super) type Supplier = BoxFuture<'static, ()>;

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
    let (driver, connection) = Driver::new_resumable(stream, mode, handle.clock().clone());
    let supplier = supply(streams);
    let (node, control) = (&handle.shared.connections, &connection.control);
    control.count_loss_in(node.clone());
    control.order(|orders| orders.resume_timeout = handle.resume_timeout);
    let (registration, mut charge) = (node.add(control.clone()), account.open_charge());
    charge.set(STREAM_MEMORY);
    // A dropped task drops the driver first. So the node knows of a loss before its list is empty.
    let running = driver.run_beside(supplier).then(move |farewell| {
        drop(registration);
        farewell.linger()
    });
    handle.shared.spawn(running.map(move |()| drop(charge)).boxed());
    connection
}

//! Makes an async range handler of a closure that may block (NEBLO paper §4.3). The closure gets a thread.

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use neblo_protocol::interface::Failure;
use tokio::sync::mpsc;

use super::range_runner::{MAX_REGENERATIONS, RangeChange};
use super::range_tasks::TaskKind;
use super::threads::{catch_panic, start_thread};
use crate::swarm::clock::Hold;
use crate::swarm::handle::Handle;

/// A call that waits for the thread.
struct Call {
    change: RangeChange,
    /// Gets whether the closure has returned without a panic.
    reply: oneshot::Sender<bool>,
    _hold: Hold,
}

/// Returns a handler that runs `closure` for the changes of its `kind`. The thread ends when the handler is dropped.
pub(crate) fn adapt_closure<F: FnMut(&Handle, RangeChange) + Send + 'static>(
    handle: Handle,
    kind: TaskKind,
    mut closure: F,
) -> Result<impl Fn(RangeChange) -> BoxFuture<'static, Result<(), String>> + Send + Sync + use<F>, Failure> {
    let (calls, mut queue) = mpsc::channel::<Call>(MAX_REGENERATIONS);
    let of_thread = handle.clone();
    let work = move || {
        while let Some(Call { change, reply, _hold }) = queue.blocking_recv() {
            if !reply.is_canceled() {
                let has_returned = catch_panic(&of_thread.shared, || closure(&of_thread, change));
                let _removed = reply.send(has_returned);
            }
        }
    };
    start_thread("neblo-ranges".to_owned(), work).ok_or(Failure::Overloaded)?;
    Ok(move |change| call(handle.clone(), calls.clone(), kind, change).boxed())
}

async fn call(handle: Handle, calls: mpsc::Sender<Call>, kind: TaskKind, change: RangeChange) -> Result<(), String> {
    match (kind, change) {
        (TaskKind::MigrationClosure, RangeChange::Migration(_)) => {}
        (TaskKind::RegenerationClosure, RangeChange::Regeneration(_)) => {}
        _ => return Ok(()),
    }
    let (reply, answer) = oneshot::channel();
    // If the thread has ended, the answer says so.
    let _ended = calls.send(Call { change, reply, _hold: handle.clock().hold() }).await;
    if answer.await != Ok(true) {
        return Err("the handler has panicked".to_owned());
    }
    // Commands run in order. So the closure's messages have left once this one is answered.
    handle.address().await.map(drop).map_err(|failure| failure.to_string())
}

//! Makes an async range handler of a closure that may block (NEBLO paper §4.3). The closure gets a thread.

use futures::channel::oneshot;
use neblo_protocol::interface::Failure;
use tokio::sync::mpsc;

use super::range_runner::{MAX_REGENERATIONS, RangeChange};
use super::range_tasks::TaskKind;
use super::threads::{catch_panic, start_thread};
use super::unanswered::Unanswered;
use crate::swarm::clock::Hold;
use crate::swarm::handle::Handle;

/// A call that waits for the thread.
struct Call {
    change: RangeChange,
    /// Gets the number of unanswered requests, unless the closure panics.
    reply: oneshot::Sender<usize>,
    _hold: Hold,
}

/// The way to a closure. Its thread ends when all clones are dropped.
#[derive(Clone)]
pub(crate) struct ClosureAdapter {
    handle: Handle,
    kind: TaskKind,
    calls: mpsc::Sender<Call>,
    unanswered: Unanswered,
}

impl ClosureAdapter {
    pub(crate) fn start(
        mut handle: Handle,
        kind: TaskKind,
        mut closure: impl FnMut(&Handle, RangeChange) + Send + 'static,
    ) -> Result<Self, Failure> {
        let (calls, mut queue) = mpsc::channel::<Call>(MAX_REGENERATIONS);
        let unanswered = Unanswered::default();
        let adapter = Self { handle: handle.clone(), kind, calls, unanswered: unanswered.clone() };
        handle.unanswered = Some(unanswered.clone());
        let work = move || {
            while let Some(Call { change, reply, _hold }) = queue.blocking_recv() {
                if kind == TaskKind::RegenerationClosure {
                    unanswered.clear();
                }
                if !reply.is_canceled() && catch_panic(&handle.shared, || closure(&handle, change)) {
                    let _removed = reply.send(unanswered.count());
                }
            }
        };
        start_thread("neblo-ranges".to_owned(), work).ok_or(super::NO_THREAD)?;
        Ok(adapter)
    }

    /// Runs the closure, if the change is of its kind.
    pub(crate) async fn call(self, change: RangeChange) -> Result<(), String> {
        match (self.kind, change) {
            (TaskKind::MigrationClosure, RangeChange::Migration(_)) => {}
            (TaskKind::RegenerationClosure, RangeChange::Regeneration(_)) => {}
            (TaskKind::MigrationClosure, RangeChange::Owned { .. }) => {
                // Those addresses may have come back to this node.
                self.unanswered.clear();
                return Ok(());
            }
            _ => return Ok(()),
        }
        let (reply, answer) = oneshot::channel();
        // If the thread has ended, the answer says so.
        let _ended = self.calls.send(Call { change, reply, _hold: self.handle.clock().hold() }).await;
        match answer.await {
            Ok(0) => {}
            Ok(count) => return Err(format!("{count} of the handler's requests have no answer")),
            Err(_) => return Err("the handler has panicked".to_owned()),
        }
        // Commands run in order. So the closure's messages have left once this one is answered.
        self.handle.address().await.map(drop).map_err(|failure| failure.to_string())
    }
}

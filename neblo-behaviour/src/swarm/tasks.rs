//! Background tasks. The behaviour polls them, so they need no runtime, and they end with the node.

use std::fmt;
use std::task::{Context, Poll};

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;

/// A task that has not started. It must yield after a bounded amount of work, because the node waits meanwhile.
pub(super) struct Task(pub(super) BoxFuture<'static, ()>);

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Task").finish_non_exhaustive()
    }
}

/// The running tasks. The code that spawns them limits their number. The lock only keeps the behaviour `Sync`.
#[derive(Default)]
pub(super) struct Tasks(Mutex<FuturesUnordered<BoxFuture<'static, ()>>>);

impl Tasks {
    pub(super) fn start(&mut self, tasks: Vec<Task>) {
        self.0.get_mut().extend(tasks.into_iter().map(|task| task.0));
    }

    /// Polls the tasks that were woken.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Some(())) = self.0.get_mut().poll_next_unpin(cx) {}
    }
}

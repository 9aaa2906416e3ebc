//! Starts tasks, and work that may block.
//!
//! The compiler translates tokio's task once for each type that runs in it. With boxes, a few types serve the whole crate.

use std::any::Any;

use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};

/// Like [`tokio::spawn`].
pub(crate) fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn::<BoxFuture<'static, T>>(Box::pin(task))
}

/// Starts `work` on a thread that may block. It goes on even if nobody waits for the result.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> {
    spawn_blocking_on(&Handle::current(), work)
}

/// Like [`spawn_blocking`], on the threads of this runtime.
pub(crate) fn spawn_blocking_on<T: Send + 'static, W: FnOnce() -> T + Send + 'static>(
    threads: &Handle,
    work: W,
) -> impl Future<Output = Result<T, JoinError>> + use<T, W> {
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(move || Box::new(work()));
    let working = threads.spawn_blocking(work);
    async { Ok(*working.await?.downcast().expect("the work returns this type")) }
}

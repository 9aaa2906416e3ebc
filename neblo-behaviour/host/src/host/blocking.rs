//! Runs the calls of a storage, which may block.

use tokio::task::{JoinError, spawn_blocking};

/// Where a host runs calls that may block.
#[derive(Clone, Copy, Debug)]
pub(super) enum Blocking {
    OnThread,
    /// For a host with a seed. A thread ends at a different point in each run, so the seed would not repeat its test.
    InPlace,
}

impl Blocking {
    pub(super) async fn run<T: Send + 'static>(
        self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        match self {
            Self::OnThread => spawn_blocking(call).await,
            Self::InPlace => Ok(call()),
        }
    }
}

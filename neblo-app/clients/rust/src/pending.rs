//! Keeps a cancelled `accept` from losing what the node has already handed over.

use tokio::task::JoinSet;

use crate::error::Error;

/// A call that goes on when its future is dropped. The next one gets its result.
#[derive(Debug)]
pub(crate) struct PendingCall<T>(JoinSet<Result<T, Error>>);

impl<T: Send + 'static> PendingCall<T> {
    pub(crate) fn new() -> Self {
        Self(JoinSet::new())
    }

    pub(crate) async fn resume_or_start(
        &mut self,
        call: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        if self.0.is_empty() {
            self.0.spawn(call);
        }
        self.0.join_next().await.and_then(Result::ok).ok_or_else(Error::stopped)?
    }
}

//! After a start, earlier publications, downloads and exposed ports come back at random times.

use std::time::Duration;

use tokio::time::sleep;

use super::Service;

/// They wait for the node to join, but no longer than this.
const JOINS_WITHIN: Duration = Duration::from_secs(10);

impl Service {
    /// Waits after the node's start. Its leader sees who joins, and must not see at once what they offer and fetch.
    pub(super) async fn wait_after_start(&self) {
        let handle = self.handle().clone().with_weak_anonymity(true).with_deadline(JOINS_WITHIN);
        if let Err(failure) = handle.ready().await {
            tracing::debug!(target: "neblo", %failure, "not ready yet");
        }
        let longest = Duration::from_secs(self.config().paths.return_within);
        sleep(rand::random_range(Duration::ZERO..=longest)).await;
    }
}

//! Ends tunnels in order, so that programs at the other end do not wait for another path.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Time to tell the other side. A round trip over two paths. A side that does not read must not delay the end.
pub(super) const END_WITHIN: Duration = Duration::from_secs(2);

/// Ends all tunnels of this node.
#[derive(Debug)]
pub(super) struct OrderlyEnd {
    begins: CancellationToken,
    /// Each tunnel has a receiver.
    tunnels: watch::Sender<()>,
}

impl Default for OrderlyEnd {
    fn default() -> Self {
        Self { begins: CancellationToken::new(), tunnels: watch::Sender::new(()) }
    }
}

impl OrderlyEnd {
    /// Returns a token that is cancelled when the node begins to end tunnels.
    pub(super) fn token(&self) -> CancellationToken {
        self.begins.child_token()
    }

    /// Lets [`run`](Self::run) wait for a tunnel, until the result is dropped.
    pub(super) fn add(&self) -> watch::Receiver<()> {
        self.tunnels.subscribe()
    }

    /// Ends all tunnels, and waits until the other sides know.
    pub(super) async fn run(&self) {
        self.begins.cancel();
        let _late = timeout(END_WITHIN, self.tunnels.closed()).await;
    }
}

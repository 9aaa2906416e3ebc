//! Ends the node when a command asks for it, and tells its user who needs it.

use std::time::Duration;

use super::Service;
use crate::model::{NodeNeed, NodeUse, Unconfirmed};

/// Time for finding out which publications for later are deleted. The search for a moved file takes seconds on a cold disk.
const CHECK_WITHIN: Duration = Duration::from_secs(20);

impl Service {
    /// Asks the node to leave its network and end. Returns who needs it.
    ///
    /// It first delivers what its user has taken back, because a keeper would otherwise list that with the next batch.
    pub(crate) async fn request_stop(&self) -> NodeNeed {
        let checked = self.node.clock().timeout(CHECK_WITHIN, self.publications.check_those_for_later()).await;
        self.node.wait_for_confirmations(|_| true).await;
        let mut need = self.describe_need().await;
        if checked.is_err() {
            let name = "a file for later, if you have deleted one".to_owned();
            need.unconfirmed.push(Unconfirmed { name, reason: "its disk has not answered in time".to_owned() });
        }
        self.stop_requested.cancel();
        need
    }

    pub(crate) async fn describe_need(&self) -> NodeNeed {
        let only_here = self.publications.list_only_here().await.unwrap_or_default();
        NodeNeed { users: self.describe_use(), only_here, unconfirmed: self.node.list_unconfirmed() }
    }

    /// Waits until a command asks the node to end.
    pub(crate) async fn wait_for_stop_request(&self) {
        self.stop_requested.cancelled().await;
    }

    /// Counts those who would notice the end of this node.
    pub(crate) fn describe_use(&self) -> NodeUse {
        let now = self.node.clock().now();
        let uploads = self.served_streams.count_busy(now).saturating_add(self.keeper.served_streams().count_busy(now));
        let downloads = self.downloads.count_active();
        NodeUse { uploads, connections: self.tunnels.services().incoming, downloads }
    }
}

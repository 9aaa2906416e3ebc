//! Prepares each orderly end of the node, and tells its user who needs it.

use std::time::Duration;

use super::Service;
use crate::{
    model::{NodeNeed, NodeUse, Unconfirmed},
    tasks,
};

/// Time for finding out which publications for later are deleted. The search for a moved file takes seconds on a cold disk.
const CHECK_WITHIN: Duration = Duration::from_secs(20);

impl Service {
    /// Delivers what the user has taken back or deleted, because a keeper would otherwise list that with the next batch.
    ///
    /// Each orderly end begins with this. It runs once, and later callers wait for that run. Returns whether all disks have answered.
    pub(crate) async fn prepare_to_end(&self) -> bool {
        let prepare = async || {
            // If the data directory has gone, the node's own copies would all seem deleted.
            if !self.node.data.is_held() {
                return true;
            }
            let checked = self.node.clock().timeout(CHECK_WITHIN, self.publications.check_those_for_later()).await;
            if checked.is_err() {
                tracing::warn!(target: "neblo", "a disk has not answered, so a deleted file for later may still appear");
            }
            self.node.wait_for_confirmations(|_| true).await;
            checked.is_ok()
        };
        *self.prepared_to_end.get_or_init(prepare).await
    }

    /// Asks the node to leave its network and end. Returns who needs it.
    pub(crate) async fn request_stop(&self) -> NodeNeed {
        let service = self.clone();
        // The node ends even if the caller goes away meanwhile.
        let stopping = tasks::spawn(async move {
            let has_checked_all = service.prepare_to_end().await;
            let mut need = service.describe_need().await;
            if !has_checked_all {
                let name = "a file for later, if you have deleted one".to_owned();
                need.unconfirmed.push(Unconfirmed { name, reason: "its disk has not answered in time".to_owned() });
            }
            service.stop_requested.cancel();
            need
        });
        stopping.await.unwrap_or_default()
    }

    pub(crate) async fn describe_need(&self) -> NodeNeed {
        let only_here = self.publications.list_only_here().await.unwrap_or_default();
        let untold_codes = self.list_untold_codes().len();
        NodeNeed { users: self.describe_use(), only_here, unconfirmed: self.node.list_unconfirmed(), untold_codes }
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

//! Ends the node when a command asks for it, and tells its user who needs it.

use super::Service;
use crate::model::{NodeNeed, NodeUse};

impl Service {
    /// Asks the node to leave its network and end. Returns who needs it.
    pub(crate) async fn request_stop(&self) -> NodeNeed {
        let need = self.describe_need().await;
        self.stop_requested.cancel();
        need
    }

    pub(crate) async fn describe_need(&self) -> NodeNeed {
        NodeNeed { users: self.describe_use(), only_here: self.publications.list_only_here().await.unwrap_or_default() }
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

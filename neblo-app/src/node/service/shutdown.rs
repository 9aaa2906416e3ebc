//! Ends the node when a command asks for it, and tells its user who needs it.

use std::time::Instant;

use super::Service;
use crate::api::NodeUse;

impl Service {
    /// Asks the node to leave its network and end. Returns who uses it.
    pub(crate) fn request_stop(&self) -> NodeUse {
        let users = self.describe_use();
        self.stop_requested.cancel();
        users
    }

    /// Waits until a command asks the node to end.
    pub(crate) async fn wait_for_stop_request(&self) {
        self.stop_requested.cancelled().await;
    }

    /// Counts those who would notice the end of this node.
    pub(crate) fn describe_use(&self) -> NodeUse {
        let (uploads, connections) = self.served_streams.count_busy(Instant::now());
        let downloads = self.downloads.count_active();
        NodeUse { uploads, connections, downloads }
    }
}

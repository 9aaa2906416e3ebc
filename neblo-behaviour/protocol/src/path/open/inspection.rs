//! Read access to the open path, for tests.

use crate::context::Peer;
use crate::path::Paths;

impl<P: Peer> Paths<P> {
    /// Returns the leader and the id of the open path, if that is ready.
    #[doc(hidden)]
    pub fn find_open_link(&self) -> Option<(P, u64)> {
        self.open.ready_link().map(|link| (link.leader.peer, link.id))
    }
}

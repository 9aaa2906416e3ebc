//! Read access to the links that a peer holds towards a leader, for tests.

use super::Paths;
use crate::context::Peer;

impl<P: Peer> Paths<P> {
    /// Lists the first relay and id of all ready paths of this peer, also of those that it has replaced.
    #[doc(hidden)]
    pub fn list_first_links(&self) -> Vec<(P, u64)> {
        self.own.iter().filter_map(|path| path.ready_link()).map(|first| (first.contact.peer, first.id)).collect()
    }

    /// Lists the next hop and id of the broken paths that this relay reports at the next full minute.
    #[doc(hidden)]
    pub fn list_delayed_breaks(&self) -> Vec<(P, u64)> {
        self.delayed_breaks.clone().take_all().into_iter().map(|(next, id)| (next.peer, id)).collect()
    }
}

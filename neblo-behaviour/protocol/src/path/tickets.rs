//! Gives a stream's ticket another value on each link of a path (design D30).
//!
//! Otherwise, a first relay could request a publication, and look for its own ticket among those that it passes to its owner.
//!
//! Each relay hashes the ticket with the path's two ids. It does the same to a copy that travels beside the sealed request or reply.
//! So the leader and the owner each learn the value that the stream has at their end, and no relay stores anything.

use super::Paths;
use super::relay_table::RelayedPath;
use crate::context::Peer;
use crate::hashing::{finish, hasher};
use crate::interface::StreamHeader;

/// Returns a ticket's value on the other link of a relayed path. Without a path, it stays the same.
pub(super) fn rename_ticket<P>(path: Option<&RelayedPath<P>>, ticket: [u8; 16]) -> [u8; 16] {
    let Some(path) = path else { return ticket };
    let mut hasher = hasher!("neblo 1 link ticket");
    finish(hasher.update(&path.previous_id.to_be_bytes()).update(&path.next_id.to_be_bytes()).update(&ticket))
}

impl<P: Peer> Paths<P> {
    /// Renames the ticket of a stream that has come over a relayed path.
    pub(super) fn rename_stream(&self, from: P, header: &StreamHeader) -> StreamHeader {
        let find = |id| self.relay_table.by_previous(from, id).or_else(|| self.relay_table.by_next_hop(from, id));
        StreamHeader { ticket: rename_ticket(header.link.and_then(find), header.ticket), ..header.clone() }
    }
}

//! The successor list: the next members on the ring.

use std::ops::Deref;

use super::Principal;
use crate::address::{AddrRange, OverlayAddr};
use crate::context::Peer;

/// A member's successors, nearest first. The first one is called the *head*.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Successors<P> {
    list: Vec<Principal<P>>,
    /// Whether the list covers the whole ring.
    covers_ring: bool,
    /// The start of this member's range, as the first successor knows it.
    pub(super) confirmed_start: Option<OverlayAddr>,
}

impl<P> Default for Successors<P> {
    fn default() -> Self {
        Self::new(Vec::new(), false)
    }
}

impl<P> Deref for Successors<P> {
    type Target = [Principal<P>];
    fn deref(&self) -> &[Principal<P>] {
        &self.list
    }
}

impl<P> Successors<P> {
    pub(super) fn new(list: Vec<Principal<P>>, covers_ring: bool) -> Self {
        Self { list, covers_ring, confirmed_start: None }
    }

    pub(super) fn covers_ring(&self) -> bool {
        self.covers_ring
    }

    pub(super) fn push(&mut self, last: Principal<P>) {
        self.list.push(last);
    }
}

impl<P: Peer> Successors<P> {
    /// Removes a peer. Returns whether it was the first successor.
    pub(super) fn remove(&mut self, peer: P) -> bool {
        let was_first = self.first().is_some_and(|head| head.contact.peer == peer);
        self.list.retain(|successor| successor.contact.peer != peer);
        if was_first {
            self.confirmed_start = None;
        }
        was_first
    }

    /// Replaces the list with `head` and its successors `rest`, as far as they lie in order before `me`. Returns whether the first
    /// successor has changed.
    pub(super) fn replace(&mut self, me: &Principal<P>, head: Principal<P>, rest: &[Principal<P>], max: usize) -> bool {
        let is_new_head = self.first().is_none_or(|old| !old.is(&head));
        if is_new_head {
            self.confirmed_start = None;
        }
        self.covers_ring = rest.is_empty();
        let mut last = head.address;
        self.list = vec![head];
        for next in rest {
            if next.contact.peer == me.contact.peer {
                self.covers_ring = true;
                break;
            }
            let is_ordered = AddrRange { after: last, to: me.address }.contains_strictly(next.address);
            if !is_ordered || self.list.len() >= max {
                break;
            }
            last = next.address;
            self.list.push(next.clone());
        }
        is_new_head
    }
}

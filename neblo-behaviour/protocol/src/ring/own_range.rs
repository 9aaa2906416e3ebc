//! This member's range, and the ranges right before it.
//!
//! A member usually knows where its predecessor's range starts, but nothing about the ranges before that. Suppose that several
//! members in a row have died. The next living one notifies the member after them, their *heir*. Another living member may lie
//! between the two, and only the dead knew it. It will notify the heir too, once it has noticed all these deaths. The heir waits
//! that long. Until then, the range between is *pending*: the heir serves it, but reports it as changing.

use std::time::Duration;

use super::outgoing::NewOwner;
use super::{Principal, RangeStart, Ring, RingCtx, RingEvent, RingTimer};
use crate::address::{AddrRange, OverlayAddr};
use crate::context::Peer;
use crate::interface::Ownership;

/// Default time between claiming a pending range and inheriting it.
pub(super) const CLAIM_AFTER: Duration = Duration::from_secs(20);

/// This member's range, and what it knows of the two ranges before it: the pending one, then the predecessor's.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct OwnRange<P> {
    range: AddrRange,
    pending: Option<PendingRange>,
    /// The start of the predecessor's range, as the predecessor last said.
    pub(super) predecessor_start: Option<RangeStart<P>>,
}

/// A range that this member will inherit, unless another member appears in it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct PendingRange {
    /// The range begins after this address, and ends where this member's range begins.
    after: OverlayAddr,
    number: u64,
}

impl<P: Peer> Default for OwnRange<P> {
    fn default() -> Self {
        Self::new(AddrRange::full(OverlayAddr::default()))
    }
}

impl<P: Peer> OwnRange<P> {
    pub(super) fn new(range: AddrRange) -> Self {
        Self { range, pending: None, predecessor_start: None }
    }

    pub(super) fn range(&self) -> AddrRange {
        self.range
    }

    pub(super) fn after(&self) -> OverlayAddr {
        self.range.after
    }

    /// Returns the address after which the pending range starts, or else this member's own.
    pub(super) fn claimed_after(&self) -> OverlayAddr {
        self.pending.as_ref().map_or(self.range.after, |pending| pending.after)
    }

    /// Forgets the start of the predecessor's range if `dead` was the member there. Nobody needs to ask it again.
    pub(super) fn forget_start_at(&mut self, dead: &Principal<P>) {
        self.predecessor_start.take_if(|start| start.owner.as_ref().is_some_and(|owner| owner.is(dead)));
    }

    /// Moves the start of this member's range. The pending range no longer borders on it.
    pub(super) fn set_after(&mut self, after: OverlayAddr) {
        self.drop_pending();
        self.range.after = after;
    }

    /// Gives the part from `start` to `to` to a new predecessor. Returns the start of the old predecessor's range, if known.
    pub(super) fn give_start(&mut self, start: RangeStart<P>, to: OverlayAddr) -> Option<RangeStart<P>> {
        self.set_after(to);
        self.predecessor_start.replace(start)
    }

    /// Adds the range of the predecessor, which leaves. If there is a pending range, that one grows instead.
    pub(super) fn add_predecessors_range(&mut self, after: OverlayAddr) {
        match &mut self.pending {
            Some(pending) => pending.after = after,
            None => self.range.after = after,
        }
    }

    /// Drops the pending range. The known start of the range before it is useless then.
    pub(super) fn drop_pending(&mut self) {
        if self.pending.take().is_some() {
            self.predecessor_start = None;
        }
    }

    /// Returns whether the whole range between a notifier and this member belonged to the dead predecessor.
    ///
    /// The predecessor may have been giving a part of it away. This member does not know of that handover, so it was not complete
    /// and does not count.
    fn is_known_free(&self, notifier: OverlayAddr) -> bool {
        self.predecessor_start.as_ref().filter(|_| self.pending.is_none()).is_some_and(|start| {
            let range = AddrRange { after: start.after, to: self.range.after };
            start.after == notifier || range.contains_strictly(notifier)
        })
    }
}

impl<P: Peer> Ring<P> {
    /// Returns whether this peer owns an address.
    ///
    /// Both partners of a handover answer `Changing`. So does an owner whose successors do not know its epoch yet. A member that
    /// leaves does so too, even after a refusal: it accepts no range, so its successor may keep one that overlaps its own.
    pub fn ownership(&self, address: OverlayAddr) -> Ownership {
        if self.outgoing.open().any(|outgoing| outgoing.range.contains(address)) {
            return Ownership::Changing;
        }
        let Some((range, _)) = self.range() else { return Ownership::No };
        if !range.contains(address) {
            return if self.is_pending(address) { Ownership::Changing } else { Ownership::No };
        }
        let lacks_data = self.incoming.open().any(|incoming| incoming.range.contains(address));
        let is_sure = !lacks_data && self.is_epoch_known() && self.leaving.is_none();
        if is_sure { Ownership::Yes } else { Ownership::Changing }
    }

    pub(super) fn start(&self) -> RangeStart<P> {
        let after = self.own_range.after();
        let new_owners = self.outgoing.iter().map(|outgoing| &outgoing.to);
        let owner = self.predecessor.iter().chain(new_owners).find(|other| other.address == after);
        RangeStart { after, owner: owner.cloned() }
    }

    /// Returns the pending range, and the timer at which this member inherits it.
    pub fn pending_range(&self) -> Option<(AddrRange, RingTimer)> {
        let pending = self.own_range.pending.as_ref()?;
        let range = AddrRange { after: pending.after, to: self.own_range.after() };
        Some((range, RingTimer::InheritPending(pending.number)))
    }

    pub(super) fn is_pending(&self, address: OverlayAddr) -> bool {
        self.pending_range().is_some_and(|(range, _)| range.contains(address))
    }

    /// Sets the pending range after a change of predecessor. Returns whether there is one.
    pub(super) fn set_pending_range(&mut self, ctx: &mut RingCtx<'_, P>, predecessor: OverlayAddr) -> bool {
        let own = self.own_range.range();
        let leaves_gap = predecessor != own.after && !own.contains(predecessor);
        if !leaves_gap || self.is_small() || self.own_range.is_known_free(predecessor) {
            self.own_range.pending = None;
            return false;
        }
        let number = match self.own_range.pending.take() {
            // Keep the timer: members in this part have had as much time to appear.
            Some(pending)
                if pending.after == predecessor
                    || (AddrRange { after: pending.after, to: own.after }).contains(predecessor) =>
            {
                pending.number
            }
            _ => {
                let number = self.fresh_request();
                ctx.out.arm(self.settings.claim_after, RingTimer::InheritPending(number));
                number
            }
        };
        self.own_range.pending = Some(PendingRange { after: predecessor, number });
        true
    }

    /// Inherits the pending range, because nobody has appeared in it.
    pub(super) fn inherit_pending(&mut self, ctx: &mut RingCtx<'_, P>, number: u64) {
        let Some(pending) = self.own_range.pending.take_if(|pending| pending.number == number) else { return };
        if self.leaving.is_none() {
            self.inherit(ctx, pending.after);
        }
    }

    /// Moves the start of this member's range to `predecessor`. This member gives the part before it away, or inherits a range from
    /// a dead owner.
    pub(super) fn move_start(&mut self, ctx: &mut RingCtx<'_, P>, predecessor: &Principal<P>, new_owner: NewOwner) {
        let own = self.own_range.range();
        if own.after == predecessor.address || self.leaving.is_some() {
            return;
        }
        if !own.contains_strictly(predecessor.address) {
            self.inherit(ctx, predecessor.address);
        } else if self.may_hand_over() {
            self.hand_over(ctx, predecessor.clone(), new_owner);
        }
    }

    /// Inherits the range after `after` from a dead owner.
    pub(super) fn inherit(&mut self, ctx: &mut RingCtx<'_, P>, after: OverlayAddr) {
        let range = AddrRange { after, to: self.own_range.after() };
        if range.after == range.to {
            return;
        }
        // Keep the start of the predecessor's range: it borders on the inherited one.
        self.own_range.pending = None;
        self.own_range.range.after = after;
        let epoch = self.epochs.advance_as_heir();
        self.outgoing.forget_within(self.own_range.range());
        self.emit_range(ctx);
        // Do not wait for the next round. If this member dies, its heir must know this epoch.
        self.send_notify(ctx);
        ctx.out.emit(RingEvent::Inherited { range, epoch });
    }
}

//! Hands ranges over between two living members (design D3, D4).
//!
//! The old owner offers a range. From then on it answers "changing" for the range. It still delivers messages for it, until the new
//! owner accepts. Then it forwards them and sends its data. The new owner answers "changing" until it has all data. So the two
//! never both answer "yes".
//!
//! A handover lasts as long as data flows, which the old owner reports with `Migrating`. A member that gives away a part of what it
//! still receives passes these reports on, and says `Migrated` only after its own old owner has.
//!
//! Any frame may be lost, repeated or late. Members repeat offers and `Migrated` until they get an answer.
//!
//! The old owner's side is in `outgoing`, the new owner's in `incoming`.

use super::{Principal, Ring, RingCtx};
use crate::context::Peer;

impl<P: Peer> Ring<P> {
    /// Returns the number of ranges that this member gives or receives now.
    pub fn changing_hands(&self) -> usize {
        self.partners().count()
    }

    /// Returns whether the old owner of a part of this member's range is still sending its data.
    #[doc(hidden)]
    pub fn is_receiving(&self) -> bool {
        self.incoming.open().next().is_some()
    }

    /// Returns the other members of all handovers in progress.
    pub(super) fn partners(&self) -> impl Iterator<Item = &Principal<P>> {
        let new_owners = self.outgoing.open().map(|outgoing| &outgoing.to);
        new_owners.chain(self.incoming.open().map(|incoming| &incoming.from))
    }

    /// Returns whether the first successor knows where this member's range starts. Otherwise, it might inherit more than that
    /// range.
    pub(super) fn is_confirmed(&self) -> bool {
        self.has_given_all()
            || self.roster.is_some()
            || self.successors.is_empty()
            || self.successors.confirmed_start == Some(self.own_range.after())
    }

    /// Returns whether a handover waits until the first successor knows the start of this member's range.
    pub(super) fn waits_for_head(&self) -> bool {
        let has_sent_all = self.outgoing.open().any(|outgoing| outgoing.has_sent_all());
        !self.is_confirmed() && (has_sent_all || self.incoming.open().any(|incoming| incoming.is_lost))
    }

    /// Continues handovers if the first successor now knows the start of this member's range.
    pub(super) fn confirm(&mut self, ctx: &mut RingCtx<'_, P>) {
        if let Some((own, _)) = self.range().filter(|_| self.is_confirmed()) {
            self.restore_lost(ctx, own);
            self.send_migrated(ctx);
        }
    }

    /// Ends all handovers with a dead peer. This member takes back what the peer has not accepted, and restores what it has not
    /// sent.
    pub(super) fn end_handovers_with(&mut self, ctx: &mut RingCtx<'_, P>, peer: P) {
        self.take_back(ctx, |outgoing| outgoing.to.contact.peer == peer);
        self.continue_leaving(ctx);
        self.mark_lost(ctx, |incoming| incoming.from.contact.peer == peer);
    }
}

/// Keeps all ranges of open handovers, and the newest `max` of the others.
pub(super) fn forget_oldest<T>(ranges: &mut Vec<T>, max: usize, is_open: impl Fn(&T) -> bool) {
    let mut completed = 0;
    ranges.retain(|range| {
        completed += usize::from(!is_open(range));
        is_open(range) || completed <= max
    });
}

//! Merges two rings of one network, once a broken connection between them works again.
//!
//! `Node` looks for another ring, and names the owner of this member's address there. A member of a large ring asks that peer, then
//! adopts it as a neighbour and notifies it (rule 5). Stabilising does the rest. Where both rings own a range, the nearer owner
//! gets it with a higher epoch (design D3).
//!
//! The members of a small ring join the other ring instead, then hand over their old ranges.

use super::stabilise::Goal;
use super::{Neighbours, Notify, Nudge, Principal, Ring, RingCtx, RingEvent, RingMessage};
use crate::address::{AddrRange, OverlayAddr};
use crate::context::{Contact, Peer};

impl<P: Peer> Ring<P> {
    fn founder(&self) -> Option<OverlayAddr> {
        self.roster.as_ref()?.members.first().map(|founder| founder.address)
    }

    /// Returns the founder's address while the ring is small, to compare it with another member's founder.
    pub(super) fn founder_if_member(&self) -> Option<OverlayAddr> {
        self.founder().filter(|_| self.is_member())
    }

    /// Handles the discovery of another ring, in which `owner` owns this member's address.
    pub fn on_other_ring(&mut self, ctx: &mut RingCtx<'_, P>, owner: Contact<P>) {
        let mut members = self.successors.iter().chain(&self.predecessor).chain(&self.me);
        let is_neighbour = members.any(|member| member.contact.peer == owner.peer);
        if !self.is_member() || is_neighbour || self.leaving.is_some() {
            return;
        }
        match self.question {
            // A question is open, so ask this peer later.
            Some(_) => self.other_ring_owner = Some(owner),
            None => self.send_ask(ctx, owner, Goal::MergeRings),
        }
    }

    pub(super) fn on_other_ring_answer(&mut self, ctx: &mut RingCtx<'_, P>, from: P, answer: Neighbours<P>) {
        let (Some(me), Some(sender)) =
            (self.me.clone(), answer.me.clone().filter(|sender| sender.contact.peer == from))
        else {
            return;
        };
        if sender.address == me.address {
            return;
        }
        let notify = Notify { me: me.clone(), epoch: Some(self.epochs.highest()), start: Some(self.start()) };
        if let Some(roster) = &self.roster {
            let common = |member: &Principal<P>| roster.members.iter().any(|listed| listed.is(member));
            if self.is_alone() && !self.is_admitting() && answer.successors.iter().any(|listed| listed.is(&me)) {
                self.rejoin_former(ctx, sender, &answer);
            } else if answer.successors.iter().chain([&sender]).any(common) {
                // Both members are in one ring. It may have outgrown its roster.
                self.roster = self.roster.take().filter(|_| !answer.open);
            } else if self.outranks(&answer) {
                ctx.out.send(&sender.contact, RingMessage::Notify(notify));
            } else if self.is_alone() && !answer.open {
                // The sender may have given this member up, while its founder still lists it.
                self.rejoin_former(ctx, sender, &answer);
            } else {
                self.dissolve(ctx, sender.contact);
            }
            return;
        }
        let head = self.successors.first().map_or(me.address, |head| head.address);
        if answer.open && (AddrRange { after: me.address, to: head }).contains_strictly(sender.address) {
            self.adopt(sender.clone(), &answer.successors);
        }
        // If the other ring is small, it will join this one.
        ctx.out.send(&sender.contact, RingMessage::Notify(notify));
    }

    /// Rejoins the ring that this member has lost. The others there may still count on it.
    ///
    /// A laptop that moves loses them all at once, and they may not notice before it is back.
    fn rejoin_former(&mut self, ctx: &mut RingCtx<'_, P>, sender: Principal<P>, answer: &Neighbours<P>) {
        for other in answer.successors.iter().chain([&sender]) {
            if self.me.as_ref().is_none_or(|me| me.contact.peer != other.contact.peer) {
                ctx.out.send(&other.contact, RingMessage::Nudge(Nudge { leaving: true }));
            }
        }
        self.dissolve(ctx, sender.contact);
    }

    /// Returns whether this small ring stays, and the other one joins it.
    ///
    /// A large ring always stays. Several members win against a single one. Otherwise, the founder with the lower address wins.
    fn outranks(&self, answer: &Neighbours<P>) -> bool {
        let Some(mine) = self.founder() else { return true };
        let theirs = (answer.open, !answer.successors.is_empty());
        let ours = (false, !self.successors.is_empty());
        ours > theirs || ours == theirs && answer.founder.is_none_or(|other| mine < other)
    }

    fn dissolve(&mut self, ctx: &mut RingCtx<'_, P>, into: Contact<P>) {
        let former_range = self.range();
        self.send_leaving(ctx);
        self.reset();
        self.former_range = former_range;
        ctx.out.emit(RingEvent::Dissolved(into));
    }
}

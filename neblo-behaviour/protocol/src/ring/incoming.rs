//! Takes ranges from other members: the new owner's side of a handover.

use std::time::Duration;

use derive_where::derive_where;

use super::handover::forget_oldest;
use super::outgoing::NewOwner;
use super::{Give, HandoverStep, MAX_SUCCESSORS, Principal, Ring, RingCtx, RingEvent, RingMessage, RingTimer};
use crate::address::AddrRange;
use crate::context::{Contact, Peer};

/// Most ranges that a member receives at once, and most received ones that it remembers.
const MAX_INCOMING: usize = 8;
/// Most departed members to remember, so that a late frame does not bring them back.
const MAX_DEPARTED: usize = 8;
/// Longest plausible range, as a multiple of the distance to the last of eight successors.
///
/// Tuned by hand: such a range usually spans more than a hundred members. After a mass death, the survivors' ranges are long too.
const MAX_RANGE_FACTOR: u128 = 16;
/// Time between two checks that the data of an incoming range still flows.
const FLOW_WITHIN: Duration = Duration::from_secs(60);
/// Most such checks. An old owner that lies must not keep a range changing for ever. Six hours carry a gigabyte at 400 kbit/s.
const MAX_FLOW_CHECKS: u16 = 360;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Incoming<P> {
    pub(super) range: AddrRange,
    pub(super) from: Principal<P>,
    pub(super) epoch: u64,
    /// Whether this member has received or restored all data.
    is_settled: bool,
    /// Whether the rest of the data is lost. This member then owns the range once its successor knows.
    pub(super) is_lost: bool,
    /// Whether the old owner has reported since the last check that data flows.
    is_flowing: bool,
    /// Checks that have found data flowing.
    flow_checks: u16,
}

/// The ranges that this member receives, newest first. It remembers some completed ones, to answer repeated frames.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[derive_where(Default)]
pub(super) struct IncomingRanges<P> {
    ranges: Vec<Incoming<P>>,
    /// Members that have left and given their range to this one.
    departed: Vec<Principal<P>>,
}

impl<P: Peer> IncomingRanges<P> {
    /// Returns all ranges, including completed ones.
    pub(super) fn iter(&self) -> std::slice::Iter<'_, Incoming<P>> {
        self.ranges.iter()
    }

    /// Returns the ranges that this member receives now.
    pub(super) fn open(&self) -> impl Iterator<Item = &Incoming<P>> {
        self.ranges.iter().filter(|incoming| !incoming.is_settled)
    }

    pub(super) fn departed(&self) -> &[Principal<P>] {
        &self.departed
    }

    /// Forgets departed members that the founder has removed from the roster.
    pub(super) fn forget_departed(&mut self, listed: &[Principal<P>]) {
        self.departed.retain(|departed| listed.iter().any(|member| member.is(departed)));
    }

    /// Adds a range. Its data is still on the way.
    fn add(&mut self, range: AddrRange, from: Principal<P>, epoch: u64) {
        self.ranges.retain(|other| !(other.from.is(&from) || other.is_lost && range.contains(other.range.to)));
        let incoming =
            Incoming { range, from, epoch, is_settled: false, is_lost: false, is_flowing: false, flow_checks: 0 };
        self.ranges.insert(0, incoming);
        forget_oldest(&mut self.ranges, MAX_INCOMING, |incoming| !incoming.is_settled);
    }
}

impl<P: Peer> Ring<P> {
    /// Returns whether one member, or a few dead ones, could have owned the range. Members would pass a longer one on around the
    /// whole ring.
    pub fn is_plausible(&self, range: AddrRange) -> bool {
        let (Some(me), Some(last)) = (&self.me, self.successors.last()) else { return true };
        let is_ring_small =
            self.roster.is_some() || self.successors.covers_ring() || self.successors.len() < MAX_SUCCESSORS;
        let length = range.after.distance_to(range.to).wrapping_sub(1);
        is_ring_small || length < me.address.distance_to(last.address).saturating_mul(MAX_RANGE_FACTOR)
    }

    /// Handles the offer of a range.
    pub(super) fn on_give(&mut self, ctx: &mut RingCtx<'_, P>, from: P, give: &Give<P>) {
        let step = HandoverStep { incarnation: give.incarnation, epoch: give.epoch };
        let is_accepted = self.accept(ctx, from, give);
        let answer = if is_accepted { RingMessage::Accepted(step) } else { RingMessage::Refused(step) };
        ctx.out.send(&Contact::bare(from), answer);
    }

    /// Takes an offered range, unless it does not fit this member's own. Returns whether this member has it.
    fn accept(&mut self, ctx: &mut RingCtx<'_, P>, from: P, give: &Give<P>) -> bool {
        let Some(me) = self.me.clone().filter(|me| self.is_member() && me.incarnation == give.incarnation) else {
            return false;
        };
        let (by, range) = (&give.by, give.range);
        if by.contact.peer != from || by.address == me.address || from == me.contact.peer {
            return false;
        }
        let is_repeated = self.incoming.iter().any(|incoming| incoming.from.is(by) && incoming.epoch >= give.epoch);
        if is_repeated {
            return true;
        }
        // Learn the epoch even if this member refuses the range. When the sender leaves anyway, its heir needs a higher one.
        self.epochs.observe(give.epoch);
        if self.leaving.is_some() || !self.is_plausible(range) || self.incoming.open().count() >= MAX_INCOMING {
            return false;
        }
        let own = self.own_range.range();
        let is_from_predecessor = self.predecessor.as_ref().is_some_and(|predecessor| predecessor.is(by));
        let is_next_to_own = range.to == by.address && self.own_range.claimed_after() == by.address;
        // Nobody has contacted this predecessor yet. This member will ask it before a member further back takes its place.
        let new_predecessor = give
            .predecessor
            .clone()
            .filter(|other| other.address == range.after && other.contact.peer != me.contact.peer);
        // A range that starts within this member's own would take a part away.
        if is_from_predecessor && is_next_to_own && !own.contains_strictly(range.after) {
            self.take_leavers_range(give, new_predecessor);
        } else if range.to == me.address && self.successors.iter().any(|successor| successor.is(by)) {
            self.take_from_successor(own, give, new_predecessor);
        } else {
            return false;
        }
        self.epochs.adopt_or_advance(give.epoch);
        self.receive(ctx, range, by.clone(), give.epoch);
        self.emit_range(ctx);
        if let Some(predecessor) = self.predecessor.clone().filter(|_| self.pending_range().is_none()) {
            self.move_start(ctx, &predecessor, NewOwner::Member);
        }
        true
    }

    /// Takes over the range of the predecessor, which leaves.
    fn take_leavers_range(&mut self, give: &Give<P>, new_predecessor: Option<Principal<P>>) {
        self.incoming.departed.insert(0, give.by.clone());
        self.incoming.departed.truncate(MAX_DEPARTED);
        self.predecessor = new_predecessor;
        self.own_range.add_predecessors_range(give.range.after);
        self.own_range.predecessor_start = give.before.clone();
    }

    /// Takes a range that the successor has found to be this member's. `own` is this member's range so far.
    ///
    /// This member usually keeps what it owns. But it may have its range from a member that died during the handover. The
    /// successor, which did not know this member yet, then inherited the whole range and let another member join there.
    fn take_from_successor(&mut self, own: AddrRange, give: &Give<P>, new_predecessor: Option<Principal<P>>) {
        let start = give.range.after;
        let never_sure = |incoming: &Incoming<P>| incoming.is_lost && incoming.range.contains_strictly(start);
        if give.range.contains_strictly(own.after) && own.after != own.to {
            self.own_range.set_after(start);
        } else if own.contains_strictly(start) && self.incoming.open().any(never_sure) {
            self.own_range.set_after(start);
            self.own_range.predecessor_start = give.before.clone();
            self.predecessor = new_predecessor;
        }
    }

    /// Records a new range. If its data stops flowing, this member restores the rest.
    pub(super) fn receive(&mut self, ctx: &mut RingCtx<'_, P>, range: AddrRange, from: Principal<P>, epoch: u64) {
        self.incoming.add(range, from, epoch);
        ctx.out.arm(FLOW_WITHIN, RingTimer::RestoreData(epoch));
    }

    /// Handles the report that the data of an incoming range still flows.
    pub(super) fn on_migrating(&mut self, from: P, step: &HandoverStep) {
        if self.me.as_ref().is_none_or(|me| me.incarnation != step.incarnation) {
            return;
        }
        let mut open = self.incoming.ranges.iter_mut().filter(|incoming| !incoming.is_settled && !incoming.is_lost);
        if let Some(incoming) = open.find(|other| other.from.contact.peer == from && other.epoch == step.epoch) {
            incoming.is_flowing = true;
            self.outgoing.record_flow(|outgoing| outgoing.depends_on(incoming));
        }
    }

    /// Stops waiting for the incoming range with this epoch, unless its data has flowed since the last check.
    pub(super) fn restore_unless_flowing(&mut self, ctx: &mut RingCtx<'_, P>, epoch: u64) {
        let mut open = self.incoming.ranges.iter_mut().filter(|incoming| !incoming.is_settled);
        match open.find(|incoming| incoming.epoch == epoch) {
            Some(incoming) if incoming.is_flowing && incoming.flow_checks < MAX_FLOW_CHECKS => {
                incoming.is_flowing = false;
                incoming.flow_checks += 1;
                ctx.out.arm(FLOW_WITHIN, RingTimer::RestoreData(epoch));
            }
            _ => self.mark_lost(ctx, |incoming| incoming.epoch == epoch),
        }
    }

    /// Handles the message that the old owner has sent all data.
    pub(super) fn on_migrated(&mut self, ctx: &mut RingCtx<'_, P>, from: P, step: HandoverStep) {
        if self.me.as_ref().is_none_or(|me| me.incarnation != step.incarnation) {
            return;
        }
        let mut ranges = self.incoming.ranges.iter_mut();
        if let Some(incoming) = ranges.find(|other| other.from.contact.peer == from && other.epoch == step.epoch) {
            incoming.is_settled = true;
        }
        ctx.out.send(&Contact::bare(from), RingMessage::Settled(step));
        self.send_migrated(ctx);
    }

    /// Stops waiting for the rest of the data of some incoming ranges.
    ///
    /// The application restores this data once the successor knows this member. Until then, the successor might inherit the same
    /// range.
    pub(super) fn mark_lost(&mut self, ctx: &mut RingCtx<'_, P>, is_lost: impl Fn(&Incoming<P>) -> bool) {
        for incoming in self.incoming.ranges.iter_mut().filter(|incoming| is_lost(incoming)) {
            incoming.is_lost = true;
        }
        self.confirm(ctx);
    }

    /// Restores the lost data of incoming ranges, as far as they belong to this member's range `own`, or it still gives them away.
    pub(super) fn restore_lost(&mut self, ctx: &mut RingCtx<'_, P>, own: AddrRange) {
        let ranges = self.incoming.ranges.iter_mut();
        for incoming in ranges.filter(|incoming| incoming.is_lost && !incoming.is_settled) {
            incoming.is_settled = true;
            let mut range = incoming.range;
            let is_passed_on = self.outgoing.open().any(|outgoing| outgoing.depends_on(incoming));
            if range.contains_strictly(own.after) && !is_passed_on {
                range.after = own.after;
            }
            if own.contains(range.to) {
                ctx.out.emit(RingEvent::Inherited { range, epoch: incoming.epoch });
            }
        }
    }
}

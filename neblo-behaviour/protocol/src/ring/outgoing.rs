//! Gives ranges to other members: the old owner's side of a handover.

use std::time::Duration;

use derive_where::derive_where;

use super::handover::forget_oldest;
use super::incoming::Incoming;
use super::leaving::Leaving;
use super::{Give, HandoverStep, Joined, Principal, RangeStart, Ring, RingCtx, RingEvent, RingMessage, RingTimer};
use crate::address::AddrRange;
use crate::codec::List;
use crate::context::Peer;

/// Most ranges that a member hands over at once. It answers "busy" to further requests.
const MAX_OUTGOING: usize = 4;
/// Transferred ranges for which a member still forwards messages.
const MAX_FORWARDED_RANGES: usize = 8;
/// How often a member repeats unanswered messages.
const REPEAT_OFFERS_AFTER: Duration = Duration::from_secs(1);
/// Offers of a range before its owner takes it back.
const MAX_OFFERS: u8 = 30;

/// Progress of a handover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Stage {
    /// The old owner waits for an answer to its offer.
    Offered,
    /// The new owner has accepted. The old owner sends its data.
    Accepted,
    /// The old owner has sent everything. The new owner has not confirmed it yet.
    Migrated,
    /// The new owner has everything. The old owner still forwards late messages.
    Done,
}

/// Whether the new owner of a range already belongs to the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum NewOwner {
    Member,
    /// It joins the ring with this range.
    Newcomer,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Outgoing<P> {
    pub(super) range: AddrRange,
    pub(super) to: Principal<P>,
    pub(super) new_owner: NewOwner,
    pub(super) stage: Stage,
    epoch: u64,
    /// The start of the range before it, if known.
    before: Option<RangeStart<P>>,
    /// The member at the start of the range, if known.
    predecessor: Option<Principal<P>>,
    /// Whether this member has sent all data.
    is_sent: bool,
    /// Whether data has flowed since this member last said so.
    is_flowing: bool,
    /// Number of unanswered offers.
    offers: u8,
}

impl<P: Peer> Outgoing<P> {
    fn is_open(&self) -> bool {
        self.stage != Stage::Done
    }

    /// Returns whether this member has sent all data, but not `Migrated`.
    pub(super) fn has_sent_all(&self) -> bool {
        self.stage == Stage::Accepted && self.is_sent
    }

    /// Returns whether a part of this range's data is still on its way to this member, in the handover `incoming`.
    ///
    /// Only an earlier handover counts, so members never wait for each other in a circle. Two members that give each other the
    /// same range do not wait either.
    pub(super) fn depends_on(&self, incoming: &Incoming<P>) -> bool {
        let overlaps = self.range.contains(incoming.range.to) || incoming.range.contains(self.range.to);
        overlaps && incoming.epoch < self.epoch && incoming.from.contact.peer != self.to.contact.peer
    }

    fn is_at(&self, stage: Stage, from: P, step: &HandoverStep) -> bool {
        self.stage == stage && self.to.contact.peer == from && self.step() == *step
    }

    fn step(&self) -> HandoverStep {
        HandoverStep { incarnation: self.to.incarnation, epoch: self.epoch }
    }
}

/// The ranges that this member gives away, newest first. It remembers some completed ones, to forward late messages.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[derive_where(Default)]
pub(super) struct OutgoingRanges<P> {
    ranges: Vec<Outgoing<P>>,
    /// Whether a [`RingTimer::RepeatOffers`] is running.
    is_repeating: bool,
}

impl<P: Peer> OutgoingRanges<P> {
    /// Returns all ranges, including completed ones.
    pub(super) fn iter(&self) -> std::slice::Iter<'_, Outgoing<P>> {
        self.ranges.iter()
    }

    /// Returns the ranges that this member gives away now.
    pub(super) fn open(&self) -> impl Iterator<Item = &Outgoing<P>> {
        self.ranges.iter().filter(|outgoing| outgoing.is_open())
    }

    /// Forgets ranges that end in `own`, because this member owns them again.
    pub(super) fn forget_within(&mut self, own: AddrRange) {
        self.ranges.retain(|outgoing| !own.contains(outgoing.range.to));
    }

    /// Records that data flows into some of the accepted ranges.
    pub(super) fn record_flow(&mut self, is_meant: impl Fn(&Outgoing<P>) -> bool) {
        for outgoing in self.ranges.iter_mut().filter(|outgoing| outgoing.stage == Stage::Accepted) {
            outgoing.is_flowing |= is_meant(outgoing);
        }
    }

    /// Adds a range. It replaces an earlier one of the same new owner.
    fn add(&mut self, outgoing: Outgoing<P>) {
        self.ranges.retain(|other| other.to.contact.peer != outgoing.to.contact.peer);
        self.ranges.insert(0, outgoing);
        forget_oldest(&mut self.ranges, MAX_FORWARDED_RANGES, Outgoing::is_open);
    }
}

impl<P: Peer> Ring<P> {
    /// Returns whether this member may hand over another range now.
    pub(super) fn may_hand_over(&self) -> bool {
        self.leaving.is_none() && self.outgoing.open().count() < MAX_OUTGOING
    }

    /// Gives `to` the part of this member's range that ends at its address.
    pub(super) fn hand_over(&mut self, ctx: &mut RingCtx<'_, P>, to: Principal<P>, new_owner: NewOwner) {
        let start = self.start();
        let range = AddrRange { after: start.after, to: to.address };
        let predecessor = start.owner.clone();
        let before = self.own_range.give_start(start, to.address);
        self.offer(ctx, range, to, new_owner, before, predecessor);
        self.emit_range(ctx);
    }

    /// Offers this member's whole range to the first successor.
    pub(super) fn hand_over_all(&mut self, ctx: &mut RingCtx<'_, P>, to: Principal<P>) {
        let Some((range, _)) = self.range() else { return };
        let before = self.own_range.predecessor_start.clone();
        let predecessor = self.start().owner;
        self.offer(ctx, range, to, NewOwner::Member, before, predecessor);
    }

    fn offer(
        &mut self,
        ctx: &mut RingCtx<'_, P>,
        range: AddrRange,
        to: Principal<P>,
        new_owner: NewOwner,
        before: Option<RangeStart<P>>,
        predecessor: Option<Principal<P>>,
    ) {
        let epoch = self.epochs.advance();
        let stage = Stage::Offered;
        let outgoing = Outgoing {
            range,
            to,
            new_owner,
            stage,
            epoch,
            before,
            predecessor,
            is_sent: false,
            is_flowing: false,
            offers: 0,
        };
        self.send_offer(ctx, &outgoing);
        self.outgoing.add(outgoing);
        self.arm_repeat(ctx);
    }

    pub(super) fn send_offer(&self, ctx: &mut RingCtx<'_, P>, outgoing: &Outgoing<P>) {
        let Some(by) = self.me.clone() else { return };
        let Outgoing { range, to, epoch, before, predecessor, .. } = outgoing.clone();
        let incarnation = to.incarnation;
        let offer = match outgoing.new_owner {
            NewOwner::Newcomer => RingMessage::Joined(Joined {
                by,
                successors: List::chop(self.successors.to_vec()),
                after: range.after,
                epoch,
                roster: self.roster.clone(),
                incarnation,
                before,
                predecessor,
            }),
            NewOwner::Member => RingMessage::Give(Give { by, incarnation, range, epoch, before, predecessor }),
        };
        ctx.out.send(&to.contact, offer);
    }

    pub(super) fn arm_repeat(&mut self, ctx: &mut RingCtx<'_, P>) {
        if !self.outgoing.is_repeating && (self.outgoing.open().next().is_some() || self.leaving.is_some()) {
            self.outgoing.is_repeating = true;
            ctx.out.arm(REPEAT_OFFERS_AFTER, RingTimer::RepeatOffers);
        }
    }

    /// Repeats unanswered messages.
    pub(super) fn repeat_offers(&mut self, ctx: &mut RingCtx<'_, P>) {
        self.outgoing.is_repeating = false;
        for outgoing in self.outgoing.ranges.iter_mut().filter(|outgoing| outgoing.stage == Stage::Offered) {
            outgoing.offers = outgoing.offers.saturating_add(1);
        }
        self.take_back(ctx, |outgoing| outgoing.offers > MAX_OFFERS);
        for outgoing in self.outgoing.iter() {
            match outgoing.stage {
                Stage::Offered => self.send_offer(ctx, outgoing),
                Stage::Migrated => ctx.out.send(&outgoing.to.contact, RingMessage::Migrated(outgoing.step())),
                Stage::Accepted | Stage::Done => {}
            }
        }
        self.send_migrating(ctx);
        self.send_migrated(ctx);
        self.count_leaving_round(ctx);
        self.arm_repeat(ctx);
    }

    /// Records that the application has sent a message, or has got an answer. While it migrates, that is its data.
    pub fn on_data_flow(&mut self) {
        self.outgoing.record_flow(|outgoing| !outgoing.is_sent);
    }

    /// Tells the new owners to whom data has flowed in this round.
    fn send_migrating(&mut self, ctx: &mut RingCtx<'_, P>) {
        let mut has_flowed = false;
        for outgoing in self.outgoing.ranges.iter_mut().filter(|outgoing| outgoing.is_flowing) {
            outgoing.is_flowing = false;
            has_flowed = true;
            ctx.out.send(&outgoing.to.contact, RingMessage::Migrating(outgoing.step()));
        }
        if has_flowed && self.has_given_all() {
            self.leaving = Some(Leaving::default());
        }
    }

    pub(super) fn on_accepted(&mut self, ctx: &mut RingCtx<'_, P>, from: P, step: &HandoverStep) {
        let mut ranges = self.outgoing.ranges.iter_mut();
        if let Some(outgoing) = ranges.find(|outgoing| outgoing.is_at(Stage::Offered, from, step)) {
            outgoing.stage = Stage::Accepted;
            ctx.out.emit(RingEvent::HandedOver { range: outgoing.range, epoch: outgoing.epoch });
        }
    }

    pub(super) fn on_refused(&mut self, ctx: &mut RingCtx<'_, P>, from: P, step: &HandoverStep) {
        self.take_back(ctx, |outgoing| outgoing.is_at(Stage::Offered, from, step));
    }

    /// Handles the end of a migration: the application has sent all data of the range with this epoch.
    pub fn on_data_sent(&mut self, ctx: &mut RingCtx<'_, P>, epoch: u64) {
        for outgoing in &mut self.outgoing.ranges {
            if outgoing.epoch == epoch && outgoing.stage == Stage::Accepted {
                outgoing.is_sent = true;
            }
        }
        self.send_migrated(ctx);
        if self.waits_for_head() {
            self.stabilise(ctx);
        }
    }

    /// Tells new owners that they have all data.
    ///
    /// First, this member must have all data of the range itself. Its successor must also know that the range has another owner.
    pub(super) fn send_migrated(&mut self, ctx: &mut RingCtx<'_, P>) {
        let is_confirmed = self.is_confirmed();
        let end = self.own_range.range().to;
        for outgoing in self.outgoing.ranges.iter_mut().filter(|outgoing| outgoing.has_sent_all()) {
            let lacks_data = self.incoming.open().any(|incoming| outgoing.depends_on(incoming));
            if !lacks_data && (is_confirmed || outgoing.range.to == end) {
                outgoing.stage = Stage::Migrated;
                ctx.out.send(&outgoing.to.contact, RingMessage::Migrated(outgoing.step()));
            }
        }
    }

    pub(super) fn on_settled(&mut self, ctx: &mut RingCtx<'_, P>, from: P, step: &HandoverStep) {
        let mut ranges = self.outgoing.ranges.iter_mut();
        if let Some(outgoing) = ranges.find(|outgoing| outgoing.is_at(Stage::Migrated, from, step)) {
            outgoing.stage = Stage::Done;
            self.continue_leaving(ctx);
        }
    }

    /// Ends some handovers. If the new owner has not accepted its range, this member takes it back with a higher epoch.
    ///
    /// If another member already owns the addresses between, that member inherits the range.
    pub(super) fn take_back(&mut self, ctx: &mut RingCtx<'_, P>, is_over: impl Fn(&Outgoing<P>) -> bool) {
        let ended: Vec<_> = self.outgoing.ranges.extract_if(.., |outgoing| is_over(outgoing)).collect();
        for Outgoing { range, stage, before, .. } in ended {
            let own = self.own_range.range();
            if stage == Stage::Offered && range.to == own.after && range.to != own.to {
                self.own_range.set_after(range.after);
                self.own_range.predecessor_start = before;
                self.epochs.advance();
                self.emit_range(ctx);
            }
        }
    }
}

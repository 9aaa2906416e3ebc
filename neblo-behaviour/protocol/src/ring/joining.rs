//! Joining the ring. Only the owner of an address lets a new member in there (design D2, rule 2).

use std::time::Duration;

use super::outgoing::NewOwner;
use super::own_range::OwnRange;
use super::{
    ANSWER_WITHIN, Give, HandoverStep, Join, Joined, NotJoined, Phase, Principal, Ring, RingCtx, RingEvent,
    RingMessage, RingTimer, Roster,
};
use crate::address::AddrRange;
use crate::codec::List;
use crate::context::{Contact, Peer};

/// Wait before a new member retries its join.
const RETRY_JOIN_AFTER: Duration = Duration::from_millis(250);

impl<P: Peer> Ring<P> {
    /// Creates a ring with this peer as its only member, at the place `me`.
    pub fn create_ring(&mut self, ctx: &mut RingCtx<'_, P>, me: Principal<P>) {
        let members = List::chop(vec![me.clone()]);
        self.reset();
        self.own_range = OwnRange::new(AddrRange::full(me.address));
        self.me = Some(me);
        self.phase = Phase::Member;
        let epoch = Some(self.epochs.advance());
        self.roster = Some(Roster { term: 1, version: 1, members, open: false, owner: None, epoch });
        ctx.out.emit(RingEvent::Joined);
        self.emit_range(ctx);
    }

    /// Joins a ring at the place `me`. [`RingEvent::Locate`] follows.
    pub fn join(&mut self, ctx: &mut RingCtx<'_, P>, me: Principal<P>) {
        self.reset();
        self.me = Some(me);
        self.locate(ctx);
    }

    pub(super) fn locate(&mut self, ctx: &mut RingCtx<'_, P>) {
        let Some(address) = self.me.as_ref().map(|me| me.address) else { return };
        self.phase = Phase::Joining { request: self.fresh_request(), target: None };
        ctx.out.emit(RingEvent::Locate(address));
    }

    pub(super) fn locate_again(&mut self, ctx: &mut RingCtx<'_, P>, request: u64) {
        if matches!(self.phase, Phase::Joining { request: open, .. } if open == request) {
            self.locate(ctx);
        }
    }

    /// Locates the owner of this peer's address again after a short wait.
    pub fn retry_join(&mut self, ctx: &mut RingCtx<'_, P>) {
        if let Phase::Joining { request, .. } = self.phase {
            ctx.out.arm(RETRY_JOIN_AFTER, RingTimer::RetryJoin(request));
        }
    }

    /// Asks the owner of this peer's address to let it in.
    pub fn send_join(&mut self, ctx: &mut RingCtx<'_, P>, owner: &Contact<P>) {
        let (Phase::Joining { .. }, Some(me)) = (self.phase, self.me.clone()) else { return };
        let request = self.fresh_request();
        self.phase = Phase::Joining { request, target: Some(owner.peer) };
        let join = Join { request, me, proof: None, epoch: Some(self.epochs.highest()) };
        ctx.out.send(owner, RingMessage::Join(join));
        ctx.out.arm(ANSWER_WITHIN, RingTimer::RetryJoin(request));
    }

    /// Handles a refusal, or a referral to another peer. Only the peer that this one has asked may answer. Otherwise, anybody could
    /// lure newcomers into another ring.
    pub(super) fn on_not_joined(&mut self, ctx: &mut RingCtx<'_, P>, from: P, not: NotJoined<P>) {
        if self.phase != (Phase::Joining { request: not.request, target: Some(from) }) {
            return;
        }
        match not.ask {
            Some(ask) => self.send_join(ctx, &ask),
            None => self.retry_join(ctx),
        }
    }

    /// Handles a request to join.
    pub(super) fn on_join(&mut self, ctx: &mut RingCtx<'_, P>, from: P, join: Join<P>) {
        let refuse = |not_owner| RingMessage::NotJoined(NotJoined { request: join.request, ask: None, not_owner });
        let contact = join.me.contact.clone();
        let Some(me) = self.me.clone().filter(|_| self.is_member()) else {
            return ctx.out.send(&contact, refuse(true));
        };
        if contact.peer != from || from == me.contact.peer {
            return;
        }
        self.epochs.observe(join.epoch.unwrap_or(0));
        let founder = self.roster.as_ref().and_then(|roster| roster.members.first());
        if founder.is_some_and(|founder| founder.contact.peer == from && !founder.is(&join.me)) {
            // The founder has left without a word. Otherwise, the members would send everybody to it for ever, even the founder itself.
            self.on_peer_dead(ctx, from);
        }
        if self.roster.is_some() {
            return self.on_join_small_ring(ctx, join);
        }
        let new_owners = self.outgoing.iter().map(|outgoing| &outgoing.to);
        let mut members = self.successors.iter().chain(&self.predecessor).chain(new_owners);
        if members.any(|member| member.contact.peer == from && !member.is(&join.me)) {
            // The peer has started again, so its earlier membership is over.
            self.remove_neighbour(ctx, from);
        }
        let mut newcomers = self.outgoing.iter().filter(|outgoing| outgoing.new_owner == NewOwner::Newcomer);
        if let Some(outgoing) = newcomers.find(|outgoing| outgoing.to.is(&join.me)) {
            // The new member has not received the first offer.
            return self.send_offer(ctx, outgoing);
        }
        let own = self.range().is_some_and(|(range, _)| range.contains(join.me.address));
        if !own || join.me.address == me.address {
            return ctx.out.send(&contact, refuse(true));
        }
        if self.question.is_some() && self.settings.rules.busy || !self.may_hand_over() {
            return ctx.out.send(&contact, refuse(false));
        }
        self.admit(ctx, join.me);
    }

    /// Lets a new member in as the predecessor, and gives it the range up to its address.
    pub(super) fn admit(&mut self, ctx: &mut RingCtx<'_, P>, joiner: Principal<P>) {
        self.hand_over(ctx, joiner.clone(), NewOwner::Newcomer);
        self.replace_predecessor(ctx, joiner.clone());
        ctx.out.emit(RingEvent::Seen(joiner.contact));
    }

    /// Handles the range with which this peer becomes a member. The sender must know this peer's incarnation, from the request or
    /// from the founder.
    pub(super) fn on_joined(&mut self, ctx: &mut RingCtx<'_, P>, from: P, joined: Joined<P>) {
        let Joined { by, successors, after, epoch, roster, incarnation, before, predecessor } = joined;
        let Some(me) = self.me.clone().filter(|me| me.incarnation == incarnation && by.contact.peer == from) else {
            let refused = HandoverStep { incarnation, epoch };
            return ctx.out.send(&Contact::bare(from), RingMessage::Refused(refused));
        };
        let range = AddrRange { after, to: me.address };
        if self.is_member() {
            // The sender repeats its offer, because it has not received the answer.
            return self.on_give(ctx, from, &Give { by, incarnation, range, epoch, before, predecessor });
        }
        let owned = AddrRange { after, to: by.address };
        if !self.is_joining() || from == me.contact.peer || !owned.contains(me.address) || by.address == me.address {
            return;
        }
        self.phase = Phase::Member;
        self.own_range = OwnRange::new(range);
        self.own_range.predecessor_start = before;
        // Nobody has contacted this predecessor yet. This member will ask it before a member further back takes its place.
        // Otherwise, this member would inherit the range of a living one.
        self.predecessor = predecessor.filter(|other| other.address == after && other.contact.peer != me.contact.peer);
        self.epochs.observe(epoch);
        self.epochs.adopt(epoch);
        ctx.out.send(&by.contact, RingMessage::Accepted(HandoverStep { incarnation, epoch }));
        self.receive(ctx, range, by.clone(), epoch);
        ctx.out.emit(RingEvent::Joined);
        self.emit_range(ctx);
        match self.newest_roster(roster) {
            Some(roster) => self.apply_roster(ctx, roster),
            None => self.adopt(by, &successors),
        }
        for principal in self.successors.iter() {
            ctx.out.emit(RingEvent::Seen(principal.contact.clone()));
        }
        self.hand_over_former_range(ctx);
        self.stabilise(ctx);
    }

    /// Stops joining, because this peer will use the ring as a client.
    pub(crate) fn stay_outside(&mut self, ctx: &mut RingCtx<'_, P>) {
        self.reset();
        self.hand_over_former_range(ctx);
    }

    /// Sends the data of the range in the former ring to its owners in this one.
    pub(super) fn hand_over_former_range(&mut self, ctx: &mut RingCtx<'_, P>) {
        if let Some((range, epoch)) = self.former_range.take() {
            ctx.out.emit(RingEvent::HandedOver { range, epoch });
        }
    }
}

//! The small ring, of up to r members (design D2, rule 1).
//!
//! Zave's rules need r + 1 members. Until then, a roster lists all members, and only the founder changes it. When the founder dies,
//! the member that joined next takes over with a higher term.
//!
//! Members hand ranges over as in a large ring. So a new member needs both: the founder puts it on the roster, and the owner of its
//! address lets it in. The founder accepts one new member at a time.

use std::time::Duration;

use derive_where::derive_where;

use super::outgoing::NewOwner;
use super::own_range::OwnRange;
use super::successors::Successors;
use super::{
    Join, Neighbours, NotJoined, Nudge, Phase, Principal, Ring, RingCtx, RingEvent, RingMessage, RingTimer, Roster,
};
use crate::address::{AddrRange, OverlayAddr};
use crate::codec::List;
use crate::context::{Contact, Peer};

/// Requests that a new member sends before the founder concludes that nobody can let it in. Tuned by hand: they take more than 15
/// s.
const MAX_JOIN_REQUESTS: u64 = 24;
/// Time that the owner of an address has to let the new member in. Then the founder accepts other members, so that a silent
/// newcomer does not hold them up.
///
/// Tuned by hand: by then, the owner has stopped offering the range.
const LET_IN_WITHIN: Duration = Duration::from_secs(40);
/// Rounds in which the first successor may follow another founder and not list this member. Then this member leaves.
///
/// Tuned by hand: all members notice a founder's death sooner. A first successor that is alone gets twice the time, because it will rejoin
/// this ring. Otherwise, the members would follow it one after another.
const MAX_ROUNDS_APART: u8 = 4;
/// How long the founder refuses a peer that it has removed from the roster. Tuned by hand: other waiting peers ask in that time.
const REFUSED_FOR: Duration = Duration::from_secs(2);

/// Why a member is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Departure {
    Died,
    Left,
}

/// A member's notes on a small ring, beside the roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[derive_where(Default)]
pub(super) struct SmallRing<P> {
    /// The founder that the first successor follows, if this member follows another one.
    followed_founder: Option<OverlayAddr>,
    /// Whether this member has declared its founder dead, and has had no roster since. It may be the only one that has lost it.
    awaits_founder: bool,
    /// Rounds in which the first successor followed another founder and did not list this member.
    rounds_apart: u8,
    /// The newest member's request to join. This founder waits until another member lets it in.
    admitted_request: u64,
    /// The last peer that this founder removed because nobody let it in.
    removed_newcomer: Option<Newcomer<P>>,
}

/// A peer on its way into a small ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Newcomer<P> {
    peer: P,
    incarnation: u64,
}

impl<P> SmallRing<P> {
    /// Returns whether the first successor follows the same founder, as far as this member knows.
    pub(super) fn is_united(&self) -> bool {
        self.followed_founder.is_none() && self.rounds_apart == 0
    }
}

impl<P: Peer> Ring<P> {
    fn is_founder(&self) -> bool {
        let first = self.roster.as_ref().and_then(|roster| roster.members.first());
        matches!((first, &self.me), (Some(first), Some(me)) if first.is(me))
    }

    /// Returns whether this founder is admitting a peer.
    pub(super) fn is_admitting(&self) -> bool {
        self.roster.as_ref().is_some_and(|roster| roster.owner.is_some())
    }

    /// Handles a request to join a small ring.
    pub(super) fn on_join_small_ring(&mut self, ctx: &mut RingCtx<'_, P>, join: Join<P>) {
        let Some(roster) = self.roster.clone() else { return };
        let contact = join.me.contact.clone();
        let refuse = |ask| RingMessage::NotJoined(NotJoined { request: join.request, ask, not_owner: false });
        if !self.is_founder() {
            let founder = roster.members.first().map(|founder| founder.contact.clone());
            return ctx.out.send(&contact, refuse(founder));
        }
        let is_taken = roster.members.iter().any(|member| member.address == join.me.address && !member.is(&join.me));
        if is_taken || self.leaving.is_some() {
            return ctx.out.send(&contact, refuse(None));
        }
        let is_listed = roster.members.iter().any(|member| member.is(&join.me));
        let last_request = self.small_ring.admitted_request.saturating_add(MAX_JOIN_REQUESTS);
        if is_listed && (roster.owner.is_none() || join.request <= last_request) {
            // Another member will let the peer in.
            return ctx.out.send(&contact, RingMessage::Roster(roster));
        }
        if self.small_ring.removed_newcomer.is_some_and(|removed| removed.peer == contact.peer) {
            return ctx.out.send(&contact, refuse(None));
        }
        let mut members = roster.members.clone().into_inner();
        if is_listed {
            // The owner of its address has left without a handover. Start again, once the next member has inherited the range.
            members.retain(|member| !member.is(&join.me));
            ctx.out.send(&contact, refuse(None));
            return self.change_roster(ctx, Roster { members: List::chop(members), owner: None, ..roster });
        }
        if roster.owner.is_some() {
            if members.last().is_some_and(|last| last.contact.peer == contact.peer) {
                // The peer has started again, so nobody waits for its earlier membership.
                self.remove_newest_member(ctx, roster);
            }
            return ctx.out.send(&contact, refuse(None));
        }
        members.retain(|member| member.contact.peer != contact.peer);
        let owner = members.iter().min_by_key(|member| join.me.address.distance_to(member.address));
        let owner = owner.map(|owner| owner.address);
        members.push(join.me);
        self.small_ring.admitted_request = join.request;
        ctx.out.emit(RingEvent::Seen(contact));
        self.change_roster(ctx, Roster { members: List::chop(members), owner, ..roster });
    }

    /// Removes the newest member, because nobody has let it in.
    pub(super) fn remove_newcomer(&mut self, ctx: &mut RingCtx<'_, P>, incarnation: u64) {
        self.small_ring.removed_newcomer.take_if(|removed| removed.incarnation == incarnation);
        let Some(roster) = self.roster.clone().filter(|_| self.is_member() && self.is_founder()) else { return };
        if roster.owner.is_some() && roster.members.last().is_some_and(|last| last.incarnation == incarnation) {
            self.remove_newest_member(ctx, roster);
        }
    }

    /// Removes the newest member from this founder's roster. If it has joined after all, the roster tells it.
    fn remove_newest_member(&mut self, ctx: &mut RingCtx<'_, P>, mut roster: Roster<P>) {
        let mut members = roster.members.into_inner();
        if let Some(Principal { incarnation, contact, .. }) = members.pop() {
            self.small_ring.removed_newcomer = Some(Newcomer { peer: contact.peer, incarnation });
            ctx.out.arm(REFUSED_FOR, RingTimer::RemoveNewcomer(incarnation));
        }
        roster.members = List::chop(members);
        roster.owner = None;
        self.change_roster(ctx, roster);
    }

    /// Handles a notification in a small ring: the sender has joined.
    pub(super) fn on_notify_founder(&mut self, ctx: &mut RingCtx<'_, P>, member: &Principal<P>) {
        let Some(mut roster) = self.roster.clone() else { return };
        if !roster.members.iter().any(|listed| listed.is(member)) {
            // The founder has removed the sender, or the sender belongs to another ring. The roster tells it. The node finds out
            // during its next search for other rings, and not whenever a stranger writes.
            if self.is_founder() {
                ctx.out.send(&member.contact, RingMessage::Roster(roster));
            } else {
                // The sender takes this member for its founder, and would wait for its rosters for ever.
                ctx.out.send(&member.contact, RingMessage::Nudge(Nudge { leaving: true }));
            }
            ctx.out.emit(RingEvent::Seen(member.contact.clone()));
            if self.is_alone() {
                self.on_other_ring(ctx, member.contact.clone());
            }
            return;
        }
        if !self.is_founder() {
            return;
        }
        if roster.owner.is_none() || roster.members.last().is_none_or(|last| !last.is(member)) {
            return self.update_addresses(ctx, member);
        }
        roster.owner = None;
        roster.open = roster.members.len() > self.settings.max_successors;
        self.change_roster(ctx, roster);
    }

    /// Updates the transport addresses of a member on this founder's roster. The next round sends them to the others.
    ///
    /// While a member admits a newcomer, this waits for another round.
    fn update_addresses(&mut self, ctx: &mut RingCtx<'_, P>, member: &Principal<P>) {
        let Some(mut roster) = self.roster.clone().filter(|roster| roster.owner.is_none()) else { return };
        let mut members = roster.members.into_inner();
        let Some(listed) = members.iter_mut().find(|listed| listed.is(member)) else { return };
        if !member.contact.has_addresses() || listed.contact.is_same(&member.contact) {
            return;
        }
        listed.contact = member.contact.clone();
        roster.members = List::chop(members);
        roster.version = roster.version.saturating_add(1);
        self.apply_roster(ctx, roster);
    }

    /// Sends a new version of the roster to all members, and applies it here.
    fn change_roster(&mut self, ctx: &mut RingCtx<'_, P>, mut roster: Roster<P>) {
        roster.version = roster.version.saturating_add(1);
        roster.epoch = Some(self.epochs.highest());
        if let Some(new) = roster.members.last().filter(|_| roster.owner.is_some()) {
            ctx.out.arm(LET_IN_WITHIN, RingTimer::RemoveNewcomer(new.incarnation));
        }
        self.roster = Some(roster.clone());
        self.send_roster(ctx, &roster);
        self.apply_roster(ctx, roster);
    }

    fn send_roster(&self, ctx: &mut RingCtx<'_, P>, roster: &Roster<P>) {
        for member in roster.members.iter() {
            if self.me.as_ref().is_none_or(|me| me.contact.peer != member.contact.peer) {
                ctx.out.send(&member.contact, RingMessage::Roster(roster.clone()));
            }
        }
    }

    /// Repeats the roster in each round, because frames may be lost. Members other than the founder repeat that they have joined.
    pub(super) fn repeat_roster(&mut self, ctx: &mut RingCtx<'_, P>) {
        if let Some(me) = self.me.clone().filter(|_| self.is_member() && self.is_founder()) {
            self.update_addresses(ctx, &me);
        }
        if let Some(roster) = self.roster.clone().filter(|_| self.is_member()) {
            if self.is_founder() {
                self.send_roster(ctx, &roster);
            } else {
                self.send_notify(ctx);
            }
        }
    }

    /// Makes the founder repeat its roster, if this member has declared a peer dead that is back. The founder may never have lost it.
    pub(crate) fn ask_for_roster(&self, ctx: &mut RingCtx<'_, P>, returned: P) {
        let Some(roster) = self.roster.as_ref().filter(|_| self.is_member() && !self.is_founder()) else { return };
        let is_listed = roster.members.iter().any(|member| member.contact.peer == returned);
        if let Some(founder) = roster.members.first().filter(|_| !is_listed) {
            ctx.out.send(&founder.contact, RingMessage::Nudge(Nudge { leaving: false }));
        }
    }

    pub(super) fn on_roster(&mut self, ctx: &mut RingCtx<'_, P>, from: P, roster: Roster<P>) {
        if roster.members.first().is_none_or(|founder| founder.contact.peer != from) {
            return;
        }
        if self.is_joining() {
            return self.on_admitted(ctx, roster);
        }
        if self.is_listed_elsewhere(from, &roster) || self.is_listed_by_rival(from, &roster) {
            // This peer still answers probes, so that founder would list it for ever.
            return ctx.out.send(&Contact::bare(from), RingMessage::Nudge(Nudge { leaving: true }));
        }
        let Some(mine) = self.roster.as_ref().filter(|_| self.is_member()) else { return };
        // Accept the same version too. It brings back members that this one has declared dead.
        let newer = (roster.term, roster.version) >= (mine.term, mine.version) && roster != *mine;
        let same_ring = mine.members.iter().any(|member| member.contact.peer == from);
        let follows = roster.members.first().map(|founder| founder.address) == self.small_ring.followed_founder;
        if !(follows || newer && same_ring) {
            return;
        }
        self.small_ring.followed_founder = None;
        self.epochs.observe(roster.epoch.unwrap_or(0));
        self.roster = Some(roster.clone());
        self.apply_roster(ctx, roster);
    }

    /// Returns whether the founder of another ring still lists an earlier membership of this member.
    fn is_listed_elsewhere(&self, founder: P, roster: &Roster<P>) -> bool {
        let Some(me) = self.me.as_ref().filter(|_| self.is_member()) else { return false };
        let is_earlier = |member: &Principal<P>| member.contact.peer == me.contact.peer && !member.is(me);
        let is_in_my_ring = self.successors.iter().any(|member| member.contact.peer == founder);
        !is_in_my_ring && roster.members.iter().any(is_earlier)
    }

    /// Returns whether a founder lists this member, although this member follows another one that does not list that founder.
    fn is_listed_by_rival(&self, founder: P, roster: &Roster<P>) -> bool {
        let (Some(me), Some(mine)) = (self.me.as_ref().filter(|_| self.is_member()), &self.roster) else {
            return false;
        };
        let is_followed = roster.members.first().map(|first| first.address) == self.small_ring.followed_founder;
        let may_follow = is_followed || self.small_ring.awaits_founder;
        let is_in_my_ring = mine.members.iter().any(|member| member.contact.peer == founder);
        !may_follow && !is_in_my_ring && roster.members.iter().any(|member| member.is(me))
    }

    /// Compares this member's founder with the first successor's.
    ///
    /// They differ after a broken connection between two members. Each declares the other dead, and the rest follow one of them.
    pub(super) fn compare_founders(&mut self, ctx: &mut RingCtx<'_, P>, answer: &Neighbours<P>) {
        let (Some(theirs), Some(ours), Some(me)) = (answer.founder, self.founder_if_member(), &self.me) else { return };
        if theirs == ours {
            (self.small_ring.rounds_apart, self.small_ring.followed_founder) = (0, None);
            return;
        }
        if answer.successors.iter().any(|other| other.is(me)) {
            // The other founder still lists this member, and will send it a roster soon.
            self.small_ring.followed_founder = Some(theirs);
        } else if self.small_ring.rounds_apart < MAX_ROUNDS_APART * if answer.successors.is_empty() { 2 } else { 1 } {
            self.small_ring.rounds_apart += 1;
        } else {
            // The other founder has declared this member dead. Tell those that still list it.
            self.send_leaving(ctx);
            self.reset();
            ctx.out.emit(RingEvent::Isolated);
        }
    }

    /// Handles the first roster that lists this peer. The owner of its address must still let it in. If that owner is dead, this
    /// peer inherits its range.
    fn on_admitted(&mut self, ctx: &mut RingCtx<'_, P>, roster: Roster<P>) {
        let Some(me) = self.me.clone().filter(|me| roster.members.iter().any(|member| member.is(me))) else { return };
        let Some(roster) = self.newest_roster(Some(roster)) else { return };
        self.epochs.observe(roster.epoch.unwrap_or(0));
        self.roster = Some(roster.clone());
        let Some(owner) = roster.owner else { return };
        if roster.members.iter().any(|member| member.address == owner) {
            return;
        }
        let others = roster.members.iter().filter(|member| !member.is(&me));
        let before = others.map(|member| member.address).min_by_key(|address| address.distance_to(me.address));
        self.phase = Phase::Member;
        let range = AddrRange { after: before.unwrap_or(me.address), to: me.address };
        self.own_range = OwnRange::new(range);
        let epoch = self.epochs.advance();
        ctx.out.emit(RingEvent::Joined);
        self.emit_range(ctx);
        ctx.out.emit(RingEvent::Inherited { range, epoch });
        self.apply_roster(ctx, roster);
        self.hand_over_former_range(ctx);
        self.stabilise(ctx);
    }

    /// Returns the newer of the received and the known roster.
    pub(super) fn newest_roster(&self, other: Option<Roster<P>>) -> Option<Roster<P>> {
        self.roster.clone().into_iter().chain(other).max_by_key(|roster| (roster.term, roster.version))
    }

    /// Updates the neighbours from the roster, and inherits the ranges of removed members.
    pub(super) fn apply_roster(&mut self, ctx: &mut RingCtx<'_, P>, roster: Roster<P>) {
        let Some(me) = self.me.clone() else { return };
        if !roster.members.iter().any(|member| member.is(&me)) {
            // Other members have declared this one dead, or it has left.
            let leaves = self.leaving.is_some();
            self.reset();
            return ctx.out.emit(if leaves { RingEvent::Left } else { RingEvent::Isolated });
        }
        self.roster = Some(roster.clone());
        self.small_ring.awaits_founder = false;
        let joins = roster.members.last().filter(|_| roster.owner.is_some());
        let mut others: Vec<_> = roster.members.iter().filter(|member| !member.is(&me)).cloned().collect();
        others.sort_by_key(|other| me.address.distance_to(other.address));
        self.incoming.forget_departed(&others);
        let is_departed = |other: &Principal<P>| self.incoming.departed().iter().any(|departed| departed.is(other));
        let border = others.iter().rfind(|other| !is_departed(other)).cloned();
        others.retain(|other| joins.is_none_or(|joins| joins.is(&me) || !joins.is(other)));
        others.truncate(self.settings.max_successors);
        self.predecessor = others.iter().rfind(|other| !is_departed(other)).cloned();
        self.successors = Successors::new(others, true);
        match border {
            Some(border) => {
                let is_new = joins.is_some_and(|joins| joins.is(&border));
                let new_owner = if is_new { NewOwner::Newcomer } else { NewOwner::Member };
                self.move_start(ctx, &border, new_owner);
            }
            None => self.move_start(ctx, &me, NewOwner::Member),
        }
        if roster.open {
            // The first successor tells members that miss this frame.
            self.roster = None;
        }
    }

    /// Removes a member that has died or left.
    pub(super) fn remove_from_roster(&mut self, ctx: &mut RingCtx<'_, P>, peer: P, departure: Departure) {
        let (Some(mut roster), Some(me)) = (self.roster.clone(), self.me.clone()) else { return };
        let mut members = roster.members.clone().into_inner();
        let Some(place) = members.iter().position(|member| member.contact.peer == peer) else {
            // The founder has noticed it first. Its roster ends no handover, because a member that leaves may still send data.
            return self.end_handovers_with(ctx, peer);
        };
        let mine = members.iter().position(|member| member.is(&me)).unwrap_or(0);
        let lost = members.remove(place);
        if self.is_joining() {
            if place == 0 && mine == 1 {
                // No other member is left.
                self.roster = None;
                self.retry_join(ctx);
            }
            return;
        }
        self.successors.remove(peer);
        self.question.take_if(|question| question.to.peer == peer);
        if roster.owner.is_some() && place == members.len() {
            roster.owner = None;
        } else if departure == Departure::Left && roster.owner == Some(lost.address) {
            // The leaving member has given its range to the next one. That one must let the new member in now.
            roster.owner = members
                .iter()
                .filter(|member| members.last().is_some_and(|last| !last.is(member)))
                .min_by_key(|member| lost.address.distance_to(member.address))
                .map(|member| member.address);
        }
        roster.members = List::chop(members);
        if place == 0 && mine == 1 {
            roster.term = roster.term.saturating_add(1);
        } else if mine != 0 {
            // The founder will send a new roster. If it is dead too, the next member on the list will.
            self.roster = Some(roster);
            self.small_ring.awaits_founder |= place == 0;
            return self.end_handovers_with(ctx, peer);
        }
        self.end_handovers_with(ctx, peer);
        if self.is_member() {
            self.change_roster(ctx, roster);
        }
    }
}

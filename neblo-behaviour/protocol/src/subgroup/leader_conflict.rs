//! Resolves two peers claiming to lead the same subgroup.
//!
//! Any member could sign a list with itself as the leader. So a member first asks its present leader, if that one is alive. It
//! follows the new one only if the present one confirms or stays silent.
//!
//! A leader asks members before it steps down for a higher-ranked rival. If they do not follow the rival, it takes a higher term
//! itself. An honest rival then steps down: it may have been cut off for a while.
//!
//! In a circle, a poll decides between rivals.

use std::collections::BTreeMap;
use std::time::Duration;

use super::member_list::apply_change;
use super::membership::{Claim, Membership};
use super::message::{AskSubgroup, LeaderHello, MemberChange, MemberList, MoveTo, SubgroupInfo, SubgroupMessage};
use super::registry::{LeaderRank, TERM_STEP};
use super::{Place, SubgroupCtx, SubgroupEvent, SubgroupTimer, Subgroups};
use crate::address::OverlayAddr;
use crate::codec::List;
use crate::context::{Contact, Peer, shuffle};

/// Time for the leader, and for members, to answer, and how often a member asks the leader.
const ANSWER_WITHIN: Duration = Duration::from_millis(750);
const MAX_ASKS: u8 = 2;
/// Number of present and former members that a leader asks about its rival.
const VOTERS: usize = 7;
/// A leader steps down if more than one in this many answers names its rival.
///
/// Tuned by hand: a third, which is as many colluding members as a subgroup may hold (docs/attacks.md).
const RIVAL_NEEDS_ONE_IN: usize = 3;
/// Shortest time until a leader takes a higher term than a rival again.
const RAISE_EVERY: Duration = Duration::from_secs(10);

/// Another leader of the subgroup that this peer leads.
#[derive(Clone, Debug)]
pub(super) struct Rival<P> {
    request: u64,
    contact: Contact<P>,
    term: u64,
    voters: Vec<P>,
    /// The answers so far: whether each member follows the rival.
    answers: BTreeMap<P, bool>,
}

impl<P: Peer> Subgroups<P> {
    // ---- as a member -------------------------------------------------------------------------------------------

    /// Returns whether the current leader is alive, as far as this peer knows. `except` and this peer itself do not count.
    pub(super) fn is_leader_alive(&self, place: Place, except: P) -> bool {
        let state = self.state(place);
        let leader = state.membership.as_ref().and_then(Membership::leader).map(|leader| leader.contact.peer);
        let lost = state.leaderless_since.is_some() || place == Place::Home && self.succession.is_running();
        leader.is_some_and(|leader| leader != except && leader != self.me) && !lost
    }

    /// Asks the current leader whether another one has taken over.
    pub(super) fn verify_claim(
        &mut self,
        ctx: &mut SubgroupCtx<'_, P>,
        place: Place,
        claimant: Contact<P>,
        list: Option<MemberList<P>>,
    ) {
        let request = self.next_number();
        let state = self.state_mut(place);
        let leader = state.membership.as_ref().and_then(|home| Some((home.subgroup(), home.leader()?.contact.clone())));
        let Some((subgroup, leader)) = leader else { return };
        if let Some(claim) = state.claim.as_mut().filter(|claim| claim.leader == leader) {
            // Handle one claim at a time. The same claimant may have sent a newer list.
            if claim.claimant == claimant && list.is_some() {
                claim.list = list;
            }
            return;
        }
        ctx.out.send(&leader, SubgroupMessage::AskSubgroup(AskSubgroup { request }));
        state.claim = Some(Claim { request, asks: 1, leader, subgroup, claimant, list });
        self.timers.set(ctx, ANSWER_WITHIN, SubgroupTimer::JudgeClaim(place));
    }

    /// Handles the current leader's answer.
    pub(super) fn on_claim_answer(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, answer: &SubgroupInfo<P>) {
        let ours = |claim: &mut Claim<P>| claim.request == answer.request && claim.leader.peer == from;
        for place in Place::BOTH {
            let Some(claim) = self.state_mut(place).claim.take_if(ours) else { continue };
            let is_denied = answer.subgroup == Some(claim.subgroup)
                && answer.leader.as_ref().is_some_and(|leader| leader.peer != claim.claimant.peer);
            if !is_denied {
                self.accept_claim(ctx, place, claim);
            }
        }
    }

    /// Asks the present leader again, or accepts the claim if it has not answered.
    pub(super) fn judge_claim(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place) {
        match self.state_mut(place).claim.take() {
            Some(mut claim) if claim.asks < MAX_ASKS => {
                claim.asks += 1;
                let ask = AskSubgroup { request: claim.request };
                ctx.out.send(&claim.leader, SubgroupMessage::AskSubgroup(ask));
                self.state_mut(place).claim = Some(claim);
                self.timers.set(ctx, ANSWER_WITHIN, SubgroupTimer::JudgeClaim(place));
            }
            Some(claim) => _ = self.accept_claim(ctx, place, claim),
            None => {}
        }
    }

    /// Accepts the pending claim, because the current leader is gone. Returns false if there is none, or it is outdated.
    pub(super) fn accept_pending_claim(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place, leader: P) -> bool {
        let claim = self.state_mut(place).claim.take_if(|claim| claim.leader.peer == leader);
        claim.is_some_and(|claim| self.accept_claim(ctx, place, claim))
    }

    /// Drops the lists with which a peer claims to lead, because its link has ended. It may have removed this peer since.
    ///
    /// If the claim holds, this peer asks for its place again.
    pub(super) fn forget_claimed_lists(&mut self, claimant: P) {
        for place in Place::BOTH {
            if let Some(claim) = self.state_mut(place).claim.as_mut().filter(|claim| claim.claimant.peer == claimant) {
                claim.list = None;
            }
        }
    }

    /// Follows the new leader. Returns false if the present one has sent a newer list meanwhile, or this peer follows another.
    fn accept_claim(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place, claim: Claim<P>) -> bool {
        let Some(membership) = &self.state(place).membership else { return false };
        if membership.subgroup() != claim.subgroup || !membership.is_led_by(claim.leader.peer) {
            return false;
        }
        let known = membership.list.number();
        match claim.list {
            Some(list) if list.number() <= known => return false,
            Some(list) => self.set_membership(ctx, place, list.into()),
            None => self.rejoin(ctx, place, claim.subgroup, claim.claimant),
        }
        true
    }

    // ---- as a leader -------------------------------------------------------------------------------------------

    /// Answers another peer that acts as the leader of this subgroup. It may have been silent or cut off.
    ///
    /// The higher term wins. With equal terms, the smaller peer id does. Only the loser gets an answer.
    pub(super) fn answer_rival(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, subgroup: OverlayAddr, term: u64) {
        if self.circle.is_some() {
            return self.ask_for_vote(ctx, from);
        }
        let Some(home) = self.led_subgroup().filter(|home| home.subgroup() == subgroup) else { return };
        if self.own_rank(home) > LeaderRank::new(term, from) {
            self.send_leader_hello(ctx, &Contact::bare(from));
        }
    }

    fn own_rank(&self, led: &Membership<P>) -> LeaderRank<P> {
        LeaderRank::new(led.list.term, self.me)
    }

    /// Shows another leader that this peer leads the subgroup.
    fn send_leader_hello(&self, ctx: &mut SubgroupCtx<'_, P>, to: &Contact<P>) {
        if let Some(row) = self.own_row(ctx) {
            ctx.out.send(to, SubgroupMessage::LeaderHello(LeaderHello { row, answer: true }));
        }
    }

    /// Handles news of a rival leader.
    pub(super) fn on_rival(
        &mut self,
        ctx: &mut SubgroupCtx<'_, P>,
        subgroup: OverlayAddr,
        rival: Contact<P>,
        term: u64,
    ) {
        let Some(home) = self.led_subgroup().filter(|home| home.subgroup() == subgroup) else { return };
        if rival.peer == self.me || self.observations.is_deposed(rival.peer) {
            return;
        }
        if self.circle.is_some() {
            return self.ask_for_vote(ctx, rival.peer);
        }
        if self.own_rank(home) > LeaderRank::new(term, rival.peer) {
            return self.send_leader_hello(ctx, &rival);
        }
        let is_successor = self.handover.as_ref().is_some_and(|handover| handover.to.peer == rival.peer);
        if is_successor || self.leading.as_ref().is_some_and(|leading| leading.rival.is_some()) {
            // This leader is handing over to the rival, or is already asking the members.
            return;
        }
        let members = home.list.members.iter().skip(1).filter(|member| !member.guest).map(|member| &member.contact);
        let all = members.chain(&self.observations.former_members);
        let mut voters: Vec<_> = all.filter(|member| member.peer != rival.peer).cloned().collect();
        shuffle(ctx.rng, &mut voters);
        voters.truncate(VOTERS);
        if voters.is_empty() {
            return self.step_down_for(ctx, rival);
        }
        let request = self.next_number();
        for member in &voters {
            ctx.out.send(member, SubgroupMessage::AskSubgroup(AskSubgroup { request }));
        }
        let voters = voters.into_iter().map(|member| member.peer).collect();
        if let Some(leading) = &mut self.leading {
            leading.rival = Some(Rival { request, contact: rival, term, voters, answers: BTreeMap::new() });
        }
        self.timers.set(ctx, 2 * ANSWER_WITHIN, SubgroupTimer::JudgeRival);
    }

    /// Handles a member's answer about its subgroup and leader.
    pub(super) fn on_rival_answer(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, answer: &SubgroupInfo<P>) {
        let (me, ours) = (self.me, self.home().map(Membership::subgroup));
        let rival = self.leading.as_mut().and_then(|leading| leading.rival.as_mut());
        let Some(rival) = rival.filter(|rival| rival.request == answer.request && rival.voters.contains(&from)) else {
            return;
        };
        // Ignore peers that follow neither.
        let leader = answer.leader.as_ref().filter(|_| answer.subgroup == ours).map(|leader| leader.peer);
        match leader {
            Some(leader) if leader == rival.contact.peer => drop(rival.answers.insert(from, true)),
            Some(leader) if leader == me => drop(rival.answers.insert(from, false)),
            _ => rival.voters.retain(|voter| *voter != from),
        }
        if rival.answers.len() >= rival.voters.len() {
            self.judge_rival(ctx);
        }
    }

    /// Decides once everybody has answered, or time is up.
    pub(super) fn judge_rival(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(rival) = self.leading.as_mut().and_then(|leading| leading.rival.take()) else { return };
        let follow = rival.answers.values().filter(|follows| **follows).count();
        if follow * RIVAL_NEEDS_ONE_IN > rival.answers.len() || rival.answers.is_empty() {
            return self.step_down_for(ctx, rival.contact);
        }
        self.raise_term_above(ctx, rival.term);
    }

    /// Takes a higher term than a rival that the members do not follow.
    fn raise_term_above(&mut self, ctx: &mut SubgroupCtx<'_, P>, term: u64) {
        let (Some(leading), Some(home)) = (&mut self.leading, self.home.membership.clone()) else { return };
        let is_too_soon = leading.term_raised_at.is_some_and(|raised_at| ctx.now.since(raised_at) < RAISE_EVERY);
        if is_too_soon || term > home.list.term.saturating_add(TERM_STEP) || term == u64::MAX {
            return;
        }
        leading.term_raised_at = Some(ctx.now);
        let mut change = MemberChange {
            subgroup: home.subgroup(),
            term: term.saturating_add(1),
            version: home.list.version.saturating_add(1),
            removed: List::default(),
            added: List::default(),
            signature: Default::default(),
            moved: List::default(),
        };
        let list = apply_change(&home.list, &change).sign(ctx.keys);
        change.signature = list.signature.clone();
        for member in home.relays(self.me) {
            ctx.out.send(member, SubgroupMessage::Change(change.clone()));
        }
        self.set_membership(ctx, Place::Home, list.into());
        // Renew the registration now, so that the rival hears of it.
        self.start_leader_round(ctx);
    }

    /// Steps down for another leader of this subgroup, and sends the members there.
    pub(super) fn step_down_for(&mut self, ctx: &mut SubgroupCtx<'_, P>, other: Contact<P>) {
        let Some(home) = self.home.membership.take() else { return };
        let subgroup = home.subgroup();
        for member in home.relays(self.me).filter(|member| **member != other) {
            ctx.out.send(member, SubgroupMessage::MoveTo(MoveTo::new_leader(subgroup, other.clone())));
        }
        if self.is_leaving() {
            self.home.membership = Some(home);
            return self.leave_at_once(ctx);
        }
        self.step_down(ctx);
        ctx.out.emit(SubgroupEvent::Changed { guest: false, leader: true });
        self.rejoin(ctx, Place::Home, subgroup, other);
    }
}

//! Detects a leader that signs two different lists with the same version, and deposes it (design D9).
//!
//! In each round, a member shows the root of its list to a random member. While the list stays the same, rounds are rare.
//!
//! If members hold different lists of one version, one of the lists is rarer. Its holders soon meet a holder of the other. Both
//! signatures together prove the fault. Each member that checks the proof forwards it once to everybody it knows. The leader is
//! replaced after two rounds and the time for a candidate to take over ([`DEPOSED_WITHIN`]).
//!
//! A member with an old list asks the other for its list. So nobody keeps an old version for longer than that.
//!
//! In some rounds, the member shows its root to the leader. A leader that has stepped down answers with its current list.
//! Otherwise, members that know only each other would wait for it forever.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use derive_where::derive_where;

use super::membership::{Membership, Stage};
use super::message::{AskMembers, EquivocationProof, LeaveSubgroup, ListRoot, MemberList, MoveTo, SubgroupMessage};
use super::{Place, SubgroupCtx, SubgroupEvent, SubgroupTimer, Subgroups};
use crate::address::OverlayAddr;
use crate::backoff::Backoff;
use crate::context::{Contact, Peer, below};

/// How often a member shows its root. Each message takes about 250 bytes.
const COMPARE_EVERY: Duration = Duration::from_secs(5);
/// Rounds after a change before members compare less often.
///
/// Tuned by hand: two lists of one version are both new. A holder of the rarer one meets a holder of the other in the first or
/// second round.
const FAST_ROUNDS: u32 = 3;
/// The intervals of slow rounds.
///
/// Tuned by hand: up to 16 minutes. Most members have to connect to another one for that, which takes as much as an hour of probes.
const COMPARE_SLOWLY: Backoff = Backoff { first: Duration::from_secs(60), longest: Duration::from_secs(16 * 60) };
/// In every third fast round, the member shows its root to the leader.
///
/// Tuned by hand: a leader of 50 members answers at most four of them a second.
const LEADER_EVERY_FAST_ROUNDS: u32 = 3;
/// The same for slow rounds.
const LEADER_EVERY_SLOW_ROUNDS: u32 = 2;
/// Time within which members depose a leader that has signed two lists of one version.
pub const DEPOSED_WITHIN: Duration = Duration::from_secs(15);
/// Most messages of this kind to check in a round, from one member and from all strangers together. Each costs a signature check.
const MAX_CHECKS_PER_ROUND: u32 = 8;
/// Most roots kept.
const MAX_ROOTS: usize = 8;

/// The progress of comparing lists with other members.
#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(super) struct ListComparison<P> {
    /// Rounds so far.
    rounds: u32,
    /// Rounds since the last change of the list.
    unchanged: u32,
    /// Messages checked in this round, by member. Strangers share one count.
    checked: BTreeMap<Option<P>, u32>,
    /// The latest roots of the home subgroup, for comparison with members that are slightly behind.
    roots: VecDeque<ListRoot>,
}

impl<P: Peer> ListComparison<P> {
    fn is_fast(&self) -> bool {
        self.unchanged < FAST_ROUNDS
    }

    /// Returns the time until the next round.
    fn next_wait(&self) -> Duration {
        self.unchanged.checked_sub(FAST_ROUNDS).map_or(COMPARE_EVERY, |slow| COMPARE_SLOWLY.after(slow))
    }

    /// Returns whether it is the leader's turn to see the root.
    fn is_turn_of_leader(&self) -> bool {
        let every = if self.is_fast() { LEADER_EVERY_FAST_ROUNDS } else { LEADER_EVERY_SLOW_ROUNDS };
        self.rounds % every == every - 1
    }

    fn count_round(&mut self) {
        self.rounds = self.rounds.wrapping_add(1);
        self.unchanged = self.unchanged.saturating_add(1);
    }

    /// Remembers the root of this peer's new list.
    pub(super) fn remember_root(&mut self, root: ListRoot) {
        self.roots.retain(|old| old.subgroup == root.subgroup);
        if self.roots.len() >= MAX_ROOTS {
            self.roots.pop_front();
        }
        self.roots.push_back(root);
    }

    /// Counts a message from a member, or from a stranger without one. Returns false if it is one too many for this round.
    fn spend_budget(&mut self, member: Option<P>) -> bool {
        let checked = self.checked.entry(member).or_insert(0);
        *checked += 1;
        *checked <= MAX_CHECKS_PER_ROUND
    }
}

impl<P: Peer> Subgroups<P> {
    /// Schedules the next round of comparing.
    pub(super) fn schedule_comparison(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        if self.timers.get(SubgroupTimer::CompareLists).is_none() {
            self.timers.set(ctx, self.comparison.next_wait(), SubgroupTimer::CompareLists);
        }
    }

    /// Restarts the fast rounds, because the list has changed.
    pub fn restart_fast_rounds(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        if !self.comparison.is_fast() {
            self.timers.stop(SubgroupTimer::CompareLists);
        }
        self.comparison.unchanged = 0;
        self.schedule_comparison(ctx);
    }

    /// Shows the root of this peer's list to another member, or to the leader.
    pub(super) fn compare_lists(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        self.comparison.checked.clear();
        self.renew_statements(ctx);
        let Some(home) = self.home() else { return };
        let leader = home.leader().filter(|leader| leader.contact.peer != self.me);
        let other = match leader.filter(|_| self.comparison.is_turn_of_leader()) {
            Some(leader) => Some(leader.contact.clone()),
            None => {
                let count = home.relays(self.me).count();
                home.relays(self.me).nth(below(ctx.rng, count)).cloned()
            }
        };
        self.comparison.count_round();
        self.schedule_comparison(ctx);
        if let Some((other, root)) = other.zip(self.home().map(|home| home.root.clone())) {
            ctx.out.send(&other, SubgroupMessage::Compare(root));
        }
    }

    /// Returns whether to check another message from this peer in this round.
    fn spend_budget(&mut self, from: P) -> bool {
        let member = self.home().is_some_and(|home| home.list.member(from).is_some());
        self.comparison.spend_budget(member.then_some(from))
    }

    /// Tells a peer that this node has left its subgroup, or has restarted. A node that is about to join there says nothing.
    pub(super) fn deny_membership(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, subgroup: OverlayAddr) {
        let may_join_as_guest = match &self.guest.stage {
            Stage::Asking { .. } | Stage::Listing => true,
            stage => stage.target() == Some(subgroup),
        };
        let may_join = may_join_as_guest || !matches!(self.home.stage, Stage::Joined);
        if !may_join && self.membership(subgroup).is_none() && self.spend_budget(from) {
            ctx.out.send(&Contact::bare(from), SubgroupMessage::Leave(LeaveSubgroup { subgroup }));
        }
    }

    pub(super) fn on_compare(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, root: ListRoot) {
        if root.is_request()
            && let Some(membership) = self.membership(root.subgroup)
        {
            // It checks the leader's key. A newcomer that this list still lacks asks again.
            if membership.list.member(from).is_some() {
                ctx.out.send(&Contact::bare(from), SubgroupMessage::Compare(membership.root.clone()));
            }
            return;
        }
        let Some(home) = self.home() else { return };
        if home.subgroup() != root.subgroup {
            // The sender believes that this peer leads its subgroup or is a member.
            return self.deny_membership(ctx, from, root.subgroup);
        }
        let (ours, theirs) = (home.list.number(), root.number());
        if !self.spend_budget(from) {
            return;
        }
        if theirs > ours {
            let ask = AskMembers { subgroup: root.subgroup };
            return ctx.out.send(&Contact::bare(from), SubgroupMessage::AskMembers(ask));
        }
        let own = self.comparison.roots.iter().find(|own| own.contradicts(&root)).cloned();
        if let Some(own) = own {
            return self.on_equivocation_proof(ctx, None, EquivocationProof { first: own, second: root });
        }
        if theirs < ours {
            self.answer_old_root(ctx, from);
        }
    }

    /// Answers a peer that is behind, or has been removed from the list without knowing.
    fn answer_old_root(&self, ctx: &mut SubgroupCtx<'_, P>, from: P) {
        let Some(home) = self.home() else { return };
        let sender = Contact::bare(from);
        ctx.out.send(&sender, SubgroupMessage::Compare(home.root.clone()));
        if home.list.member(from).is_none()
            && let Some(leader) = home.leader()
        {
            // It may believe that this peer leads, so name the leader.
            let move_to = MoveTo::new_leader(home.subgroup(), leader.contact.clone());
            ctx.out.send(&sender, SubgroupMessage::MoveTo(move_to));
        }
    }

    /// Handles a list that a member forwards, or one from a leader that has removed this peer.
    pub(super) fn on_forwarded_list(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, list: MemberList<P>) {
        let Some(home) = self.home().filter(|home| home.subgroup() == list.subgroup).cloned() else { return };
        let (Some(leader), Some(new)) = (home.leader(), list.leader()) else { return };
        let is_newer = list.number() > home.list.number();
        if self.leads() || !is_newer || !matches!(self.home.stage, Stage::Joined) || !self.spend_budget(from) {
            return;
        }
        let root = list.list_root();
        if !root.is_valid(ctx.keys, new)
            || !new.is_valid(ctx.keys, &self.config.cost, ctx.unix)
            || self.observations.is_deposed(new.contact.peer)
        {
            return;
        }
        if leader.contact == new.contact
            && list.term == home.list.term
            && list.member(self.me).is_some()
            && self.are_statements_valid(ctx.unix, ctx.keys, list.subgroup, &list.members)
        {
            return self.set_membership(ctx, Place::Home, Membership { list, root });
        }
        // The leader has changed, or the list lacks this peer, so ask that leader.
        let leader = new.contact.clone();
        if self.is_leader_alive(Place::Home, leader.peer) {
            return self.verify_claim(ctx, Place::Home, leader, None);
        }
        if list.member(self.me).is_none() {
            return self.rejoin(ctx, Place::Home, list.subgroup, leader);
        }
        self.ask_leader(ctx, Place::Home, list.subgroup, leader);
    }

    /// Checks the proof that the leader has signed two lists of one version. If it holds, forwards it to everybody once.
    pub(super) fn on_equivocation_proof(
        &mut self,
        ctx: &mut SubgroupCtx<'_, P>,
        from: Option<P>,
        proof: EquivocationProof,
    ) {
        if from.is_some_and(|from| !self.spend_budget(from)) {
            return;
        }
        let Some(home) = self.home().cloned() else { return };
        let Some(leader) = home.leader().cloned() else { return };
        let is_about_leader = proof.first.subgroup == home.subgroup() && proof.first.term == home.list.term;
        let is_valid = proof.first.contradicts(&proof.second)
            && proof.first.is_valid(ctx.keys, &leader)
            && proof.second.is_valid(ctx.keys, &leader);
        if !is_about_leader || !is_valid || self.observations.is_deposed(leader.contact.peer) {
            return;
        }
        for member in home.list.members.iter().map(|member| &member.contact) {
            if member.peer != self.me && Some(member.peer) != from {
                ctx.out.send(member, SubgroupMessage::EquivocationProof(proof.clone()));
            }
        }
        self.observations.depose(leader.contact.peer);
        if self.leads() {
            // This leader has signed two lists itself, so another member should lead.
            self.step_down(ctx);
            self.home.membership = None;
            ctx.out.emit(SubgroupEvent::Changed { guest: false, leader: true });
            self.home.start_search_clock(ctx.now);
            return self.start_joining(ctx, Place::Home);
        }
        self.replace_deposed_leader(ctx);
    }
}

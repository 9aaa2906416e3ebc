//! Hands leadership over while the leader is alive (paths paper §4).
//!
//! A leader hands over to a better candidate, or because it leaves. It sends the table first, then the order to lead. The new
//! leader tells all members.

use std::time::Duration;

use super::membership::MembershipState;
use super::message::{Lead, LeaveSubgroup, MemberList, MoveTo, SubgroupMessage};
use super::succession::FormerLeader;
use super::{SubgroupCtx, SubgroupEvent, SubgroupTimer, Subgroups};
use crate::context::{Contact, Peer};

/// Time-out for copying the table, and for the new leader to appear.
const STEP_WITHIN: Duration = Duration::from_secs(3);
/// Candidates that a leaving leader tries before it just leaves.
const MAX_CANDIDATES: u8 = 2;
/// Most time-outs while copying the table, if the leader stays.
const MAX_COPY_WAITS: u8 = 10;

/// The progress of a handover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The leader copies the table to the successor.
    CopyingTable {
        /// Number of time-outs so far.
        waits: u8,
    },
    /// The successor has received the order to lead. Its list has not arrived yet.
    AwaitingList,
}

/// A handover in progress.
#[derive(Clone, Debug)]
pub(super) struct LeaderHandover<P> {
    pub(super) to: Contact<P>,
    pub(super) leaving: bool,
    step: Step,
    tried_candidates: Vec<P>,
}

impl<P: Peer> LeaderHandover<P> {
    /// Returns the successor, once it has received the order to lead.
    pub(super) fn successor(&self) -> Option<Contact<P>> {
        (self.step == Step::AwaitingList).then(|| self.to.clone())
    }
}

impl<P: Peer> Subgroups<P> {
    /// Returns whether this leader is leaving and still has to hand over.
    pub fn is_leaving(&self) -> bool {
        self.handover.as_ref().is_some_and(|handover| handover.leaving)
    }

    /// Returns the peers that receive the table: the next two candidates (paths paper §4), and the successor.
    pub fn followers(&self) -> Vec<Contact<P>> {
        if !self.leads() {
            return Vec::new();
        }
        let mut followers: Vec<_> = self.candidates().into_iter().take(2).collect();
        if let Some(handover) = &self.handover
            && !followers.contains(&handover.to)
        {
            followers.push(handover.to.clone());
        }
        followers
    }

    /// Hands over to a better candidate, and stays as a member.
    pub(super) fn hand_over(&mut self, ctx: &mut SubgroupCtx<'_, P>, to: Contact<P>) {
        self.start_handover(ctx, to, false);
    }

    /// Hands over, and then leaves the subgroup.
    pub(super) fn hand_over_and_leave(&mut self, ctx: &mut SubgroupCtx<'_, P>, to: Contact<P>) {
        self.start_handover(ctx, to, true);
    }

    fn start_handover(&mut self, ctx: &mut SubgroupCtx<'_, P>, to: Contact<P>, leaving: bool) {
        let mut tried_candidates = self.handover.take().map(|handover| handover.tried_candidates).unwrap_or_default();
        tried_candidates.push(to.peer);
        let peer = to.peer;
        let step = Step::CopyingTable { waits: 0 };
        self.handover = Some(LeaderHandover { to, leaving, step, tried_candidates });
        ctx.out.emit(SubgroupEvent::CopyTable(peer));
        self.timers.set(ctx, STEP_WITHIN, SubgroupTimer::ContinueHandover);
    }

    /// Continues the handover, because this candidate has the whole table.
    pub fn on_table_copied(&mut self, ctx: &mut SubgroupCtx<'_, P>, peer: P) {
        let is_awaited = |it: &LeaderHandover<P>| it.to.peer == peer && matches!(it.step, Step::CopyingTable { .. });
        if self.handover.as_ref().is_some_and(is_awaited) {
            self.send_lead(ctx);
        }
    }

    fn send_lead(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some((subgroup, term)) = self.home().map(|home| (home.subgroup(), home.list.term)) else { return };
        let Some(handover) = &mut self.handover else { return };
        handover.step = Step::AwaitingList;
        let lead = Lead { subgroup, term, leaving: handover.leaving };
        ctx.out.send(&handover.to, SubgroupMessage::Lead(lead));
        self.timers.set(ctx, STEP_WITHIN, SubgroupTimer::ContinueHandover);
    }

    pub(super) fn continue_handover(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(handover) = &mut self.handover else { return };
        match (handover.leaving, handover.step) {
            // A part of the table is better than none.
            (true, Step::CopyingTable { .. }) => self.send_lead(ctx),
            (false, Step::CopyingTable { waits }) if waits + 1 < MAX_COPY_WAITS => {
                handover.step = Step::CopyingTable { waits: waits + 1 };
                self.timers.set(ctx, STEP_WITHIN, SubgroupTimer::ContinueHandover);
            }
            (false, _) => self.handover = None,
            (true, Step::AwaitingList) => {
                let tried_candidates = handover.tried_candidates.clone();
                let next = self.candidates().into_iter().find(|candidate| !tried_candidates.contains(&candidate.peer));
                match next.filter(|_| tried_candidates.len() < usize::from(MAX_CANDIDATES)) {
                    Some(next) => self.hand_over_and_leave(ctx, next),
                    None => self.leave_at_once(ctx),
                }
            }
        }
    }

    /// Leaves without a successor, and tells the members.
    pub(super) fn leave_at_once(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        self.handover = None;
        if let Some(membership) = self.home.membership.take() {
            let leave = SubgroupMessage::Leave(LeaveSubgroup { subgroup: membership.subgroup() });
            for member in membership.relays(self.me) {
                ctx.out.send(member, leave.clone());
            }
        }
        self.finish_leaving(ctx);
    }

    fn finish_leaving(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        self.step_down(ctx);
        self.home = MembershipState::default();
        ctx.out.emit(SubgroupEvent::Changed { guest: false, leader: true });
        ctx.out.emit(SubgroupEvent::Left);
    }

    /// Completes the handover, because the new leader has sent its first list.
    pub(super) fn complete_handover(&mut self, ctx: &mut SubgroupCtx<'_, P>, list: &MemberList<P>) {
        let Some(handover) = self.handover.take() else { return };
        // The new leader's list lacks the members that joined during the handover. They know no other leader.
        if let Some(home) = self.home() {
            let move_to = MoveTo::new_leader(home.subgroup(), handover.to.clone());
            for member in home.relays(self.me).filter(|member| list.member(member.peer).is_none()) {
                ctx.out.send(member, SubgroupMessage::MoveTo(move_to.clone()));
            }
        }
        if handover.leaving {
            self.finish_leaving(ctx);
        }
    }

    /// Handles the leader's order to lead.
    pub(super) fn on_lead(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, lead: &Lead) {
        let Some(home) = self.home() else { return };
        let by_leader = home.is_led_by(from) && !self.leads();
        let member = home.list.member(self.me).is_some_and(|me| !me.guest);
        if by_leader && member && home.subgroup() == lead.subgroup && home.list.term == lead.term {
            self.record_predecessor(ctx.now, from);
            self.take_over(ctx, if lead.leaving { FormerLeader::Leaves } else { FormerLeader::Stays });
        }
    }
}

//! Merges small subgroups into larger ones (paths paper §2: "the nodes will be requested by their leader to join another subgroup
//! if the subgroup size is less than a threshold value").
//!
//! The threshold is a quarter of a full subgroup, and at least four. A subgroup that stays below it looks for another one with
//! room for all its members. The smaller of two joins the larger one. With equal sizes, the one with the smaller id moves, so
//! that they never swap members.
//!
//! Each member keeps its place until the other leader accepts it. Then it announces over new paths at once. The leader goes last,
//! and removes its registration.

use std::time::Duration;

use super::membership::Stage;
use super::message::{LeaveSubgroup, MoveTo, RegistryRequest, SubgroupMessage, Unregister};
use super::{Place, SubgroupCtx, Subgroups};
use crate::context::{Contact, Peer};

/// How long a subgroup may be small, because it is new or has just lost members.
const SMALL_FOR: Duration = Duration::from_secs(30);

/// A subgroup below this size is always small, because its paths hide nobody (design D18).
pub(super) const LEAST_MEMBERS: usize = 4;

impl<P: Peer> Subgroups<P> {
    pub(super) fn size(&self) -> usize {
        self.home().map_or(0, |home| home.list.size())
    }

    pub(super) fn is_small(&self, size: usize) -> bool {
        size < self.config.full.div_ceil(4).max(LEAST_MEMBERS).min(self.config.full)
    }

    /// Checks whether this leader's subgroup should merge with another.
    pub(super) fn consider_merging(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let (small, now) = (self.is_small(self.size()), ctx.now);
        let Some(leading) = &mut self.leading else { return };
        leading.merge_into = None;
        if !small || self.handover.is_some() {
            leading.small_since = None;
            return;
        }
        let since = *leading.small_since.get_or_insert(now);
        if now.since(since) < SMALL_FOR {
            return;
        }
        let Some(home) = self.home() else { return };
        // Pick a large one with room, so that nobody has to move twice.
        let Some(row) = self.draw_merge_target(ctx, home.list.size()) else { return };
        let (to, leader) = (row.statement.subgroup, row.statement.contact.clone());
        let move_to = MoveTo { subgroup: home.subgroup(), to, leader };
        for member in home.list.members.iter().skip(1).filter(|member| !member.guest) {
            ctx.out.send(&member.contact, SubgroupMessage::MoveTo(move_to.clone()));
        }
        if let Some(leading) = &mut self.leading {
            leading.merge_into = Some(move_to);
        }
        self.follow_members(ctx);
    }

    /// Joins the other subgroup once all members have left.
    pub(super) fn follow_members(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let into = self.leading.as_ref().and_then(|leading| leading.merge_into.clone());
        let is_last = self.size() == 1 && matches!(self.home.stage, Stage::Joined);
        let Some(MoveTo { to, leader, .. }) = into.filter(|_| is_last) else { return };
        self.home.steps = 0;
        self.ask_leader(ctx, Place::Home, to, leader);
    }

    /// Closes this leader's subgroup, because another one has accepted it.
    pub(super) fn dissolve(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(home) = self.led_subgroup().cloned() else { return };
        let (subgroup, term) = (home.subgroup(), home.list.term);
        if self.circle.is_none() {
            let unregister = Unregister::of(ctx.keys, subgroup, term);
            self.send_registration(ctx, subgroup, &RegistryRequest::Unregister(unregister));
        }
        self.announce_end(ctx);
        // Guests now look elsewhere, and other leaders stop asking.
        let linked = self.leading.iter().flat_map(|leading| leading.links.contacts());
        for member in home.relays(self.me).chain(linked) {
            ctx.out.send(member, SubgroupMessage::Leave(LeaveSubgroup { subgroup }));
        }
        self.leaders.closed_here = Some(subgroup);
        self.step_down(ctx);
    }

    /// Tells a leader that still asks this former leader that its subgroup has ended. A copy of the registry may have missed the end.
    pub fn refuse_to_lead(&self, ctx: &mut SubgroupCtx<'_, P>, from: P) {
        if let Some(subgroup) = self.leaders.closed_here.filter(|_| !self.leads()) {
            ctx.out.send(&Contact::bare(from), SubgroupMessage::Leave(LeaveSubgroup { subgroup }));
        }
    }

    /// Handles the leader's request to join another subgroup, or another leader of this one.
    pub(super) fn on_move_to(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, move_to: MoveTo<P>) {
        // In a circle, no leader can send its members elsewhere.
        if move_to.leader.peer == self.me || self.circle.is_some() && move_to.to != move_to.subgroup {
            return;
        }
        for place in Place::BOTH {
            if place == Place::Home && self.leads() {
                continue;
            }
            // A peer that sends members away no longer claims to lead them.
            self.state_mut(place)
                .claim
                .take_if(|claim| claim.claimant.peer == from && claim.subgroup == move_to.subgroup);
            let Some(membership) = &self.state(place).membership else { continue };
            if !membership.is_led_by(from)
                || membership.subgroup() != move_to.subgroup
                || !matches!(self.state(place).stage, Stage::Joined)
            {
                continue;
            }
            if move_to.to == move_to.subgroup {
                if place == Place::Home && self.observations.is_deposed(move_to.leader.peer) {
                    return;
                }
                return self.rejoin(ctx, place, move_to.to, move_to.leader);
            }
            self.state_mut(place).steps = 0;
            return self.ask_leader(ctx, place, move_to.to, move_to.leader);
        }
    }
}

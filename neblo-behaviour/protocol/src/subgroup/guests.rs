//! Guests: a leader publishes and searches as a guest of another subgroup (paths paper §2, design D12).

use std::time::Duration;

use super::membership::{MembershipState, Stage};
use super::merging::LEAST_MEMBERS;
use super::message::{JoinSubgroup, SubgroupMessage};
use super::{Place, SubgroupCtx, SubgroupEvent, SubgroupTimer, Subgroups};
use crate::context::{Peer, chance};

/// Average rounds until a leader takes a guest place that it does not need. Otherwise, the place would show that it publishes.
///
/// Tuned by hand: about an hour.
const ROUNDS_TO_IDLE_GUEST: u32 = 240;
/// How long a guest waits for the next leader.
///
/// Tuned by hand: enough for two candidates in a row. Meanwhile, nobody finds the guest's publications.
const LED_AGAIN_WITHIN: Duration = Duration::from_secs(6);

impl<P: Peer> Subgroups<P> {
    /// Looks for a subgroup to join as a guest. A circle has no other.
    pub fn want_guest(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        if self.circle.is_some() {
            return;
        }
        self.wants_guest = true;
        if self.has_poor_guest_place() && !self.is_leaving() {
            self.leave_place(ctx, Place::Guest);
            return self.change_guest_place(ctx);
        }
        if matches!(self.guest.stage, Stage::Idle) && !self.is_leaving() {
            self.guest.steps = 0;
            self.start_joining(ctx, Place::Guest);
        }
    }

    /// Returns whether the guest subgroup has shrunk so far that it hides nobody, while another is more than twice as large.
    fn has_poor_guest_place(&self) -> bool {
        self.guest().is_some_and(|guest| {
            guest.list.members.len() < LEAST_MEMBERS
                && guest.list.size() * 2 < self.largest_except(Some(guest.subgroup()))
        })
    }

    /// Leaves the guest subgroup, because the home subgroup has enough members.
    pub fn leave_guest(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        self.leave_place(ctx, Place::Guest);
        self.guest = MembershipState::default();
        self.wants_guest = false;
        ctx.out.emit(SubgroupEvent::Changed { guest: true, leader: true });
    }

    /// Draws whether this leader takes a guest place in this round without needing one.
    pub(super) fn draw_idle_guest(&self, ctx: &mut SubgroupCtx<'_, P>) -> bool {
        self.config.idle_guests && chance(ctx.rng, 1.0 / f64::from(ROUNDS_TO_IDLE_GUEST))
    }

    pub(super) fn on_guest_leader_lost(&mut self, ctx: &mut SubgroupCtx<'_, P>, peer: P) {
        let Some(guest) = self.guest().filter(|guest| guest.is_led_by(peer)) else { return };
        let has_other_members = guest.list.size() > 1;
        if self.accept_pending_claim(ctx, Place::Guest, peer) {
            // The new leader lists this guest, and others use it as a relay.
            return;
        }
        if !has_other_members {
            // A guest cannot lead.
            return self.change_guest_place(ctx);
        }
        // The guest waits for the next leader, because others use it as their first relay.
        if self.guest.leaderless_since.is_none() {
            self.guest.leaderless_since = Some(ctx.now);
            self.timers.stop(SubgroupTimer::ContinueJoining(Place::Guest));
            self.timers.set(ctx, LED_AGAIN_WITHIN, SubgroupTimer::LeaveLeaderless);
        }
    }

    /// Asks a lost leader for the guest place again. It may be alive, and have removed this guest when their link ended.
    pub(super) fn ask_lost_guest_leader(&mut self, ctx: &mut SubgroupCtx<'_, P>, peer: P) {
        let Some(guest) = self.guest().filter(|guest| guest.is_led_by(peer)) else { return };
        let statement = self.statement(ctx, guest.subgroup(), Place::Guest);
        if let Some((leader, statement)) = guest.leader().zip(statement) {
            ctx.out.send(&leader.contact, SubgroupMessage::Join(JoinSubgroup { statement }));
        }
    }

    /// Looks for another subgroup, because no new leader has appeared.
    pub(super) fn leave_leaderless(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        if self.guest.leaderless_since.is_some() {
            self.change_guest_place(ctx);
        }
    }

    pub(super) fn change_guest_place(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        self.guest = MembershipState::default();
        ctx.out.emit(SubgroupEvent::Changed { guest: true, leader: true });
        self.want_guest(ctx);
    }
}

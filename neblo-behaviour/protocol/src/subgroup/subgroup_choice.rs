//! Picks another subgroup to join.
//!
//! The size of a subgroup is its leader's claim. If newcomers simply took the largest or the emptiest, one lying leader would
//! attract them all. So they draw one of several. Then they check its list, on which each member has a proof of work.

use super::membership::{Membership, Stage};
use super::message::{LeaderRow, LeaveSubgroup, MemberList, SubgroupMessage};
use super::{Place, SubgroupCtx, Subgroups};
use crate::address::OverlayAddr;
use crate::context::{Contact, Peer, below};

/// The size of a subgroup, as its leader claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ClaimedSize {
    members: usize,
    /// Number of members at which it is full.
    full: usize,
}

impl<P: Peer> Subgroups<P> {
    /// Returns the claimed size of a subgroup, limited to this network's full size.
    fn claimed_size(&self, row: &LeaderRow<P>) -> ClaimedSize {
        let limited = |claimed: u16| usize::from(claimed).min(self.config.full);
        ClaimedSize { members: limited(row.size), full: limited(row.full) }
    }

    /// Returns the claimed size of the largest other subgroup.
    pub fn largest_other(&self) -> usize {
        self.largest_except(None)
    }

    /// Returns the claimed size of the largest subgroup, without the home subgroup and `except`.
    pub(super) fn largest_except(&self, except: Option<OverlayAddr>) -> usize {
        let home = self.home().map(Membership::subgroup);
        let others = self.leaders().filter(|row| ![home, except].contains(&Some(row.statement.subgroup)));
        others.map(|row| self.claimed_size(row).members).max().unwrap_or(0)
    }

    /// Draws one of the large subgroups other than `except`. A path hides well there, because they have at least half of the largest
    /// one's claimed size.
    pub(super) fn draw_largest(
        &self,
        ctx: &mut SubgroupCtx<'_, P>,
        except: Option<OverlayAddr>,
    ) -> Option<LeaderRow<P>> {
        self.draw_large(ctx, |_, subgroup| Some(subgroup) != except)
    }

    /// Draws a large subgroup with room for all `size` members of this one. It must be larger, or equal with a larger id.
    pub(super) fn draw_merge_target(&self, ctx: &mut SubgroupCtx<'_, P>, size: usize) -> Option<LeaderRow<P>> {
        let home = self.home()?.subgroup();
        self.draw_large(ctx, |other, subgroup| {
            other.members + size <= other.full && (other.members, subgroup) > (size, home)
        })
    }

    fn draw_large(
        &self,
        ctx: &mut SubgroupCtx<'_, P>,
        fits: impl Fn(ClaimedSize, OverlayAddr) -> bool,
    ) -> Option<LeaderRow<P>> {
        let home = self.home().map(Membership::subgroup);
        let others = self.leaders().filter(|row| Some(row.statement.subgroup) != home);
        let fitting: Vec<_> = others.filter(|row| fits(self.claimed_size(row), row.statement.subgroup)).collect();
        let largest = fitting.iter().map(|row| self.claimed_size(row).members).max()?;
        let large: Vec<_> = fitting.into_iter().filter(|row| self.claimed_size(row).members * 2 >= largest).collect();
        large.get(below(ctx.rng, large.len())).map(|row| (*row).clone())
    }

    /// Draws two subgroups with room, and returns the emptier one.
    pub(super) fn draw_with_room(&self, ctx: &mut SubgroupCtx<'_, P>) -> Option<OverlayAddr> {
        let offers = self.leaders().map(|row| (self.claimed_size(row), row.statement.subgroup));
        let with_room: Vec<_> = offers.filter(|(size, _)| size.members < size.full).collect();
        let drawn = [(); 2].map(|()| with_room.get(below(ctx.rng, with_room.len())));
        drawn.into_iter().flatten().min().map(|(_, subgroup)| *subgroup)
    }

    /// Returns whether to decline a place after seeing the list.
    ///
    /// A member declines if the new subgroup is smaller than its own. A guest declines if less than half of the claimed members
    /// exist. In a circle, a poll has decided.
    pub(super) fn should_decline(&self, place: Place, list: &MemberList<P>) -> bool {
        let members = list.size();
        if place == Place::Guest {
            let claimed = self.leaders.get(list.subgroup).map_or(0, |row| self.claimed_size(row).members);
            return members * 2 < claimed;
        }
        let former =
            self.home().filter(|home| self.home.leaderless_since.is_none() && home.subgroup() != list.subgroup);
        self.circle.is_none() && former.is_some() && members < self.size()
    }

    /// Declines the place, and tells the leader that has offered it.
    pub(super) fn decline(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place, from: P, subgroup: OverlayAddr) {
        ctx.out.send(&Contact::bare(from), SubgroupMessage::Leave(LeaveSubgroup { subgroup }));
        self.leaders.remove(subgroup);
        if place == Place::Guest && !self.guest.has_place() {
            return self.start_over_soon(ctx, Place::Guest);
        }
        self.state_mut(place).stage = Stage::Joined;
    }
}

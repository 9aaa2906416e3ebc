//! A full circle: a peer notices that it is turned away, and members spread the founder's larger limit.

use super::admission::Admission;
use super::{SubgroupCtx, SubgroupEvent, Subgroups};
use crate::circle::SizeLimit;
use crate::config::USUAL_SUBGROUP_SIZE;
use crate::context::{Contact, Peer};
use crate::seal::Keys;

impl<P: Peer> Admission<P> {
    /// Tells a member the founder's limit, if there is one.
    pub(super) fn send_size_limit(&self, ctx: &mut SubgroupCtx<'_, P>, to: Contact<P>) {
        if let Some(limit) = self.roster.size_limit() {
            ctx.out.emit(SubgroupEvent::SendSizeLimit { to, limit: Box::new(limit.clone()) });
        }
    }
}

impl<P: Peer> Subgroups<P> {
    /// Returns the number of members at which this peer's subgroup is full.
    pub(crate) fn member_limit(&self) -> usize {
        self.full_size()
    }

    /// Returns whether the leader of this peer's circle has had no room for it.
    pub(crate) fn is_turned_away(&self) -> bool {
        let leader = self.circle.as_ref().and_then(|circle| circle.turned_away_by);
        leader.is_some_and(|leader| self.home().is_none_or(|home| home.list.member(leader).is_none()))
    }

    /// Records the leader that has no room for this peer, or that there is none any more.
    pub(super) fn set_turned_away(&mut self, ctx: &mut SubgroupCtx<'_, P>, by: Option<P>) {
        if self.circle.as_mut().is_some_and(|circle| std::mem::replace(&mut circle.turned_away_by, by) != by) {
            ctx.out.emit(SubgroupEvent::Changed { guest: false, leader: false });
        }
    }

    /// Takes the saved limit at the start. A computer of the founder states its own setting, unless that is the usual one.
    pub(super) fn restore_size_limit(&mut self, keys: &dyn Keys<P>) {
        let Some(circle) = &mut self.circle else { return };
        if self.config.full != USUAL_SUBGROUP_SIZE || circle.roster.size_limit().is_some() {
            circle.roster.state_size_limit(keys, self.config.full);
        }
        self.config.full = circle.roster.size_limit().map_or(0, |limit| limit.members.into()).max(self.config.full);
    }

    pub(crate) fn on_size_limit(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, limit: SizeLimit) {
        let (others, members) = (self.list_to_tell(from), usize::from(limit.members));
        let Some(circle) = &mut self.circle else { return };
        if !circle.checks.take(ctx.now, circle.roster.people().party(from), 1)
            || !circle.roster.add_size_limit(ctx.keys, limit)
        {
            return;
        }
        for other in others {
            circle.send_size_limit(ctx, other);
        }
        self.config.full = self.config.full.max(members);
        self.save_circle(ctx);
        if self.is_turned_away() {
            self.restart_polls(ctx);
            self.start_poll(ctx);
        }
    }
}

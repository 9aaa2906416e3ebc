//! The pool: the members among whom this peer draws a relay (design D24).
//!
//! It holds the fast members with a direct connection. Others can lie about speeds and addresses, or make hole punching fail. So a fixed
//! part of the people always remains: the next best members fill the pool up.

use std::collections::BTreeSet;

use derive_where::derive_where;

use super::first_relays::{Candidates, Draw, FirstPool};
use super::own_paths::OwnPath;
use super::speeds::{FIRST_RELAYS_REMAIN, LATER_RELAYS_REMAIN};
use super::{PathCtx, PathEvent, Paths};
use crate::context::Peer;

/// Fewest people that remain as first relays, and as last ones, if there are so many. With fewer, the last relay would name the one
/// before it.
const LEAST_POOL: usize = 3;
/// A member behind a circuit ranks like one that is so many times slower. Its streams share the line of a third member, who sees their
/// sizes.
const CIRCUIT_PENALTY: u32 = 4;

/// The members that this peer may not reach directly.
#[derive(Debug)]
#[derive_where(Default)]
pub(crate) struct Routes<P> {
    /// Their check has not ended.
    pub(crate) unknown: BTreeSet<P>,
    /// It reaches them only through a circuit.
    pub(crate) relayed: BTreeSet<P>,
    /// They reach many others only through circuits. This peer may be one of them.
    pub(crate) limited: BTreeSet<P>,
}

impl<P: Peer> Paths<P> {
    pub(crate) fn set_routes(&mut self, routes: Routes<P>) {
        self.routes = routes;
        self.updates += 1;
    }

    /// Returns the pool of first relays. Members count as direct until their check has failed.
    pub(super) fn find_first_pool(&self, candidates: &Candidates<'_, P>) -> FirstPool<P> {
        let mut members: Vec<P> = candidates.list().map(|relay| relay.peer).collect();
        let mut slow = self.speeds.find_slow_first(candidates, &self.people);
        let least = |people: usize| (people * FIRST_RELAYS_REMAIN).div_ceil(100).max(LEAST_POOL);
        let is_relayed = |peer: &P| self.routes.relayed.contains(peer);
        let left_out = self.leave_out(&members, &slow, least, is_relayed, is_relayed);
        members.retain(|peer| !left_out.contains(peer));
        let has_slow = members.iter().any(|peer| slow.contains(peer));
        // Otherwise, somebody could move the owner on to another relay by letting more holes through.
        let keeps_slow = self.first_relays.last_draw().is_some_and(|draw| draw.has_slow);
        slow.retain(|peer| left_out.contains(peer) && !keeps_slow);
        FirstPool { members, has_slow, left_out, slow }
    }

    /// Returns the members to leave out as the next relay. A last relay should also reach the last relays of other paths.
    pub(super) fn leave_out_later(&self, members: &[P], is_last: bool) -> Vec<P> {
        let slow = self.speeds.find_slow_later(members.iter().copied(), &self.people);
        let least =
            |people: usize| (people * LATER_RELAYS_REMAIN).div_ceil(100).max(if is_last { LEAST_POOL } else { 0 });
        let is_relayed = |peer: &P| self.routes.relayed.contains(peer) || is_last && self.routes.limited.contains(peer);
        self.leave_out(members, &slow, least, is_relayed, |peer| is_relayed(peer) || self.routes.unknown.contains(peer))
    }

    /// Returns the slow and the doubtful members, except the best of them that must fill the pool up to `least` of all people.
    fn leave_out(
        &self,
        members: &[P],
        slow: &[P],
        least: impl Fn(usize) -> usize,
        is_relayed: impl Fn(&P) -> bool,
        is_doubtful: impl Fn(&P) -> bool,
    ) -> Vec<P> {
        let (mut left_out, mut pool): (Vec<P>, Vec<P>) =
            members.iter().partition(|peer| slow.contains(peer) || is_doubtful(peer));
        if left_out.len() == slow.len() {
            return left_out;
        }
        left_out.sort_by_key(|peer| {
            let speed = self.speeds.stated(*peer) / if is_relayed(peer) { CIRCUIT_PENALTY } else { 1 };
            // Among equals, each peer prefers other ones.
            (speed, !is_relayed(peer), !is_doubtful(peer), *peer < self.me, *peer)
        });
        let least = least(self.people.count(members.iter().copied()));
        while self.people.count(pool.iter().copied()) < least
            && let Some(best) = left_out.pop()
        {
            pool.push(best);
        }
        left_out
    }

    /// Returns the pool of first relays for this peer's own paths.
    fn find_own_pool(&self) -> Option<FirstPool<P>> {
        let view = self.own_view.as_ref()?;
        Some(self.find_first_pool(
            &Candidates::new(view, &self.backed_off, &self.people, self.reach).avoiding(&self.avoided.0),
        ))
    }

    /// Counts the people in that pool. This peer's own user and the leader's do not count.
    pub(crate) fn count_pool(&self) -> usize {
        let Some((view, pool)) = self.own_view.as_ref().zip(self.find_own_pool()) else { return 0 };
        let leader = Some(view.leader.peer).filter(|leader| *leader != self.me);
        let people = self.people.count(pool.members.into_iter().chain(leader).chain([self.me]));
        people.saturating_sub(if self.people.is_same(view.leader.peer, self.me) { 1 } else { 2 })
    }

    /// Returns whether to draw the first relay for good, or again.
    ///
    /// A public node of an open network keeps its first draw. There, an attacker could add members to cause the second.
    pub(crate) fn is_draw_due(&self) -> bool {
        let may_draw = self.people.is_circle() || !self.reach.is_dialable;
        may_draw && self.first_relays.is_draw_due(|| self.count_pool())
    }

    /// Draws the first relay for good, if that is due, and moves the paths there.
    pub(crate) fn draw_for_good(&mut self, ctx: &mut PathCtx<'_, P>) {
        let Some((view, pool)) = self.own_view.clone().zip(self.find_own_pool()).filter(|_| self.is_draw_due()) else {
            return;
        };
        let draw = Draw { people: self.count_pool(), has_slow: pool.has_slow };
        let candidates =
            Candidates::new(&view, &self.backed_off, &self.people, self.reach).avoiding(&self.avoided.0).within(&pool);
        self.first_relays.draw_for_good(ctx.rng, ctx.now, candidates, &pool.members, draw);
        ctx.out.emit(PathEvent::FirstRelaysChanged);
        self.leave_former_first_relay(ctx);
    }

    /// Returns whether this peer reaches the first relay of one of its paths only through a circuit.
    pub(crate) fn is_first_link_relayed(&self) -> bool {
        self.own.in_use().filter_map(OwnPath::first_relay).any(|first| self.routes.relayed.contains(&first))
    }
}

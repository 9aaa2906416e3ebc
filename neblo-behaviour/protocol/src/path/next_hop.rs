//! Draws the next hop of a path, so that no relay but the first learns its owner (design D10).
//!
//! Leader, keeper and other end all see the last relay. So each member has the same chance to be last, for each owner of a path.
//!
//! If only three people can relay, a middle relay could rule out itself and the first, and would know the owner. These paths have none:
//!
//! | path | share | the leader sees | the third member sees |
//! |---|---|---|---|
//! | owner, first relay, owner | 1/3 | the owner | |
//! | owner, first relay | 1/3 | the first relay | |
//! | owner, first relay, third member | 1/6 | the third member | the first relay |
//! | owner, third member | 1/6 | the third member | the owner |

use super::reach::is_open_to_all;
use super::{PathCtx, Paths, RELAYS, View};
use crate::context::{Contact, Peer, Time, chance};

/// Fewest people, with the owner but without the leader, whose paths have a middle relay. It is then left with two suspects.
const LEAST_FOR_MIDDLE_RELAY: usize = 4;
/// From this size of the pool on, the last relay differs from the first and the middle one. Its chance to be the owner then rises by a ninth
/// at most.
const LARGE_POOL: usize = 20;
/// Share of the paths without a middle relay that skip the first relay too.
const SKIPS_FIRST_RELAY: f64 = 1.0 / 6.0;
/// Share of the other such paths for which the first relay draws only between itself and the owner. That evens out the skipped ones.
const AVOIDS_THIRD_MEMBER: f64 = 2.0 / 5.0;

/// The next hop of a path.
#[derive(Debug)]
pub(super) enum NextHop<P> {
    /// Another relay, with the count for its [`Open`](super::Open).
    Relay { contact: Contact<P>, left: Option<u8> },
    /// The leader, which makes this peer the last relay.
    Leader,
}

/// The kind of path that a subgroup's size allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shape {
    /// One or two people can relay, so the path hides nobody (design D18).
    Weak,
    WithoutMiddleRelay,
    Full,
}

impl<P: Peer> Paths<P> {
    /// Returns the kind of path that the listed members allow.
    pub(super) fn find_shape(&self, view: &View<P>) -> Shape {
        let me = Some(self.me).filter(|me| *me != view.leader.peer);
        match self.people.count(view.relays.iter().map(|relay| relay.peer).chain(me)) {
            LEAST_FOR_MIDDLE_RELAY.. => Shape::Full,
            3 => Shape::WithoutMiddleRelay,
            _ => Shape::Weak,
        }
    }

    /// Picks the member to which an owner with this `first` relay sends its path, and the count for it.
    ///
    /// The owner decides on the middle relay, because others may hear later that somebody has left. It asks for all three if the member list
    /// lacks its first relay: the leader may have forged that list.
    pub(super) fn choose_first_hop(
        &self,
        ctx: &mut PathCtx<'_, P>,
        view: &View<P>,
        first: Contact<P>,
    ) -> (Contact<P>, u8) {
        let is_listed = view.relays.iter().any(|relay| relay.peer == first.peer);
        if !is_listed || self.find_shape(view) != Shape::WithoutMiddleRelay {
            return (first, RELAYS);
        }
        // A leader relays for nobody, so the third member would know that the path is its own.
        let skips_first = view.leader.peer != self.me && chance(ctx.rng, SKIPS_FIRST_RELAY);
        let third = skips_first.then(|| self.draw_third_member(ctx, view, first.peer)).flatten();
        third.map_or((first, 2), |third| (third, 1))
    }

    /// Draws a node of the person who is neither this peer's user, nor that of its `first` relay.
    fn draw_third_member(&self, ctx: &mut PathCtx<'_, P>, view: &View<P>, first: P) -> Option<Contact<P>> {
        let is_third = |relay: &&Contact<P>| {
            [first, self.me].iter().all(|peer| !self.people.is_same(*peer, relay.peer))
                && self.reach.can_connect(relay)
                && !self.backed_off.contains(ctx.now, relay.peer)
        };
        let third: Vec<_> = view.relays.iter().filter(is_third).cloned().collect();
        self.people.draw(ctx.rng, &third, |relay| relay.peer).cloned()
    }

    /// Picks the next hop of a path that has come from `previous` with the count `left`.
    ///
    /// A path has no count if its sender takes this peer for the leader. A coin then decides.
    pub(super) fn choose_next_hop(
        &self,
        ctx: &mut PathCtx<'_, P>,
        relays: &[Contact<P>],
        previous: P,
        left: Option<u8>,
    ) -> NextHop<P> {
        let continues = left.map_or_else(|| chance(ctx.rng, self.config.p), |left| left > 1);
        let hop = self.choose_relay(ctx, relays, previous, left);
        if continues { hop } else { NextHop::Leader }
    }

    /// Picks the next relay. If this peer draws itself, or finds nobody, the path goes on to the leader.
    pub(super) fn choose_relay(
        &self,
        ctx: &mut PathCtx<'_, P>,
        relays: &[Contact<P>],
        previous: P,
        left: Option<u8>,
    ) -> NextHop<P> {
        let skips_middle = matches!(left, Some(2..)) && !self.has_room_for_middle_relay(ctx.now, relays);
        let left = if skips_middle { Some(1) } else { left.map(|left| left.saturating_sub(1)) };
        let mut members: Vec<_> = relays.iter().collect();
        if skips_middle && chance(ctx.rng, AVOIDS_THIRD_MEMBER) {
            members
                .retain(|relay| self.people.is_same(relay.peer, previous) || self.people.is_same(relay.peer, self.me));
        }
        let me = Contact { peer: self.me, addresses: ctx.me.addresses.clone() };
        let is_last = left == Some(1);
        members.extend(is_last.then_some(&me));
        match self.draw_relay(ctx, &members, previous, is_last) {
            Some(relay) if relay.peer != self.me => NextHop::Relay { contact: relay.clone(), left },
            _ => NextHop::Leader,
        }
    }

    /// Returns whether enough members are alive for a middle relay. During a repair, the member list still names the dead one.
    fn has_room_for_middle_relay(&self, now: Time, relays: &[Contact<P>]) -> bool {
        let alive = relays.iter().map(|relay| relay.peer).filter(|peer| !self.backed_off.contains(now, *peer));
        self.people.count(alive.chain([self.me])) >= LEAST_FOR_MIDDLE_RELAY
    }

    /// Draws a relay among these members. The owner is one of them: otherwise, each path would clear one more suspect for the colluders on
    /// it.
    ///
    /// It draws one that this peer can connect to, if there is any. A last relay should also be open to those of other paths.
    ///
    /// Among those, it avoids the previous hop, and all nodes of that person or its own, except for a last relay from a small pool. Last,
    /// it avoids those outside the pool: slow ones, and those without a direct connection.
    fn draw_relay<'a>(
        &self,
        ctx: &mut PathCtx<'_, P>,
        members: &[&'a Contact<P>],
        previous: P,
        is_last: bool,
    ) -> Option<&'a Contact<P>> {
        let rank_reach = |relay: &Contact<P>| {
            let can_connect = relay.peer == self.me || self.reach.can_connect(relay);
            (can_connect, is_last && relay.has_addresses(), is_last && is_open_to_all(relay))
        };
        let best = members.iter().map(|relay| rank_reach(relay)).max();
        let reachable = members.iter().filter(|relay| Some(rank_reach(relay)) == best);
        let reachable: Vec<_> = reachable.map(|relay| relay.peer).collect();
        let left_out = self.leave_out_later(&reachable, is_last);
        let pool = reachable.iter().copied().filter(|peer| !left_out.contains(peer));
        let is_even = is_last && self.people.count(pool) < LARGE_POOL;
        self.backed_off.choose_best(ctx.rng, ctx.now, members.iter().copied(), &self.people, |relay| {
            let is_other = [previous, self.me].map(|peer| is_even || !self.people.is_same(peer, relay.peer));
            (rank_reach(relay), is_other, !left_out.contains(&relay.peer))
        })
    }
}

//! Keeps slow relays off paths, because a stream is only as fast as its slowest one (design D33).
//!
//! Members state their speeds themselves, so anybody can claim to be fast. Therefore speed only decides who is left out. A fixed part
//! of the people always remains, and all of them have the same chance.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use derive_where::derive_where;

use super::first_relays::Candidates;
use super::{PathCtx, PathTimer, Paths, View};
use crate::circle::People;
use crate::context::{Contact, Peer, Time};

/// Percent of the people that remain as first relays, and as later ones. A liar's chance grows 2 and 3.3 times at most.
pub(super) const FIRST_RELAYS_REMAIN: usize = 50;
pub(super) const LATER_RELAYS_REMAIN: usize = 30;
/// Fewest people among whom a node leaves anybody out. At least four then remain as first relays.
const LEAST_PEOPLE: usize = 7;
/// Times that a node replaces its paths because relays have become slow. A member could otherwise keep changing its speed, until it is
/// on every path.
const MAX_REPLACEMENTS: u8 = 6;
/// Time for a new speed to reach all members. Until then, a relay may still pick a slow one.
const SPEEDS_SPREAD_WITHIN: Duration = Duration::from_millis(500);
/// Time for publishers to replace their paths, and to renew their rows over the new ones.
const PATHS_REPLACED_WITHIN: Duration = Duration::from_secs(1);

/// The speeds that fellow members have stated.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Speeds<P> {
    /// KiB a second.
    stated: BTreeMap<P, u32>,
    /// The members that relays may pick for this peer's paths, and since when.
    eligible: BTreeMap<P, Time>,
    /// The members that are too slow as first relays.
    slow_first: Vec<P>,
    /// Paths since this time may have a slow relay. The news is still on its way to other members.
    noticed: Option<Time>,
    /// Paths from this period may have a slow relay, and are replaced.
    slowed: Option<Range<Time>>,
    replacements: u8,
}

impl<P: Peer> Speeds<P> {
    /// Returns whether a path from this time may have a relay that has become slow.
    pub(super) fn is_slowed(&self, set_up_at: Time) -> bool {
        self.slowed.as_ref().is_some_and(|period| period.contains(&set_up_at))
    }

    /// Returns the speed that a member has stated, or 0.
    pub(super) fn stated(&self, peer: P) -> u32 {
        self.stated.get(&peer).copied().unwrap_or(0)
    }

    /// Returns the slow ones among possible first relays. One that has stated no speed yet keeps its place, as after a restart.
    pub(super) fn find_slow_first(&self, candidates: &Candidates<'_, P>, people: &People<P>) -> Vec<P> {
        let mut slow = self.find_slow(candidates.list().map(|relay| relay.peer), people, FIRST_RELAYS_REMAIN);
        slow.retain(|peer| self.stated.contains_key(peer));
        slow
    }

    /// Returns the slow ones among possible later relays. Those without a speed count too, because slow lines take longest to measure.
    pub(super) fn find_slow_later(&self, relays: impl Iterator<Item = P>, people: &People<P>) -> Vec<P> {
        self.find_slow(relays, people, LATER_RELAYS_REMAIN)
    }

    /// Returns all but the fastest `remain` percent of the people.
    fn find_slow(&self, relays: impl Iterator<Item = P>, people: &People<P>, remain: usize) -> Vec<P> {
        if self.stated.is_empty() {
            return Vec::new();
        }
        let peers: Vec<P> = relays.collect();
        let weighed = peers.iter().zip(people.weigh(&peers));
        let mut all: Vec<_> = weighed.map(|(peer, weight)| (self.stated.get(peer), *peer, weight)).collect();
        let total: u64 = all.iter().map(|(.., weight)| weight).sum();
        let known: u64 = all.iter().filter(|(speed, ..)| speed.is_some()).map(|(.., weight)| weight).sum();
        // Until most lines are measured, nobody can tell which ones are fast.
        if people.count(peers.iter().copied()) < LEAST_PEOPLE || known * 4 < total * 3 {
            return Vec::new();
        }
        all.sort_unstable();
        let mut faster = 0;
        let least = all.iter().rfind(|(.., weight)| {
            faster += weight;
            faster * 100 >= total * remain as u64
        });
        let least = least.and_then(|(speed, ..)| *speed);
        all.iter().take_while(|(speed, ..)| *speed < least).map(|(_, peer, _)| *peer).collect()
    }

    /// Updates which members relays may pick. Returns since when they could pick one that has become slow.
    fn update_eligible(&mut self, now: Time, me: P, relays: &[Contact<P>], people: &People<P>) -> Option<Time> {
        let members = || relays.iter().map(|relay| relay.peer).chain([me]);
        // Each relay compares the others. So the fastest one is the last to leave anybody out.
        let fastest = members().max_by_key(|peer| self.stated.get(peer));
        let slow = self.find_slow_later(members().filter(|peer| Some(*peer) != fastest), people);
        let since = slow.iter().filter_map(|peer| self.eligible.get(peer)).min().copied();
        let fast = members().filter(|peer| !slow.contains(peer));
        self.eligible = fast.map(|peer| (peer, self.eligible.get(&peer).copied().unwrap_or(now))).collect();
        since
    }
}

impl<P: Peer> Paths<P> {
    /// Updates the speeds that fellow members have stated, in KiB a second. Call it before [`set_views`](Self::set_views).
    pub fn set_speeds(&mut self, stated: BTreeMap<P, u32>) {
        self.speeds.stated = stated;
        self.updates += 1;
    }

    /// Returns the lowest speed that a possible relay states. The owner of a path does not know its middle relay.
    pub(crate) fn find_slowest_relay_speed(&self) -> Option<u32> {
        let others = self.speeds.eligible.keys().filter(|peer| **peer != self.me);
        others.filter_map(|peer| self.speeds.stated.get(peer)).min().copied()
    }

    /// Notices relays that have become slow.
    pub(super) fn check_speeds(&mut self, ctx: &mut PathCtx<'_, P>) {
        let Some(view) = self.own_view.clone() else { return };
        let later = self.speeds.update_eligible(ctx.now, self.me, &view.relays, &self.people);
        let since = later.into_iter().chain(self.update_slow_first(&view)).min();
        let Some(since) = since.filter(|_| self.speeds.replacements < MAX_REPLACEMENTS) else { return };
        let before = self.speeds.noticed.unwrap_or(since);
        self.speeds.noticed = Some(before.min(since));
        self.timers.set(ctx, SPEEDS_SPREAD_WITHIN, PathTimer::ReplaceSlowed);
    }

    /// Updates the slow first relays. Returns the time of the oldest path whose first relay has become slow.
    fn update_slow_first(&mut self, view: &View<P>) -> Option<Time> {
        let candidates = Candidates::new(view, &self.backed_off, &self.people, self.reach).avoiding(&self.avoided.0);
        let slow = self.find_first_pool(&candidates).slow;
        let before = std::mem::replace(&mut self.speeds.slow_first, slow);
        let is_new = |first: &Contact<P>| self.speeds.slow_first.contains(&first.peer) && !before.contains(&first.peer);
        self.own.iter().filter(|path| path.first().is_some_and(is_new)).map(|path| path.set_up_at).min()
    }

    /// Replaces the paths that may have a slow relay.
    pub(super) fn replace_slowed(&mut self, ctx: &mut PathCtx<'_, P>) {
        let speeds = &mut self.speeds;
        let Some(since) = speeds.noticed.take() else { return };
        let times = || self.own.iter().map(|path| path.set_up_at);
        if !times().any(|at| (since..ctx.now).contains(&at) && !speeds.is_slowed(at)) {
            return;
        }
        speeds.replacements += 1;
        speeds.slowed = Some(times().filter(|at| speeds.is_slowed(*at)).fold(since, Time::min)..ctx.now);
        self.timers.set(ctx, PATHS_REPLACED_WITHIN, PathTimer::ReportFaster);
        self.check_own(ctx);
    }
}

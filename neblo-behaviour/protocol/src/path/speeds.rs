//! Keeps slow relays off paths, because a stream is only as fast as its slowest one (design D33).
//!
//! Members state their speeds themselves, so anybody can claim to be fast. Therefore speed only decides who is left out. A fixed part
//! of the people always remains, and all of them have the same chance.

use std::collections::BTreeMap;
use std::ops::Range;

use derive_where::derive_where;

use super::{PathCtx, Paths};
use crate::circle::People;
use crate::context::{Contact, Peer, Time};

/// Percent of the people that remain as first relays, and as later ones. A liar's chance grows 2.5 and 3.3 times at most.
pub(super) const FIRST_RELAYS_REMAIN: u64 = 40;
pub(super) const LATER_RELAYS_REMAIN: u64 = 30;
/// Fewest people among whom a node leaves anybody out. At least three then remain as first relays.
const LEAST_PEOPLE: usize = 7;
/// Times that a node replaces its paths because relays have become slow. A member could otherwise keep changing its speed, until it is
/// on every path.
const MAX_REPLACEMENTS: u8 = 6;

/// The speeds that fellow members have stated.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Speeds<P> {
    /// KiB a second.
    stated: BTreeMap<P, u32>,
    /// The relays for this peer's paths that it does not count as slow, and since when.
    eligible: BTreeMap<P, Time>,
    /// Paths from this period may have a relay that has become slow.
    slowed: Option<Range<Time>>,
    replacements: u8,
}

impl<P: Peer> Speeds<P> {
    /// Returns whether a path from this time may have a relay that has become slow.
    pub(super) fn is_slowed(&self, set_up_at: Time) -> bool {
        self.slowed.as_ref().is_some_and(|period| period.contains(&set_up_at))
    }

    /// Returns the slow ones among these relays. At least `remain` percent of the people are not.
    pub(super) fn find_slow<'a>(
        &self,
        relays: impl Iterator<Item = &'a Contact<P>>,
        people: &People<P>,
        remain: u64,
    ) -> Vec<P> {
        if self.stated.is_empty() {
            return Vec::new();
        }
        let peers: Vec<P> = relays.map(|relay| relay.peer).collect();
        let weights = people.weigh(&peers);
        let known =
            peers.iter().zip(&weights).filter_map(|(peer, weight)| Some((*self.stated.get(peer)?, *peer, *weight)));
        let mut known: Vec<_> = known.collect();
        let of_known: u64 = known.iter().map(|(.., weight)| weight).sum();
        // Fast lines are measured first. Until most are, an average one would look slow.
        if people.count(peers.iter().copied()) < LEAST_PEOPLE || of_known * 4 < weights.iter().sum::<u64>() * 3 {
            return Vec::new();
        }
        known.sort_unstable();
        let mut faster = 0;
        let least = known.iter().rfind(|(.., weight)| {
            faster += weight;
            faster * 100 >= of_known * remain
        });
        let least = least.map_or(0, |(speed, ..)| *speed);
        known.iter().take_while(|(speed, ..)| *speed < least).map(|(_, peer, _)| *peer).collect()
    }
}

impl<P: Peer> Paths<P> {
    /// Updates the speeds that fellow members have stated, in KiB a second. Call it before [`set_views`](Self::set_views).
    pub fn set_speeds(&mut self, stated: BTreeMap<P, u32>) {
        self.speeds.stated = stated;
    }

    /// Notices relays that have become slow. [`check_own`](Self::check_own) then replaces the paths that may use them.
    pub(super) fn check_speeds(&mut self, ctx: &PathCtx<'_, P>) {
        let Some(view) = &self.own_view else { return };
        let speeds = &mut self.speeds;
        let slow = speeds.find_slow(view.relays.iter(), &self.people, LATER_RELAYS_REMAIN);
        // A newcomer states its speed within seconds. Older paths cannot have it, and stay.
        let since = slow.iter().filter_map(|peer| speeds.eligible.get(peer)).min().copied().unwrap_or(ctx.now);
        let times = || self.own.iter().map(|path| path.set_up_at);
        let is_new = |at: Time| (since..ctx.now).contains(&at) && !speeds.is_slowed(at);
        if times().any(is_new) && speeds.replacements < MAX_REPLACEMENTS {
            speeds.replacements += 1;
            speeds.slowed = Some(times().filter(|at| speeds.is_slowed(*at)).fold(since, Time::min)..ctx.now);
        }
        let fast = view.relays.iter().map(|relay| relay.peer).filter(|peer| !slow.contains(peer));
        speeds.eligible = fast.map(|peer| (peer, speeds.eligible.get(&peer).copied().unwrap_or(ctx.now))).collect();
    }
}

//! Slows down path setup when somebody keeps breaking a path.
//!
//! A relay can break its path to get a better place on the next one. The first breaks cost no time, because relays leave all the
//! time. After them, each break doubles the wait. Departures from the subgroup explain some breaks, so those do not count.

use std::time::Duration;

use crate::backoff::Backoff;
use crate::context::Time;

/// Breaks without a wait. Both last relays may leave, and the subgroup may merge.
const FREE_BREAKS: u32 = 4;
/// Waits after breaks that are not free.
const WAIT: Backoff = Backoff { first: Duration::from_secs(1), longest: FORGOTTEN_AFTER };
/// Time after which one break is forgotten. It is also the longest wait, so nobody can force more than one rebuild in 10 minutes.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);
/// Each of n members that leaves explains 3/n of a break, because a path has three relays. This is the 3 in percent, doubled for bad
/// luck.
const EXPLAINED_PERCENT: usize = 600;
/// Breaks, or refused path setups in a row, after which the owner blames its first relay and tries a spare.
///
/// Tuned by hand: suppose a fifth of the members break every path that they carry. Behind an honest first relay, eight breaks then
/// happen to one path in 9,500 (0.32^8).
pub(super) const DOUBTED_AFTER: u32 = 8;

/// A counter that loses one every ten minutes.
#[derive(Clone, Debug, Default)]
pub(super) struct FadingCount {
    count: u32,
    /// Start of the current ten minutes.
    since: Option<Time>,
}

impl FadingCount {
    /// Returns the current count.
    pub(super) fn count(&mut self, now: Time) -> u32 {
        if let Some(since) = self.since {
            let passed = now.since(since).as_secs() / FORGOTTEN_AFTER.as_secs();
            let passed = u32::try_from(passed).unwrap_or(u32::MAX);
            self.count = self.count.saturating_sub(passed);
            self.since = (self.count > 0).then(|| since + FORGOTTEN_AFTER.saturating_mul(passed));
        }
        self.count
    }

    /// Adds one and returns the new count.
    pub(super) fn add(&mut self, now: Time) -> u32 {
        self.count = self.count(now).saturating_add(1);
        self.since.get_or_insert(now);
        self.count
    }
}

/// Recent breaks of the paths for one purpose.
#[derive(Clone, Debug, Default)]
pub(super) struct Breaks {
    breaks: FadingCount,
    /// Percent of the next break that departures explain already.
    explained: usize,
}

/// How the owner reacts to a break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reaction {
    /// Wait before the next path setup.
    pub(super) wait: Duration,
    /// Whether to suspect the first relay.
    pub(super) doubt: bool,
}

impl Breaks {
    /// Counts a broken path. Returns how long to wait before the next, and whether to doubt the first relay.
    pub(super) fn count_break(&mut self, now: Time) -> Reaction {
        let count = self.breaks.add(now);
        let wait = count.checked_sub(FREE_BREAKS + 1).map_or(Duration::ZERO, |before| WAIT.after(before));
        let doubt = count >= DOUBTED_AFTER && count.is_multiple_of(DOUBTED_AFTER);
        Reaction { wait, doubt }
    }

    /// Forgets the breaks that `departed` of `members` explain. A new leader explains one.
    pub(super) fn explain(&mut self, departed: usize, members: usize, new_leader: bool) {
        let share = departed.saturating_mul(EXPLAINED_PERCENT) / members.max(1);
        self.explained = self.explained.saturating_add(share).saturating_add(if new_leader { 100 } else { 0 });
        self.breaks.count = self.breaks.count.saturating_sub(u32::try_from(self.explained / 100).unwrap_or(u32::MAX));
        self.explained %= 100;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Time {
        Time(seconds * 1_000_000)
    }

    #[test]
    fn after_a_few_breaks_each_one_doubles_the_wait() {
        let mut breaks = Breaks::default();
        let waits: Vec<_> = (0..16).map(|_| breaks.count_break(at(7)).wait.as_secs()).collect();
        assert_eq!(waits, [0, 0, 0, 0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600]);
    }

    #[test]
    fn departures_explain_breaks() {
        let mut breaks = Breaks::default();
        // Every other member that leaves was on the path.
        for minute in 0..600 {
            breaks.explain(2, 12, false);
            assert_eq!(breaks.count_break(at(minute * 60)).wait, Duration::ZERO, "minute {minute}");
        }
        (0..8).for_each(|_| _ = breaks.count_break(at(0)));
        breaks.explain(1, 75, false);
        assert!(breaks.count_break(at(0)).wait > Duration::ZERO, "one departure does not explain eight");
    }

    #[test]
    fn one_break_is_forgotten_every_ten_minutes() {
        let mut breaks = Breaks::default();
        for _ in 0..5 {
            breaks.count_break(at(0));
        }
        assert_eq!(breaks.count_break(at(599)).wait.as_secs(), 2);
        assert_eq!(breaks.count_break(at(1_205)).wait.as_secs(), 1, "two of six are forgotten");
        assert_eq!(breaks.count_break(at(1_799)).wait.as_secs(), 2);
        assert_eq!(breaks.count_break(at(86_400)).wait, Duration::ZERO);
    }

    #[test]
    fn every_eighth_break_casts_doubt_on_the_first_relay() {
        let mut breaks = Breaks::default();
        let doubted: Vec<_> = (1..=16).filter(|_| breaks.count_break(at(0)).doubt).collect();
        assert_eq!(doubted, [8, 16]);
    }
}

//! The days on which a keeper was on duty: running, and with its disk. Only these count against a lease.
//!
//! They are days of the calendar, not a count. So a start with a wrong date only adds a day that no lease covers.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::formats::metadata::lease::LEASE_DAYS;

/// Most days by which a keeper's absence prolongs a lease.
const MAX_CREDIT_DAYS: u32 = 365;
/// Most days that it remembers. A copy from before them has used up that credit.
const MAX_DAYS: usize = 1_024;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Duty {
    pub(super) days: BTreeSet<u32>,
    /// The first and the last day of the time on duty that lasts now.
    #[serde(skip)]
    shift: Option<(u32, u32)>,
}

impl Duty {
    /// Records that the keeper is on duty. Returns whether that is news. A node that has met nobody yet may have any date.
    pub(super) fn record(&mut self, today: u32, has_company: bool) -> bool {
        let (first, last) = match self.shift {
            Some((_, last)) if last == today => return false,
            Some(shift) => shift,
            None if has_company => (today, today),
            None => return false,
        };
        // If the clock was set back, the later days have not happened.
        self.days.retain(|day| *day <= today || !(first.saturating_add(1)..=last).contains(day));
        let from = last.min(today);
        self.add_days((from..today).take(MAX_CREDIT_DAYS as usize + LEASE_DAYS as usize).chain([today]));
        self.shift = Some((first.min(today), today));
        true
    }

    pub(super) fn end_shift(&mut self) {
        self.shift = None;
    }

    pub(super) fn add_days(&mut self, days: impl IntoIterator<Item = u32>) {
        self.days.extend(days);
        while self.days.len() > MAX_DAYS {
            self.days.pop_first();
        }
    }

    /// Returns the day on which so many days on duty after `since` are over, if the keeper stays on from today.
    pub(super) fn find_day_after(&self, since: u32, count: u32, today: u32) -> u32 {
        let first = since.saturating_add(1);
        let past = self.days.range(first..today.max(first)).take(count as usize);
        match past.fold((count, since), |(left, _), day| (left.saturating_sub(1), *day)) {
            (0, day) => day,
            (left, _) => today.max(first).saturating_add(left.saturating_sub(1)),
        }
    }

    /// Returns the last day on which the keeper serves a copy with this lease.
    pub(super) fn find_end_day(&self, last_day: u32, admitted_day: u32, today: u32) -> u32 {
        let since = last_day.saturating_sub(LEASE_DAYS).max(admitted_day).min(last_day);
        let end_day = self.find_day_after(since, last_day.saturating_sub(since), today);
        end_day.min(last_day.saturating_add(MAX_CREDIT_DAYS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets a keeper run on these days. Each list is one start.
    fn run(starts: &[&[u32]]) -> Duty {
        let mut duty = Duty::default();
        for days in starts {
            days.iter().for_each(|day| _ = duty.record(*day, true));
            duty.end_shift();
        }
        duty
    }

    #[test]
    fn only_days_on_duty_count_against_a_lease() {
        let find_end = |starts, today| run(starts).find_end_day(1_030, 1_000, today);
        assert_eq!(find_end(&[&[1_000]], 1_000), 1_030);
        assert_eq!(find_end(&[&[1_000, 1_045]], 1_045), 1_030, "it was on all the time");
        assert_eq!(find_end(&[&[1_000, 1_010], &[1_043]], 1_043), 1_062, "it was off for 32 days");
        assert_eq!(find_end(&[&[1_000, 1_010], &[1_043, 1_100]], 1_100), 1_062);
        assert_eq!(find_end(&[&[1_000]], 3_000), 1_395);
    }

    #[test]
    fn a_wrong_date_changes_nothing_once_it_is_right_again() {
        for wrong in [&[1_375][..], &[0], &[640, 641], &[1_010, 1_375, 1_010]] {
            assert_eq!(run(&[&[1_000, 1_010], wrong, &[1_043]]).find_end_day(1_030, 1_000, 1_043), 1_062, "{wrong:?}");
        }
        let mut duty = run(&[&[1_000, 1_010]]);
        assert!(!duty.record(1_010, false) && duty.record(1_043, true), "a computer without a clock learns the date");
        assert_eq!(duty.find_end_day(1_030, 1_000, 1_043), 1_062);
    }
}

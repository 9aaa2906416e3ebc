//! Chooses the times at which waiting rows appear, from who has joined the circle when (design D31).

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};

use neblo_protocol::client::AnonymitySet;

const MINUTE: u64 = 60;
/// Delay after somebody else has joined too. The row could then be theirs.
const DELAY_AFTER_NEWCOMER: Range<u64> = 3 * MINUTE..30 * MINUTE;
/// Delay after this node has joined, if nobody else does.
const DELAY_WITHOUT_NEWCOMER: Range<u64> = 60 * MINUTE..120 * MINUTE;
/// Delay after a circle whose nodes were all off has enough members again. All of them bring their rows back in this time.
const DELAY_AFTER_RESTART: Range<u64> = 0..2 * MINUTE;

/// One stay of a node in its circle: from its joining until it stops, sleeps or loses the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::node) struct Session {
    seed: [u8; 32],
    joined_at: Instant,
    /// The members that were here at that time, with this node.
    first_members: BTreeSet<Vec<u8>>,
    member_count: usize,
    /// Whether the node was away for so short a time that only a restart of the whole circle can have lost its rows.
    was_here_lately: bool,
    first_newcomer_at: Option<Instant>,
    /// When enough members to publish were first here.
    quorum_at: Option<Instant>,
}

impl Session {
    pub(in crate::node) fn begin(seed: [u8; 32], now: Instant, was_here_lately: bool) -> Self {
        let (first_members, member_count, first_newcomer_at, quorum_at) = Default::default();
        Self { seed, joined_at: now, first_members, member_count, was_here_lately, first_newcomer_at, quorum_at }
    }

    /// Tells one session from the next.
    pub(in crate::node) fn joined_at(&self) -> Instant {
        self.joined_at
    }

    pub(super) fn count_members(&self) -> usize {
        self.member_count
    }

    pub(super) fn without_members(self) -> Self {
        Self { member_count: 0, ..self }
    }

    pub(in crate::node) fn update_members(&mut self, members: BTreeSet<Vec<u8>>, now: Instant) {
        self.member_count = members.len();
        if members.len() >= AnonymitySet::LEAST {
            self.quorum_at.get_or_insert(now);
        }
        if self.first_members.is_empty() {
            self.first_members = members;
        } else if !members.is_subset(&self.first_members) {
            self.first_newcomer_at.get_or_insert(now);
        }
    }

    /// Returns the time of one subject, as far as it is known now. Each has its own, so that nothing links them.
    pub(super) fn choose_time(&self, subject: &[u8; 32], is_lost_row: bool) -> Instant {
        let hash = blake3::keyed_hash(&self.seed, subject);
        let random = hash.as_bytes().first_chunk().copied().map_or(0, u64::from_be_bytes);
        let delay = |range: Range<u64>| Duration::from_secs(range.start + random % (range.end - range.start));
        let is_among_first = is_lost_row && self.was_here_lately && self.first_members.len() <= AnonymitySet::LEAST;
        let earlier = [
            self.quorum_at.filter(|_| is_among_first).map(|at| at + delay(DELAY_AFTER_RESTART)),
            self.first_newcomer_at.map(|at| at + delay(DELAY_AFTER_NEWCOMER)),
        ];
        earlier.into_iter().flatten().fold(self.joined_at + delay(DELAY_WITHOUT_NEWCOMER), Instant::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first and last minute in which 200 subjects appear. `joins` are the numbers of members, each from some minute on.
    fn find_minutes(joins: &[(u64, u8)], was_here_lately: bool, is_lost_row: bool) -> (u64, u64) {
        let start = neblo_behaviour::Clock::system().now();
        let mut session = Session::begin([1; 32], start, was_here_lately);
        for (minute, count) in joins {
            let members = (0..*count).map(|member| vec![member]).collect();
            session.update_members(members, start + Duration::from_secs(minute * MINUTE));
        }
        let find_minute = |subject| (session.choose_time(&[subject; 32], is_lost_row) - start).as_secs() / MINUTE;
        let minutes: BTreeSet<_> = (0..200).map(find_minute).collect();
        (*minutes.first().unwrap(), *minutes.last().unwrap())
    }

    #[test]
    fn nothing_appears_for_an_hour_unless_somebody_else_joins() {
        for (was_here_lately, is_lost_row) in [(true, true), (true, false), (false, true)] {
            let find = |joins| find_minutes(joins, was_here_lately, is_lost_row);
            assert!(matches!(find(&[(0, 5)]), (60..65, 115..120)));
            assert!(matches!(find(&[(0, 6), (1, 5), (2, 6)]), (60..65, 115..120)), "a member that returns is no cover");
            assert!(matches!(find(&[(0, 5), (10, 6)]), (13..16, 37..40)));
        }
    }

    #[test]
    fn after_a_night_off_the_first_four_bring_their_rows_back_together() {
        assert_eq!(find_minutes(&[(0, 4)], true, true), (0, 1));
        assert_eq!(find_minutes(&[(0, 3), (20, 4)], true, true), (20, 21));
        assert!(find_minutes(&[(0, 4)], false, true).0 >= 60, "the others have not been away for weeks");
        assert!(find_minutes(&[(0, 4)], true, false).0 >= 60, "the others have no new version");
    }
}

//! Compares a history with the contract. It knows nothing of how nodes work.

use std::collections::BTreeSet;

use neblo_fuzz::Tally;
use neblo_protocol::interface::Failure;

use super::history::{Call, DAY, History, Meeting, Note, RELEASED_WITHIN, Sighting};

/// The contract's time for which a post stays.
pub(super) const LIFETIME: u64 = 30 * DAY;
/// Clocks that differ by less count as the same.
const CLOCK_TOLERANCE: u64 = 600;
/// People that a call needs.
const ENOUGH_MEMBERS: usize = 4;
/// Seconds after an accident from which on calls must succeed again. Each has its own deadline on top.
const RECOVERY: u64 = 10;
/// A flood takes the room of its day, and that of its batch.
const FLOOD_LASTS: u64 = 3 * DAY;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    PostingSucceedsInCalmTimes,
    WithdrawingSucceedsInCalmTimes,
    APostAppears,
    APlainPostAppearsAtOnce,
    APostForLaterAppearsWithItsBatch,
    APostStays,
    APostStaysOnItsLastDay,
    NoPostAppearsEarly,
    AWithdrawnPostNeverAppears,
    NoBackupUndoesARecall,
    AWithdrawnPostGoes,
    ARecallTellsNothing,
    NoPostComesTwice,
    AFloodSilencesNoQuietTopic,
    MembersWhoMeetHaveTheSamePosts,
    ARelayCannotTellAnAuthorsVisit,
}

pub(super) fn check(history: &History, tally: &mut Tally<Rule>) {
    for note in &history.notes {
        let sightings = note.ids.last().and_then(|id| history.sightings.get(id)).map_or(&[][..], Vec::as_slice);
        let case = Case { history, note, sightings };
        case.check_calls(tally);
        case.check_appearance(tally);
        case.check_withdrawal(tally);
    }
    for meeting in history.meetings.iter().filter(|meeting| meeting.posts.values().any(|posts| !posts.is_empty())) {
        let counts: Vec<_> = meeting.posts.iter().map(|(member, posts)| (member, posts.len())).collect();
        let are_same = meeting.posts.values().collect::<BTreeSet<_>>().len() == 1;
        tally.check(Rule::MembersWhoMeetHaveTheSamePosts, are_same, (meeting.at, counts));
    }
    let [with_posts, without] = history.visits;
    if with_posts > 0 {
        tally.check(Rule::ARelayCannotTellAnAuthorsVisit, with_posts <= 2 * without, history.visits);
    }
}

/// One note, with the sightings of its post.
struct Case<'a> {
    history: &'a History,
    note: &'a Note,
    sightings: &'a [Sighting],
}

impl std::fmt::Debug for Case<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}, {:?}, lost: {:?}", self.note, self.sightings, self.history.lost)
    }
}

impl Case<'_> {
    fn list_shown(&self) -> impl Iterator<Item = &Sighting> {
        self.sightings.iter().filter(|sighting| !sighting.is_withdrawal)
    }

    fn find_appearance(&self) -> Option<u64> {
        Some(self.list_shown().next()?.at)
    }

    fn is_shown_at(&self, meeting: &Meeting) -> bool {
        meeting.posts.values().any(|posts| self.note.ids.last().is_some_and(|id| posts.contains(id)))
    }

    /// Returns the first of these calls that has promised something, and when its entry is due.
    fn find_promise<'c>(&self, calls: &'c [Call]) -> Option<(&'c Call, u64)> {
        let mut calls = calls.iter().filter(|call| call.has_second_copy || self.history.lost != Some(call.member));
        calls.find_map(|call| Some((call, *call.result.as_ref().ok()?)))
    }

    fn is_calm(&self, call: &Call) -> bool {
        let situation = call.situation;
        let has_accident =
            self.history.accidents.iter().any(|time| (call.began..=call.ended + RECOVERY).contains(&(time + RECOVERY)));
        situation.online >= ENOUGH_MEMBERS
            && (situation.has_holder || !call.is_for_batch)
            && !situation.is_split
            && !situation.has_wrong_clock
            && !has_accident
    }

    /// Returns whether a call was refused for the one reason that the contract allows in calm times.
    fn is_refused_rightly(call: &Call) -> bool {
        let situation = call.situation;
        // The leader is no first relay.
        let first_relays = situation.online.saturating_sub(2);
        call.result == Err(Failure::ServerIsFirstRelay)
            && !situation.allows_weak
            && 2 * situation.other_holders > first_relays
    }

    fn check_calls(&self, tally: &mut Tally<Rule>) {
        for call in &self.note.calls {
            tally.check_unless(!self.is_calm(call), Rule::PostingSucceedsInCalmTimes, call.result.is_ok(), call);
        }
        for call in &self.note.withdrawals {
            let knows_post =
                self.sightings.iter().any(|sighting| sighting.member == call.member && sighting.at < call.began);
            // Only the author's node knows where an overdue post is.
            let is_author = self.note.calls.first().is_some_and(|first| first.member == call.member);
            let is_overdue = self.find_promise(&self.note.calls).is_none_or(|(_, due)| due <= call.ended);
            let reaches_post = knows_post || call.situation.has_all_holders && (is_author || !is_overdue);
            let is_excused = !self.is_calm(call) || !reaches_post || Self::is_refused_rightly(call);
            tally.check_unless(is_excused, Rule::WithdrawingSucceedsInCalmTimes, call.result.is_ok(), (call, self));
        }
        for call in self.note.calls.iter().chain(&self.note.withdrawals) {
            let is_refused = matches!(call.result, Err(Failure::LimitReached(_)));
            let is_flooded =
                self.history.floods.iter().any(|flood| (*flood..flood + FLOOD_LASTS).contains(&call.began));
            if is_refused || is_flooded && call.result.is_ok() {
                tally.check(Rule::AFloodSilencesNoQuietTopic, !is_refused, call);
            }
        }
    }

    /// Returns the end of the first batch that the holders attend without an accident, once a post is due.
    fn find_release_deadline(&self, call: &Call, due: u64) -> Option<u64> {
        let is_calm = |batch: &&u64| {
            let time = **batch - RELEASED_WITHIN..=**batch + RELEASED_WITHIN;
            !self.history.accidents.iter().any(|accident| time.contains(accident))
        };
        let batch = *self.history.attended_batches.range(due.max(call.ended)..).find(is_calm)?;
        // Its author repeats it at a random time if its holder is lost.
        let may_be_lost = self.history.holder_lost_at.is_some_and(|time| (call.began..batch).contains(&time));
        if may_be_lost { None } else { Some(batch + RELEASED_WITHIN) }
    }

    fn check_appearance(&self, tally: &mut Tally<Rule>) {
        let appeared = self.find_appearance();
        let appeared_ids = self.note.ids.iter().filter(|id| self.history.sightings.contains_key(*id)).count();
        if appeared_ids > 0 {
            let has_come_back = |(place, later): (usize, &Sighting)| {
                !later.is_withdrawal && self.sightings[..place].iter().any(|earlier| earlier.member == later.member)
            };
            tally.check(
                Rule::NoPostComesTwice,
                appeared_ids == 1 && !self.sightings.iter().enumerate().any(has_come_back),
                self,
            );
        }
        let Some((call, due)) = self.find_promise(&self.note.calls) else { return };
        if let Some(appeared) = appeared.filter(|_| call.is_for_batch) {
            tally.check(Rule::NoPostAppearsEarly, appeared + CLOCK_TOLERANCE >= due, self);
        }
        if !call.is_for_batch {
            let is_own = |sighting: &&Sighting| sighting.member == call.member;
            let is_in_time = self.list_shown().find(is_own).is_some_and(|sighting| sighting.at <= call.ended);
            tally.check(Rule::APlainPostAppearsAtOnce, is_in_time, self);
        }
        if !self.note.withdrawals.is_empty() {
            return;
        }
        if let Some(deadline) = self.find_release_deadline(call, due).filter(|_| call.is_for_batch) {
            tally.check(Rule::APostForLaterAppearsWithItsBatch, appeared.is_some_and(|time| time <= deadline), self);
        }
        let survived = self.list_shown().find(|sighting| Some(sighting.member) != self.history.lost);
        tally.check(Rule::APostAppears, survived.is_some(), self);
        let Some((survived, appeared)) = survived.zip(appeared) else { return };
        let end = appeared + LIFETIME - CLOCK_TOLERANCE;
        for meeting in self.history.meetings.iter().filter(|meeting| (survived.at..end).contains(&meeting.at)) {
            let rule = if meeting.at + DAY < end { Rule::APostStays } else { Rule::APostStaysOnItsLastDay };
            tally.check(rule, self.is_shown_at(meeting), (meeting.at, self));
        }
    }

    fn check_withdrawal(&self, tally: &mut Tally<Rule>) {
        let appeared = self.find_appearance();
        if appeared.is_none() && !self.note.withdrawals.is_empty() {
            tally.check(Rule::ARecallTellsNothing, self.sightings.is_empty(), self);
        }
        let Some((call, due)) = self.find_promise(&self.note.withdrawals) else { return };
        let Some(appeared) = appeared.filter(|appeared| *appeared <= call.ended) else {
            let rule =
                if self.note.is_restored { Rule::NoBackupUndoesARecall } else { Rule::AWithdrawnPostNeverAppears };
            return tally.check(rule, appeared.is_none(), self);
        };
        // A batch that comes during the call promises no more than a later one. If its holder is lost, the author repeats the withdrawal.
        let is_immediate = due <= if call.is_for_batch { call.began } else { call.ended };
        let must_be_gone = |meeting: &&Meeting| meeting.is_last || is_immediate && call.ended < meeting.at;
        for meeting in self.history.meetings.iter().filter(must_be_gone) {
            // After its lifetime, it would be gone anyway.
            if meeting.at < appeared + LIFETIME || self.is_shown_at(meeting) {
                tally.check(Rule::AWithdrawnPostGoes, !self.is_shown_at(meeting), (meeting.at, self));
            }
        }
    }
}

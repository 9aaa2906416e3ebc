//! Compares a history with the contract. It knows nothing of how nodes work. Times are true seconds since 1970.

use std::collections::{BTreeMap, BTreeSet};

use neblo_protocol::interface::{Failure, TopicEntry};

pub(super) const DAY: u64 = 86_400;
/// Clocks that differ by less count as the same.
const CLOCK_TOLERANCE: u64 = 600;

pub(super) type Id = [u8; 16];

#[derive(Debug)]
pub(super) struct Call {
    pub(super) member: u32,
    pub(super) ended: u64,
    /// False if its member was the only holder, which is the contract's exception.
    pub(super) has_second_copy: bool,
    /// The time at which its entry is due.
    pub(super) result: Result<u64, Failure>,
}

/// A post of a quiet program, and all calls about it.
#[derive(Debug)]
pub(super) struct Note {
    pub(super) post: TopicEntry,
    pub(super) token: TopicEntry,
    pub(super) is_for_batch: bool,
    pub(super) calls: Vec<Call>,
    pub(super) withdrawals: Vec<Call>,
}

/// A node has offered its readers something that it did not have before.
#[derive(Debug)]
pub(super) struct Sighting {
    pub(super) member: u32,
    pub(super) at: u64,
    pub(super) is_withdrawal: bool,
}

/// A moment at which all remaining members have been together for a while.
pub(super) struct Meeting {
    pub(super) at: u64,
    /// Whether that has lasted for several batches, so that nothing may be overdue.
    pub(super) is_last: bool,
    pub(super) posts: BTreeMap<u32, BTreeSet<Id>>,
}

#[derive(Default)]
pub(super) struct History {
    pub(super) notes: Vec<Note>,
    pub(super) sightings: BTreeMap<Id, Vec<Sighting>>,
    pub(super) meetings: Vec<Meeting>,
    /// The member that is gone for good.
    pub(super) lost: Option<u32>,
    /// Handovers that a relay counts in a short visit with three posts for later, and in the same visit without them.
    pub(super) visits: [usize; 2],
}

/// Returns an example for each kind of fault.
pub(super) fn find_faults(history: &History) -> BTreeMap<&'static str, String> {
    let mut faults = BTreeMap::new();
    for note in &history.notes {
        let sightings = history.sightings.get(&note.post.compute_id()).map_or(&[][..], Vec::as_slice);
        for kind in check_note(history, note, sightings) {
            faults.entry(kind).or_insert_with(|| format!("{note:?}, {sightings:?}, lost: {:?}", history.lost));
        }
    }
    for meeting in history.meetings.iter().filter(|it| it.posts.values().collect::<BTreeSet<_>>().len() > 1) {
        let counts: Vec<_> = meeting.posts.iter().map(|(member, posts)| (member, posts.len())).collect();
        faults.insert("members end with different posts", format!("at {}: {counts:?}", meeting.at));
    }
    if history.visits[0] > 2 * history.visits[1] {
        faults.insert("a relay can tell an author's visit", format!("{:?} handovers", history.visits));
    }
    faults
}

fn check_note(history: &History, note: &Note, sightings: &[Sighting]) -> Vec<&'static str> {
    let id = note.post.compute_id();
    let shown: Vec<_> = sightings.iter().filter(|it| !it.is_withdrawal).collect();
    let appeared = shown.first().map(|it| it.at);
    let find_due = |calls: &[Call]| {
        let mut calls = calls.iter().filter(|call| call.has_second_copy || history.lost != Some(call.member));
        calls.find_map(|call| Some((call.ended, *call.result.as_ref().ok()?)))
    };
    let (posted, withdrawn) = (find_due(&note.calls), find_due(&note.withdrawals));
    let must_stay = posted.is_some() && note.withdrawals.is_empty();
    let survived = shown.iter().find(|it| Some(it.member) != history.lost).map(|it| it.at);
    let is_shown = |meeting: &Meeting| meeting.posts.values().any(|posts| posts.contains(&id));
    // A batch keeps its own time, which can be three days before it is released.
    let is_in_lifetime =
        |at| survived.zip(appeared).is_some_and(|(from, first)| (from..first + 26 * DAY).contains(&at));
    let must_be_gone =
        |meeting: &Meeting| withdrawn.is_some_and(|(ended, due)| meeting.is_last || due <= ended && ended < meeting.at);
    let has_come_back = |(at, later): (usize, &Sighting)| {
        !later.is_withdrawal && sightings[..at].iter().any(|it| it.member == later.member)
    };
    let is_refused = |call: &Call| matches!(call.result, Err(Failure::NoRoom | Failure::Overloaded));
    let rules = [
        ("a post is lost", must_stay && survived.is_none()),
        ("a post goes too soon", must_stay && history.meetings.iter().any(|it| is_in_lifetime(it.at) && !is_shown(it))),
        (
            "a post appears early",
            note.is_for_batch && posted.zip(appeared).is_some_and(|((_, due), at)| at + CLOCK_TOLERANCE < due),
        ),
        ("a withdrawn post appears", withdrawn.zip(appeared).is_some_and(|((ended, _), at)| at > ended)),
        ("a withdrawn post stays", history.meetings.iter().any(|it| must_be_gone(it) && is_shown(it))),
        ("a withdrawal tells of a post that never appeared", appeared.is_none() && !sightings.is_empty()),
        ("a post comes twice", sightings.iter().enumerate().any(has_come_back)),
        ("a flood silences a quiet topic", note.calls.iter().chain(&note.withdrawals).any(is_refused)),
    ];
    rules.into_iter().filter(|(_, is_broken)| *is_broken).map(|(kind, _)| kind).collect()
}

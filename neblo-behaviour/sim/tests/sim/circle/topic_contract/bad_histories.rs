//! One short history for each rule, which breaks only that.

use neblo_protocol::interface::Failure;

use super::history::{Call, DAY, History, Id, Meeting, Note, Sighting, Situation};
use super::*;

const ID: Id = [1; 16];
/// The time of the post's batch.
const DUE: u64 = 2 * DAY;

fn create_call(began: u64, result: Result<u64, Failure>) -> Call {
    let situation = Situation { online: 5, has_holder: true, has_all_holders: true, ..Situation::default() };
    Call { member: 1, is_for_batch: true, began, ended: began + 1, situation, has_second_copy: true, result }
}

fn create_meeting(at: u64, are_shown: [bool; 2]) -> Meeting {
    let posts = (0..).zip(are_shown).map(|(member, is_shown)| (member, is_shown.then_some(ID).into_iter().collect()));
    Meeting { at, is_last: true, posts: posts.collect() }
}

fn create_sighting(at: u64, is_withdrawal: bool) -> Sighting {
    Sighting { member: 1, at, is_withdrawal }
}

/// Returns a history in which one post appears with its batch. With a rule, something in it breaks that.
fn create_history(broken: Option<Rule>) -> History {
    let mut history = History::default();
    let mut note = Note { ids: vec![ID], calls: vec![create_call(DAY, Ok(DUE))], ..Note::default() };
    let mut sightings = vec![create_sighting(DUE, false)];
    match broken {
        None => history.meetings.push(create_meeting(DUE + DAY, [true; 2])),
        Some(PostingSucceedsInCalmTimes) => note.calls = vec![create_call(DAY, Err(Failure::TimedOut))],
        Some(WithdrawingSucceedsInCalmTimes) => note.withdrawals.push(create_call(DUE + 1, Err(Failure::TimedOut))),
        Some(APostAppears) => sightings.clear(),
        Some(APlainPostAppearsAtOnce) => note.calls[0].is_for_batch = false,
        Some(APostForLaterAppearsWithItsBatch) => {
            history.attended_batches.insert(DUE);
            sightings[0].at += DAY;
        }
        Some(APostStays) => history.meetings.push(create_meeting(DUE + DAY, [false; 2])),
        Some(APostStaysOnItsLastDay) => history.meetings.push(create_meeting(DUE + 30 * DAY - 3_600, [false; 2])),
        Some(NoPostAppearsEarly) => sightings[0].at -= 3_600,
        Some(AWithdrawnPostNeverAppears) => note.withdrawals.push(create_call(DAY + 9, Ok(DUE))),
        Some(NoBackupUndoesARecall) => {
            note.withdrawals.push(create_call(DAY + 9, Ok(DUE)));
            note.is_restored = true;
        }
        Some(AWithdrawnPostGoes) => {
            note.withdrawals.push(create_call(DUE + 1, Ok(DUE + 1)));
            history.meetings.push(create_meeting(DUE + DAY, [true; 2]));
        }
        Some(ARecallTellsNothing) => {
            note.withdrawals.push(create_call(DAY + 9, Ok(DUE)));
            sightings[0].is_withdrawal = true;
        }
        Some(NoPostComesTwice) => sightings.push(create_sighting(DUE + DAY, false)),
        Some(AFloodSilencesNoQuietTopic) => {
            note.calls = vec![create_call(DAY, Err(neblo_protocol::interface::Limit::PostRate.into()))];
            history.accidents.push(DAY);
        }
        Some(MembersWhoMeetHaveTheSamePosts) => history.meetings.push(create_meeting(DUE + DAY, [true, false])),
        Some(ARelayCannotTellAnAuthorsVisit) => history.visits = [7, 3],
    }
    History { notes: vec![note], sightings: [(ID, sightings)].into(), ..history }
}

#[test]
fn each_rule_rejects_its_bad_history() {
    for broken in LEAST.map(|(rule, _)| Some(rule)).into_iter().chain([None]) {
        let mut tally = Tally::default();
        checker::check(&create_history(broken), &mut tally);
        assert_eq!(tally.list_broken(), Vec::from_iter(broken));
    }
}

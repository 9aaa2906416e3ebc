//! Short histories that the checker must reject: one for each rule, and one for each limit of an excuse.

use super::common::history::{Accident, Call, Outcome};
use super::*;

const WRITER: Side = Side { connection: 0, member: 0, opposite: 1 };
const READER: Side = Side { connection: 0, member: 1, opposite: 0 };
/// An end of another connection.
const STRANGER: Side = Side { connection: 1, member: 2, opposite: 3 };
const ABORTED: Outcome = Outcome::Failed(ErrorKind::ConnectionAborted);
const RESET: Outcome = Outcome::Failed(ErrorKind::ConnectionReset);

fn to_time(seconds: Range<u32>) -> Range<Duration> {
    seconds.start * SECOND..seconds.end * SECOND
}

fn create_call(side: Side, action: Action, seconds: Range<u32>, outcome: Outcome) -> Call {
    let message = matches!(action, Write | Read | CloseStream).then_some(2);
    Call { side, action, message, bytes: 100, time: to_time(seconds), outcome }
}

/// Returns a good history, in which one message is written and read.
fn create_history() -> History {
    let calls = vec![
        create_call(WRITER, Write, 0..1, Outcome::Ok),
        create_call(WRITER, CloseStream, 1..1, Outcome::Ok),
        create_call(READER, Read, 0..2, Outcome::Ok),
    ];
    let setting =
        Setting { members: 6, has_slowest_relays: false, resume_timeout: RESUME_TIMEOUT, is_through_node: false };
    History { setting, calls, accidents: Vec::new() }
}

impl History {
    fn with_call(mut self, side: Side, action: Action, seconds: Range<u32>, outcome: Outcome) -> Self {
        self.calls.push(create_call(side, action, seconds, outcome));
        self
    }

    fn with_accident(mut self, side: Side, is_fatal: bool, seconds: Range<u32>) -> Self {
        self.accidents.push(Accident { member: side.member, is_fatal, time: to_time(seconds) });
        self
    }

    fn with_read(mut self, bytes: usize, end: u32, outcome: Outcome) -> Self {
        self.calls[2] = Call { bytes, ..create_call(READER, Read, 0..end, outcome) };
        self
    }

    fn with_loss(self) -> Self {
        self.with_read(50, 200, RESET)
    }

    fn list_broken(&self) -> Vec<Rule> {
        let mut tally = Tally::default();
        checker::check(self, &mut tally);
        tally.list_broken()
    }
}

#[test]
fn each_rule_rejects_its_bad_history() {
    assert_eq!(create_history().list_broken(), []);
    for (rule, _) in LEAST {
        let good = create_history();
        let bad = match rule {
            OnlyAcceptedBytesAreRead => good.with_read(101, 2, Outcome::Ok),
            ABrokenMessageNeverLooksFinished => good.with_read(50, 2, Outcome::Ok),
            AcceptedBytesArrive | AllBytesOfAConnectionArrive => good.with_loss(),
            AllBytesArriveAfterAnAccident => good.with_loss().with_accident(STRANGER, true, 0..5),
            CloseFailsIfBytesAreLost => good.with_loss().with_call(WRITER, CloseConnection, 1..3, Outcome::Ok),
            ShutdownFailsIfBytesAreLost => good.with_loss().with_call(WRITER, Shutdown, 1..3, Outcome::Ok),
            AReaderLearnsSoonOfALeave => good.with_loss().with_call(WRITER, Leave, 1..3, Outcome::Ok),
            NoCallHangs => good.with_call(READER, Accept, 0..1, Outcome::Waiting),
            ClosingEndsInTime => good.with_call(WRITER, CloseConnection, 3..60, Outcome::Ok),
            ACrashShowsInTime => good.with_read(50, 1_100, RESET).with_accident(WRITER, true, 1..5),
            AnErrorHasItsDocumentedKind => good.with_read(100, 2, ABORTED),
            CallsOfStreamsSucceedInCalmTimes => {
                good.with_call(WRITER, Open, 3..3, Outcome::Failed(ErrorKind::NotConnected))
            }
            CloseSucceedsInCalmTimes => good.with_call(WRITER, CloseConnection, 3..4, ABORTED),
            ShutdownSucceedsInCalmTimes => good.with_call(WRITER, Shutdown, 3..4, ABORTED),
        };
        assert!(bad.list_broken().contains(&rule), "{rule:?}");
    }
}

#[test]
fn an_excuse_covers_only_the_time_and_the_members_that_its_cause_reaches() {
    let lose = || create_history().with_loss();
    let close_after_outage =
        |seconds| lose().with_accident(STRANGER, false, 0..35).with_call(WRITER, CloseConnection, seconds, ABORTED);
    for (history, is_excused) in [
        (lose().with_accident(WRITER, true, 2..5), true),
        (lose().with_accident(WRITER, true, 100..105), false),
        (lose().with_accident(STRANGER, true, 2..5), false),
        (lose().with_call(READER, Leave, 2..3, Outcome::Ok), true),
        (lose().with_call(READER, Leave, 100..101, Outcome::Ok), false),
        (lose().with_call(STRANGER, Leave, 2..3, Outcome::Ok), false),
        (close_after_outage(1..31), true),
        (close_after_outage(1..10), false),
        (close_after_outage(150..180), false),
        (close_after_outage(35..36), false),
        (lose().with_accident(STRANGER, false, 0..1).with_call(WRITER, CloseConnection, 1..31, ABORTED), false),
    ] {
        assert_eq!(!history.list_broken().contains(&AcceptedBytesArrive), is_excused, "{history:#?}");
    }
}

#[test]
#[should_panic = "AcceptedBytesArrive has applied too seldom"]
fn seeds_in_which_every_loss_has_an_excuse_fail() {
    let mut tally = Tally::default();
    for seed in 0..USUAL_SEEDS as u64 {
        tally.begin_seed(seed);
        checker::check(&create_history().with_loss().with_accident(WRITER, true, 1..5), &mut tally);
    }
    tally.conclude(&LEAST, USUAL_SEEDS);
}

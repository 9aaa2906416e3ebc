//! Compares a history with the contract. It knows nothing of the code.

use super::history::{Action, Action::*, Call, Outcome};
use super::*;

/// Time within which a reader learns that the other end has left. The slowest relays need it for the bytes on their way.
const LEAVE_NOTICE: Duration = Duration::from_secs(20);

/// Returns each rule that is broken, with a call that shows it.
pub(super) fn find_violations(history: &History) -> BTreeMap<&'static str, &Call> {
    let (checker, mut violations) = (Checker::new(history), BTreeMap::new());
    for call in &history.calls {
        let rules = match call.action {
            Read => checker.check_read(call),
            Write => checker.check_write(call),
            _ => Vec::new(),
        };
        for (rule, _) in rules.into_iter().chain(checker.check_outcome(call)).filter(|(_, holds)| !holds) {
            violations.entry(rule).or_insert(call);
        }
    }
    violations
}

/// Rules, each with whether it holds.
type Verdicts = Vec<(&'static str, bool)>;

struct Checker<'a> {
    history: &'a History,
    by_message: BTreeMap<(u32, Action), &'a Call>,
    /// The calls that concern a whole connection or node.
    endings: Vec<&'a Call>,
}

impl<'a> Checker<'a> {
    fn new(history: &'a History) -> Self {
        let by_message = history.calls.iter().filter_map(|call| Some(((call.message?, call.action), call))).collect();
        Self { history, by_message, endings: history.calls.iter().filter(|it| it.action >= RefuseStreams).collect() }
    }

    fn find(&self, message: Option<u32>, action: Action) -> Option<&'a Call> {
        self.by_message.get(&(message?, action)).copied()
    }

    fn find_opposite(&self, side: Side) -> Side {
        self.history.calls.iter().map(|call| call.side).find(|other| other.is_opposite(side)).unwrap()
    }

    /// Lists the calls with one of these actions that concern a side. A node ends for all its connections.
    fn list_endings(&self, side: Side, actions: &[Action]) -> impl Iterator<Item = &'a Call> {
        let concerns = move |call: &Call| {
            call.side == side || call.side.member == side.member && matches!(call.action, Shutdown | Leave)
        };
        self.endings.iter().copied().filter(move |call| actions.contains(&call.action) && concerns(call))
    }

    fn has_called(&self, side: Side, actions: &[Action], by: Duration) -> bool {
        self.list_endings(side, actions).any(|call| call.time.start <= by)
    }

    fn has_died(&self, side: Side, by: Duration) -> bool {
        self.history.accidents.iter().any(|it| it.is_fatal && it.member == side.member && it.began <= by)
    }

    /// Returns whether either end had begun to end the connection by then, or had died.
    fn is_ending(&self, side: Side, by: Duration) -> bool {
        let ends = |side| self.has_called(side, &[CloseConnection, DropConnection, Shutdown, Leave], by);
        [side, self.find_opposite(side)].into_iter().any(|side| ends(side) || self.has_died(side, by))
    }

    /// Returns whether a node but `except` had left by then. The circle may have become too small for a path.
    fn has_shrunk(&self, by: Duration, except: Option<usize>) -> bool {
        let has_left = |call: &&Call| matches!(call.action, Shutdown | Leave) && call.time.start <= by;
        self.endings.iter().any(|call| has_left(call) && Some(call.side.member) != except)
    }

    /// Returns whether no path can have been cut by then, unless by the leave of `except`.
    fn is_calm(&self, by: Duration, except: Option<usize>) -> bool {
        self.history.accidents.iter().all(|accident| accident.began > by) && !self.has_shrunk(by, except)
    }

    /// Returns whether the other end may have refused a stream by then.
    fn may_be_refused(&self, side: Side, by: Duration) -> bool {
        let (other, actions) =
            (self.find_opposite(side), [RefuseStreams, CloseConnection, DropConnection, Shutdown, Leave]);
        // Some fatal accidents are a leave.
        self.has_called(other, &actions, by) || self.has_died(other, by)
    }

    /// Returns when the writer has finished a message, unless it has broken it off.
    fn find_finish(&self, message: Option<u32>) -> Option<Duration> {
        let is_written = self.find(message, Write).is_none_or(|write| write.outcome == Outcome::Ok);
        let is_broken = !is_written || self.find(message, Reset).or(self.find(message, Panic)).is_some();
        let finish = self.find(message, CloseStream).or(self.find(message, DropStream).filter(|_| !is_broken));
        finish.map(|call| call.time.start)
    }

    /// Returns whether the reader of a message has had all of it that it wanted.
    fn has_arrived(&self, write: &Call) -> bool {
        let Some(read) = self.find(write.message, Read) else {
            let is_unwanted_answer = write.message.is_some_and(|number| number % 2 == 1);
            let is_unaccepted = self.has_called(self.find_opposite(write.side), &[DropConnection], Duration::MAX);
            return write.bytes == 0 || is_unwanted_answer || is_unaccepted;
        };
        let needs_end = self.find_finish(write.message).is_some_and(|at| !self.is_ending(write.side, at));
        read.outcome == Outcome::Cancelled || read.bytes == write.bytes && (read.outcome == Outcome::Ok || !needs_end)
    }

    fn has_lost_bytes(&self, side: Side) -> bool {
        self.history.calls.iter().any(|call| call.side == side && call.action == Write && !self.has_arrived(call))
    }

    fn check_read(&self, read: &Call) -> Verdicts {
        let accepted = self.find(read.message, Write).map_or(0, |write| write.bytes);
        let is_whole = read.bytes == accepted && self.find_finish(read.message).is_some();
        let writer = self.find_opposite(read.side);
        let is_told = self.list_endings(writer, &[Shutdown, Leave]).all(|leave| {
            let due = leave.time.end.max(read.time.start).saturating_add(LEAVE_NOTICE);
            // `leave` does not wait for the first window of a path, which takes the slowest relays several seconds.
            let is_behind_bytes = leave.action == Leave
                && self.history.has_slowest_relays
                && leave.time.start < LEAVE_NOTICE
                && self.has_lost_bytes(writer);
            read.time.end <= due || is_behind_bytes || !self.is_calm(due, Some(writer.member))
        });
        vec![
            ("only accepted bytes are read", read.bytes <= accepted),
            ("a broken message never looks finished", read.outcome != Outcome::Ok || is_whole),
            ("a reader learns soon that the other end has left", is_told),
        ]
    }

    fn check_write(&self, write: &Call) -> Verdicts {
        if self.has_arrived(write) || self.find(write.message, Reset).is_some() {
            return Vec::new();
        }
        let (side, ever) = (write.side, Duration::MAX);
        let has_succeeded = |action| self.list_endings(side, &[action]).any(|call| call.outcome == Outcome::Ok);
        let is_told = self.list_endings(side, &[CloseConnection]).any(|it| matches!(it.outcome, Outcome::Failed(_)));
        let is_cut_off = |side| {
            let has_given_up = !self.is_calm(ever, None) && self.has_called(side, &[CloseConnection], ever);
            self.has_died(side, ever) || has_given_up
        };
        let has_vanished = self.find(write.message, Read).is_none();
        let has_cause = [side, self.find_opposite(side)].into_iter().any(is_cut_off)
            || self.has_shrunk(ever, None)
            || has_vanished && self.may_be_refused(side, ever);
        let rule =
            if has_vanished { "close fails if a stream has vanished" } else { "close fails if bytes are cut off" };
        vec![
            (rule, !has_succeeded(CloseConnection)),
            ("shutdown fails if bytes are lost", !has_succeeded(Shutdown) || is_told),
            ("accepted bytes arrive while both nodes run", has_cause),
        ]
    }

    fn check_outcome(&self, call: &Call) -> Verdicts {
        let Outcome::Failed(kind) = call.outcome else {
            return vec![("no call hangs", call.outcome != Outcome::Waiting)];
        };
        let (side, at) = (call.side, call.time.end);
        let may_have_ended = self.is_ending(side, at) || self.has_shrunk(at, None);
        let may_be_unwanted = || {
            let reverse = call.message.map(|number| number ^ 1);
            let is_done = |action| self.find(reverse, action).is_some_and(|it| it.time.start <= at);
            may_have_ended || self.may_be_refused(side, at) || [DropStream, Panic].into_iter().any(is_done)
        };
        let (kinds, has_cause): (&[_], _) = match call.action {
            Open => (&[ErrorKind::NotConnected], may_have_ended),
            // A muxer also says how the connection has ended.
            Accept => (&[ErrorKind::NotConnected, ErrorKind::ConnectionAborted], may_have_ended),
            Write | CloseStream => (&[ErrorKind::BrokenPipe], may_be_unwanted()),
            Read => (&[ErrorKind::ConnectionReset], self.find_finish(call.message).is_none() || may_have_ended),
            CloseConnection if kind == ErrorKind::ConnectionRefused => (&[kind], self.may_be_refused(side, at)),
            CloseConnection => (&[ErrorKind::ConnectionAborted], !self.is_calm(at, None)),
            _ => {
                let has_others = self.endings.iter().any(|other| *other != call && other.time.start <= at);
                (&[ErrorKind::ConnectionAborted], has_others || !self.is_calm(at, Some(side.member)))
            }
        };
        vec![("an error has its documented kind", kinds.contains(&kind)), ("no call fails without a cause", has_cause)]
    }
}

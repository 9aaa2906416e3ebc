//! Compares a history with the contract. It knows nothing of the code.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use neblo_fuzz::Tally;

use super::SECOND;
use super::causes::{CLOSE_TIMEOUT, Causes, DELIVERY};
use super::history::{Action, Action::*, Call, History, Outcome, Side};

/// Bytes of a message that arrive without a reader.
const FIRST_WINDOW: usize = 250_000;
/// Bytes that a stream accepts whatever its path does.
const STREAM_BUFFER: usize = 60_000;
/// Time within which an end notices that its path is cut.
const CUT_NOTICE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rule {
    OnlyAcceptedBytesAreRead,
    ABrokenMessageNeverLooksFinished,
    /// It counts messages. The next two count connections.
    AcceptedBytesArrive,
    AllBytesOfAConnectionArrive,
    AllBytesArriveAfterAnAccident,
    CloseFailsIfBytesAreLost,
    ShutdownFailsIfBytesAreLost,
    AReaderLearnsSoonOfALeave,
    NoCallHangs,
    ClosingEndsInTime,
    ACrashShowsInTime,
    AnErrorHasItsDocumentedKind,
    CallsOfStreamsSucceedInCalmTimes,
    CloseSucceedsInCalmTimes,
    ShutdownSucceedsInCalmTimes,
}

pub(crate) fn check(history: &History, tally: &mut Tally<Rule>) {
    let checker = Checker::new(history);
    for call in &history.calls {
        checker.check_time(call, tally);
        checker.check_outcome(call, tally);
        if call.action == Read {
            checker.check_read(call, tally);
        }
    }
    let mut writes = BTreeMap::<_, Vec<_>>::new();
    for write in history.calls.iter().filter(|call| call.action == Write && checker.is_wanted(call)) {
        writes.entry(write.side.connection).or_default().push(write);
    }
    writes.values().for_each(|writes| checker.check_arrivals(writes, tally));
}

/// Returns whether something has begun by a time.
fn is_by(begin: Option<Duration>, time: Duration) -> bool {
    begin.is_some_and(|begin| begin <= time)
}

struct Checker<'a> {
    history: &'a History,
    causes: Causes<'a>,
    by_message: BTreeMap<(u32, Action), &'a Call>,
    /// For each connection, from when on it may be broken, and from when on it may be broken or closing.
    breaks: BTreeMap<usize, Option<Duration>>,
    ends: BTreeMap<usize, Option<Duration>>,
}

impl<'a> Checker<'a> {
    fn new(history: &'a History) -> Self {
        let causes = Causes::new(history);
        let sides: BTreeMap<_, _> = history.calls.iter().map(|call| (call.side.connection, call.side)).collect();
        Self {
            history,
            by_message: history.calls.iter().filter_map(|call| Some(((call.message?, call.action), call))).collect(),
            breaks: sides.iter().map(|(connection, side)| (*connection, causes.find_break(*side))).collect(),
            ends: sides.iter().map(|(connection, side)| (*connection, causes.find_end(*side))).collect(),
            causes,
        }
    }

    fn find(&self, message: Option<u32>, action: Action) -> Option<&'a Call> {
        self.by_message.get(&(message?, action)).copied()
    }

    fn list_calls(&self, side: Side, action: Action) -> impl Iterator<Item = &'a Call> {
        self.history.calls.iter().filter(move |call| call.side == side && call.action == action)
    }

    /// Returns when the writer has finished a message, unless it has broken it off.
    fn find_finish(&self, message: Option<u32>) -> Option<Duration> {
        let is_written = self.find(message, Write).is_none_or(|write| write.outcome == Outcome::Ok);
        let is_broken = !is_written || self.find(message, Reset).or(self.find(message, Panic)).is_some();
        let finish = self.find(message, CloseStream).or(self.find(message, DropStream).filter(|_| !is_broken));
        finish.map(|call| call.time.start)
    }

    /// Returns whether a write has accepted bytes that count. Those for a program that has dropped the stream do not.
    fn is_wanted(&self, write: &Call) -> bool {
        let is_request = write.message.is_some_and(|number| number % 2 == 0);
        let is_read = self.find(write.message, Read).map_or(is_request, |read| read.outcome != Outcome::Cancelled);
        write.bytes > 0 && is_read && self.find(write.message, Reset).is_none()
    }

    fn has_arrived(&self, write: &Call) -> bool {
        let needs_end =
            self.find_finish(write.message).is_some_and(|time| !is_by(self.ends[&write.side.connection], time));
        self.find(write.message, Read)
            .is_some_and(|read| read.bytes == write.bytes && (read.outcome == Outcome::Ok || !needs_end))
    }

    fn has_lost_bytes(&self, side: Side) -> bool {
        // A program that drops its connection also drops the streams that have arrived, and that it has not accepted.
        let dropped = self.causes.list_endings(side.flip(), &[DropConnection]).next().map(|call| call.time.start);
        let may_be_dropped =
            |write: &Call| self.find(write.message, Read).is_none() && dropped > Some(write.time.start);
        self.list_calls(side, Write)
            .any(|write| self.is_wanted(write) && !self.has_arrived(write) && !may_be_dropped(write))
    }

    /// Returns by when the bytes of a write have had the time to arrive.
    fn find_due(&self, write: &Call) -> Duration {
        let reading = self.find(write.message, Read).map_or(Duration::MAX, |read| read.time.start);
        let written = write.time.end.max(self.find_finish(write.message).unwrap_or_default());
        let start = if write.bytes > FIRST_WINDOW { written.max(reading) } else { written };
        self.causes.find_calm_end(write.side, start, DELIVERY)
    }

    /// Returns whether the bytes of a write may have been in a socket to the node when an end closed. They then stay behind.
    fn may_be_left_in_socket(&self, write: &Call) -> bool {
        let has_closed_by = |time| is_by(self.causes.find_first(write.side.flip(), &[CloseConnection]), time);
        let written = write.time.end.max(self.find_finish(write.message).unwrap_or_default());
        let may_give_up = |close: &Call| close.outcome == Outcome::Cancelled || self.outlasts_close(write, close);
        match write.bytes {
            _ if !self.history.setting.is_through_node => false,
            ..STREAM_BUFFER => has_closed_by(written.saturating_add(SECOND)),
            _ => has_closed_by(self.find_due(write)) || self.list_calls(write.side, CloseConnection).any(may_give_up),
        }
    }

    /// Returns whether a late reader or an outage holds up a long write for as long as a close waits.
    fn outlasts_close(&self, write: &Call, close: &Call) -> bool {
        write.bytes >= STREAM_BUFFER && self.find_due(write) >= close.time.start + CLOSE_TIMEOUT
    }

    /// Returns whether the other end may have refused the stream of a write, before its program had the time to accept it.
    fn may_be_refused(&self, write: &Call) -> bool {
        if self.find(write.message, Read).is_some() {
            return false;
        }
        let accepting =
            self.list_calls(write.side.flip(), Accept).next().map_or(Duration::MAX, |accept| accept.time.start);
        let due = self.causes.find_calm_end(write.side, write.time.start.max(accepting), DELIVERY);
        is_by(self.causes.find_refusal(write.side), due)
    }

    /// Checks the wanted writes of one connection.
    fn check_arrivals(&self, writes: &[&Call], tally: &mut Tally<Rule>) {
        let mut is_cut_off = false;
        let mut due = Vec::new();
        for write in writes {
            let may_be_cut_off = is_by(self.breaks[&write.side.connection], self.find_due(write));
            let is_excused = may_be_cut_off || self.may_be_refused(write) || self.may_be_left_in_socket(write);
            tally.check_unless(is_excused, Rule::AcceptedBytesArrive, self.has_arrived(write), write);
            is_cut_off |= may_be_cut_off;
            due.extend((!is_excused).then_some(*write));
        }
        if due.is_empty() && !is_cut_off {
            return;
        }
        let lost = due.iter().find(|write| !self.has_arrived(write));
        tally.check_unless(is_cut_off, Rule::AllBytesOfAConnectionArrive, lost.is_none(), lost);
        let last_read =
            writes.iter().filter_map(|write| self.find(write.message, Read)).map(|read| read.time.end).max();
        if self.history.accidents.iter().any(|accident| last_read.is_none_or(|time| accident.time.start < time)) {
            tally.check_unless(is_cut_off, Rule::AllBytesArriveAfterAnAccident, lost.is_none(), lost);
        }
    }

    fn check_read(&self, read: &Call, tally: &mut Tally<Rule>) {
        let accepted = self.find(read.message, Write).map_or(0, |write| write.bytes);
        tally.check(Rule::OnlyAcceptedBytesAreRead, read.bytes <= accepted, read);
        if read.outcome != Outcome::Cancelled && (read.bytes < accepted || self.find_finish(read.message).is_none()) {
            tally.check(Rule::ABrokenMessageNeverLooksFinished, read.outcome != Outcome::Ok, read);
        }
        let writer = read.side.flip();
        let departure =
            self.causes.list_endings(writer, &[Shutdown, Leave]).find(|call| call.time.start <= read.time.end);
        let Some(departure) = departure else { return };
        let due = departure.time.end.max(read.time.start).saturating_add(DELIVERY);
        let is_calm = self.causes.find_calm_end(writer, departure.time.start, due - departure.time.start) == due;
        let is_broken_before = self.breaks[&writer.connection].is_some_and(|time| time < departure.time.start);
        // `leave` does not wait for the first window of a path, which takes the slowest relays several seconds.
        let is_behind_bytes = departure.action == Leave
            && self.history.setting.has_slowest_relays
            && departure.time.start < DELIVERY
            && self.has_lost_bytes(writer);
        let is_excused = !is_calm || is_broken_before || is_behind_bytes;
        tally.check_unless(is_excused, Rule::AReaderLearnsSoonOfALeave, read.time.end <= due, read);
    }

    /// Returns by when a call that closes must end. It waits while bytes move, and 30 s more.
    fn find_closing_deadline(&self, closing: &Call) -> Duration {
        let calm_end = self.causes.find_calm_end(closing.side, closing.time.start, DELIVERY);
        if closing.action == Leave {
            return calm_end;
        }
        let is_meant = |side: Side| match closing.action {
            Shutdown => [side.member, side.opposite].contains(&closing.side.member),
            _ => side.connection == closing.side.connection,
        };
        let writes = self.history.calls.iter().filter(|call| call.action == Write && is_meant(call.side));
        // Bytes that wait for their reader move again if that begins before the call gives up.
        let mut readings = Vec::from_iter(writes.filter_map(|write| Some(self.find(write.message, Read)?.time.start)));
        readings.sort();
        let prolong = |deadline: Duration, reading: Duration| {
            let moves_until = self.causes.find_calm_end(closing.side, reading, DELIVERY);
            if reading < deadline { deadline.max(moves_until + CLOSE_TIMEOUT) } else { deadline }
        };
        readings.into_iter().fold(calm_end + CLOSE_TIMEOUT, prolong)
    }

    fn check_time(&self, call: &Call, tally: &mut Tally<Rule>) {
        if !matches!(call.action, Open | Accept | Write | Read | CloseStream | CloseConnection | Shutdown | Leave) {
            return;
        }
        tally.check(Rule::NoCallHangs, call.outcome != Outcome::Waiting, call);
        if matches!(call.action, CloseConnection | Shutdown | Leave) && call.outcome != Outcome::Cancelled {
            tally.check(Rule::ClosingEndsInTime, call.time.end <= self.find_closing_deadline(call), call);
        }
        let death = self.causes.find_death(call.side.flip()).filter(|death| call.time.contains(death));
        if let Some(death) = death.filter(|_| !matches!(call.outcome, Outcome::Waiting | Outcome::Cancelled)) {
            let due = self.causes.find_calm_end(call.side, death, CUT_NOTICE) + self.history.setting.resume_timeout;
            tally.check(Rule::ACrashShowsInTime, call.time.end <= due, call);
        }
    }

    fn check_outcome(&self, call: &Call, tally: &mut Tally<Rule>) {
        let kinds: &[_] = match call.action {
            Open => &[ErrorKind::NotConnected],
            // A muxer also says how the connection has ended.
            Accept => &[ErrorKind::NotConnected, ErrorKind::ConnectionAborted],
            Write | CloseStream => &[ErrorKind::BrokenPipe],
            Read => &[ErrorKind::ConnectionReset],
            CloseConnection => &[ErrorKind::ConnectionAborted, ErrorKind::ConnectionRefused],
            Shutdown => &[ErrorKind::ConnectionAborted],
            _ => return,
        };
        let has_lost_node =
            self.history.setting.is_through_node && is_by(self.causes.find_death(call.side), call.time.end);
        match call.outcome {
            // The client says that its node is not running.
            Outcome::Failed(ErrorKind::NetworkDown) if has_lost_node => {}
            Outcome::Failed(kind) => tally.check(Rule::AnErrorHasItsDocumentedKind, kinds.contains(&kind), call),
            Outcome::Ok => {}
            Outcome::Waiting | Outcome::Cancelled => return,
        }
        match call.action {
            CloseConnection => self.check_close(call, tally),
            Shutdown => self.check_shutdown(call, tally),
            _ => tally.check_unless(
                self.may_fail(call),
                Rule::CallsOfStreamsSucceedInCalmTimes,
                call.outcome == Outcome::Ok,
                call,
            ),
        }
    }

    /// Returns whether the other program had dropped the stream of a message by then.
    fn is_dropped(&self, message: Option<u32>, time: Duration) -> bool {
        let reverse = message.map(|number| number ^ 1);
        [DropStream, Panic]
            .into_iter()
            .any(|action| self.find(reverse, action).is_some_and(|call| call.time.start <= time))
    }

    fn may_fail(&self, call: &Call) -> bool {
        let time = call.time.end;
        is_by(self.ends[&call.side.connection], time)
            || match call.action {
                Write | CloseStream => {
                    is_by(self.causes.find_refusal(call.side), time) || self.is_dropped(call.message, time)
                }
                Read => self.find_finish(call.message).is_none(),
                _ => false,
            }
    }

    /// Returns whether the other end may have refused a stream with bytes by then. Its program has then read nothing of those.
    fn has_refusal(&self, side: Side, time: Duration) -> bool {
        let is_unread = |write: &Call| {
            write.message.is_some_and(|number| number % 2 == 0) && self.find(write.message, Read).is_none()
        };
        // A stream that is dropped without a byte still sends its end.
        let has_unaccepted = self.list_calls(side, Write).any(is_unread)
            || self.list_calls(side, Open).any(|open| open.outcome == Outcome::Cancelled);
        has_unaccepted && is_by(self.causes.find_refusal(side), time)
    }

    fn check_close(&self, close: &Call, tally: &mut Tally<Rule>) {
        let side = close.side;
        let is_ok = close.outcome == Outcome::Ok;
        if self.has_lost_bytes(side) {
            tally.check(Rule::CloseFailsIfBytesAreLost, !is_ok, close);
        }
        let is_through_node = self.history.setting.is_through_node;
        let may_be_refused = self.has_refusal(side, close.time.end)
            && (is_through_node || close.outcome != Outcome::Failed(ErrorKind::ConnectionAborted));
        let may_be_left = |write: &Call| {
            let is_left = !self.has_arrived(write) || write.outcome != Outcome::Ok;
            let may_stay = self.may_be_left_in_socket(write) || write.outcome == Outcome::Cancelled;
            let is_cut_short = is_by(self.ends[&side.connection], write.time.end);
            !self.is_wanted(write) || self.outlasts_close(write, close) || is_left && (may_stay || is_cut_short)
        };
        // Through the node, it also fails for bytes that were left in a socket.
        let may_have_left_bytes = is_through_node && self.list_calls(side, Write).any(may_be_left);
        let is_excused = is_by(self.breaks[&side.connection], close.time.end) || may_be_refused || may_have_left_bytes;
        tally.check_unless(is_excused, Rule::CloseSucceedsInCalmTimes, is_ok, close);
    }

    fn check_shutdown(&self, shutdown: &Call, tally: &mut Tally<Rule>) {
        let is_ok = shutdown.outcome == Outcome::Ok;
        let sides = self.history.calls.iter().map(|call| call.side).filter(|side| side.member == shutdown.side.member);
        let sides: BTreeMap<_, _> = sides.map(|side| (side.connection, side)).collect();
        let is_told =
            |side| self.list_calls(side, CloseConnection).any(|close| matches!(close.outcome, Outcome::Failed(_)));
        if sides.values().any(|side| self.has_lost_bytes(*side) && !is_told(*side)) {
            tally.check(Rule::ShutdownFailsIfBytesAreLost, !is_ok, shutdown);
        }
        let time = shutdown.time.end;
        let is_excused =
            sides.values().any(|side| is_by(self.breaks[&side.connection], time) || self.has_refusal(*side, time));
        tally.check_unless(is_excused, Rule::ShutdownSucceedsInCalmTimes, is_ok, shutdown);
    }
}

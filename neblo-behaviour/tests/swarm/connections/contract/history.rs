//! The calls of all programs, with their results.

use std::sync::Arc;
use std::time::Instant;

use neblo_behaviour::Clock;
use parking_lot::Mutex;

use super::*;

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Side {
    pub(super) connection: usize,
    pub(super) member: usize,
}

impl Side {
    pub(super) fn is_opposite(self, other: Self) -> bool {
        self.connection == other.connection && self != other
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    Open,
    Accept,
    /// Writes one message. That is all of a stream's direction.
    Write,
    /// Reads one message to its end.
    Read,
    CloseStream,
    DropStream,
    /// Resets a stream, or drops it with `reset_on_drop`.
    Reset,
    Panic,
    RefuseStreams,
    CloseConnection,
    DropConnection,
    Shutdown,
    Leave,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Waiting,
    Ok,
    Failed(ErrorKind),
    Cancelled,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Call {
    pub(super) side: Side,
    pub(super) action: Action,
    /// The number of the message. A reader learns that of a request from its first bytes.
    pub(super) message: Option<u32>,
    /// Bytes that were accepted, or read.
    pub(super) bytes: usize,
    pub(super) time: Range<Duration>,
    pub(super) outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Accident {
    pub(super) member: usize,
    /// The member's node has ended, and with it its connections.
    pub(super) is_fatal: bool,
    pub(super) began: Duration,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct History {
    pub(super) calls: Vec<Call>,
    pub(super) accidents: Vec<Accident>,
    pub(super) has_slowest_relays: bool,
    messages: u32,
}

/// Adds to one history from many tasks.
#[derive(Clone)]
pub(super) struct Recorder {
    history: Arc<Mutex<History>>,
    pub(super) clock: Clock,
    start: Instant,
}

impl Recorder {
    pub(super) fn new(clock: &Clock, has_slowest_relays: bool) -> Self {
        let history = History { has_slowest_relays, ..History::default() };
        Self { history: Arc::new(history.into()), clock: clock.clone(), start: clock.now() }
    }

    /// Returns the number of a new request. Its answer has the next one.
    pub(super) fn number_request(&self) -> u32 {
        let mut history = self.history.lock();
        history.messages += 2;
        history.messages
    }

    pub(super) fn begin(&self, side: Side, action: Action, message: Option<u32>) -> OpenCall<'_> {
        let (calls, time) = (&mut self.history.lock().calls, self.clock.elapsed(self.start)..Duration::MAX);
        calls.push(Call { side, action, message, bytes: 0, time, outcome: Outcome::Waiting });
        OpenCall { recorder: self, index: calls.len() - 1, outcome: Outcome::Cancelled }
    }

    pub(super) fn record_accident(&self, member: usize, is_fatal: bool) {
        self.history.lock().accidents.push(Accident { member, is_fatal, began: self.clock.elapsed(self.start) });
    }

    pub(super) fn finish(self) -> History {
        std::mem::take(&mut self.history.lock())
    }
}

/// A call that has not returned. Dropping it records it as cancelled.
pub(super) struct OpenCall<'a> {
    recorder: &'a Recorder,
    index: usize,
    outcome: Outcome,
}

impl OpenCall<'_> {
    pub(super) fn update(&self, change: impl FnOnce(&mut Call)) {
        self.recorder.history.lock().calls.get_mut(self.index).map(change);
    }

    pub(super) fn end<T>(mut self, result: io::Result<T>) -> Option<T> {
        self.outcome = result.as_ref().map_or_else(|error| Outcome::Failed(error.kind()), |_| Outcome::Ok);
        result.ok()
    }
}

impl Drop for OpenCall<'_> {
    fn drop(&mut self) {
        let now = self.recorder.clock.elapsed(self.recorder.start);
        self.update(|call| (call.time.end, call.outcome) = (now, self.outcome));
    }
}

//! The calls of all programs, with their results.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use neblo_behaviour::Clock;
use parking_lot::Mutex;

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Side {
    pub(crate) connection: usize,
    pub(crate) member: usize,
    /// The member at the other end.
    pub(crate) opposite: usize,
}

impl Side {
    pub(crate) fn flip(self) -> Self {
        Self { member: self.opposite, opposite: self.member, ..self }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Action {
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
pub(crate) enum Outcome {
    Waiting,
    Ok,
    Failed(ErrorKind),
    Cancelled,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) side: Side,
    pub(crate) action: Action,
    /// The number of the message. A reader learns that of a request from its first bytes.
    pub(crate) message: Option<u32>,
    /// Bytes that were accepted, or read.
    pub(crate) bytes: usize,
    pub(crate) time: Range<Duration>,
    pub(crate) outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Accident {
    pub(crate) member: usize,
    /// The member's node has ended, and with it its connections.
    pub(crate) is_fatal: bool,
    pub(crate) time: Range<Duration>,
}

/// The conditions of a whole history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    pub(crate) members: usize,
    pub(crate) has_slowest_relays: bool,
    pub(crate) resume_timeout: Duration,
    /// Whether the programs use the API of a node, whose docs name some differences.
    pub(crate) is_through_node: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct History {
    pub(crate) setting: Setting,
    pub(crate) calls: Vec<Call>,
    pub(crate) accidents: Vec<Accident>,
}

impl History {
    /// Prints all of it if the run has only one seed.
    pub(crate) fn print_if_repeated(&self) {
        if std::env::var_os("NEBLO_SEED").is_some() {
            self.calls.iter().for_each(|call| println!("{call:?}"));
            self.accidents.iter().for_each(|accident| println!("{accident:?}"));
            println!("{:?}", self.setting);
        }
    }
}

/// Adds to one history from many tasks.
#[derive(Clone)]
pub(crate) struct Recorder {
    history: Arc<Mutex<History>>,
    last_request: Arc<AtomicU32>,
    pub(crate) clock: Clock,
    start: Instant,
}

impl Recorder {
    pub(crate) fn new(clock: &Clock, setting: Setting) -> Self {
        let history = History { setting, calls: Vec::new(), accidents: Vec::new() };
        Self {
            history: Arc::new(history.into()),
            last_request: Arc::default(),
            clock: clock.clone(),
            start: clock.now(),
        }
    }

    pub(crate) fn read_clock(&self) -> Duration {
        self.clock.elapsed(self.start)
    }

    /// Returns the number of a new request. Its answer has the next one.
    pub(crate) fn number_request(&self) -> u32 {
        self.last_request.fetch_add(2, Ordering::Relaxed) + 2
    }

    pub(crate) fn begin(&self, side: Side, action: Action, message: Option<u32>) -> OpenCall<'_> {
        let calls = &mut self.history.lock().calls;
        let time = self.read_clock()..Duration::MAX;
        calls.push(Call { side, action, message, bytes: 0, time, outcome: Outcome::Waiting });
        OpenCall { recorder: self, index: calls.len() - 1, outcome: Outcome::Cancelled }
    }

    /// Records an accident that is over.
    pub(crate) fn record_accident(&self, member: usize, is_fatal: bool, began: Duration) {
        self.history.lock().accidents.push(Accident { member, is_fatal, time: began..self.read_clock() });
    }

    pub(crate) fn finish(self) -> History {
        self.history.lock().clone()
    }
}

/// A call that has not returned. Dropping it records it as cancelled.
pub(crate) struct OpenCall<'a> {
    recorder: &'a Recorder,
    index: usize,
    outcome: Outcome,
}

impl OpenCall<'_> {
    pub(crate) fn update(&self, change: impl FnOnce(&mut Call)) {
        change(&mut self.recorder.history.lock().calls[self.index]);
    }

    pub(crate) fn end<T>(mut self, result: io::Result<T>) -> Option<T> {
        self.outcome = result.as_ref().map_or_else(|error| Outcome::Failed(error.kind()), |_| Outcome::Ok);
        result.ok()
    }
}

impl Drop for OpenCall<'_> {
    fn drop(&mut self) {
        let now = self.recorder.read_clock();
        self.update(|call| {
            call.time.end = now;
            call.outcome = self.outcome;
        });
    }
}

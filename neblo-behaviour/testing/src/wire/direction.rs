//! One direction of a connection: the bytes on their way, and the faults that keep them from arriving.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::task::Waker;
use std::time::Duration;

use tokio::time::Instant;

/// Time after which a severed connection ends, unless the test sets another. `neblo-host` gives QUIC the same.
const SEVERED_TIMEOUT: Duration = Duration::from_secs(40);

/// The bytes on their way in one direction.
#[derive(Debug, Default)]
pub(super) struct Direction {
    pub(super) bytes: VecDeque<u8>,
    /// When they arrive, and how many each time.
    pub(super) arrivals: VecDeque<(Instant, usize)>,
    /// When the end of the connection arrives.
    pub(super) end: Option<Instant>,
    pub(super) has_lost_reader: bool,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
    /// Since when nothing can arrive.
    pub(super) silent_since: Option<Instant>,
    /// Whether nothing will ever arrive again, not even the end.
    pub(super) is_severed: bool,
    /// The error that the reader gets from now on.
    pub(super) failure: Option<ErrorKind>,
}

pub(super) fn wake(waker: &mut Option<Waker>) {
    waker.take().into_iter().for_each(Waker::wake);
}

impl Direction {
    /// Records whether the link carries bytes in this direction.
    pub(super) fn set_up(&mut self, is_up: bool, now: Instant) {
        if self.is_severed || is_up == self.silent_since.is_none() {
            return;
        }
        self.silent_since = if is_up { None } else { Some(now) };
        wake(&mut self.reader);
    }

    /// Returns when the reader gives the connection up, if it stays silent.
    pub(super) fn find_deadline(&self, silence_timeout: Option<Duration>) -> Option<Instant> {
        let timeout = if self.is_severed { silence_timeout.unwrap_or(SEVERED_TIMEOUT) } else { silence_timeout? };
        Some(self.silent_since? + timeout)
    }

    /// Drops all bytes that the reader has not read.
    pub(super) fn lose_bytes(&mut self) {
        self.bytes.clear();
        self.arrivals.clear();
        wake(&mut self.writer);
    }

    /// Lets nothing arrive any more. The reader is not told.
    pub(super) fn sever(&mut self, now: Instant) {
        self.lose_bytes();
        self.is_severed = true;
        self.silent_since.get_or_insert(now);
        wake(&mut self.reader);
    }

    /// Ends the connection for the reader.
    pub(super) fn fail(&mut self, failure: ErrorKind) {
        self.lose_bytes();
        self.failure = Some(failure);
        wake(&mut self.reader);
    }
}

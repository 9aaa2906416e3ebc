//! Sizes the two windows of a QUIC connection, and knows how much they let it hold.
//!
//! The library does not tell what lies in its buffers. But flow control bounds that, also for data behind a missing packet. So the budget
//! counts the windows. They are small on a quiet connection, and grow with its traffic.

use std::time::{Duration, Instant};

use neblo_behaviour::swarm::QuicWindows;

/// The windows of a quiet connection. Frames need no more, and all connections of a full node fit into the least budget.
pub(super) const QUIET_RECEIVE: u64 = 64 * 1024;
pub(super) const QUIET_SEND: u64 = 32 * 1024;
/// Largest send window, in windows of a stream. It is the default of quinn.
const MAX_SENDING_STREAMS: u64 = 8;
/// Windows grow at once, but shrink only to the greatest need of this time. It is longer than a round trip.
const PERIOD: Duration = Duration::from_secs(1);
/// A window grows by this factor. That stays ahead of a sender, who doubles its rate in a round trip.
const GROWTH: u64 = 4;

/// The use of a connection so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    /// Bytes of all packets that have arrived.
    pub(super) received: u64,
    /// Bytes that the program has read from all streams, and has written to them.
    pub(super) read: u64,
    pub(super) written: u64,
    /// Streams in which data has waited since the last look.
    pub(super) paused: u64,
    /// Streams in which a write waits.
    pub(super) blocked: u64,
}

#[derive(Debug)]
pub(super) struct Windows {
    limits: QuicWindows,
    pub(super) receive: u64,
    /// Credit that the peer has beyond that window. Nobody can take it back, so it lasts until so many bytes are read.
    excess: u64,
    pub(super) send: u64,
    /// Most bytes that may be unacknowledged. It exceeds the send window after that has shrunk.
    unacknowledged: u64,
    /// `read` at the last look.
    read: u64,
    period: Period,
}

#[derive(Debug)]
struct Period {
    began: Instant,
    before: Usage,
    /// The greatest need for a receive window in it.
    receive: u64,
}

impl Period {
    fn begin(began: Instant, before: Usage) -> Self {
        Self { began, before, receive: QUIET_RECEIVE }
    }
}

impl Windows {
    pub(super) fn new(limits: QuicWindows, now: Instant) -> Self {
        let (receive, send, period) = (QUIET_RECEIVE, QUIET_SEND, Period::begin(now, Usage::default()));
        Self { limits, receive, excess: 0, send, unacknowledged: send, read: 0, period }
    }

    /// Returns the most bytes that the connection can hold.
    pub(super) fn count_bytes(&self) -> usize {
        usize::try_from(self.receive + self.excess + self.unacknowledged).unwrap_or(usize::MAX / 2)
    }

    /// Returns the number of blocked streams up to which the send window need not grow.
    pub(super) fn count_senders(&self) -> u64 {
        match self.send / u64::from(self.limits.stream) {
            MAX_SENDING_STREAMS.. => u64::MAX,
            streams => streams.saturating_sub(1),
        }
    }

    /// Whether a window may shrink without further traffic.
    pub(super) fn may_shrink(&self, usage: Usage) -> bool {
        (self.send > QUIET_SEND && usage.blocked == 0) || (self.receive > 2 * QUIET_RECEIVE && self.excess == 0)
    }

    pub(super) fn adjust(&mut self, usage: Usage, now: Instant) {
        self.excess = self.excess.saturating_sub(usage.read - std::mem::replace(&mut self.read, usage.read));
        self.period.receive = self.period.receive.max(self.find_receive_need(usage));
        if self.period.receive > self.receive {
            // Each change costs a frame, so it grows in steps.
            self.receive = self.period.receive.next_multiple_of(QUIET_RECEIVE);
        }
        if now >= self.period.began + PERIOD {
            self.end_period(usage, now);
        }
    }

    /// Enlarges the send window, because a write waits. `blocked` streams do so now.
    pub(super) fn widen(&mut self, blocked: u64) {
        // One more, so that frames never wait for streams.
        let enough = (blocked + 1).min(MAX_SENDING_STREAMS) * u64::from(self.limits.stream);
        self.unacknowledged = self.unacknowledged.max(enough.min(GROWTH * self.unacknowledged));
        self.send = self.unacknowledged;
    }

    /// Returns the window that holds all paused streams, and leaves room for frames and other streams.
    fn find_receive_need(&self, usage: Usage) -> u64 {
        let stream = u64::from(self.limits.stream);
        let waiting = usage.received.saturating_sub(usage.read).min(usage.paused * stream);
        let room = (GROWTH * (usage.read - self.period.before.read) + waiting).clamp(QUIET_RECEIVE, stream);
        // The library announces new credit only when it has an eighth of the window.
        (waiting + waiting / 4 + room).min(self.limits.connection.into())
    }

    fn end_period(&mut self, usage: Usage, now: Instant) {
        let ended = std::mem::replace(&mut self.period, Period::begin(now, usage));
        // Growing again adds to the peer's credit, and leaves the excess. So that must be used up before the next shrinking.
        if self.excess == 0 && ended.receive < self.receive / 2 {
            (self.excess, self.receive) = (self.receive - ended.receive, ended.receive);
        }
        let written = usage.written - ended.before.written;
        if written > 0 {
            // The library accepts bytes only if they fit into the window.
            self.unacknowledged = self.send;
        }
        if written < QUIET_SEND && usage.blocked == 0 {
            self.send = QUIET_SEND;
        }
    }
}

#[cfg(test)]
mod tests {
    use neblo_behaviour::{Clock, Config};

    use super::*;

    const QUIET: usize = (QUIET_RECEIVE + QUIET_SEND) as usize;

    fn start() -> Windows {
        Windows::new(QuicWindows::of(&Config::default()), Clock::system().now())
    }

    /// Lets a period end with this use. Returns the receive window, and the bytes that count.
    fn pass(windows: &mut Windows, usage: Usage) -> (u64, usize) {
        windows.adjust(usage, windows.period.began + PERIOD);
        (windows.receive, windows.count_bytes())
    }

    #[test]
    fn data_that_nobody_can_read_gets_no_larger_window() {
        assert_eq!(pass(&mut start(), Usage { received: 1 << 30, ..Usage::default() }), (QUIET_RECEIVE, QUIET));
    }

    #[test]
    fn paused_streams_leave_room_and_count_until_their_credit_is_used() {
        let windows = &mut start();
        let full = 32 * u64::from(windows.limits.stream);
        let (window, held) = pass(windows, Usage { received: full, paused: 32, ..Usage::default() });
        assert!(window - full > window / 8 && held as u64 > window);
        // The streams are dropped, so the peer has all credit again.
        assert_eq!(pass(windows, Usage { received: full, ..Usage::default() }), (QUIET_RECEIVE, held));
        let later = Usage { received: full + window, read: window, ..Usage::default() };
        assert!(pass(windows, later).1 < 2 * windows.limits.stream as usize);
    }

    #[test]
    fn sent_bytes_count_until_a_write_fits_into_the_smaller_window() {
        let windows = &mut start();
        (0..10).for_each(|_| windows.widen(1));
        let (wide, held) = (windows.send, windows.count_bytes());
        assert_eq!((wide, windows.count_senders()), (2 * u64::from(windows.limits.stream), 1));
        let usage = Usage { written: wide, ..Usage::default() };
        assert_eq!([(); 3].map(|()| pass(windows, usage).1), [held; 3]);
        windows.widen(1);
        assert_eq!(windows.send, wide, "a frame does not wait for bytes from before");
        pass(windows, usage);
        assert_eq!(pass(windows, Usage { written: wide + 1, ..usage }).1, QUIET);
    }
}

//! Knows how far the other end has got, and whether more may be sent.
//!
//! A *position* counts the bytes that streams have sent, with their padding. A ping names the present position. Yamux handles frames in
//! order, so its pong confirms all before.
//!
//! The pong of a *lazy* ping may wait until something else goes back, and so costs no record. The others measure the round trip.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::window::{Sample, Window};
use crate::net::stream::MAX_CHUNK;

/// The bit in a ping's value that makes it lazy. The other 31 are the low bits of its position.
const LAZY: u32 = 1;
/// Each pong takes a record of 1 KiB. With fewer, the sender's bursts would be long.
const PINGS_PER_WINDOW: u64 = 8;
/// A short path gets only one ping in each such time, because pongs also cost processor time at every relay.
const MIN_PING_INTERVAL: Duration = Duration::from_millis(8);
/// Most urgent pings without a pong. A further one waits.
const MAX_URGENT_PINGS: usize = 256;
/// Bytes by which small streams may exceed the window.
const SMALL_STREAM_ALLOWANCE: u64 = 4 * MAX_CHUNK as u64;

pub(super) fn is_lazy(ping: u32) -> bool {
    ping & LAZY != 0
}

/// A ping whose pong comes at once.
#[derive(Debug)]
struct UrgentPing {
    position: u64,
    /// `None` if it left on an earlier path.
    sent: Option<Instant>,
    in_flight: u64,
    limit: u64,
    covered: u64,
}

#[derive(Debug, Default)]
pub(super) struct Delivery {
    position: u64,
    confirmed: u64,
    /// The position after the last chunk of a large stream. It lies beyond the window after that has shrunk.
    large_position: u64,
    /// The position of the last ping.
    pinged: u64,
    /// The position that an urgent ping must cover.
    wanted: u64,
    urgent: VecDeque<UrgentPing>,
    /// A new path carries the bytes up to here again. Large streams wait for that, so that a ping finds the path empty.
    resent_until: Option<u64>,
    window: Window,
}

impl Delivery {
    pub(super) fn is_confirmed(&self, position: u64) -> bool {
        position <= self.confirmed
    }

    pub(super) fn window(&self) -> &Window {
        &self.window
    }

    pub(super) fn has_room(&self, is_small_stream: bool) -> bool {
        let in_flight = self.position - self.confirmed;
        match is_small_stream {
            true => {
                in_flight
                    < self.window.limit().max(self.large_position.saturating_sub(self.confirmed))
                        + SMALL_STREAM_ALLOWANCE
            }
            false => in_flight + MAX_CHUNK as u64 / 2 <= self.window.limit() && self.resent_until.is_none(),
        }
    }

    /// Counts sent bytes. Returns the position after them.
    pub(super) fn record_sent(&mut self, bytes: usize, is_small_stream: bool) -> u64 {
        self.position += bytes as u64;
        if !is_small_stream {
            self.large_position = self.position;
        }
        self.position
    }

    /// Counts the padding of a flush, if that ends with data. Padding behind a pong would call for another pong.
    pub(super) fn record_padding(&mut self, bytes: usize) {
        if self.pinged < self.position {
            self.position += bytes as u64;
        }
    }

    /// Asks the other end to confirm this position at once.
    pub(super) fn request_confirmation(&mut self, position: u64) {
        self.wanted = self.wanted.max(position);
    }

    /// Asks it to confirm all frames so far, also those without data. Returns the position that stands for them.
    pub(super) fn request_barrier(&mut self) -> u64 {
        self.position += 1;
        self.wanted = self.position;
        self.wanted
    }

    /// Starts the window again.
    pub(super) fn begin_path(&mut self) {
        self.urgent.iter_mut().for_each(|ping| ping.sent = None);
        (self.window, self.resent_until, self.wanted) = (Window::default(), Some(self.position), self.position);
        self.measure_empty_path();
    }

    fn measure_empty_path(&mut self) {
        if self.resent_until.take_if(|until| *until <= self.confirmed).is_some() {
            self.request_barrier();
        }
    }

    /// Returns the value of an urgent ping, if one is due.
    pub(super) fn take_urgent_ping(&mut self, now: Instant) -> Option<u32> {
        let last = self.urgent.back().map_or(self.confirmed, |ping| ping.position);
        let (covered, in_flight) = (self.position - last, self.position - self.confirmed);
        let pings = self.window.target().map_or(PINGS_PER_WINDOW, |rtt| rtt.div_duration_f64(MIN_PING_INTERVAL) as u64);
        let interval = (self.window.limit() / pings.clamp(1, PINGS_PER_WINDOW)).max(MAX_CHUNK as u64);
        let is_blocked = self.urgent.is_empty() && !self.has_room(false);
        if covered < interval && self.wanted <= last && !is_blocked || self.urgent.len() >= MAX_URGENT_PINGS {
            return None;
        }
        self.urgent.push_back(UrgentPing {
            position: self.position,
            sent: Some(now),
            in_flight,
            limit: self.window.limit(),
            covered,
        });
        self.pinged = self.position;
        Some((self.position as u32) << 1)
    }

    /// Returns the value of a lazy ping, if no ping has followed the last bytes.
    pub(super) fn take_lazy_ping(&mut self) -> Option<u32> {
        (std::mem::replace(&mut self.pinged, self.position) < self.position)
            .then_some((self.position as u32) << 1 | LAZY)
    }

    /// Handles a pong. Returns whether it has answered an urgent ping.
    pub(super) fn on_pong(&mut self, value: u32, now: Instant) -> bool {
        let position = self.confirmed + u64::from(value.wrapping_sub((self.confirmed as u32) << 1) >> 1);
        if position > self.pinged {
            return false;
        }
        self.confirmed = position;
        let answered = self.urgent.partition_point(|ping| ping.position <= position);
        for UrgentPing { sent, in_flight, limit, covered, .. } in self.urgent.drain(..answered) {
            if let Some(sent) = sent {
                self.window.update(Sample { sent, answered: now, in_flight, limit, covered });
            }
        }
        self.measure_empty_path();
        answered > 0
    }
}

#[cfg(test)]
mod tests;

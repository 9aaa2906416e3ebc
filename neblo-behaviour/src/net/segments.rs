//! The bytes of a connection in both directions. If a stream is cut, those that did not arrive are sent again over the next one.
//!
//! Both sides send *segments*. A segment begins with its length in two big-endian bytes. An empty one is a *report*: eight
//! big-endian bytes follow, the number of bytes that have arrived in the connection so far. Each stream begins with a report of
//! both sides, and data follows the other side's report.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};

/// Most bytes on their way. A writer waits when they are not reported in time.
///
/// They limit a connection to 4 MiB per round trip, 110 Mbit/s at 0.3 s. More would take more memory on both sides.
pub(super) const MAX_KEPT: usize = 4 << 20;
/// Received bytes between two reports. A small part of `MAX_KEPT`, so that the other side need not wait.
const REPORT_EVERY: u64 = 256 * 1024;
/// Memory that a connection keeps for sending after a burst. Twice what the other side may leave unreported.
const RESTING_CAPACITY: usize = 2 * REPORT_EVERY as usize;
/// Bytes of a length.
const LENGTH: usize = 2;
/// Bytes of a report with its length.
const REPORT: usize = LENGTH + 8;

/// The state of both directions.
#[derive(Debug, Default)]
pub(super) struct Segments {
    outgoing: Outgoing,
    incoming: Incoming,
}

#[derive(Debug, Default)]
struct Outgoing {
    /// Bytes that the other side has not reported yet.
    kept: VecDeque<u8>,
    /// Number of bytes before those.
    reported: u64,
    /// Number of kept bytes that this stream has taken, or that had arrived before it.
    sent: usize,
    /// Whether the other side has reported on this stream.
    is_agreed: bool,
    /// The beginning of a segment, as far as it is not sent.
    head: VecDeque<u8>,
    /// Unsent bytes of the segment.
    left: usize,
}

#[derive(Debug, Default)]
struct Incoming {
    received: u64,
    /// `received` at the last report.
    reported: u64,
    /// The beginning of a segment, as far as it has arrived.
    head: Vec<u8>,
    /// Missing bytes of the segment.
    left: usize,
}

impl Segments {
    /// Begins a stream. Partly sent segments of the last one are void.
    pub(super) fn begin_stream(&mut self) {
        let Self { outgoing, incoming } = self;
        (outgoing.sent, outgoing.is_agreed, outgoing.left) = (0, false, 0);
        outgoing.head.clear();
        (incoming.left, incoming.reported) = (0, incoming.received);
        incoming.head.clear();
        outgoing.add_report(incoming.received);
    }

    /// Takes bytes to send, as far as there is room. Returns their number.
    pub(super) fn write(&mut self, bytes: &[u8]) -> usize {
        let kept = &mut self.outgoing.kept;
        let taken = bytes.get(..MAX_KEPT.saturating_sub(kept.len())).unwrap_or(bytes);
        kept.extend(taken);
        taken.len()
    }

    /// Returns the bytes of memory for data that may have to be sent again.
    pub(super) fn count_memory(&self) -> usize {
        self.outgoing.kept.capacity()
    }

    /// Returns whether [`write`](Self::write) takes more bytes.
    pub(super) fn has_room(&self) -> bool {
        self.outgoing.kept.len() < MAX_KEPT
    }

    /// Returns bytes that the stream should take next. Without any, everything is sent, or the other side has yet to report.
    pub(super) fn unsent(&mut self) -> &[u8] {
        let Self { outgoing, incoming } = self;
        if outgoing.head.is_empty() && outgoing.left == 0 {
            if incoming.received.saturating_sub(incoming.reported) >= REPORT_EVERY {
                incoming.reported = incoming.received;
                outgoing.add_report(incoming.received);
            } else {
                outgoing.begin_segment();
            }
        }
        outgoing.next()
    }

    /// Records that the stream has taken the first bytes of [`unsent`](Self::unsent).
    pub(super) fn record_sent(&mut self, len: usize) {
        let Outgoing { head, sent, left, .. } = &mut self.outgoing;
        if head.is_empty() {
            *sent = sent.saturating_add(len);
            *left = left.saturating_sub(len);
        } else {
            head.drain(..len.min(head.len()));
        }
    }

    /// Returns whether the other side has reported on this stream.
    pub(super) fn is_agreed(&self) -> bool {
        self.outgoing.is_agreed
    }

    /// Returns whether the stream has taken everything that was written.
    pub(super) fn is_sent(&self) -> bool {
        let Outgoing { kept, sent, is_agreed, .. } = &self.outgoing;
        *is_agreed && *sent == kept.len()
    }

    /// Moves data from a part of the stream into `to`, and removes from `from` what it has read. Returns the number of bytes.
    /// It reads everything if `to` has room.
    pub(super) fn read(&mut self, from: &mut &[u8], to: &mut [u8]) -> io::Result<usize> {
        let incoming = &mut self.incoming;
        let mut filled = 0;
        while !from.is_empty() && filled < to.len() {
            if incoming.left == 0 {
                if let Some(report) = incoming.read_head(from) {
                    self.outgoing.forget_reported(report)?;
                }
                continue;
            }
            let room = to.get_mut(filled..).unwrap_or_default();
            let len = incoming.left.min(from.len()).min(room.len());
            let (data, rest) = from.split_at(len);
            room.get_mut(..len).unwrap_or_default().copy_from_slice(data);
            *from = rest;
            filled = filled.saturating_add(len);
            incoming.left = incoming.left.saturating_sub(len);
            incoming.received = incoming.received.saturating_add(u64::try_from(len).unwrap_or(u64::MAX));
        }
        Ok(filled)
    }
}

impl Outgoing {
    fn add_report(&mut self, received: u64) {
        self.head.extend([0; LENGTH]);
        self.head.extend(received.to_be_bytes());
    }

    fn begin_segment(&mut self) {
        if self.is_agreed {
            let len = u16::try_from(self.kept.len().saturating_sub(self.sent)).unwrap_or(u16::MAX);
            if len > 0 {
                self.head.extend(len.to_be_bytes());
                self.left = len.into();
            }
        }
    }

    /// Returns the next bytes that are together in memory.
    fn next(&self) -> &[u8] {
        if !self.head.is_empty() {
            return self.head.as_slices().0;
        }
        let (front, back) = self.kept.as_slices();
        let next = match front.get(self.sent..) {
            Some(next) if !next.is_empty() => next,
            _ => back.get(self.sent.saturating_sub(front.len())..).unwrap_or_default(),
        };
        next.get(..self.left).unwrap_or(next)
    }

    /// Forgets the bytes that have arrived. The first report on a stream also says where to go on.
    fn forget_reported(&mut self, report: u64) -> io::Result<()> {
        let most = if self.is_agreed { self.sent } else { self.kept.len() };
        let arrived = report.checked_sub(self.reported).and_then(|arrived| usize::try_from(arrived).ok());
        let arrived = arrived.filter(|arrived| *arrived <= most).ok_or(ErrorKind::InvalidData)?;
        self.kept.drain(..arrived);
        if self.kept.len() < RESTING_CAPACITY / 2 {
            self.kept.shrink_to(RESTING_CAPACITY);
        }
        self.sent = if self.is_agreed { self.sent.saturating_sub(arrived) } else { 0 };
        (self.reported, self.is_agreed) = (report, true);
        Ok(())
    }
}

impl Incoming {
    /// Reads the beginning of a segment, as far as it has arrived. Returns the number in a report.
    fn read_head(&mut self, from: &mut &[u8]) -> Option<u64> {
        while let Some((byte, rest)) = from.split_first() {
            self.head.push(*byte);
            *from = rest;
            let Some((length, report)) = self.head.split_first_chunk::<LENGTH>() else { continue };
            match u16::from_be_bytes(*length) {
                0 if self.head.len() < REPORT => {}
                0 => {
                    let report = report.first_chunk().copied().map(u64::from_be_bytes);
                    self.head.clear();
                    return report;
                }
                length => {
                    self.left = length.into();
                    self.head.clear();
                    return None;
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests;

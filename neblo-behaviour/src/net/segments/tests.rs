//! Two sides that exchange segments over streams that are cut anywhere.

use std::collections::VecDeque;

use proptest::prelude::*;

use super::*;
use neblo_fuzz::{Run, fuzz_tests};

/// One end of a connection, with the program that uses it.
#[derive(Default)]
struct Side {
    segments: Segments,
    /// Bytes that the program has yet to write.
    unwritten: VecDeque<u8>,
    /// Bytes that the program has read.
    read: Vec<u8>,
    /// Bytes on their way to this side.
    wire: VecDeque<u8>,
}

impl Side {
    fn with(data: &[u8]) -> Self {
        Self { unwritten: data.iter().copied().collect(), ..Self::default() }
    }

    fn begin_stream(&mut self) {
        self.wire.clear();
        self.segments.begin_stream();
    }

    /// Writes up to `len` bytes to the stream. Returns their number.
    fn send(&mut self, len: usize, to: &mut Self) -> usize {
        let taken = self.segments.write(self.unwritten.make_contiguous());
        self.unwritten.drain(..taken);
        let mut sent = 0;
        while sent < len {
            let unsent = self.segments.unsent();
            let part = unsent.len().min(len - sent);
            if part == 0 {
                break;
            }
            to.wire.extend(&unsent[..part]);
            self.segments.record_sent(part);
            sent += part;
        }
        sent
    }

    /// Reads up to `len` bytes from the stream.
    fn receive(&mut self, len: usize) {
        let arrived: Vec<u8> = self.wire.drain(..len.min(self.wire.len())).collect();
        let (mut from, mut buffer) = (&arrived[..], [0; 7]);
        while !from.is_empty() {
            let read = self.segments.read(&mut from, &mut buffer).unwrap();
            self.read.extend(&buffer[..read]);
        }
    }
}

/// Lets both sides exchange `step` bytes at a time until nothing moves, or until the stream has carried `cut_after` bytes.
fn exchange(sides: &mut [Side; 2], step: usize, cut_after: usize) -> bool {
    sides.iter_mut().for_each(Side::begin_stream);
    let mut carried = 0;
    loop {
        let (mut moved, was_empty) = (0, sides.iter().all(|side| side.wire.is_empty()));
        for _ in 0..2 {
            sides.reverse();
            let [from, to] = sides;
            // Part of this reaches the other side. The rest is lost if the stream is cut.
            let sent = from.send(step.min(cut_after - carried), to);
            to.receive(sent.div_ceil(2).max(1));
            (moved, carried) = (moved + sent, carried + sent);
        }
        if carried >= cut_after {
            return false;
        }
        if moved == 0 && was_empty {
            return true;
        }
    }
}

fn check(sides: &[Side; 2], sent: [&[u8]; 2]) {
    assert!(sides[1].read == sent[0] && sides[0].read == sent[1]);
    assert!(sides.iter().all(|side| side.segments.is_sent()));
}

#[test]
fn a_cut_after_any_byte_loses_and_repeats_nothing() {
    let (request, answer) = (b"a request", b"a somewhat longer answer");
    let mut longest = 0;
    for cut_after in 0.. {
        let mut sides = [Side::with(request), Side::with(answer)];
        let is_whole = exchange(&mut sides, 5, cut_after);
        // The second stream is cut at the same place.
        let _is_whole = exchange(&mut sides, 3, cut_after);
        assert!(exchange(&mut sides, 4, usize::MAX));
        check(&sides, [request, answer]);
        if is_whole {
            longest = cut_after;
            break;
        }
    }
    // Both texts, the length of each, and a report of each side.
    assert_eq!(longest, request.len() + answer.len() + 2 * LENGTH + 2 * REPORT + 1);
}

proptest! {
    // Each case moves up to a megabyte in small steps.
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn cuts_lose_and_repeat_nothing(
        lengths in [0..500_000usize, 0..500_000usize],
        streams in prop::collection::vec((1_000..100_000usize, 0..600_000usize), 0..8),
    ) {
        let data = lengths.map(|len| (0..len).map(|at| (at * at / 7) as u8).collect::<Vec<_>>());
        let mut sides = [Side::with(&data[0]), Side::with(&data[1])];
        for (step, cut_after) in streams {
            exchange(&mut sides, step, cut_after);
        }
        prop_assert!(exchange(&mut sides, 50_000, usize::MAX));
        check(&sides, [&data[0], &data[1]]);
        // Reports free the memory.
        for side in &sides {
            prop_assert!((side.segments.outgoing.kept.len() as u64) < REPORT_EVERY + 50_000);
        }
    }
}

#[test]
fn a_writer_waits_when_nothing_is_reported() {
    let mut side = Segments::default();
    side.begin_stream();
    assert_eq!(side.write(&vec![0; MAX_KEPT - 1]), MAX_KEPT - 1);
    assert!(side.has_room());
    assert_eq!(side.write(b"end"), 1);
    assert!(!side.has_room() && side.write(b"nd") == 0);
    // Nothing leaves before the other side has reported.
    side.record_sent(REPORT);
    assert!(side.unsent().is_empty() && !side.is_sent());
    let report = [&[0; LENGTH][..], &0u64.to_be_bytes()].concat();
    assert_eq!(side.read(&mut &report[..], &mut [0]).unwrap(), 0);
    assert!(!side.unsent().is_empty());
}

#[test]
fn a_report_of_bytes_that_were_never_sent_is_refused() {
    let report = |number: u64| [&[0; LENGTH][..], &number.to_be_bytes()].concat();
    let read = |side: &mut Segments, number| side.read(&mut &report(number)[..], &mut [0]);
    let begin = || {
        let mut side = Segments::default();
        side.begin_stream();
        side.write(b"hello");
        side
    };
    assert!(read(&mut begin(), 6).is_err());
    let mut side = begin();
    read(&mut side, 3).unwrap();
    assert!(read(&mut side, 2).is_err(), "it takes bytes back");
    assert!(read(&mut side, 4).is_err(), "this stream has carried none yet");
}

/// Passes bytes to a side that has sent something. Returns whether it accepts them.
fn accepts(bytes: &[u8]) -> bool {
    let mut side = Segments::default();
    side.begin_stream();
    side.write(&[7; 1_000]);
    for mut part in bytes.chunks(5) {
        if side.read(&mut part, &mut [0; 5]).is_err() {
            return false;
        }
        assert!(part.is_empty());
        while let len @ 1.. = side.unsent().len() {
            side.record_sent(len);
        }
        assert!(side.outgoing.sent <= side.outgoing.kept.len());
    }
    true
}

fn fuzz(run: Run) {
    let report = |number: u64| [&[0; LENGTH][..], &number.to_be_bytes()].concat();
    let samples = [[report(0), vec![0, 3, 1, 2, 3], report(900)].concat(), report(1_000)];
    run.fuzz("connection segments", &samples, accepts);
}

fuzz_tests!(fuzz);

//! Hides the length of a download. Relays count the records of a stream, and their number could name the file.
//!
//! The requester asks for data again until its streams have carried one of eight lengths between each power of two and
//! the next. This adds 4 % on average and an eighth at most. Downloads of up to 16 records (256 KiB) need nothing,
//! because each number of records is a step of its own.
//!
//! All files of a folder arrive without a pause between them. So they are one length, like a single file.

use std::{iter, ops::Range};

use parking_lot::{Mutex, MutexGuard};

use super::wire::Window;
use crate::storage::content::{GROUP, Root, measure_slice};

/// Data in a large record of a stream. `neblo-behaviour` defines it.
pub(super) const RECORD: u64 = 16_364;
/// Bytes of an answer besides its slice.
const HEADER: u64 = 12;
/// Most bytes that it takes to say which groups are left out.
const PACKED_HEADER: u64 = 19;
/// Most unanswered windows of padding.
const MAX_UNANSWERED: usize = 32;

/// The length of a download, and the padding that it needs.
#[derive(Debug)]
pub(super) struct Padding(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Whether padding follows the content without a pause.
    is_immediate: bool,
    /// Bytes of all answers, including those to come.
    carried: u64,
    /// Bytes of requested content that have not arrived.
    expected: u64,
    /// Bytes of padding, which `carried` includes.
    added: u64,
    /// Windows of padding that the publisher has not answered yet.
    unanswered: usize,
    /// The longest content, which is requested again.
    longest: Option<Filler>,
    /// The longest content that the publisher has sent.
    served: Option<Filler>,
}

/// Content that can serve as padding.
#[derive(Debug, Clone, Copy)]
struct Filler {
    root: Root,
    len: u64,
}

impl Padding {
    /// Creates padding for one content if `is_single` is set, else for several.
    pub(super) fn new(is_single: bool) -> Self {
        Self(Mutex::new(State { is_immediate: is_single, ..State::default() }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Starts a new length, whose padding follows without a pause. `present` bytes of it arrived in an earlier run.
    pub(super) fn start(&self, present: u64) {
        let mut state = self.state();
        state.is_immediate = true;
        state.carried = present;
        state.expected = 0;
        state.added = 0;
    }

    /// Whether padding follows the content without a pause.
    pub(super) fn is_immediate(&self) -> bool {
        self.state().is_immediate
    }

    /// Counts a requested window.
    pub(super) fn record_request(&self, root: Root, len: u64, range: &Range<u64>) {
        let mut state = self.state();
        let bytes = answer_len(range, len);
        state.carried = state.carried.saturating_add(bytes);
        state.expected = state.expected.saturating_add(bytes);
        state.longest = find_longer(state.longest, Some(Filler { root, len }));
    }

    /// Counts a requested window as arrived.
    pub(super) fn record_arrival(&self, root: Root, len: u64, range: &Range<u64>) {
        let mut state = self.state();
        state.expected = state.expected.saturating_sub(answer_len(range, len));
        state.served = find_longer(state.served, Some(Filler { root, len }));
        state.longest = find_longer(state.longest, state.served);
    }

    /// Corrects the length by bytes that an answer left out, because they are zeros.
    pub(super) fn record_omission(&self, bytes: u64) {
        let mut state = self.state();
        state.carried = state.carried.saturating_sub(bytes.saturating_sub(PACKED_HEADER));
    }

    /// Counts a requested window as refused. Its answer carries no data, and its content cannot serve as padding.
    pub(super) fn record_refusal(&self, root: Root, len: u64, range: &Range<u64>) {
        let mut state = self.state();
        let bytes = answer_len(range, len);
        state.expected = state.expected.saturating_sub(bytes);
        state.carried = state.carried.saturating_sub(bytes);
        state.served = state.served.filter(|served| served.root != root);
        if state.longest.is_some_and(|longest| longest.root == root) {
            state.longest = state.served;
            state.carried = state.carried.saturating_sub(state.added);
            state.added = 0;
        }
    }

    /// Starts a new stream. Content that the last stream did not deliver no longer counts, and neither does its padding.
    pub(super) fn start_stream(&self) {
        let mut state = self.state();
        state.carried = state.carried.saturating_sub(state.expected).saturating_sub(state.added);
        state.expected = 0;
        state.added = 0;
        state.unanswered = 0;
    }

    /// Returns the next window to request again, of at most `largest` bytes. `None` if enough windows are unanswered, or if
    /// the download is long enough.
    pub(super) fn next_window(&self, largest: u64) -> Option<Window> {
        let mut state = self.state();
        if state.unanswered >= MAX_UNANSWERED {
            return None;
        }
        let Filler { root, len } = state.longest?;
        let records = state.carried.div_ceil(RECORD);
        let padded = round_up(records);
        if records == padded {
            return None;
        }
        let missing = padded.saturating_mul(RECORD).saturating_sub(state.carried);
        let first_groups = (1..=largest / GROUP).rev().map(|groups| 0..groups.saturating_mul(GROUP).min(len));
        // The last group is shorter than the others, so it may fit where they do not.
        let last_group = len.saturating_sub(len % GROUP)..len;
        let mut ranges = first_groups.chain(iter::once(last_group)).filter(|range| !range.is_empty());
        let range = ranges.find(|range| answer_len(range, len) <= missing)?;
        let bytes = answer_len(&range, len);
        state.carried = state.carried.saturating_add(bytes);
        state.added = state.added.saturating_add(bytes);
        state.unanswered = state.unanswered.saturating_add(1);
        Some(Window { root, len, start: range.start, end: range.end, attributes: false, packed: false })
    }

    /// Number of unanswered windows.
    pub(super) fn unanswered(&self) -> usize {
        self.state().unanswered
    }

    /// Counts answers to windows of padding.
    pub(super) fn record_padding_answers(&self, answers: usize) {
        let mut state = self.state();
        state.unanswered = state.unanswered.saturating_sub(answers);
    }
}

fn find_longer(one: Option<Filler>, other: Option<Filler>) -> Option<Filler> {
    one.into_iter().chain(other).max_by_key(|filler| filler.len)
}

/// Rounds up to one of eight numbers between each power of two and the next.
fn round_up(records: u64) -> u64 {
    let step = 1u64 << records.max(8).ilog2().saturating_sub(3);
    records.next_multiple_of(step)
}

/// Bytes of the answer to a window of content that has `len` bytes.
fn answer_len(range: &Range<u64>, len: u64) -> u64 {
    measure_slice(range, len).saturating_add(HEADER)
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod unit_tests {
    use super::*;
    use crate::storage::content::{Content, MemoryContent};

    #[test]
    fn the_length_of_an_answer_is_known_before_it_comes() {
        for len in [1, 16_384, 16_385, 100_000, 1_000_000] {
            let content = MemoryContent::new(vec![7; len as usize]);
            for range in [0..len, 0..GROUP.min(len), (len - 1) / GROUP * GROUP..len] {
                let mut slice = Vec::new();
                content.encode(range.clone(), &mut slice).unwrap();
                assert_eq!(answer_len(&range, len), slice.len() as u64 + HEADER, "{range:?} of {len}");
            }
        }
    }

    #[test]
    fn padding_is_an_eighth_at_most() {
        let mut added = 0.0;
        for records in 1..100_000u64 {
            let padded = round_up(records);
            assert!(padded >= records && (padded - records) * 8 < records, "{records}: {padded}");
            // Each octave counts the same.
            added += (padded - records) as f64 / records as f64 / records as f64;
        }
        let all: f64 = (1..100_000u64).map(|records| 1.0 / records as f64).sum();
        assert!(added / all < 0.046, "{}", added / all);
        assert_eq!([16, 17, 31, 33, 64, 65].map(round_up), [16, 18, 32, 36, 64, 72]);
    }
}

//! Slices: a range of bytes with the hashes that verify it.

use std::{
    io::{self, Read},
    ops::Range,
};

use bao_tree::io::{BaoContentItem, DecodeError, sync::DecodeResponseIter};
use parking_lot::{Mutex, MutexGuard};

use super::{Attributes, GROUP, PartError, Ranges, Root, chunks, is_window, tree};

/// The reason why a slice is invalid. None of its data is kept.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SliceError {
    /// The data does not match the root.
    #[error("the data at byte {at} does not match the root")]
    Mismatch {
        /// First byte of the group that does not match.
        at: u64,
    },
    /// The slice is too short or too long.
    #[error("the slice has the wrong length")]
    Length,
    /// An invalid byte range.
    #[error("bytes {start} to {end} cannot be requested")]
    Range {
        /// First byte.
        start: u64,
        /// Byte after the last.
        end: u64,
    },
}

/// Longest slice for a window of `window` bytes.
pub(crate) fn max_slice_len(window: u64) -> u64 {
    // It has one pair of hashes for each group, and on both sides the path to the root, at most 64 levels.
    let pairs = window.div_ceil(GROUP).saturating_add(2 * 64);
    window.saturating_add(pairs.saturating_mul(64))
}

/// Returns the length of the slice for a window of content that has `len` bytes.
pub(crate) fn measure_slice(range: &Range<u64>, len: u64) -> u64 {
    let pairs = count_pairs(len.div_ceil(GROUP), range.start / GROUP, range.end.div_ceil(GROUP));
    range.end.saturating_sub(range.start).saturating_add(pairs.saturating_mul(64))
}

/// Counts the pairs of hashes that verify the groups `from..to` of a tree with `all` groups.
fn count_pairs(all: u64, from: u64, to: u64) -> u64 {
    if all <= 1 || from >= to {
        return 0;
    }
    let left = all.next_power_of_two() / 2;
    let right = all.saturating_sub(left);
    let pairs_left = count_pairs(left, from.min(left), to.min(left));
    let pairs_right = count_pairs(right, from.saturating_sub(left), to.saturating_sub(left));
    pairs_left.saturating_add(pairs_right).saturating_add(1)
}

/// Verifies a slice and returns the bytes of `range`.
pub(super) fn decode(root: &Root, len: u64, range: &Range<u64>, slice: &[u8]) -> Result<Vec<u8>, SliceError> {
    let refused = SliceError::Range { start: range.start, end: range.end };
    if !is_window(range, len) {
        return Err(refused);
    }
    let size = usize::try_from(range.end.saturating_sub(range.start)).map_err(|_| refused)?;
    let mut bytes = Vec::with_capacity(size);
    let mut rest = slice;
    let wanted = chunks(range);
    for item in DecodeResponseIter::new((*root).into(), tree(len), &mut rest, &wanted) {
        if let BaoContentItem::Leaf(leaf) = item.map_err(convert_error)? {
            // Leaves arrive in order, so another offset is a bug in the tree traversal.
            let at = range.start.saturating_add(bytes.len() as u64);
            if leaf.offset != at {
                return Err(SliceError::Mismatch { at });
            }
            bytes.extend_from_slice(&leaf.data);
        }
    }
    if bytes.len() != size || rest.bytes().next().is_some() {
        return Err(SliceError::Length);
    }
    Ok(bytes)
}

fn convert_error(error: DecodeError) -> SliceError {
    match error {
        DecodeError::ParentHashMismatch(node) => SliceError::Mismatch { at: node.chunk_range().start.to_bytes() },
        DecodeError::LeafHashMismatch(chunk) => SliceError::Mismatch { at: chunk.to_bytes() },
        // Reading from memory fails only at the end of the data.
        DecodeError::ParentNotFound(_) | DecodeError::LeafNotFound(_) | DecodeError::Io(_) => SliceError::Length,
    }
}

/// A destination for verified content. Methods may block on the disk.
pub(crate) trait Sink: Send + Sync + 'static {
    /// Root of the wanted content.
    fn root(&self) -> Root;
    /// Its length.
    fn len(&self) -> u64;
    /// The missing ranges, in order.
    fn missing(&self) -> Vec<Range<u64>>;
    /// Number of bytes received.
    fn present(&self) -> u64;
    /// Verifies `slice` against the root, then writes the bytes of `range`.
    fn write_slice(&self, range: Range<u64>, slice: &[u8]) -> Result<(), PartError>;
    /// Saves the received data, so that it survives a crash.
    fn save(&self) -> Result<(), PartError>;
    /// The longest window that it wants now, in whole groups.
    fn limit_window(&self) -> u64 {
        super::MAX_WINDOW
    }
    /// Whether to ask the publisher for attributes of the file, or of the files that a manifest lists.
    fn wants_attributes(&self) -> bool {
        false
    }
    /// Receives those attributes, in the order of the files. Nothing proves them.
    fn describe(&self, attributes: Vec<Attributes>) {
        drop(attributes);
    }
}

/// Collects content in memory, such as a manifest. It takes no memory before the first bytes arrive.
#[derive(Debug)]
pub(crate) struct MemoryTarget {
    root: Root,
    len: u64,
    state: Mutex<State>,
    attributes: Mutex<Option<Vec<Attributes>>>,
}

#[derive(Debug, Default)]
struct State {
    buffer: Vec<u8>,
    present: Ranges,
}

impl MemoryTarget {
    /// Creates a target for `len` bytes, at most `max`.
    pub(crate) fn new(root: Root, len: u64, max: usize) -> Result<Self, PartError> {
        if len > max as u64 {
            return Err(PartError::TooLarge { len, max: max as u64 });
        }
        if len == 0 && root != super::empty_root() {
            return Err(PartError::WrongLength { len });
        }
        Ok(Self { root, len, state: Mutex::default(), attributes: Mutex::default() })
    }

    /// Takes the content if it is complete.
    pub(crate) fn take(&self) -> Option<Vec<u8>> {
        let mut state = self.state();
        state.present.missing(self.len).is_empty().then(|| std::mem::take(&mut state.buffer))
    }

    /// Attributes that the publisher sent for the listed files.
    pub(crate) fn attributes(&self) -> Vec<Attributes> {
        self.attributes.lock().take().unwrap_or_default()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Sink for MemoryTarget {
    fn root(&self) -> Root {
        self.root
    }

    fn len(&self) -> u64 {
        self.len
    }

    fn missing(&self) -> Vec<Range<u64>> {
        self.state().present.missing(self.len)
    }

    fn present(&self) -> u64 {
        self.state().present.total()
    }

    fn write_slice(&self, range: Range<u64>, slice: &[u8]) -> Result<(), PartError> {
        let bytes = decode(&self.root, self.len, &range, slice)?;
        let mut state = self.state();
        let State { buffer, present } = &mut *state;
        if present.total() == 0 {
            *buffer = vec![0; usize::try_from(self.len).unwrap_or_default()];
        }
        let target = usize::try_from(range.start)
            .ok()
            .zip(usize::try_from(range.end).ok())
            .and_then(|(start, end)| buffer.get_mut(start..end))
            .ok_or_else(|| {
                // This happens only after `take`, which leaves no buffer.
                PartError::Io {
                    doing: "keep data in memory for",
                    path: "manifest".into(),
                    source: io::Error::other("it was taken already"),
                }
            })?;
        target.copy_from_slice(&bytes);
        present.insert(range);
        Ok(())
    }

    fn save(&self) -> Result<(), PartError> {
        Ok(())
    }

    fn wants_attributes(&self) -> bool {
        self.attributes.lock().is_none()
    }

    fn describe(&self, attributes: Vec<Attributes>) {
        *self.attributes.lock() = Some(attributes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::content::{Content, MAX_WINDOW, MemoryContent};
    use neblo_fuzz::{Run, fuzz_tests};
    use proptest::prelude::*;

    fn bytes(len: usize) -> Vec<u8> {
        (0..len).map(|i| (i / 7 + i / 16_384) as u8).collect()
    }

    fn windows(len: u64) -> impl Iterator<Item = Range<u64>> {
        (0..len.div_ceil(MAX_WINDOW)).map(move |i| i * MAX_WINDOW..((i + 1) * MAX_WINDOW).min(len))
    }

    #[test]
    fn slices_of_every_kind_of_length_read_back_within_the_bound() {
        for len in [1, 1023, 1024, 16_383, 16_384, 16_385, 32_768, 50_000, 2 << 20, (2 << 20) + 1, 5_000_000] {
            let data = bytes(len);
            let content = MemoryContent::new(data.clone());
            let target = MemoryTarget::new(content.root(), len as u64, len).unwrap();
            for range in windows(len as u64) {
                let mut slice = Vec::new();
                content.encode(range.clone(), &mut slice).unwrap();
                assert!(slice.len() as u64 <= max_slice_len(range.end - range.start));
                target.write_slice(range, &slice).unwrap();
            }
            assert_eq!(target.take().unwrap(), data);
        }
    }

    #[test]
    fn every_changed_byte_is_noticed_and_nothing_is_kept() {
        let content = MemoryContent::new(bytes(100_000));
        let range = 32_768..81_920;
        let mut slice = Vec::new();
        content.encode(range.clone(), &mut slice).unwrap();
        let target = MemoryTarget::new(content.root(), 100_000, 100_000).unwrap();
        for at in (0..slice.len()).step_by(997) {
            slice[at] ^= 1;
            assert!(target.write_slice(range.clone(), &slice).is_err(), "{at}");
            slice[at] ^= 1;
        }
        for wrong in [&slice[..slice.len() - 1], &[&slice[..], b"x"].concat()] {
            assert!(matches!(target.write_slice(range.clone(), wrong), Err(PartError::Slice(SliceError::Length))));
        }
        assert!(target.write_slice(16_384..81_920, &slice).is_err());
        assert_eq!(target.present(), 0);
        target.write_slice(range, &slice).unwrap();
    }

    #[test]
    fn memory_is_taken_once_and_only_for_data() {
        let content = MemoryContent::new(bytes(50_000));
        let target = MemoryTarget::new(content.root(), 50_000, 50_000).unwrap();
        let taken = || target.state.lock().buffer.capacity();
        assert_eq!((taken(), target.take()), (0, None));
        let mut slice = Vec::new();
        content.encode(0..50_000, &mut slice).unwrap();
        target.write_slice(0..50_000, &slice).unwrap();
        assert_eq!((taken(), target.take()), (50_000, Some(bytes(50_000))));
        assert!(target.write_slice(0..50_000, &slice).is_err());
        assert_eq!(taken(), 0);
    }

    #[test]
    fn a_wrong_length_never_completes() {
        let content = MemoryContent::new(bytes(40_000));
        let mut slice = Vec::new();
        content.encode(0..40_000, &mut slice).unwrap();
        for len in [39_999, 40_001, 32_768] {
            let target = MemoryTarget::new(content.root(), len, 50_000).unwrap();
            assert!(target.write_slice(0..len, &slice).is_err());
        }
        assert!(MemoryTarget::new(content.root(), 0, 10).is_err());
    }

    #[test]
    fn the_length_of_each_slice_is_known_in_advance() {
        for len in [1, GROUP, GROUP + 1, 4 * GROUP, 7 * GROUP - 1] {
            let content = MemoryContent::new(vec![7; len as usize]);
            let groups = len.div_ceil(GROUP);
            for (from, to) in (0..groups).flat_map(|from| (from + 1..=groups).map(move |to| (from, to))) {
                let range = from * GROUP..len.min(to * GROUP);
                let mut slice = Vec::new();
                content.encode(range.clone(), &mut slice).unwrap();
                assert_eq!(measure_slice(&range, len), slice.len() as u64, "{range:?} of {len}");
            }
        }
    }

    #[test]
    fn a_target_tells_what_it_wants_and_what_it_has() {
        let content = MemoryContent::new(bytes(40_000));
        let target = MemoryTarget::new(content.root(), 40_000, 40_000).unwrap();
        assert_eq!((target.root(), target.len()), (content.root(), 40_000));
        let mut slice = Vec::new();
        content.encode(16_384..32_768, &mut slice).unwrap();
        target.write_slice(16_384..32_768, &slice).unwrap();
        assert_eq!((target.missing(), target.present()), (vec![0..16_384, 32_768..40_000], 16_384));
        assert_eq!(MemoryTarget::new(crate::storage::content::empty_root(), 0, 0).unwrap().len(), 0);
    }

    #[test]
    fn a_target_asks_for_attributes_until_it_has_them() {
        let target = MemoryTarget::new([7; 32], 9, 9).unwrap();
        assert!(target.wants_attributes());
        target.describe(vec![Attributes(true, Some(5))]);
        assert!(!target.wants_attributes());
        assert_eq!(target.attributes(), [Attributes(true, Some(5))]);
    }

    proptest! {
        #[test]
        fn hostile_slices_never_panic(
            slice: Vec<u8>, len in 0..=crate::storage::content::MAX_CONTENT_LEN, start: u64, size in 0u64..9_000_000,
        ) {
            let start = start % (len + 1) / GROUP * GROUP;
            let _ = decode(&[7; 32], len, &(start..(start + size / GROUP * GROUP).min(len)), &slice);
        }
    }

    fn fuzz(run: Run) {
        let (data, range) = (bytes(40_000), 16_384..32_768);
        let content = MemoryContent::new(data.clone());
        let mut slice = Vec::new();
        content.encode(range.clone(), &mut slice).unwrap();
        run.fuzz("slice", &[slice], |slice| {
            let Ok(got) = decode(&content.root(), content.len(), &range, slice) else { return false };
            assert_eq!(got, data[16_384..32_768]);
            true
        });
    }

    fuzz_tests!(fuzz);
}

//! Slices without their groups of zeros. A disk image is mostly zeros, and they need not cross the network.

use std::ops::Range;

use bao_tree::{
    io::sync::truncate_ranges,
    iter::{BaoChunk, ResponseIterRef},
};

use super::{SliceError, chunks, is_window, max_slice_len, sparse::is_zero, tree};

/// Groups of a window that have only zeros. Bit *n* stands for group *n*; a window has 128 groups at most.
pub(crate) type ZeroGroups = u128;

/// Removes the groups of zeros from the slice of `range`.
pub(crate) fn remove_zeros(len: u64, range: &Range<u64>, slice: &mut Vec<u8>) -> ZeroGroups {
    let (mut zeros, mut bit, mut at, mut kept) = (0, 1u128, 0usize, 0usize);
    for part in list_parts(len, range) {
        let (Part::Hashes(size) | Part::Group(size)) = part;
        let end = at.saturating_add(size).min(slice.len());
        let is_group = matches!(part, Part::Group(_));
        if is_group && slice.get(at..end).is_some_and(is_zero) {
            zeros |= bit;
        } else {
            if kept < at {
                slice.copy_within(at..end, kept);
            }
            kept = kept.saturating_add(end.saturating_sub(at));
        }
        if is_group {
            bit = bit.wrapping_shl(1);
        }
        at = end;
    }
    slice.truncate(kept);
    zeros
}

/// Puts the groups of zeros back. The result is not verified yet.
pub(crate) fn restore_zeros(
    len: u64,
    range: &Range<u64>,
    packed: &[u8],
    zeros: ZeroGroups,
) -> Result<Vec<u8>, SliceError> {
    if !is_window(range, len) {
        return Err(SliceError::Range { start: range.start, end: range.end });
    }
    let bound = max_slice_len(range.end.saturating_sub(range.start));
    let mut slice = Vec::with_capacity(usize::try_from(bound).unwrap_or_default());
    let (mut rest, mut bit) = (packed, 1u128);
    for part in list_parts(len, range) {
        let (Part::Hashes(size) | Part::Group(size)) = part;
        let is_group = matches!(part, Part::Group(_));
        if is_group && zeros & bit != 0 {
            slice.resize(slice.len().saturating_add(size), 0);
        } else {
            let (next, later) = rest.split_at_checked(size).ok_or(SliceError::Length)?;
            slice.extend_from_slice(next);
            rest = later;
        }
        if is_group {
            bit = bit.wrapping_shl(1);
        }
    }
    if rest.is_empty() { Ok(slice) } else { Err(SliceError::Length) }
}

/// A part of a slice, with its length.
enum Part {
    Hashes(usize),
    Group(usize),
}

/// The parts of the slice of `range`, in order.
fn list_parts(len: u64, range: &Range<u64>) -> Vec<Part> {
    let wanted = chunks(range);
    let parts = ResponseIterRef::new(tree(len), truncate_ranges(&wanted, len));
    let describe = |part| match part {
        BaoChunk::Parent { .. } => Part::Hashes(64),
        BaoChunk::Leaf { size, .. } => Part::Group(size),
    };
    parts.map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::content::{Content, GROUP, MAX_WINDOW, MemoryContent};
    use neblo_fuzz::{Run, fuzz_tests};

    /// Content with this number of groups and one byte. Only the groups in `data` are not zeros.
    fn content(groups: u64, data: &[u64]) -> MemoryContent {
        let byte = |at: u64| u8::from(data.contains(&(at / GROUP)));
        MemoryContent::new((0..=groups * GROUP).map(byte).collect())
    }

    #[test]
    fn only_data_and_hashes_remain_and_all_comes_back() {
        let content = content(200, &[0, 5, 130, 200]);
        for (range, groups) in [(0..MAX_WINDOW, 2), (MAX_WINDOW..content.len(), 2), (GROUP..2 * GROUP, 0)] {
            let mut slice = Vec::new();
            content.encode(range.clone(), &mut slice).unwrap();
            let mut packed = slice.clone();
            let zeros = remove_zeros(content.len(), &range, &mut packed);
            let removed = (slice.len() - packed.len()) as u64;
            assert_eq!(u64::from(zeros.count_ones()), removed / GROUP);
            assert_eq!((range.end - range.start).div_ceil(GROUP) - removed / GROUP, groups);
            assert_eq!(restore_zeros(content.len(), &range, &packed, zeros).unwrap(), slice);
            assert!(restore_zeros(content.len(), &range, &packed, zeros ^ 1).is_err());
        }
    }

    fn fuzz(run: Run) {
        let (content, range) = (content(9, &[2]), 0..8 * GROUP);
        let mut sample = Vec::new();
        content.encode(range.clone(), &mut sample).unwrap();
        let zeros = remove_zeros(content.len(), &range, &mut sample);
        run.fuzz("packed slice", &[sample], |packed| {
            let Ok(mut slice) = restore_zeros(content.len(), &range, packed, zeros) else { return false };
            assert!(remove_zeros(content.len(), &range, &mut slice) & zeros == zeros);
            true
        });
    }

    fuzz_tests!(fuzz);
}

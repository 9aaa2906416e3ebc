//! Files with holes, such as disk images. The bytes of a hole are zeros that take no space on the disk.

use std::{
    fs::File,
    io::{self, Read},
    ops::Range,
};

use neblo_platform::positioned::{find_data, read_at, write_all_at};

/// Shortest run of zeros that becomes a hole. Most file systems have blocks of this size, and a shorter hole frees none.
const BLOCK: usize = 4096;
const ZEROS: [u8; BLOCK] = [0; BLOCK];

/// Writes `bytes` at `start`, but leaves a hole for each block of zeros. The file then reaches their end at least.
///
/// Never call it twice at once for one file: one call could cut off what the other wrote.
pub(crate) fn write_sparse(file: &File, start: u64, bytes: &[u8]) -> io::Result<()> {
    let end = start.saturating_add(bytes.len() as u64);
    let mut len = None;
    for (at, run, is_hole) in list_runs(start, bytes) {
        if !is_hole {
            write_all_at(file, at, run)?;
            continue;
        }
        let len = match len {
            Some(len) => len,
            None => *len.insert(file.metadata()?.len()),
        };
        // Another version of the content may have been there.
        let old = usize::try_from(len.saturating_sub(at)).unwrap_or(usize::MAX).min(run.len());
        clear(file, at, old)?;
    }
    if len.is_some() && file.metadata()?.len() < end {
        file.set_len(end)?;
    }
    Ok(())
}

/// Splits `bytes` into data and runs of whole blocks of zeros. Returns the place of each in the file, and whether it is zeros.
fn list_runs(start: u64, bytes: &[u8]) -> Vec<(u64, &[u8], bool)> {
    let to_block = usize::try_from(start.next_multiple_of(BLOCK as u64).saturating_sub(start)).unwrap_or_default();
    let (first, others) = bytes.split_at(to_block.min(bytes.len()));
    let blocks = std::iter::once(first).filter(|first| !first.is_empty()).chain(others.chunks(BLOCK));
    let mut runs: Vec<(Range<usize>, bool)> = Vec::new();
    for block in blocks {
        let at = runs.last().map_or(0, |(run, _)| run.end);
        let (end, is_hole) = (at.saturating_add(block.len()), block == ZEROS);
        match runs.last_mut().filter(|(_, before)| *before == is_hole) {
            Some((run, _)) => run.end = end,
            None => runs.push((at..end, is_hole)),
        }
    }
    let locate = |(run, is_hole): (Range<usize>, bool)| {
        (start.saturating_add(run.start as u64), bytes.get(run).unwrap_or_default(), is_hole)
    };
    runs.into_iter().map(locate).collect()
}

pub(super) fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(BLOCK).all(|block| Some(block) == ZEROS.get(..block.len()))
}

/// Overwrites `len` bytes with zeros. Blocks of zeros stay as they are, because they may be holes.
fn clear(file: &File, start: u64, len: usize) -> io::Result<()> {
    let mut there = vec![0; len.min(1 << 16)];
    let mut done = 0usize;
    while done < len {
        let at = start.saturating_add(done as u64);
        let wanted = there.len().min(len.saturating_sub(done));
        let read = read_at(file, at, there.get_mut(..wanted).unwrap_or_default())?;
        if read == 0 {
            break;
        }
        let found = there.get(..read).unwrap_or_default();
        for (block, place) in found.chunks(BLOCK).zip((at..).step_by(BLOCK)) {
            if !is_zero(block) {
                write_all_at(file, place, ZEROS.get(..block.len()).unwrap_or_default())?;
            }
        }
        done = done.saturating_add(read);
    }
    Ok(())
}

/// Reads a file from its beginning. It asks the disk only for data, not for holes.
#[derive(Debug)]
pub(super) struct SparseReader<'a> {
    file: &'a File,
    at: u64,
    /// The next data. Before it, the file has a hole.
    data: Range<u64>,
}

impl<'a> SparseReader<'a> {
    pub(super) fn new(file: &'a File) -> Self {
        Self { file, at: 0, data: 0..0 }
    }
}

impl Read for SparseReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.at >= self.data.end {
            self.data = find_data(self.file, self.at)?;
        }
        let hole = self.data.start.saturating_sub(self.at);
        let until = if hole > 0 { hole } else { self.data.end.saturating_sub(self.at) };
        let wanted = usize::try_from(until).unwrap_or(usize::MAX).min(buffer.len());
        let buffer = buffer.get_mut(..wanted).unwrap_or_default();
        let read = if hole > 0 {
            buffer.fill(0);
            wanted
        } else {
            read_at(self.file, self.at, buffer)?
        };
        self.at = self.at.saturating_add(read as u64);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::io::{Seek, Write};

    fn read(file: &File) -> Vec<u8> {
        let mut bytes = Vec::new();
        SparseReader::new(file).read_to_end(&mut bytes).unwrap();
        bytes
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn zeros_take_no_space_and_read_back() {
        use std::os::unix::fs::MetadataExt;
        let file = tempfile::tempfile().unwrap();
        let mut image = vec![0; 8 << 20];
        image[3 << 20..][..100_000].fill(7);
        for (part, at) in image.chunks(2 << 20).zip((0..).step_by(2 << 20)) {
            write_sparse(&file, at, part).unwrap();
        }
        let found = file.metadata().unwrap();
        assert!(found.blocks() * 512 < 200_000, "{}", found.blocks());
        assert!(read(&file) == image);
        // A hole at the end is a part of the file.
        assert_eq!(found.len(), 8 << 20);
        assert_eq!(find_data(&file, 4 << 20).unwrap(), 8 << 20..8 << 20);
    }

    proptest! {
        #[test]
        fn a_file_has_the_same_bytes_with_holes_and_without(
            writes in prop::collection::vec((0u64..40_000, prop::collection::vec((any::<bool>(), 1usize..9000), 1..5)), 1..6),
        ) {
            let (mut plain, sparse) = (tempfile::tempfile().unwrap(), tempfile::tempfile().unwrap());
            for (at, runs) in writes {
                let bytes: Vec<_> = runs.into_iter().flat_map(|(is_data, len)| vec![u8::from(is_data); len]).collect();
                plain.seek(io::SeekFrom::Start(at)).unwrap();
                plain.write_all(&bytes).unwrap();
                write_sparse(&sparse, at, &bytes).unwrap();
            }
            let mut expected = Vec::new();
            plain.rewind().unwrap();
            plain.read_to_end(&mut expected).unwrap();
            prop_assert!(read(&sparse) == expected);
        }
    }
}

//! A file that is served while it arrives. It keeps the hashes that come with its slices, in a temporary file.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    ops::Range,
    path::Path,
};

use bao_tree::io::{
    BaoContentItem,
    outboard::PostOrderOutboard,
    sync::{DecodeResponseIter, encode_ranges_validated, outboard_post_order},
};
use neblo_platform::positioned::{read_at, write_all_at};

use super::{Content, ContentError, Positioned, Root, chunks, is_window, tree};

/// Bytes of the two hashes below a node of the tree.
const PAIR: u64 = 64;

#[derive(Debug)]
pub(crate) struct GrowingFile {
    data: File,
    /// Whether `data` is a temporary copy. A small file reaches its place only when it is complete.
    is_copy: bool,
    outboard: PostOrderOutboard<Positioned<File>>,
}

impl GrowingFile {
    /// `part` is the file to which the download writes, with the bytes that it has from an earlier run. Blocks on the disk.
    pub(crate) fn create(folder: &Path, root: Root, len: u64, part: Option<(File, u64)>) -> io::Result<Self> {
        let hashes = tempfile::tempfile_in(folder)?;
        let is_copy = part.is_none();
        let data = match part {
            Some((file, present)) => {
                // Complete subtrees have the same hashes and places in the whole tree. The others come with the next slice.
                let mut writer = BufWriter::new(&hashes);
                outboard_post_order(FromStart { file: &file, at: 0 }, tree(present), &mut writer)?;
                writer.flush()?;
                file
            }
            None => tempfile::tempfile_in(folder)?,
        };
        Ok(Self {
            data,
            is_copy,
            outboard: PostOrderOutboard { root: root.into(), tree: tree(len), data: Positioned(hashes) },
        })
    }

    /// Takes a slice that the download has written.
    pub(crate) fn add_slice(&self, range: &Range<u64>, slice: &[u8]) -> io::Result<()> {
        let PostOrderOutboard { root, tree, data: Positioned(hashes) } = &self.outboard;
        for item in DecodeResponseIter::new(*root, *tree, slice, &chunks(range)) {
            match item? {
                BaoContentItem::Parent(parent) => {
                    let Some(place) = tree.post_order_offset(parent.node) else { continue };
                    let pair = [*parent.pair.0.as_bytes(), *parent.pair.1.as_bytes()];
                    write_all_at(hashes, place.value().saturating_mul(PAIR), pair.as_flattened())?;
                }
                BaoContentItem::Leaf(leaf) if self.is_copy => write_all_at(&self.data, leaf.offset, &leaf.data)?,
                BaoContentItem::Leaf(_) => {}
            }
        }
        Ok(())
    }
}

impl Content for GrowingFile {
    fn root(&self) -> Root {
        *self.outboard.root.as_bytes()
    }

    fn len(&self) -> u64 {
        self.outboard.tree.size()
    }

    /// A range that has not arrived fails its check. That is no damage.
    fn encode(&self, range: Range<u64>, out: &mut Vec<u8>) -> Result<(), ContentError> {
        let is_encoded = is_window(&range, self.len())
            && encode_ranges_validated(Positioned(&self.data), &self.outboard, &chunks(&range), out).is_ok();
        if is_encoded {
            Ok(())
        } else {
            Err(ContentError::BadRange { start: range.start, end: range.end, len: self.len() })
        }
    }
}

/// Reads a file whose cursor belongs to the download.
struct FromStart<'a> {
    file: &'a File,
    at: u64,
}

impl io::Read for FromStart<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = read_at(self.file, self.at, buffer)?;
        self.at = self.at.saturating_add(read as u64);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{GROUP, MemoryContent};
    use super::*;

    #[test]
    fn it_serves_what_has_arrived_also_after_a_resume() {
        let folder = tempfile::tempdir().unwrap();
        let len = 21 * GROUP + 77;
        let bytes: Vec<_> = (0..len).map(|at| (at % 251) as u8).collect();
        let whole = MemoryContent::new(bytes.clone());
        let encode = |content: &dyn Content, range| {
            let mut slice = Vec::new();
            content.encode(range, &mut slice).ok().map(|()| slice)
        };
        for present in [0, 1, 4, 7, 13].map(|groups| groups * GROUP) {
            let mut part = tempfile::tempfile().unwrap();
            part.write_all(&bytes).unwrap();
            let growing =
                GrowingFile::create(folder.path(), whole.root(), len, (present > 0).then_some((part, present)))
                    .unwrap();
            assert_eq!(encode(&growing, 0..len), None);
            for start in (present..len).step_by(3 * GROUP as usize) {
                let end = len.min(start + 3 * GROUP);
                growing.add_slice(&(start..end), &encode(&whole, start..end).unwrap()).unwrap();
                assert!(encode(&growing, 0..end) == encode(&whole, 0..end), "up to {end}, resumed at {present}");
            }
        }
    }
}

//! Content, identified by the root of its BLAKE3 tree. Files are served from where they are, and data is written only
//! after it was verified.
//!
//! The root is the ordinary BLAKE3 hash of the bytes. The smallest verified unit is a group of 16 KiB. An *outboard*
//! file holds the inner hashes above the groups, 0.4 % of the content's size. A file of at most 1 MiB needs none,
//! because it is hashed again when it is served.

mod archive;
mod attributes;
mod collection;
mod error;
mod folder_file;
mod growing;
mod hash;
mod left_out;
mod litter;
mod manifest;
mod packed;
mod part;
mod patch;
mod pieces;
mod positioned;
mod ranges;
mod sample;
mod secret;
mod slice;
mod small;
mod small_sources;
mod source;
mod sparse;
mod stamp;
mod stream;

pub(crate) use attributes::{Attributes, MAX_ATTRIBUTES};
pub(crate) use collection::{Collection, CollectionError, Extras, HashedCollection, MAX_FILES, walk};
pub(crate) use error::ContentError;
pub(crate) use folder_file::{FolderFile, open_folder_file, open_readable_file};
pub(crate) use growing::GrowingFile;
pub(crate) use hash::find_root;
pub(crate) use hash::{Hashed, Outboards, hash_file, open_regular, verify_file};
use hash::{IN_MEMORY, hash_with};
pub(crate) use left_out::Foreign;
pub(crate) use left_out::{LeftOut, Reason};
pub(crate) use litter::is_litter;
pub(crate) use manifest::{MAX_MANIFEST, Manifest, ManifestEntry, ManifestError};
pub(crate) use packed::{ZeroGroups, remove_zeros, restore_zeros};
pub(crate) use part::{PartError, PartFile, part_file, part_folder, through_links};
pub(crate) use part::{PartialData, check_space, is_partial, list_parts};
pub(crate) use patch::{Patch, PatchWriter, PatchedFile};
pub(crate) use pieces::consume;
use positioned::Positioned;
pub(crate) use ranges::Ranges;
pub(crate) use sample::Sample;
pub(crate) use secret::{find_secret, find_secret_folder, find_secret_place};
pub(crate) use slice::measure_slice;
pub(crate) use slice::{MemoryTarget, Sink, SliceError, max_slice_len};
pub(crate) use small::{MAX_SMALL, SmallFile};
pub(crate) use small_sources::{MAX_SMALL_FILE, is_small_folder, is_small_source};
pub(crate) use source::{Content, Fingerprint, MemoryContent, SourceFile};
pub(crate) use sparse::write_sparse;
pub(crate) use stamp::Stamp;
pub(crate) use stream::OrderedTarget;

pub(crate) use crate::formats::root::{MAX_CONTENT_LEN, Root};
use bao_tree::{BaoTree, BlockSize, ChunkNum, ChunkRanges};
use std::ops::Range;

/// Smallest unit of verification.
pub(crate) const GROUP: u64 = 16 * 1024;
/// Longest range of one slice.
pub(crate) const MAX_WINDOW: u64 = 2 * 1024 * 1024;

const BLOCK: BlockSize = BlockSize::from_chunk_log(4);

fn tree(len: u64) -> BaoTree {
    BaoTree::new(len, BLOCK)
}

/// Root of empty content.
pub(crate) fn empty_root() -> Root {
    *blake3::hash(&[]).as_bytes()
}

/// Whether `range` is a valid request for content of `len` bytes: whole groups, not empty, at most [`MAX_WINDOW`].
pub(crate) fn is_window(range: &Range<u64>, len: u64) -> bool {
    range.start < range.end
        && range.end <= len
        && len <= MAX_CONTENT_LEN
        && range.start.is_multiple_of(GROUP)
        && (range.end == len || range.end.is_multiple_of(GROUP))
        && range.end.saturating_sub(range.start) <= MAX_WINDOW
}

/// The chunks of a byte range.
fn chunks(range: &Range<u64>) -> ChunkRanges {
    ChunkRanges::from(ChunkNum::full_chunks(range.start)..ChunkNum::chunks(range.end))
}

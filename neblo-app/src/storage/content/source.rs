//! Content served from files where they are, or from memory.

use std::{
    fs::{File, Metadata},
    io::{self, Write},
    ops::Range,
    path::{Path, PathBuf},
};

use bao_tree::io::{
    EncodeError,
    outboard::{PostOrderMemOutboard, PostOrderOutboard},
    sync::{Outboard, ReadAt, encode_ranges_validated, outboard_post_order},
};

use super::{BLOCK, ContentError, IN_MEMORY, PatchedFile, Positioned, Root, chunks, is_window, tree};

/// Content that can be served in slices. Methods may block on the disk.
pub(crate) trait Content: Send + Sync + 'static {
    /// Its root.
    fn root(&self) -> Root;
    /// Its length in bytes.
    fn len(&self) -> u64;
    /// Appends the slice of `range` to `out`. `Ok` means that all its bytes match the root.
    fn encode(&self, range: Range<u64>, out: &mut Vec<u8>) -> Result<(), ContentError>;
}

/// Detects unchanged files without reading them. A file with a new date may still have the same bytes, so the node reads
/// it. Inode numbers are ignored, because some file systems change them with each mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    /// Length in bytes.
    pub len: u64,
    /// Time of the last change, in nanoseconds since 1970.
    pub mtime_ns: i64,
}

impl Fingerprint {
    /// Reads the fingerprint from file metadata.
    pub(crate) fn of(metadata: &Metadata) -> Self {
        Self { len: metadata.len(), mtime_ns: mtime_ns(metadata) }
    }
}

fn mtime_ns(metadata: &Metadata) -> i64 {
    let since = |t: std::time::SystemTime| match t.duration_since(std::time::UNIX_EPOCH) {
        Ok(after) => i64::try_from(after.as_nanos()).unwrap_or(i64::MAX),
        Err(before) => i64::try_from(before.duration().as_nanos()).unwrap_or(i64::MAX).saturating_neg(),
    };
    metadata.modified().map_or(0, since)
}

/// A published file, served from its original place.
#[derive(Debug)]
pub(crate) struct SourceFile {
    path: PathBuf,
    file: PatchedFile,
    fingerprint: Fingerprint,
    outboard_path: PathBuf,
    outboard: PostOrderOutboard<Positioned<File>>,
}

impl SourceFile {
    /// Opens `path`, which had `fingerprint` when it was published as `root`. `outboard` is the file with its hash
    /// tree; a short file needs none. Each slice is verified against that tree, so a file with a new date can still be
    /// served.
    pub(crate) fn open(
        path: &Path,
        root: &Root,
        fingerprint: Fingerprint,
        outboard: &Path,
    ) -> Result<Self, ContentError> {
        check_length(path, fingerprint.len)?;
        let file = File::open(path).map_err(|e| gone(path, e))?;
        Self::open_patched(path, root, fingerprint, PatchedFile::whole(file, fingerprint.len), outboard)
    }

    /// Does the same for a `file` that is open.
    pub(super) fn open_patched(
        path: &Path,
        root: &Root,
        fingerprint: Fingerprint,
        mut file: PatchedFile,
        outboard: &Path,
    ) -> Result<Self, ContentError> {
        let len = file.len();
        let hashes = match File::open(outboard) {
            Ok(hashes) => hashes,
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(ContentError::read("open", outboard, e)),
            Err(_) if len <= IN_MEMORY => build_tree(path, &mut file, root, len)?,
            Err(_) => {
                return Err(ContentError::OutboardDamaged { outboard: outboard.to_owned(), path: path.to_owned() });
            }
        };
        Ok(Self {
            path: path.to_owned(),
            file,
            fingerprint,
            outboard_path: outboard.to_owned(),
            outboard: PostOrderOutboard { root: (*root).into(), tree: tree(len), data: Positioned(hashes) },
        })
    }
}

/// Builds the hash tree of a short file, because [`hash_file`](super::hash_file) saves none.
fn build_tree(path: &Path, file: &mut PatchedFile, root: &Root, len: u64) -> Result<File, ContentError> {
    let mut hashes = tempfile::tempfile().map_err(|e| ContentError::read("write to", &std::env::temp_dir(), e))?;
    let found = outboard_post_order(file, tree(len), &mut hashes).map_err(|e| ContentError::read("read", path, e))?;
    if found.as_bytes() != root {
        return Err(ContentError::changed(path, "its content is different"));
    }
    Ok(hashes)
}

/// Checks that `path` is a file of this length.
fn check_length(path: &Path, len: u64) -> Result<(), ContentError> {
    let metadata = std::fs::metadata(path).map_err(|e| gone(path, e))?;
    if !metadata.is_file() {
        return Err(ContentError::changed(path, "it is no longer a file"));
    }
    if metadata.len() != len {
        return Err(ContentError::changed(path, "its length is different"));
    }
    Ok(())
}

fn gone(path: &Path, error: io::Error) -> ContentError {
    ContentError::read("open", path, error).of_published()
}

impl Content for SourceFile {
    fn root(&self) -> Root {
        *self.outboard.root.as_bytes()
    }

    fn len(&self) -> u64 {
        self.file.len()
    }

    fn encode(&self, range: Range<u64>, out: &mut Vec<u8>) -> Result<(), ContentError> {
        check_length(&self.path, self.fingerprint.len)?;
        encode(&self.file, &self.outboard, range, out).map_err(|e| match e {
            Failure::Range(e) => e,
            Failure::Leaf => ContentError::changed(&self.path, "its content is different"),
            Failure::Parent => {
                ContentError::OutboardDamaged { outboard: self.outboard_path.clone(), path: self.path.clone() }
            }
            Failure::Io(e) => ContentError::read("read", &self.path, e),
        })
    }
}

/// Content in memory, such as a manifest.
#[derive(Debug)]
pub(crate) struct MemoryContent {
    data: Vec<u8>,
    outboard: PostOrderMemOutboard,
}

impl MemoryContent {
    /// Creates content from `data` and hashes it.
    pub(crate) fn new(data: Vec<u8>) -> Self {
        let outboard = PostOrderMemOutboard::create(&data, BLOCK);
        Self { data, outboard }
    }
}

impl Content for MemoryContent {
    fn root(&self) -> Root {
        *self.outboard.root.as_bytes()
    }

    fn len(&self) -> u64 {
        self.data.len() as u64
    }

    fn encode(&self, range: Range<u64>, out: &mut Vec<u8>) -> Result<(), ContentError> {
        let start = range.start;
        encode(&self.data[..], &self.outboard, range, out).map_err(|e| match e {
            Failure::Range(e) => e,
            // Memory does not change, so this is a hardware fault.
            Failure::Leaf | Failure::Parent => ContentError::Io {
                doing: "serve",
                path: "manifest".into(),
                source: io::Error::other(format!("it changed in memory near byte {start}")),
            },
            Failure::Io(e) => ContentError::read("read", Path::new("manifest"), e),
        })
    }
}

enum Failure {
    Range(ContentError),
    Leaf,
    Parent,
    Io(io::Error),
}

fn encode<D: ReadAt, O: Outboard>(data: D, outboard: O, range: Range<u64>, out: &mut Vec<u8>) -> Result<(), Failure> {
    let len = outboard.tree().size();
    if !is_window(&range, len) {
        return Err(Failure::Range(ContentError::BadRange { start: range.start, end: range.end, len }));
    }
    encode_ranges_validated(data, outboard, &chunks(&range), out.by_ref()).map_err(|e| match e {
        EncodeError::LeafHashMismatch(_) | EncodeError::SizeMismatch => Failure::Leaf,
        EncodeError::ParentHashMismatch(_) => Failure::Parent,
        EncodeError::Io(e) if e.kind() == io::ErrorKind::UnexpectedEof => Failure::Leaf,
        EncodeError::Io(e) => Failure::Io(e),
        EncodeError::ParentWrite(_) | EncodeError::LeafWrite(_) => Failure::Io(io::Error::other("out of memory")),
    })
}

//! Hashes files and stores their hash trees.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, BufReader, BufWriter, Read, Seek, Write},
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::Arc,
};

use bao_tree::io::sync::{ReadAt, outboard_post_order};
use neblo_durable::{Durability, persist, sync_folder_of};
use neblo_platform::{
    file_id::identify_open,
    rights::{ensure_private_folder, make_folder_private},
};
use parking_lot::Mutex;
use tempfile::NamedTempFile;

use super::{
    Content, ContentError, Fingerprint, MAX_CONTENT_LEN, Manifest, MemoryContent, Patch, Positioned, Root, SourceFile,
    archive, secret, sparse::SparseReader, tree,
};
use crate::storage::deletion::{Proof, delete_file};

/// Name of the folder in the data directory.
const FOLDER: &str = "outboards";
/// Bytes in one read. Hashing processes 16 KiB at a time.
const BUFFER: usize = 256 * 1024;
/// Longest file served from memory. It has no stored hash tree, because hashing the file again is faster than reading a tree.
pub(super) const IN_MEMORY: u64 = 1 << 20;

/// The data that a node needs to serve publications, besides the files themselves. `<root>.obao4` holds a hash tree, and
/// `<root>.manifest` the list of files of a collection. `<root>.thumbnail` is the thumbnail of a photo, and `<id>.patch` the
/// [patch](Patch) of a cleaned file.
#[derive(Debug, Clone)]
pub(crate) struct Outboards {
    dir: PathBuf,
    /// The hashes whose files may be unused: those that were just saved, and those of ended publications.
    released: Arc<Mutex<BTreeSet<Root>>>,
}

impl Outboards {
    /// Opens `outboards/` in the data directory and creates it if needed.
    pub(crate) fn open(data_dir: &Path) -> Result<Self, ContentError> {
        let dir = data_dir.join(FOLDER);
        ensure_private_folder(&dir).map_err(|e| ContentError::read("create", &dir, e))?;
        Ok(Self { dir, released: Arc::default() })
    }

    /// Does the same without touching the disk.
    pub(crate) fn inside(folder: &Path) -> Self {
        Self { dir: folder.join(FOLDER), released: Arc::default() }
    }

    /// Creates a temporary file, and the folder if the user deleted it.
    pub(super) fn create_temporary(&self) -> io::Result<NamedTempFile> {
        let _exists = fs::create_dir(&self.dir).and_then(|()| make_folder_private(&self.dir));
        tempfile::Builder::new().prefix(".tmp-").tempfile_in(&self.dir)
    }

    /// Makes it durable which hash trees were saved or deleted. One sync serves all files of a folder.
    pub(crate) fn sync(&self) -> Result<(), ContentError> {
        match sync_folder_of(&self.path(&Root::default())) {
            // Small files have no trees.
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(ContentError::read("write to", &self.dir, error))
            }
            _ => Ok(()),
        }
    }

    /// Path of the hash tree of `root`.
    pub(crate) fn path(&self, root: &Root) -> PathBuf {
        self.dir.join(format!("{}.obao4", hex::encode(root)))
    }

    /// Whether a file of `len` bytes gets a hash tree.
    pub(crate) fn needs_tree(len: u64) -> bool {
        len > IN_MEMORY
    }

    /// Whether the hash tree for `root` exists, and can be read. A file of `len` bytes may need none.
    pub(crate) fn has_tree(&self, root: &Root, len: u64) -> bool {
        !Self::needs_tree(len) || File::open(self.path(root)).is_ok()
    }

    pub(super) fn patch_path(&self, id: &Root) -> PathBuf {
        self.dir.join(format!("{}.patch", hex::encode(id)))
    }

    pub(super) fn explain_write(&self, error: io::Error) -> ContentError {
        ContentError::read("write to", &self.dir, error)
    }

    /// Whether the hash tree and the patch of a published file are there.
    pub(crate) fn can_serve(&self, root: &Root, len: u64, patch: Option<Patch>) -> bool {
        self.has_tree(root, len) && patch.is_none_or(|patch| self.patch_path(&patch.id).is_file())
    }

    /// Does the same as [`hash_file`] for what others get of a file. Fails if a patch was made for other bytes.
    pub(crate) fn hash_patched(
        &self,
        path: &Path,
        patch: Option<Patch>,
        progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<Hashed, ContentError> {
        let Some(Patch { len, .. }) = patch else { return hash_file(path, self, progress) };
        let mut file = self.open_patched(path, patch)?;
        let fingerprint = fingerprint_of(path, &file.original)?;
        let failed = |error| explain(path, path, error);
        if !file.has_same_dropped_bytes(fingerprint.len).map_err(failed)? {
            return Err(ContentError::changed(path, "its content is different"));
        }
        let mut beginning = Vec::new();
        file.by_ref().take(secret::SEARCH_LEN as u64).read_to_end(&mut beginning).map_err(failed)?;
        // Cleaning leaves no text in a JPEG.
        let text = if beginning.starts_with(b"\xff\xd8\xff") { &[] } else { beginning.as_slice() };
        let secret = secret::find_secret(path, text);
        file.rewind().map_err(failed)?;
        let root = match len > IN_MEMORY {
            true => save_tree(path, &mut file, len, self, progress)?,
            false => blake3::hash(&read_short(path, &mut file)?).into(),
        };
        if fingerprint_of(path, &file.original)? != fingerprint {
            return Err(changed_while_read(path));
        }
        Ok(Hashed { root, len, fingerprint, patch, file: identify_open(&file.original).map_err(failed)?, secret })
    }

    /// Does the same as [`open_source`](Self::open_source) for a file that may have a patch.
    pub(crate) fn open_published(
        &self,
        path: &Path,
        root: &Root,
        fingerprint: Fingerprint,
        patch: Option<Patch>,
    ) -> Result<Arc<dyn Content>, ContentError> {
        let Some(Patch { len, .. }) = patch else { return self.open_source(path, root, fingerprint) };
        let file = self.open_patched(path, patch).map_err(ContentError::of_published)?;
        let found = fingerprint_of(path, &file.original)?;
        if found.len != fingerprint.len {
            return Err(ContentError::changed(path, "its length is different"));
        }
        // Slices would not show a change in what the patch drops.
        if found != fingerprint && self.hash_patched(path, patch, &mut |_| ControlFlow::Continue(()))?.root != *root {
            return Err(ContentError::changed(path, "its content is different"));
        }
        match len > IN_MEMORY {
            true => Ok(Arc::new(SourceFile::open_patched(path, root, fingerprint, file, &self.path(root))?)),
            false => load_short(path, file, root),
        }
    }

    /// Opens the published file of `root`. `fingerprint` is from the time of publishing. Blocks on the disk.
    pub(crate) fn open_source(
        &self,
        path: &Path,
        root: &Root,
        fingerprint: Fingerprint,
    ) -> Result<Arc<dyn Content>, ContentError> {
        if fingerprint.len > IN_MEMORY {
            return Ok(Arc::new(SourceFile::open(path, root, fingerprint, &self.path(root))?));
        }
        let (file, _) = open_regular(path).map_err(ContentError::of_published)?;
        load_short(path, file, root)
    }

    /// Path of the manifest of collection `root`.
    fn manifest_path(&self, root: &Root) -> PathBuf {
        self.dir.join(format!("{}.manifest", hex::encode(root)))
    }

    /// Saves the manifest of a published collection, so that the node can serve it.
    pub(crate) fn keep_manifest(&self, manifest: &[u8]) -> Result<(), ContentError> {
        let path = self.save_manifest(manifest)?;
        self.release(blake3::hash(manifest).into());
        hash_file(&path, self, &mut |_| ControlFlow::Continue(())).map(drop)
    }

    /// Saves a manifest without its hash tree, and returns its path.
    pub(crate) fn save_manifest(&self, manifest: &[u8]) -> Result<PathBuf, ContentError> {
        let failed = |e| ContentError::read("write to", &self.dir, e);
        let mut file = self.create_temporary().map_err(failed)?;
        file.write_all(manifest).map_err(failed)?;
        let path = self.manifest_path(blake3::hash(manifest).as_bytes());
        persist(file, &path, Durability::Durable).map_err(failed)?;
        Ok(path)
    }

    /// Reads the manifest of a collection that the node on `data_dir` has published or downloaded.
    pub(crate) fn read_manifest(data_dir: &Path, root: &Root) -> Option<Manifest> {
        let outboards = Self::inside(data_dir);
        let bytes = fs::read(outboards.manifest_path(root)).ok()?;
        if blake3::hash(&bytes).as_bytes() != root {
            return None;
        }
        Manifest::decode_and_free(bytes).ok()
    }

    /// Opens a saved manifest.
    pub(crate) fn open_manifest(&self, root: &Root, len: u64) -> Result<Arc<dyn Content>, ContentError> {
        self.open_source(&self.manifest_path(root), root, Fingerprint { len, mtime_ns: 0 })
    }

    fn thumbnail_path(&self, root: &Root) -> PathBuf {
        self.dir.join(format!("{}.thumbnail", hex::encode(root)))
    }

    /// Reads the saved thumbnail of a photo. A power cut may have emptied it.
    pub(crate) fn read_thumbnail(&self, root: &Root) -> Option<Vec<u8>> {
        fs::read(self.thumbnail_path(root)).ok().filter(|bytes| !bytes.is_empty())
    }

    pub(crate) fn save_thumbnail(&self, root: &Root, thumbnail: &[u8]) -> io::Result<()> {
        let mut file = self.create_temporary()?;
        file.write_all(thumbnail)?;
        persist(file, &self.thumbnail_path(root), Durability::Lazy)?;
        self.release(*root);
        Ok(())
    }

    fn list_paths(&self, root: &Root) -> [PathBuf; 4] {
        [self.path(root), self.manifest_path(root), self.thumbnail_path(root), self.patch_path(root)]
    }

    /// Notes that the files with this hash may be unused, if there are any.
    pub(crate) fn release(&self, root: Root) {
        if self.list_paths(&root).iter().any(|path| path.exists()) {
            self.released.lock().insert(root);
        }
    }

    pub(crate) fn take_released(&self) -> BTreeSet<Root> {
        std::mem::take(&mut self.released.lock())
    }

    /// Deletes the tree, the manifest, the thumbnail and the patch with this hash, if any.
    pub(crate) fn remove(&self, root: &Root) -> Result<(), ContentError> {
        for path in self.list_paths(root) {
            match delete_file(&path, Proof::Scratch) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(ContentError::read("remove", &path, error));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Deletes all trees that `keep` rejects, and temporary files left by a crash. Returns the number of deleted files.
    pub(crate) fn retain(&self, keep: impl Fn(&Root) -> bool) -> Result<usize, ContentError> {
        let entries = match fs::read_dir(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
            entries => entries.map_err(|e| ContentError::read("list", &self.dir, e))?,
        };
        let mut removed = 0usize;
        for entry in entries {
            let entry = entry.map_err(|e| ContentError::read("list", &self.dir, e))?;
            let name = entry.file_name();
            let mut root = [0; 32];
            let wanted = name
                .to_str()
                .and_then(|name| {
                    [".obao4", ".manifest", ".thumbnail", ".patch"].into_iter().find_map(|end| name.strip_suffix(end))
                })
                .is_some_and(|hex| hex::decode_to_slice(hex, &mut root).is_ok() && keep(&root));
            if !wanted {
                delete_file(entry.path(), Proof::Scratch)
                    .map_err(|e| ContentError::read("remove", &entry.path(), e))?;
                removed = removed.saturating_add(1);
            }
        }
        if removed > 0 {
            self.sync()?;
        }
        Ok(removed)
    }
}

/// A hashed file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hashed {
    /// Root of its tree.
    pub root: Root,
    /// Length in bytes.
    pub len: u64,
    /// Fingerprint of the file when it was read.
    pub fingerprint: Fingerprint,
    /// Root and length are those of what this makes of the file.
    pub patch: Option<Patch>,
    /// Device and inode number of the file that was read. Its path may lead to another one by now.
    pub file: (u64, u64),
    /// Kind of secret that the file seems to hold.
    pub secret: Option<&'static str>,
}

/// Hashes a file in one pass. If the file needs a hash tree, it is saved in `outboards`. `progress` gets the bytes read
/// so far, and may stop the work.
pub(crate) fn hash_file(
    path: &Path,
    outboards: &Outboards,
    progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
) -> Result<Hashed, ContentError> {
    hash_with(path, Some(outboards), progress)
}

/// Hashes a file like [`hash_file`], but saves no hash tree without `outboards`.
pub(super) fn hash_with(
    path: &Path,
    outboards: Option<&Outboards>,
    progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
) -> Result<Hashed, ContentError> {
    let (file, before) = open_regular(path)?;
    let id = identify_open(&file).map_err(|e| ContentError::read("read", path, e))?;
    if before.len > MAX_CONTENT_LEN {
        return Err(ContentError::TooLarge { path: path.to_owned(), len: before.len });
    }
    let (root, secret) = if before.len <= IN_MEMORY {
        hash_short(path, &file, before, progress)?
    } else {
        hash_long(path, &file, before, outboards, progress)?
    };
    Ok(Hashed { root, len: before.len, fingerprint: before, patch: None, file: id, secret })
}

/// Hashes a file that fits in memory. Returns the root, and the kind of secret that the file seems to hold.
fn hash_short(
    path: &Path,
    file: &File,
    before: Fingerprint,
    progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
) -> Result<(Root, Option<&'static str>), ContentError> {
    let data = read_short(path, file)?;
    if data.len() as u64 != before.len || fingerprint_of(path, file)? != before {
        return Err(changed_while_read(path));
    }
    let root = *blake3::hash(&data).as_bytes();
    let beginning = data.get(..secret::SEARCH_LEN).unwrap_or(&data);
    let secret = find_secret(path, beginning, &data, progress)?;
    if progress(before.len).is_break() {
        return Err(ContentError::Cancelled);
    }
    Ok((root, secret))
}

/// Hashes a longer file, and saves its hash tree if there are `outboards`. Returns the same as [`hash_short`].
fn hash_long(
    path: &Path,
    file: &File,
    before: Fingerprint,
    outboards: Option<&Outboards>,
    progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
) -> Result<(Root, Option<&'static str>), ContentError> {
    let mut beginning = vec![0; secret::SEARCH_LEN];
    Positioned(file).read_exact_at(0, &mut beginning).map_err(|e| explain(path, path, e))?;
    let secret = find_secret(path, &beginning, &Positioned(file), progress)?;
    let root = match outboards {
        Some(outboards) => save_tree(path, &mut SparseReader::new(file), before.len, outboards, progress)?,
        None => hash_open(file, progress).map_err(|e| explain(path, path, e))?.0,
    };
    if fingerprint_of(path, file)? != before {
        return Err(changed_while_read(path));
    }
    Ok((root, secret))
}

/// Describes the secrets in a file or, if it is an archive, in the files that it holds.
fn find_secret(
    path: &Path,
    beginning: &[u8],
    content: &impl ReadAt,
    progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
) -> Result<Option<&'static str>, ContentError> {
    match secret::find_secret(path, beginning) {
        Some(what) => Ok(Some(what)),
        None => archive::find_secret(content, progress),
    }
}

/// Reads a file of at most [`IN_MEMORY`] bytes. It reads one byte more from a longer file, so that the caller notices.
fn read_short(path: &Path, file: impl Read) -> Result<Vec<u8>, ContentError> {
    let mut data = Vec::new();
    let limit = IN_MEMORY.saturating_add(1);
    file.take(limit).read_to_end(&mut data).map_err(|e| ContentError::read("read", path, e))?;
    Ok(data)
}

/// Reads a short file for serving.
fn load_short(path: &Path, file: impl Read, root: &Root) -> Result<Arc<dyn Content>, ContentError> {
    let content = MemoryContent::new(read_short(path, file)?);
    if content.root() != *root {
        return Err(ContentError::changed(path, "its content is different"));
    }
    Ok(Arc::new(content))
}

/// Hashes a file and saves its hash tree. [`Outboards::sync`] makes that durable.
fn save_tree(
    path: &Path,
    file: &mut dyn Read,
    len: u64,
    outboards: &Outboards,
    progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
) -> Result<Root, ContentError> {
    let dir = &outboards.dir;
    let temporary = outboards.create_temporary().map_err(|e| ContentError::read("write to", dir, e))?;
    let mut writer = BufWriter::with_capacity(BUFFER, temporary);
    let inner = BufReader::with_capacity(BUFFER, file);
    let mut reader = Counting { inner, count: 0, reported: 0, progress };
    let hashed = outboard_post_order(&mut reader, tree(len), &mut writer);
    let root = hashed.map_err(|e| explain(path, dir, e))?;
    let temporary = writer.into_inner().map_err(|e| ContentError::read("write to", dir, e.into_error()))?;
    let root = *root.as_bytes();
    persist(temporary, &outboards.path(&root), Durability::Batched)
        .map_err(|e| ContentError::read("write to", dir, e))?;
    outboards.release(root);
    Ok(root)
}

/// Opens a file, and reads its fingerprint.
pub(crate) fn open_regular(path: &Path) -> Result<(File, Fingerprint), ContentError> {
    // Checked before opening, because opening a pipe would wait for its other end.
    let metadata = fs::metadata(path).map_err(|e| ContentError::read("read", path, e))?;
    if !metadata.is_file() {
        return Err(ContentError::NotAFile { path: path.to_owned() });
    }
    let file = File::open(path).map_err(|e| ContentError::read("open", path, e))?;
    let fingerprint = fingerprint_of(path, &file)?;
    Ok((file, fingerprint))
}

fn fingerprint_of(path: &Path, file: &File) -> Result<Fingerprint, ContentError> {
    file.metadata().map(|metadata| Fingerprint::of(&metadata)).map_err(|e| ContentError::read("read", path, e))
}

/// Converts an error from reading `path` and writing to `dir`.
fn explain(path: &Path, dir: &Path, error: io::Error) -> ContentError {
    if error.get_ref().is_some_and(|e| e.is::<Stopped>()) {
        return ContentError::Cancelled;
    }
    match error.kind() {
        io::ErrorKind::UnexpectedEof => changed_while_read(path),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ContentError::read("write to", dir, error),
        _ => ContentError::read("read", path, error),
    }
}

fn changed_while_read(path: &Path) -> ContentError {
    ContentError::changed(path, "while it was being read")
}

/// Reports progress each MiB, and stops reading when asked to.
struct Counting<'a, R> {
    inner: R,
    /// Bytes read so far.
    count: u64,
    reported: u64,
    progress: &'a mut dyn FnMut(u64) -> ControlFlow<()>,
}

impl<R: Read> Read for Counting<'_, R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let n = loop {
            match self.inner.read(buf) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                other => break other?,
            }
        };
        self.count = self.count.saturating_add(n as u64);
        if self.count.saturating_sub(self.reported) >= 1 << 20 {
            self.reported = self.count;
            if (self.progress)(self.count).is_break() {
                return Err(io::Error::other(Stopped));
            }
        }
        Ok(n)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("stopped")]
struct Stopped;

/// Checks that a file matches `root`, and `len` if given.
pub(crate) fn verify_file(
    path: &Path,
    root: &Root,
    len: Option<u64>,
    progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
) -> Result<u64, ContentError> {
    let (file, fingerprint) = open_regular(path)?;
    let differs = |what: String| ContentError::NotThisContent { path: path.to_owned(), what };
    if let Some(len) = len
        && len != fingerprint.len
    {
        return Err(differs(format!("it has {} bytes, the content has {len}", fingerprint.len)));
    }
    let (found, found_len) = hash_open(&file, progress).map_err(|e| explain(path, path, e))?;
    if found != *root {
        return Err(differs(format!("its root is {}", hex::encode(found))));
    }
    Ok(found_len)
}

/// Returns the root of a file. `None` if it cannot be read.
pub(crate) fn find_root(path: &Path) -> Option<Root> {
    let (file, _) = open_regular(path).ok()?;
    Some(hash_open(&file, &mut |_| ControlFlow::Continue(())).ok()?.0)
}

/// Hashes an open file without saving its hash tree. Returns the root and the number of bytes.
pub(super) fn hash_open(file: &File, progress: &mut dyn FnMut(u64) -> ControlFlow<()>) -> io::Result<(Root, u64)> {
    let mut reader = Counting { inner: SparseReader::new(file), count: 0, reported: 0, progress };
    let mut hasher = blake3::Hasher::new();
    let mut buffer = vec![0; BUFFER];
    loop {
        let read = reader.read(&mut buffer)?;
        if read == 0 {
            return Ok((*hasher.finalize().as_bytes(), reader.count));
        }
        hasher.update(buffer.get(..read).unwrap_or_default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn go(_: u64) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn setup(len: usize) -> (tempfile::TempDir, PathBuf, Outboards) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        fs::write(&path, vec![7; len]).unwrap();
        let outboards = Outboards::open(dir.path()).unwrap();
        (dir, path, outboards)
    }

    #[test]
    fn root_is_the_blake3_hash_for_every_kind_of_length() {
        for len in [0, 1, 16_384, 16_385, 1 << 20, (1 << 20) + 1, 3_000_000] {
            let (_dir, path, outboards) = setup(len);
            let hashed = hash_file(&path, &outboards, &mut go).unwrap();
            assert_eq!(hashed.root, *blake3::hash(&vec![7; len]).as_bytes());
            assert_eq!(hashed.len, len as u64);
            assert_eq!(hash_with(&path, None, &mut go).unwrap(), hashed);
            assert_eq!(verify_file(&path, &hashed.root, None, &mut go).unwrap(), len as u64);
            let source = outboards.open_source(&path, &hashed.root, hashed.fingerprint).unwrap();
            assert_eq!((source.root(), source.len()), (hashed.root, hashed.len));
        }
    }

    #[cfg(unix)]
    #[test]
    fn a_source_is_served_as_long_as_its_bytes_are_the_same() {
        for len in [100_000, 3_000_000] {
            let (dir, path, outboards) = setup(len);
            let hashed = hash_file(&path, &outboards, &mut go).unwrap();
            let slice = || {
                let source = outboards.open_source(&path, &hashed.root, hashed.fingerprint)?;
                source.encode(16_384..32_768, &mut Vec::new())
            };
            slice().unwrap();

            // A new date, as after `touch` or a restore from backup.
            let file = File::options().write(true).open(&path).unwrap();
            file.set_modified(std::time::UNIX_EPOCH).unwrap();
            slice().unwrap();

            // Same length and date but other bytes, so only the hashes differ.
            std::os::unix::fs::FileExt::write_at(&file, b"x", 20_000).unwrap();
            file.set_modified(std::time::UNIX_EPOCH).unwrap();
            assert!(matches!(slice(), Err(ContentError::SourceChanged { .. })));

            fs::rename(&path, dir.path().join("away")).unwrap();
            assert!(matches!(slice(), Err(ContentError::SourceGone { .. })));
            fs::write(&path, [1; 5]).unwrap();
            assert!(matches!(slice(), Err(ContentError::SourceChanged { .. })));
        }
    }

    #[test]
    fn a_damaged_or_lost_tree_is_named() {
        let (_dir, path, outboards) = setup(3_000_000);
        let hashed = hash_file(&path, &outboards, &mut go).unwrap();
        let outboard = outboards.path(&hashed.root);
        let open = || SourceFile::open(&path, &hashed.root, hashed.fingerprint, &outboard);
        fs::write(&outboard, [0; 100]).unwrap();
        let error = open().unwrap().encode(0..16_384, &mut Vec::new()).unwrap_err();
        assert!(matches!(error, ContentError::OutboardDamaged { .. }), "{error}");
        fs::remove_file(&outboard).unwrap();
        assert!(matches!(open(), Err(ContentError::OutboardDamaged { .. })));
    }

    #[test]
    fn stopping_leaves_nothing() {
        let (_dir, path, outboards) = setup(3_000_000);
        let mut seen = 0;
        let error = hash_file(&path, &outboards, &mut |read| {
            seen = read;
            ControlFlow::Break(())
        });
        assert!(matches!(error, Err(ContentError::Cancelled)));
        assert!(seen >= 1 << 20);
        assert_eq!(fs::read_dir(&outboards.dir).unwrap().count(), 0);
    }

    #[test]
    fn only_wanted_trees_are_kept() {
        let (_dir, path, outboards) = setup(3_000_000);
        let hashed = hash_file(&path, &outboards, &mut go).unwrap();
        fs::write(outboards.dir.join(".tmp-left"), b"x").unwrap();
        assert_eq!(outboards.retain(|root| *root == hashed.root).unwrap(), 1);
        assert!(outboards.path(&hashed.root).exists());
        assert_eq!(outboards.retain(|_| false).unwrap(), 1);
        // The user may delete the folder while the node runs.
        fs::remove_dir(&outboards.dir).unwrap();
        assert_eq!(outboards.retain(|_| false).unwrap(), 0);
        hash_file(&path, &outboards, &mut go).unwrap();
    }

    #[test]
    fn unreadable_and_wrong_files_are_named() {
        let (dir, path, outboards) = setup(10);
        let error = |path: &Path| hash_file(path, &outboards, &mut go).unwrap_err();
        assert!(matches!(error(&dir.path().join("none")), ContentError::NotFound { .. }));
        assert!(matches!(error(dir.path()), ContentError::NotAFile { .. }));
        let wrong = verify_file(&path, &[0; 32], None, &mut go).unwrap_err();
        assert!(wrong.to_string().contains("its root is"), "{wrong}");
        let short = verify_file(&path, &[0; 32], Some(11), &mut go).unwrap_err();
        assert!(short.to_string().contains("has 10 bytes, the content has 11"), "{short}");
    }
}

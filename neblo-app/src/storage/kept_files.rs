//! The files of a keeper's copies. All methods block on the disk.
//!
//! ```text
//! KEPT/.neblo-kept                             the label: whose folder it is
//!      <key of the leases>/<serial>.copy       the record of a version, with its lease
//!                          <root>              a file, or the list of a folder
//!                          <root>.attributes   the dates that its publisher has told
//!                          outboards/          hash trees
//! ```
//!
//! All versions of a publication share a folder, so a new one needs only its changed files. Publications share nothing. Otherwise,
//! somebody could prolong another's copy by a lease of their own.

mod folder;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use neblo_durable::{Durability, replace_file_with, sync, sync_folder_of};

#[cfg(test)]
pub(crate) use self::folder::CAPACITY;
pub(crate) use self::folder::KeptFolder;
use crate::{
    formats::{
        cbor,
        metadata::{
            kept_copy::{KeptCopy, MAX_RECORD},
            lease::LeaseId,
        },
    },
    storage::{
        content::{
            Attributes, Content, ContentError, Fingerprint, FolderFile, MAX_ATTRIBUTES, MAX_MANIFEST, MAX_SMALL,
            MAX_WINDOW, Manifest, Outboards, PartError, PartFile, Root, find_root, hash_file, open_readable_file,
        },
        deletion::{Proof, delete_file, delete_folder},
    },
};

/// Space that the file system takes for a file or folder besides its content.
const BLOCK: u64 = 4096;
/// The extension of records.
const RECORD: &str = "copy";

/// Estimates the disk space of a copy with so many bytes and files. Hash trees take 0.4 %.
pub(crate) fn estimate_space(bytes: u64, files: usize) -> u64 {
    let blocks = (files as u64).saturating_add(4).saturating_mul(BLOCK);
    bytes.saturating_add(bytes / 128).saturating_add(blocks)
}

/// The files of all versions of one publication.
#[derive(Clone, Debug)]
pub(crate) struct KeptFiles(PathBuf);

impl KeptFiles {
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Creates the folder, but none above it: their disk may be missing.
    pub(crate) fn create(&self) -> io::Result<()> {
        fs::create_dir(&self.0)
            .or_else(|error| if error.kind() == ErrorKind::AlreadyExists { Ok(()) } else { Err(error) })
    }

    pub(crate) fn remove(&self) -> io::Result<()> {
        ignore_missing(delete_folder(&self.0, Proof::Ended))
    }

    /// Copies a file to a new path. It fails if the bytes there are wrong, but leaves them, because they may be the last.
    pub(crate) fn export(&self, root: &Root, len: u64, to: &Path) -> io::Result<()> {
        fs::create_dir_all(to.parent().unwrap_or(to))?;
        let (from, mut file) =
            ((len > 0).then(|| fs::File::open(self.locate(root))).transpose()?, fs::File::create_new(to)?);
        from.map(|mut from| io::copy(&mut from, &mut file)).transpose()?;
        file.sync_all()?;
        if find_root(to) == Some(*root) { Ok(()) } else { Err(io::Error::other("its copy is damaged")) }
    }

    fn locate(&self, root: &Root) -> PathBuf {
        self.0.join(hex::encode(root))
    }

    fn outboards(&self) -> Outboards {
        Outboards::inside(&self.0)
    }

    pub(crate) fn exists(&self, root: &Root) -> bool {
        self.locate(root).exists()
    }

    pub(crate) fn measure(&self, root: &Root) -> Option<u64> {
        fs::metadata(self.locate(root)).ok().map(|found| found.len())
    }

    pub(crate) fn has_length(&self, root: &Root, len: u64) -> bool {
        self.measure(root) == Some(len)
    }

    /// Returns whether it has a file. It reads small files, because a crash may have emptied them.
    pub(crate) fn has(&self, root: &Root, len: u64) -> bool {
        self.has_length(root, len) && (len > MAX_SMALL || find_root(&self.locate(root)) == Some(*root))
    }

    /// Reads a whole file as a requester would, and mends its hash tree. Returns whether its bytes are right, or `None` if it has stopped.
    pub(crate) fn verify(&self, root: &Root, len: u64, is_stopped: &dyn Fn() -> bool) -> Option<bool> {
        if len <= MAX_SMALL || !self.has_length(root, len) {
            return (!is_stopped()).then(|| self.has(root, len));
        }
        let mut slice = Vec::new();
        let reading = self.open(root).and_then(|content| {
            (0..len).step_by(MAX_WINDOW as usize).try_for_each(|start| {
                slice.clear();
                let window = start..start.saturating_add(MAX_WINDOW).min(len);
                if is_stopped() { Err(ContentError::Cancelled) } else { content.encode(window, &mut slice) }
            })
        });
        match reading {
            Ok(()) => Some(true),
            Err(ContentError::Cancelled) => None,
            Err(ContentError::SourceChanged { .. }) => Some(false),
            // The tree is damaged, or the disk has failed to read. A second try tells which.
            Err(_) => {
                self.discard_tree(root);
                Some(self.build_tree(root, len).unwrap_or_else(|_| find_root(&self.locate(root)) == Some(*root)))
            }
        }
    }

    /// Counts the bytes of a large file that an earlier try has fetched.
    pub(crate) fn count_fetched(&self, root: &Root, len: u64) -> u64 {
        if len > MAX_SMALL { PartFile::find_kept(&self.locate(root), root, len) } else { 0 }
    }

    /// Opens a file to be fetched. `None` if it is complete.
    pub(crate) fn open_sink(&self, root: Root, len: u64) -> Result<Option<FolderFile>, PartError> {
        open_readable_file(self.locate(&root), root, len, Some(Attributes::default()))
    }

    /// Builds the hash tree of a file, unless it has or needs none. Returns false if the file has other bytes.
    pub(crate) fn build_tree(&self, root: &Root, len: u64) -> io::Result<bool> {
        let outboards = self.outboards();
        if outboards.has_tree(root, len) {
            return Ok(true);
        }
        let hashed = hash_file(&self.locate(root), &outboards, &mut |_| ControlFlow::Continue(()));
        Ok(hashed.map_err(io::Error::other)?.root == *root)
    }

    /// Opens a file to be served. Each slice is checked against the root, so a damaged one is never sent.
    pub(crate) fn open(&self, root: &Root) -> Result<Arc<dyn Content>, ContentError> {
        let path = self.locate(root);
        let found = fs::metadata(&path).map_err(|_| ContentError::SourceGone { path: path.clone() })?;
        self.outboards().open_source(&path, root, Fingerprint::of(&found))
    }

    /// Deletes a file, so that it can be fetched again.
    pub(crate) fn discard(&self, root: &Root) -> io::Result<()> {
        self.discard_tree(root);
        ignore_missing(delete_file(self.locate(root), Proof::Duplicate))
    }

    pub(crate) fn discard_tree(&self, root: &Root) {
        let _is_read_only = self.outboards().remove(root);
    }

    pub(crate) fn read_content(&self, root: &Root) -> Option<Vec<u8>> {
        read_file(&self.locate(root), MAX_MANIFEST).filter(|bytes| blake3::hash(bytes).as_bytes() == root)
    }

    /// Saves the list of a folder, or a file that is in memory.
    pub(crate) fn save_content(&self, root: &Root, bytes: &[u8], durability: Durability) -> io::Result<()> {
        replace_file_with(&self.locate(root), bytes, durability)
    }

    pub(crate) fn read_manifest(&self, root: &Root) -> Option<Manifest> {
        Manifest::decode_and_free(self.read_content(root)?).ok()
    }

    pub(crate) fn save_attributes(
        &self,
        root: &Root,
        attributes: &[Attributes],
        durability: Durability,
    ) -> io::Result<()> {
        let bytes = cbor::encode(&attributes, MAX_ATTRIBUTES).map_err(io::Error::other)?;
        replace_file_with(&self.locate(root).with_extension("attributes"), &bytes, durability)
    }

    fn find_attributes(&self, root: &Root) -> Option<Vec<Attributes>> {
        let bytes = read_file(&self.locate(root).with_extension("attributes"), MAX_ATTRIBUTES)?;
        cbor::decode(&bytes, MAX_ATTRIBUTES).ok()
    }

    pub(crate) fn has_attributes(&self, root: &Root) -> bool {
        self.find_attributes(root).is_some()
    }

    pub(crate) fn read_attributes(&self, root: &Root) -> Vec<Attributes> {
        self.find_attributes(root).unwrap_or_default()
    }

    fn locate_record(&self, id: LeaseId) -> PathBuf {
        self.0.join(format!("{:016x}.{RECORD}", id.serial))
    }

    /// Reads the records of all versions, without the damaged ones.
    pub(crate) fn read_records(&self) -> io::Result<Vec<KeptCopy>> {
        let mut copies = Vec::new();
        for entry in fs::read_dir(&self.0)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == RECORD) {
                copies.extend(read_file(&path, MAX_RECORD).and_then(|bytes| KeptCopy::decode(&bytes)));
            }
        }
        Ok(copies)
    }

    /// Saves the record of a version, unless it is there.
    pub(crate) fn save_record(&self, copy: &KeptCopy, durability: Durability) -> io::Result<()> {
        let (path, bytes) = (self.locate_record(copy.id()), copy.encode().map_err(io::Error::other)?);
        if read_file(&path, MAX_RECORD).is_some_and(|saved| saved == bytes) {
            return Ok(());
        }
        self.create().and_then(|()| replace_file_with(&path, &bytes, durability))
    }

    /// Lets a record outlast a power cut that was saved lazily.
    pub(crate) fn sync_record(&self, id: LeaseId) -> io::Result<()> {
        let path = self.locate_record(id);
        sync(&fs::File::options().write(true).open(&path)?)?;
        sync_folder_of(&path)
    }

    pub(crate) fn remove_record(&self, id: LeaseId) -> io::Result<()> {
        ignore_missing(delete_file(self.locate_record(id), Proof::Ended))
    }

    /// Lists the files, also unfinished ones, each with its root.
    fn list_contents(&self) -> io::Result<Vec<(Root, fs::DirEntry)>> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            entries => entries?.collect::<io::Result<_>>()?,
        };
        Ok(entries.into_iter().filter_map(|entry| Some((parse_hash(&entry.file_name())?, entry))).collect())
    }

    /// Estimates the space of all files but these. `None` if it has no others.
    pub(crate) fn measure_others(&self, known: &BTreeSet<Root>) -> io::Result<Option<u64>> {
        let others: Vec<_> = self.list_contents()?.into_iter().filter(|(root, _)| !known.contains(root)).collect();
        let lengths = others.iter().filter_map(|(_, entry)| entry.metadata().ok()).map(|found| found.len());
        Ok((!others.is_empty()).then(|| estimate_space(lengths.fold(0, u64::saturating_add), others.len())))
    }

    /// Deletes the files that `is_needed` rejects.
    pub(crate) fn retain(&self, is_needed: impl Fn(&Root) -> bool) -> io::Result<()> {
        for (_, entry) in self.list_contents()?.into_iter().filter(|(root, _)| !is_needed(root)) {
            ignore_missing(delete_file(entry.path(), Proof::Ended))?;
        }
        self.outboards().retain(is_needed).map(drop).map_err(io::Error::other)
    }
}

fn read_file(path: &Path, max_len: usize) -> Option<Vec<u8>> {
    fs::metadata(path).ok().filter(|found| found.is_file() && found.len() <= max_len as u64)?;
    fs::read(path).inspect_err(|error| tracing::debug!(target: "neblo", %error, "cannot read a file of a copy")).ok()
}

/// Reads the hash with which a name begins.
fn parse_hash(name: &OsStr) -> Option<[u8; 32]> {
    let mut hash = [0; 32];
    hex::decode_to_slice(name.as_encoded_bytes().get(..64)?, &mut hash).ok().map(|()| hash)
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

//! The files of a keeper's copies. All methods block on the disk.
//!
//! ```text
//! KEPT/<key of the leases>/<root>              a file, or the list of a folder
//!                          <root>.attributes   the dates that its publisher has told
//!                          outboards/          hash trees
//! ```
//!
//! All versions of a publication share a folder, so a new one needs only its changed files. Publications share nothing. Otherwise,
//! somebody could prolong another's copy by a lease of their own.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use neblo_platform::durable::sync;

use crate::{
    cbor,
    content::{
        Attributes, Content, ContentError, Fingerprint, MAX_ATTRIBUTES, MAX_MANIFEST, MAX_SMALL, Manifest, Outboards,
        PartError, PartFile, Root, Sink, find_root, hash_file, open_folder_file,
    },
    metadata::lease::LeaseKey,
};

/// Space that the file system takes for a file or folder besides its content.
const BLOCK: u64 = 4096;
/// A keeper leaves a twentieth of its disk free, but no more than this.
const MOST_RESERVE: u64 = 4 << 30;

/// Estimates the disk space of a copy with so many bytes and files. Hash trees take 0.4 %.
pub(crate) fn estimate_space(bytes: u64, files: usize) -> u64 {
    let blocks = (files as u64).saturating_add(4).saturating_mul(BLOCK);
    bytes.saturating_add(bytes / 128).saturating_add(blocks)
}

/// The folder with all copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeptFolder(pub(crate) PathBuf);

impl KeptFolder {
    pub(crate) fn find(&self, key: &LeaseKey) -> KeptFiles {
        KeptFiles(self.0.join(hex::encode(key)))
    }

    /// Returns whether so many more bytes leave the reserve free. Some network drives report no sizes.
    pub(crate) fn has_space_for(&self, bytes: u64) -> bool {
        let Ok(sizes) = fs4::statvfs(&self.0) else { return true };
        let reserve = (sizes.total_space() / 20).min(MOST_RESERVE);
        sizes.total_space() == 0 || sizes.available_space() >= bytes.saturating_add(reserve)
    }

    fn list_keys(&self) -> io::Result<Vec<LeaseKey>> {
        let names = fs::read_dir(&self.0)?.filter_map(|entry| Some(entry.ok()?.file_name()));
        Ok(names.filter(|name| name.len() == 64).filter_map(|name| parse_hash(&name)).collect())
    }

    /// Deletes the files of all publications except these.
    pub(crate) fn retain(&self, keys: &BTreeSet<LeaseKey>) -> io::Result<()> {
        self.list_keys()?.iter().filter(|key| !keys.contains(*key)).try_for_each(|key| self.find(key).remove())
    }

    /// Deletes all copies, and the folder unless somebody has put something else there.
    pub(crate) fn remove(&self) -> io::Result<()> {
        ignore_missing(self.retain(&BTreeSet::new()))?;
        let _is_not_empty = fs::remove_dir(&self.0);
        Ok(())
    }

    /// Moves all copies into another folder. After a crash, some lack files, and the keeper fetches those again.
    pub(crate) fn move_into(&self, other: &Self) -> io::Result<()> {
        for key in self.list_keys().unwrap_or_default() {
            let (from, to) = (self.find(&key), other.find(&key));
            if fs::rename(&from.0, &to.0).is_err() {
                copy_folder(&from.0, &to.0, other)?;
                from.remove()?;
            }
        }
        self.remove()
    }
}

fn copy_folder(from: &Path, to: &Path, disk: &KeptFolder) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let (entry, found) = entry.and_then(|entry| entry.metadata().map(|found| (entry, found)))?;
        match found.is_dir() {
            true => copy_folder(&entry.path(), &to.join(entry.file_name()), disk)?,
            false if !disk.has_space_for(found.len()) => return Err(ErrorKind::StorageFull.into()),
            false => drop(fs::copy(entry.path(), to.join(entry.file_name()))?),
        }
    }
    Ok(())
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
        ignore_missing(fs::remove_dir_all(&self.0))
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

    /// Returns whether it has a file. It reads small files, because a crash may have emptied them. `is_thorough` reads all.
    pub(crate) fn has(&self, root: &Root, len: u64, is_thorough: bool) -> bool {
        let path = self.locate(root);
        let has_length = len == 0 || fs::metadata(&path).is_ok_and(|found| found.len() == len);
        has_length && (len == 0 || len > MAX_SMALL && !is_thorough || find_root(&path) == Some(*root))
    }

    /// Counts the bytes of a large file that an earlier try has fetched.
    pub(crate) fn count_fetched(&self, root: &Root, len: u64) -> u64 {
        if len > MAX_SMALL { PartFile::find_kept(&self.locate(root), root, len) } else { 0 }
    }

    /// Opens a file to be fetched. `None` if it is complete.
    pub(crate) fn open_sink(&self, root: Root, len: u64) -> Result<Option<Arc<dyn Sink>>, PartError> {
        open_folder_file(self.locate(&root), root, len, Some(Attributes::default()))
    }

    /// Builds the hash tree of a file, unless it has or needs none. Fails if the file has other bytes.
    pub(crate) fn build_tree(&self, root: &Root, len: u64) -> io::Result<()> {
        let (path, outboards) = (self.locate(root), self.outboards());
        if outboards.has_tree(root, len) {
            return Ok(());
        }
        let hashed = hash_file(&path, &outboards, &mut |_| ControlFlow::Continue(())).map_err(io::Error::other)?;
        if hashed.root != *root {
            self.discard(root);
            return Err(io::Error::other("a file has changed on the disk"));
        }
        Ok(())
    }

    /// Opens a file to be served. Each slice is checked against the root, so a damaged one is never sent.
    pub(crate) fn open(&self, root: &Root) -> Result<Arc<dyn Content>, ContentError> {
        let path = self.locate(root);
        let found = fs::metadata(&path).map_err(|_| ContentError::SourceGone { path: path.clone() })?;
        self.outboards().open_source(&path, root, Fingerprint::of(&found))
    }

    /// Deletes a damaged file.
    pub(crate) fn discard(&self, root: &Root) {
        let _gone_already = (fs::remove_file(self.locate(root)), self.outboards().remove(root));
    }

    pub(crate) fn save_manifest(&self, root: &Root, bytes: &[u8]) -> io::Result<()> {
        fs::write(self.locate(root), bytes)?;
        sync(&fs::File::options().write(true).open(self.locate(root))?)
    }

    pub(crate) fn read_manifest(&self, root: &Root) -> Option<Manifest> {
        let path = self.locate(root);
        let bytes = fs::metadata(&path)
            .ok()
            .filter(|found| found.len() <= MAX_MANIFEST as u64)
            .and_then(|_| fs::read(path).ok())?;
        Manifest::decode_and_free(Some(bytes).filter(|bytes| blake3::hash(bytes).as_bytes() == root)?).ok()
    }

    pub(crate) fn save_attributes(&self, root: &Root, attributes: &[Attributes]) -> io::Result<()> {
        let bytes = cbor::encode(&attributes, MAX_ATTRIBUTES).map_err(io::Error::other)?;
        fs::write(self.locate(root).with_extension("attributes"), bytes)
    }

    pub(crate) fn read_attributes(&self, root: &Root) -> Vec<Attributes> {
        let bytes = fs::read(self.locate(root).with_extension("attributes")).unwrap_or_default();
        cbor::decode(&bytes, MAX_ATTRIBUTES).unwrap_or_default()
    }

    /// Deletes all files that none of these versions needs. Each comes with whether it is a folder.
    pub(crate) fn retain(&self, versions: &[(Root, bool)]) -> io::Result<()> {
        let mut needed: BTreeSet<Root> = versions.iter().map(|(root, _)| *root).collect();
        for manifest in
            versions.iter().filter(|(_, is_folder)| *is_folder).filter_map(|(root, _)| self.read_manifest(root))
        {
            needed.extend(manifest.files().iter().map(|file| file.root));
        }
        for entry in fs::read_dir(&self.0)? {
            let entry = entry?;
            if parse_hash(&entry.file_name()).is_some_and(|root| !needed.contains(&root)) {
                ignore_missing(fs::remove_file(entry.path()))?;
            }
        }
        self.outboards().retain(|root| needed.contains(root)).map(drop).map_err(io::Error::other)
    }
}

/// Reads the hash with which a name begins.
fn parse_hash(name: &OsStr) -> Option<[u8; 32]> {
    let mut hash = [0; 32];
    hex::decode_to_slice(name.as_encoded_bytes().get(..64)?, &mut hash).ok().map(|()| hash)
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

//! Keeps what a node has fetched, or keeps for others, out of the folders that its user shares.
//!
//! | a node | in |
//! |---|---|
//! | records each place before a download writes there | this file |
//! | leaves those places, kept copies and data directories out of a shared folder | `filter` |
//! | refuses a download that would take the place of something shared | `overlap` |
//!
//! Only places *below* a shared folder stay out. So a user can still publish a fetched file or folder by its own path.
//!
//! The record outlasts the list of downloads. It holds only hashes, because the user may want that list to be forgotten.
//! It is a file of its own, so that the nodes of the user's other circles can read it.

mod filter;
mod overlap;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use neblo_durable::{sync, sync_folder_of};
use neblo_platform::{file_id::identify, rights::create_private_options};
use parking_lot::Mutex;

pub(super) use self::overlap::describe_overlap;
use crate::problem::NodeProblem;

/// The record in the data directory: keys, one after the other.
const FILE: &str = "fetched";
const KEY_LEN: usize = 16;

/// A hash that stands for a place. A download adds up to five, so the record grows by 80 bytes.
type Key = [u8; KEY_LEN];

fn derive_key(kind: &str, parts: &[&[u8]]) -> Key {
    let mut hasher = blake3::Hasher::new();
    for part in [kind.as_bytes()].iter().chain(parts) {
        hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
    }
    let mut key = Key::default();
    hasher.finalize_xof().fill(&mut key);
    key
}

/// Stands for a path without symbolic links.
fn derive_path_key(real_path: &Path) -> Key {
    derive_key("path", &[real_path.as_os_str().as_encoded_bytes()])
}

/// Says that the record knows of a download to this path, as the list of downloads spells it.
fn derive_destination_key(destination: &Path) -> Key {
    derive_key("destination", &[destination.as_os_str().as_encoded_bytes()])
}

/// Stands for a file or folder under any name. A disk reuses the number of a deleted one, so its time of creation counts too.
fn read_identity(path: &Path) -> Option<Key> {
    let created = path.metadata().ok()?.created().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(derive_key("identity", &[&identify(path).ok()?.1.to_le_bytes(), &created.as_nanos().to_le_bytes()]))
}

/// Stands for an entry of a folder, also after the user has renamed the one or the other.
fn derive_entry_keys(folder: &Key, path: &Path) -> impl Iterator<Item = Key> {
    let name = derive_key("name", &[folder, path.file_name().map(OsStr::as_encoded_bytes).unwrap_or_default()]);
    [name].into_iter().chain(read_identity(path).map(|entry| derive_key("entry", &[folder, &entry])))
}

/// Removes the symbolic links from a path. If folders above it are missing, it returns the topmost of those.
fn resolve(path: &Path) -> PathBuf {
    let resolve_folder = |it: &Path| Some(it.parent()?.canonicalize().ok()?.join(it.file_name()?));
    path.ancestors().find_map(resolve_folder).unwrap_or_else(|| path.to_owned())
}

fn read_keys(data_dir: &Path) -> io::Result<BTreeSet<Key>> {
    match fs::read(data_dir.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        read => Ok(read?.as_chunks().0.iter().copied().collect()),
    }
}

fn explain(error: &io::Error) -> NodeProblem {
    NodeProblem::failed(format!("cannot use the record of what the node has fetched: {error}"))
        .advise("check that the disk of the data directory has room and works")
}

/// The places to which a node has written downloads. All methods block on the disk.
#[derive(Debug)]
pub(super) struct Fetched {
    data_dir: PathBuf,
    /// Those that outlast a power cut.
    keys: Mutex<BTreeSet<Key>>,
    /// Held while writing, but not while syncing. So the system can sync for many downloads at once.
    appending: Mutex<()>,
}

impl Fetched {
    pub(super) fn open(data_dir: &Path) -> Result<Self, NodeProblem> {
        let keys = read_keys(data_dir).map_err(|error| explain(&error))?;
        Ok(Self { data_dir: data_dir.to_owned(), keys: Mutex::new(keys), appending: Mutex::default() })
    }

    /// Takes over the destinations to which an earlier release has written. It does not touch their drives, so each one still needs
    /// [`record_earlier`](Self::record_earlier). Returns those.
    pub(super) fn adopt(&self, mut destinations: Vec<PathBuf>) -> Result<Vec<PathBuf>, NodeProblem> {
        destinations.retain(|it| !self.keys.lock().contains(&derive_destination_key(it)));
        self.add(destinations.iter().map(|it| derive_path_key(it)).collect()).map(|()| destinations)
    }

    /// Records such a destination, unless its drive is missing.
    pub(super) fn record_earlier(&self, destination: &Path) -> Result<(), NodeProblem> {
        if !destination.parent().is_some_and(Path::exists) {
            return Ok(());
        }
        self.record_real([resolve(destination)], Some(derive_destination_key(destination)))
    }

    /// Records the destination of a download before it begins. A folder that is there may hold the user's own files. Of such a folder,
    /// [`record_files`](Self::record_files) records only what arrives.
    pub(super) fn record_destination(&self, destination: &Path) -> Result<(), NodeProblem> {
        self.record_real(
            (!destination.is_dir()).then(|| resolve(destination)),
            Some(derive_destination_key(destination)),
        )
    }

    /// Records the destination of a finished download again, so that it stays known under another name.
    pub(super) fn record_arrival(&self, destination: &Path) -> Result<(), NodeProblem> {
        self.record_real(Some(resolve(destination)).filter(|it| self.has_path(it)), None)
    }

    /// Records the files of a download that its destination does not cover. They may lie beside it, or behind a symbolic link.
    pub(super) fn record_files(
        &self,
        destination: &Path,
        files: impl IntoIterator<Item = PathBuf>,
    ) -> Result<(), NodeProblem> {
        let (top, mut folders) = (resolve(destination), BTreeMap::new());
        let is_covered = |file: &Path| file.ancestors().any(|it| it.starts_with(&top) && self.has_path(it));
        let places = files.into_iter().filter_map(|file| {
            let folder = folders
                .entry(file.parent()?.to_owned())
                .or_insert_with_key(|it: &PathBuf| it.canonicalize().map_err(|_| resolve(it)));
            Some(match folder {
                Ok(folder) => folder.join(file.file_name()?),
                Err(missing) => missing.clone(),
            })
        });
        self.record_real(places.filter(|it| !is_covered(it)).collect::<BTreeSet<_>>(), None)
    }

    fn record_real(&self, real_paths: impl IntoIterator<Item = PathBuf>, more: Option<Key>) -> Result<(), NodeProblem> {
        let mut keys = BTreeSet::from_iter(more);
        for path in real_paths {
            keys.insert(derive_path_key(&path));
            if let Some(folder) = path.parent().and_then(read_identity) {
                keys.extend(derive_entry_keys(&folder, &path).chain([folder]));
            }
        }
        self.add(keys)
    }

    fn has_path(&self, real_path: &Path) -> bool {
        self.keys.lock().contains(&derive_path_key(real_path))
    }

    fn add(&self, mut new: BTreeSet<Key>) -> Result<(), NodeProblem> {
        new.retain(|key| !self.keys.lock().contains(key));
        if new.is_empty() {
            return Ok(());
        }
        self.append(&new).and_then(|file| sync(&file)).map_err(|error| explain(&error))?;
        self.keys.lock().extend(new);
        Ok(())
    }

    /// Writes keys to the end of the record, and returns that for the caller to sync.
    fn append(&self, new: &BTreeSet<Key>) -> io::Result<File> {
        let path = self.data_dir.join(FILE);
        let _one_at_a_time = self.appending.lock();
        let mut file = create_private_options().write(true).truncate(false).open(&path)?;
        let len = file.metadata()?.len();
        if len == 0 {
            sync_folder_of(&path)?;
        }
        // A crash may have left half a key.
        file.seek(SeekFrom::Start(len - len % KEY_LEN as u64))?;
        file.write_all(&new.iter().flatten().copied().collect::<Vec<_>>())?;
        Ok(file)
    }
}

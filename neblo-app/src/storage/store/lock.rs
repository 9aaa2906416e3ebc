//! Locks a data directory, so that only one node uses it.

use std::{
    fs::{File, OpenOptions, TryLockError},
    io::{self, Read, Seek, Write},
    path::{Path, PathBuf},
};

use neblo_platform::{file_id::identify_open, rights::create_private_folder};
use parking_lot::{Mutex, MutexGuard};

use super::is_in_place;
use crate::storage::locked_file::LockedFile;

const FILE_NAME: &str = "lock";

/// The reason why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LockError {
    /// Another node uses it.
    #[error(
        "the data directory {} is in use by another node{}",
        dir.display(), Pid(*pid)
    )]
    DataDirInUse {
        /// The data directory.
        dir: PathBuf,
        /// Process id of the other node, if known.
        pid: Option<u32>,
    },
    /// The disk is full.
    #[error("the disk with the data directory {} is full; free some space and try again", dir.display())]
    DiskFull {
        /// The data directory.
        dir: PathBuf,
    },
    /// It cannot be created or written.
    #[error("the data directory {} cannot be used: {source}", dir.display())]
    Unusable {
        /// The data directory.
        dir: PathBuf,
        /// Error from the system.
        source: io::Error,
    },
}

struct Pid(Option<u32>);

impl std::fmt::Display for Pid {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Some(pid) => write!(f, " (process {pid})"),
            None => Ok(()),
        }
    }
}

/// Locks a data directory for this process. The system releases the lock even if the process is killed.
#[derive(Debug)]
pub(crate) struct DataDirLock {
    dir: PathBuf,
    file: Mutex<LockedFile>,
}

impl DataDirLock {
    /// Creates the data directory if needed, readable only by its owner, and locks it.
    pub(crate) fn acquire(dir: &Path) -> Result<Self, LockError> {
        create_private_folder(dir).map_err(|source| unusable(dir, source))?;
        Ok(Self { dir: dir.to_owned(), file: Mutex::new(open_locked(dir)?) })
    }

    /// The data directory.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether the directory still has this lock. If the user deleted it, another node may have locked a new one.
    pub(crate) fn is_held(&self) -> bool {
        identify_open(&self.file()).map_or(true, |ours| is_in_place(&self.dir.join(FILE_NAME), ours))
    }

    /// Locks the directory again after the user deleted only the lock's file. Returns `false` if another node was faster.
    pub(crate) fn renew(&self) -> bool {
        match open_locked(&self.dir) {
            Ok(file) => *self.file() = file,
            Err(LockError::DataDirInUse { .. }) => return false,
            // The next check tries again.
            Err(error) => tracing::debug!(target: "neblo", %error, "cannot lock the data directory again"),
        }
        true
    }

    fn file(&self) -> MutexGuard<'_, LockedFile> {
        self.file.lock()
    }
}

fn unusable(dir: &Path, source: io::Error) -> LockError {
    match source.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => LockError::DiskFull { dir: dir.to_owned() },
        _ => LockError::Unusable { dir: dir.to_owned(), source },
    }
}

/// Whether a node uses this data directory.
pub(crate) fn is_locked(dir: &Path) -> bool {
    let file = File::open(dir.join(FILE_NAME)).map(LockedFile);
    file.is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// Opens and locks the lock's file, and writes the process id into it.
fn open_locked(dir: &Path) -> Result<LockedFile, LockError> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    let file = LockedFile(options.open(dir.join(FILE_NAME)).map_err(|source| unusable(dir, source))?);
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            return Err(LockError::DataDirInUse { dir: dir.to_owned(), pid: read_pid(&file) });
        }
        Err(TryLockError::Error(source)) => return Err(unusable(dir, source)),
    }
    write_pid(&file).map_err(|source| unusable(dir, source))?;
    Ok(file)
}

fn read_pid(file: &File) -> Option<u32> {
    let mut text = String::new();
    file.take(16).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}

fn write_pid(mut file: &File) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    writeln!(file, "{}", std::process::id())?;
    file.flush()
}

#[cfg(test)]
mod unit_tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_second_node_learns_which_process_uses_the_directory() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("new/data");
        let first = DataDirLock::acquire(&dir).unwrap();
        let error = DataDirLock::acquire(&dir).unwrap_err();
        let text = error.to_string();
        assert!(text.contains(&dir.display().to_string()), "{text}");
        assert!(text.contains(&std::process::id().to_string()), "{text}");
        drop(first);
        assert_eq!(DataDirLock::acquire(&dir).unwrap().dir(), dir);
    }

    #[test]
    fn a_starting_child_process_does_not_keep_the_directory_locked() {
        let dir = tempfile::tempdir().unwrap();
        let first = DataDirLock::acquire(dir.path()).unwrap();
        let _copy_of_the_child = first.file().try_clone().unwrap();
        assert!(is_locked(dir.path()));
        drop(first);
        assert!(!is_locked(dir.path()));
    }

    #[test]
    fn a_deleted_dir_is_no_longer_held_even_if_another_node_made_it_again() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("data");
        let first = DataDirLock::acquire(&dir).unwrap();
        assert!(first.is_held());
        fs::remove_dir_all(&dir).unwrap();
        assert!(!first.is_held());
        let second = DataDirLock::acquire(&dir).unwrap();
        assert!(!first.is_held() && second.is_held());
    }

    #[test]
    fn a_file_in_place_of_the_dir_is_named() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("file");
        fs::write(&path, "").unwrap();
        let error = DataDirLock::acquire(&path).unwrap_err();
        assert!(matches!(error, LockError::Unusable { .. }), "{error}");
    }
}

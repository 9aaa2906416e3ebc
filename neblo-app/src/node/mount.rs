//! Recognises the folder of a download or a publication. After a restart, its drive may not be mounted yet, or another
//! drive may have its path.

use std::fs;
use std::io;
use std::path::Path;
use std::time::UNIX_EPOCH;

use neblo_platform::{
    disks::{find_disk_id, is_mount_point},
    file_id::identify,
};
use serde::{Deserialize, Serialize};

/// Tells a folder from others that may have its path at another time.
///
/// Device numbers are no help, because they change with each start of the computer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DriveLocation {
    /// Id of the disk's file system, if the system tells.
    pub(super) disk: Option<String>,
    pub(super) inode: u64,
    /// Seconds from 1970 to the creation of the folder, if its file system knows.
    pub(super) created: Option<u64>,
    /// Number of mount points on the way to the folder.
    pub(super) mounts: usize,
    /// Inode number of the part file, which it keeps under its final name.
    #[serde(default)]
    pub(super) part: Option<u64>,
}

impl DriveLocation {
    /// Identifies `folder`. Blocks on the disk.
    pub(super) fn of(folder: &Path) -> io::Result<Self> {
        let real = fs::canonicalize(folder)?;
        let found = fs::metadata(&real)?;
        let created = found.created().ok().and_then(|created| created.duration_since(UNIX_EPOCH).ok());
        Ok(Self {
            disk: find_disk_id(&real),
            inode: identify(&real)?.1,
            created: created.map(|since| since.as_secs()),
            mounts: real.ancestors().filter(|folder| is_mount_point(folder)).count(),
            part: None,
        })
    }

    /// Identifies the folder of a published file, or a published folder itself. Blocks on the disk.
    pub(super) fn of_source(path: &Path) -> io::Result<Self> {
        Self::of(if path.is_dir() { path } else { path.parent().unwrap_or(path) })
    }

    /// Adds the part file of a download.
    pub(super) fn with_part(self, part: &Path) -> Self {
        Self { part: identify(part).ok().map(|(_, inode)| inode), ..self }
    }

    /// Whether both are the same folder, or at least on the same disk. USB sticks give their folders new numbers each time.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.mounts == other.mounts
            && match (&self.disk, &other.disk) {
                (Some(one), Some(other)) => one == other,
                _ => (self.inode, self.created) == (other.inode, other.created),
            }
    }

    /// Whether a drive has been mounted on the way to the `earlier` folder, which nobody can see now.
    pub(super) fn covers(&self, earlier: &Self) -> bool {
        self.mounts > earlier.mounts
    }
}

/// The drive of a folder, in comparison with an earlier time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Drive {
    Same,
    /// It is not mounted.
    Missing,
    /// Another drive has its path.
    Other,
    /// Another folder has its path, and the system does not tell whether the drive is the same.
    Unknown,
}

impl Drive {
    /// Compares `folder` with the place that it had. If it is gone, the nearest folder above counts. Blocks on the disk.
    pub(super) fn compare(folder: &Path, before: &DriveLocation) -> Self {
        // On Windows, the letter of a drive goes with it.
        let Some(nearest) = folder.ancestors().find(|folder| folder.is_dir()) else { return Self::Missing };
        let Ok(now) = DriveLocation::of(nearest) else { return Self::Unknown };
        if now.is_same(before) {
            Self::Same
        } else if before.covers(&now) {
            Self::Missing
        } else if now.covers(before)
            || now.disk.is_some() && before.disk.is_some()
            || nearest == folder && is_mount_point(folder)
        {
            Self::Other
        } else {
            Self::Unknown
        }
    }
}

pub(super) fn is_empty_folder(path: &Path) -> bool {
    fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none())
}

/// Removes all folders without a file, also `path` itself.
pub(super) fn remove_empty_folders(path: &Path) {
    for entry in fs::read_dir(path).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_empty_folders(&entry.path());
        }
    }
    // This fails if the folder is not empty.
    let _ = fs::remove_dir(path);
}

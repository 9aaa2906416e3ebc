//! Recognises the folder of a download or a publication. After a restart, its drive may not be mounted yet, or another
//! drive may have its path.

use std::fs;
use std::io;
use std::path::Path;
use std::time::UNIX_EPOCH;

use neblo_platform::{
    disks::{find_disk_id, identify_drive, is_mount_point},
    file_id::identify,
};
use serde::{Deserialize, Serialize};

/// Tells a folder from others that may have its path at another time.
///
/// Device numbers are no help, because they change with each start of the computer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DriveLocation {
    /// Id of the disk's file system, if the system tells.
    pub(crate) disk: Option<String>,
    /// Tells its drive from all others, also where the disk has no id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) drive: Option<String>,
    pub(crate) inode: u64,
    /// Seconds from 1970 to the creation of the folder, if its file system knows.
    pub(crate) created: Option<u64>,
    /// Number of mount points on the way to the folder.
    pub(crate) mounts: usize,
    /// Inode number of the part file, which it keeps under its final name.
    #[serde(default)]
    pub(crate) part: Option<u64>,
}

impl DriveLocation {
    /// Identifies `folder`. Blocks on the disk.
    pub(crate) fn of(folder: &Path) -> io::Result<Self> {
        let real = fs::canonicalize(folder)?;
        let found = fs::metadata(&real)?;
        let created = found.created().ok().and_then(|created| created.duration_since(UNIX_EPOCH).ok());
        let disk = find_disk_id(&real);
        Ok(Self {
            drive: identify_drive(&real, disk.as_deref()),
            disk,
            inode: identify(&real)?.1,
            created: created.map(|since| since.as_secs()),
            mounts: real.ancestors().filter(|folder| is_mount_point(folder)).count(),
            part: None,
        })
    }

    /// Identifies the folder of a published file, or a published folder itself. Blocks on the disk.
    pub(crate) fn of_source(path: &Path) -> io::Result<Self> {
        Self::of(if path.is_dir() { path } else { path.parent().unwrap_or(path) })
    }

    /// Adds the part file of a download.
    pub(crate) fn with_part(self, part: &Path) -> Self {
        Self { part: identify(part).ok().map(|(_, inode)| inode), ..self }
    }

    /// Whether both are the same folder, or at least on the same disk. USB sticks give their folders new numbers each time.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.mounts == other.mounts
            && match (&self.disk, &other.disk) {
                (Some(one), Some(other)) => one == other,
                _ => (self.inode, self.created) == (other.inode, other.created),
            }
    }

    /// Whether `folder` is certain to be on the drive of this one. Blocks on the disk.
    pub(crate) fn shares_drive_with(&self, folder: &Path) -> bool {
        let Ok(now) = Self::of(folder) else { return false };
        if self.drive.is_some() && now.drive.is_some() {
            return self.drive == now.drive;
        }
        let has_ids = self.disk.is_some() && now.disk.is_some();
        // The top folders of two drives often have the same number.
        self.is_same(&now) && (has_ids || now.created.is_some_and(|time| time > 0) || !is_mount_point(folder))
    }

    /// Whether a drive has been mounted on the way to the `earlier` folder, which nobody can see now.
    pub(crate) fn covers(&self, earlier: &Self) -> bool {
        self.mounts > earlier.mounts
    }
}

/// The drive of a folder, in comparison with an earlier time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Drive {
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
    pub(crate) fn compare(folder: &Path, before: &DriveLocation) -> Self {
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

pub(crate) fn is_empty_folder(path: &Path) -> bool {
    fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none())
}

/// Removes all folders without a file, also `path` itself.
pub(crate) fn remove_empty_folders(path: &Path) {
    for entry in fs::read_dir(path).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_empty_folders(&entry.path());
        }
    }
    // This fails if the folder is not empty.
    let _ = fs::remove_dir(path);
}

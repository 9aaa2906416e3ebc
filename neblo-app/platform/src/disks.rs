//! Disks: where they are mounted, which one holds a file, and what they can store.

use std::fs::File;
use std::io::{self, Seek};
use std::path::{Path, PathBuf};

use crate::file_id::{identify, read_creation_time};

#[cfg(unix)]
mod unix;
#[cfg(unix)]
use unix as system;
#[cfg(windows)]
mod windows;
#[cfg(windows)]
use windows as system;

/// Lists the mount points without asking the drives. macOS cannot do that, so its list is empty. Windows lists all letters.
pub fn list_mounts() -> Vec<PathBuf> {
    system::list_mounts()
}

/// The id of the file system that holds `path`, if the system tells. It stays the same when the computer restarts.
pub fn find_disk_id(path: &Path) -> Option<String> {
    system::find_disk_id(path)
}

/// Whether a file system is mounted at `folder`.
pub fn is_mount_point(folder: &Path) -> bool {
    let Some(parent) = folder.parent() else { return true };
    let is_other_device = || matches!((identify(folder), identify(parent)), (Ok(one), Ok(other)) if one.0 != other.0);
    is_mount_root(folder).unwrap_or_else(is_other_device)
}

/// Whether `folder` is on another drive than the folder above it. A symbolic link or a subvolume can be, too.
pub fn is_top_of_drive(folder: &Path) -> bool {
    let find_device = |folder: &Path| identify(folder).ok().map(|(device, _)| device);
    is_mount_point(folder) || find_device(folder) != folder.parent().and_then(find_device)
}

/// Tells the drive of a folder from all others, even without a disk id. `None` if nothing does. The path must have no symbolic links.
///
/// Most drives give their top folder the same number. So that number counts only together with the id of the disk, or else with the time
/// when the folder was made, or with a name of the file system.
pub fn identify_drive(folder: &Path, disk_id: Option<&str>) -> Option<String> {
    let top = folder.ancestors().find(|folder| is_top_of_drive(folder))?;
    let (_, inode) = identify(top).ok()?;
    if let Some(disk_id) = disk_id {
        return Some(format!("{inode} {disk_id}"));
    }
    let created = read_creation_time(top);
    let name = system::name_file_system(top);
    if created.is_none() && name.is_none() {
        return None;
    }
    Some(format!("{inode} {} {}", created.unwrap_or_default(), name.unwrap_or_default()))
}

/// The answer of Linux, which knows folders mounted from the same disk too. `None` before version 5.8.
fn is_mount_root(folder: &Path) -> Option<bool> {
    #[cfg(target_os = "linux")]
    {
        use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
        let found = statx(CWD, folder, AtFlags::empty(), StatxFlags::TYPE).ok()?;
        let is_known = found.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT);
        is_known.then(|| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
    }
    #[cfg(not(target_os = "linux"))]
    {
        let _ = folder;
        None
    }
}

/// Whether names in `folder` follow the rules of Windows. On other systems, those of USB sticks and of Windows shares do.
pub fn has_windows_names(folder: &Path) -> bool {
    system::has_windows_names(folder)
}

/// Checks that the open file at `path` can have `len` bytes, without writing any. FAT takes 4 GiB at most.
pub fn check_length(mut file: &File, path: &Path, len: u64) -> io::Result<()> {
    if len > u64::from(u32::MAX) && system::is_fat(file, path)? {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    // Linux refuses a position that no file there can have.
    match file.seek(io::SeekFrom::Start(len)).and_then(|_| file.rewind()) {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Err(io::ErrorKind::FileTooLarge.into()),
        other => other,
    }
}

/// Opens a folder to identify it. The user may write to a folder without a right to read it.
pub fn open_folder(path: &Path) -> io::Result<File> {
    system::open_folder(path)
}

/// A path to an open folder that works after a drive was mounted over it. Only Linux has one.
pub fn find_covered(folder: &File) -> Option<PathBuf> {
    #[cfg(target_os = "linux")]
    {
        Some(Path::new("/proc/self/fd").join(std::os::fd::AsRawFd::as_raw_fd(folder).to_string()))
    }
    #[cfg(not(target_os = "linux"))]
    {
        let _ = folder;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file_id::identify_open;

    #[cfg(target_os = "linux")]
    #[test]
    fn a_drive_without_an_id_is_told_from_others() {
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let drive = identify_drive(dir.path(), None).unwrap();
        assert_eq!(identify_drive(Path::new("/dev/shm"), None).unwrap(), drive);
        assert_ne!(identify_drive(Path::new("/"), None), Some(drive));
    }

    #[test]
    fn a_folder_opens_and_a_file_does_not() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(identify_open(&open_folder(dir.path()).unwrap()).unwrap(), identify(dir.path()).unwrap());
        std::fs::write(dir.path().join("a"), "").unwrap();
        assert_eq!(open_folder(&dir.path().join("a")).unwrap_err().kind(), io::ErrorKind::NotADirectory);
    }
}

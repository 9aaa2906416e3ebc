//! Disks on Windows.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use crate::{file_id::identify, win32::open_with};

pub(super) fn list_mounts() -> Vec<PathBuf> {
    ('A'..='Z').map(|letter| PathBuf::from(format!(r"{letter}:\"))).collect()
}

/// Only FAT refuses this length on a disk with room for it. The others take it without writing anything.
pub(super) fn is_fat(file: &File, _: &Path) -> io::Result<bool> {
    let (len, too_long) = (file.metadata()?.len(), 1 << 32);
    if len >= too_long {
        return Ok(false);
    }
    match file.set_len(too_long) {
        Ok(()) => file.set_len(len).map(|()| false),
        Err(_) => Ok(true),
    }
}

pub(super) fn has_windows_names(_: &Path) -> bool {
    true
}

pub(super) fn find_disk_id(path: &Path) -> Option<String> {
    // Some network drives have no serial number.
    identify(path).ok().filter(|(serial, _)| *serial != 0).map(|(serial, _)| format!("{serial:08X}"))
}

/// Names a share by its address. A letter names no drive for good.
pub(super) fn name_file_system(top: &Path) -> Option<String> {
    top.to_str().filter(|top| top.starts_with(r"\\?\UNC\")).map(str::to_owned)
}

pub(super) fn open_folder(path: &Path) -> io::Result<File> {
    let folder = open_with(path, 0)?;
    if folder.metadata()?.is_dir() { Ok(folder) } else { Err(io::ErrorKind::NotADirectory.into()) }
}

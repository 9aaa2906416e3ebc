//! Numbers and calls of Windows that several modules need.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::windows::fs::OpenOptionsExt;
use std::path::Path;

pub(crate) use windows_sys::Win32::Foundation::{ERROR_PIPE_BUSY, ERROR_PIPE_NOT_CONNECTED, ERROR_SHARING_VIOLATION};
use windows_sys::Win32::Storage::FileSystem::FILE_FLAG_BACKUP_SEMANTICS;

/// In an access list, this stands for the owner: the user, or the administrators if the program runs with their rights.
pub(crate) const OWNER: &str = "S-1-3-4";

/// Opens a file or folder with exactly these rights. Without any, it can still be identified.
pub(crate) fn open_with(path: &Path, rights: u32) -> io::Result<File> {
    // Folders open only with this flag.
    OpenOptions::new().access_mode(rights).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

pub(crate) fn is_error(error: &io::Error, number: u32) -> bool {
    error.raw_os_error() == Some(number.cast_signed())
}

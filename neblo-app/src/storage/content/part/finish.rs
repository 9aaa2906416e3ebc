//! Replaces and renames files without losing data.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    path::Path,
};

use neblo_durable::{sync, sync_folder_of};
use neblo_platform::rename::{self, rename_new};

use super::PartError;
use crate::storage::deletion::{Proof, delete_file};

/// Reports a problem with the destination early, to save a useless download. [`rename`] makes the final decision.
pub(super) fn check_destination(path: &Path, overwrite: bool) -> Result<(), PartError> {
    let path_buf = || path.to_owned();
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => Err(PartError::TargetIsDirectory { path: path_buf() }),
        Ok(_) if is_special(path) => Err(PartError::TargetIsSpecial { path: path_buf() }),
        Ok(_) if !overwrite => Err(PartError::TargetExists { path: path_buf() }),
        // A read-only file must not be replaced.
        Ok(found) if found.is_file() => {
            OpenOptions::new().append(true).open(path).map(drop).or_else(|error| match error.kind() {
                io::ErrorKind::PermissionDenied => Err(PartError::io("replace", path, error)),
                _ => Ok(()),
            })
        }
        Ok(_) => Ok(()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(e) if e.kind() == io::ErrorKind::NotADirectory => {
            Err(PartError::NoDirectory { dir: path.parent().unwrap_or(path).to_owned() })
        }
        Err(e) => Err(PartError::io("look at", path, e)),
    }
}

/// Whether `path` exists and is neither a file nor a folder.
fn is_special(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| !found.is_file() && !found.is_dir())
}

/// Renames a file atomically. It replaces an existing file only with `overwrite`.
pub(super) fn rename(from: &Path, to: &Path, overwrite: bool) -> Result<(), PartError> {
    let moved = if overwrite { rename::rename(from, to) } else { rename_new(from, to) };
    moved.map_err(|e| match e.kind() {
        io::ErrorKind::AlreadyExists => PartError::TargetExists { path: to.to_owned() },
        io::ErrorKind::IsADirectory => PartError::TargetIsDirectory { path: to.to_owned() },
        _ => PartError::io("rename the download to", to, e),
    })?;
    sync_folder_of(to).map_err(|e| PartError::io("rename the download to", to, e))
}

/// Replaces a small file atomically. If the disk has no space for both versions, it overwrites the old one in place. A
/// crash at that moment loses the file, but without the update it would be outdated anyway.
pub(super) fn replace(path: &Path, bytes: &[u8]) -> Result<(), PartError> {
    let mut name = path.as_os_str().to_owned();
    name.push("~");
    let temporary = Path::new(&name);
    let replaced = write(File::create(temporary), bytes).and_then(|()| rename::rename(temporary, path));
    let Err(error) = replaced else {
        return Ok(());
    };
    // The temporary file is useless now. It may not exist.
    let _ = delete_file(temporary, Proof::Scratch);
    let error = PartError::write(path, bytes.len() as u64, error);
    match error {
        PartError::DiskFull { .. } if overwrite(path, bytes).is_ok() => Ok(()),
        error => Err(error),
    }
}

/// Writes a small file without a sync. It replaces whatever has the name, and follows no link.
pub(super) fn create(path: &Path, bytes: &[u8]) -> Result<(), PartError> {
    match File::create_new(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => replace(path, bytes),
        created => created
            .and_then(|mut file| file.write_all(bytes))
            .map_err(|error| PartError::write(path, bytes.len() as u64, error)),
    }
}

/// Overwrites the file within the space it already has.
fn overwrite(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = OpenOptions::new().write(true).truncate(false).open(path)?;
    write(file.try_clone(), bytes)?;
    file.set_len(bytes.len() as u64)
}

fn write(file: io::Result<File>, bytes: &[u8]) -> io::Result<()> {
    let mut file = file?;
    file.write_all(bytes)?;
    sync(&file)
}

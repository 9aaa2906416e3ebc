//! Replaces and renames files without losing data.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Seek, Write},
    path::Path,
};

use super::PartError;
use crate::content::durable::{is_unsupported, sync, sync_folder_of};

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

/// Copies owner and permissions from the file to be replaced, so that a private file stays private.
#[cfg(unix)]
pub(super) fn keep_permissions(file: &File, replaced: &Path) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
    let (old, new) = (fs::metadata(replaced)?, file.metadata()?);
    let mut mode = old.mode() & 0o777;
    if (old.uid(), old.gid()) != (new.uid(), new.gid()) && fchown(file, Some(old.uid()), Some(old.gid())).is_err() {
        // The new file has another group, which must not get the old group's rights.
        mode &= !0o070;
    }
    if mode == new.mode() & 0o777 { Ok(()) } else { file.set_permissions(fs::Permissions::from_mode(mode)) }
}

#[cfg(not(unix))]
pub(super) fn keep_permissions(_: &File, _: &Path) -> io::Result<()> {
    Ok(())
}

/// Replaces a file with another one, which gets its owner and permissions.
pub(crate) fn rename_over(from: &Path, to: &Path) -> io::Result<()> {
    if let Err(error) = File::open(from).and_then(|file| keep_permissions(&file, to)) {
        // Some file systems have no permissions.
        tracing::debug!(path = %to.display(), %error, "a replaced file's permissions cannot be kept");
    }
    fs::rename(from, to)
}

/// Renames a file atomically. It replaces an existing file only with `overwrite`.
pub(super) fn rename(from: &Path, to: &Path, overwrite: bool) -> Result<(), PartError> {
    let moved = if overwrite { fs::rename(from, to) } else { rename_new(from, to) };
    moved.map_err(|e| match e.kind() {
        io::ErrorKind::AlreadyExists => PartError::TargetExists { path: to.to_owned() },
        io::ErrorKind::IsADirectory => PartError::TargetIsDirectory { path: to.to_owned() },
        _ => PartError::io("rename the download to", to, e),
    })?;
    sync_folder_of(to);
    Ok(())
}

/// Renames without replacing. A separate check before the rename could miss a file created in between.
#[cfg(unix)]
pub(crate) fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    use rustix::fs::{CWD, RenameFlags, renameat_with};
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE).map_err(io::Error::from) {
        Err(error) if is_unsupported(&error) => rename_by_name(from, to),
        renamed => renamed,
    }
}

#[cfg(not(unix))]
pub(crate) fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    rename_by_name(from, to)
}

/// Renames on file systems without an exclusive rename, such as many network drives. It creates a hard link, which
/// fails if the name is taken, and removes the old name. Some file systems have no hard links either.
fn rename_by_name(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Ok(()) => fs::remove_file(from),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(error),
        Err(_) => claim_new(from, to),
    }
}

/// Reserves the new name with an empty file, which fails if the name is taken. Then it replaces that file.
fn claim_new(from: &Path, to: &Path) -> io::Result<()> {
    OpenOptions::new().write(true).create_new(true).open(to)?;
    fs::rename(from, to).inspect_err(|_| {
        let _ = fs::remove_file(to);
    })
}

/// Checks that the file system takes a file of `len` bytes, without writing any. FAT takes 4 GiB at most.
pub(crate) fn check_length(mut file: &File, len: u64) -> io::Result<()> {
    #[cfg(target_os = "macos")]
    {
        let is_fat = |found: rustix::fs::StatFs| found.f_fstypename.iter().zip(b"msdos\0").all(|(a, b)| *a == *b as _);
        if len > u64::from(u32::MAX) && rustix::fs::fstatfs(file).is_ok_and(is_fat) {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
    }
    // Linux refuses a position that no file there can have.
    match file.seek(io::SeekFrom::Start(len)).and_then(|_| file.rewind()) {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Err(io::ErrorKind::FileTooLarge.into()),
        other => other,
    }
}

/// Replaces a small file atomically. If the disk has no space for both versions, it overwrites the old one in place. A
/// crash at that moment loses the file, but without the update it would be outdated anyway.
pub(super) fn replace(path: &Path, bytes: &[u8]) -> Result<(), PartError> {
    let mut name = path.as_os_str().to_owned();
    name.push("~");
    let temporary = Path::new(&name);
    let replaced = write(File::create(temporary), bytes).and_then(|()| fs::rename(temporary, path));
    let Err(error) = replaced else {
        return Ok(());
    };
    // The temporary file is useless now. It may not exist.
    let _ = fs::remove_file(temporary);
    let error = PartError::write(path, bytes.len() as u64, error);
    match error {
        PartError::DiskFull { .. } if overwrite(path, bytes).is_ok() => Ok(()),
        error => Err(error),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn both_numbers_of_what_a_disk_cannot_do_are_known() {
        use rustix::io::Errno;
        // They differ on macOS.
        for errno in [Errno::NOTSUP, Errno::OPNOTSUPP] {
            assert!(is_unsupported(&errno.into()));
        }
        assert!(!is_unsupported(&Errno::IO.into()));
    }

    #[test]
    fn no_way_of_renaming_replaces_a_file() {
        for rename in [rename_new, rename_by_name, claim_new] {
            let dir = tempfile::tempdir().unwrap();
            let (from, to) = (dir.path().join("from"), dir.path().join("to"));
            fs::write(&from, "new").unwrap();
            fs::write(&to, "old").unwrap();
            let error = rename(&from, &to).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::AlreadyExists);
            assert_eq!(fs::read(&to).unwrap(), b"old");
            assert_eq!(fs::read(&from).unwrap(), b"new");
            fs::remove_file(&to).unwrap();
            rename(&from, &to).unwrap();
            assert_eq!(fs::read(&to).unwrap(), b"new");
            assert!(!from.exists());
        }
    }
}

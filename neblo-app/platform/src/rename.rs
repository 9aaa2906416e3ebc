//! Renames files and folders without losing data.

use std::{fs, io, path::Path};

use neblo_durable::refusals::{is_unsupported, repeat_while_held};

/// Renames a file or folder. It replaces a file or an empty folder.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    repeat_while_held(|| fs::rename(from, to))
}

/// Replaces a file with another one, which gets its owner and permissions.
pub fn rename_over(from: &Path, to: &Path) -> io::Result<()> {
    if let Err(error) = fs::File::open(from).and_then(|file| crate::rights::keep_permissions(&file, to)) {
        // Some file systems have no permissions.
        tracing::debug!(target: "neblo", path = %to.display(), %error, "a replaced file's permissions cannot be kept");
    }
    rename(from, to)
}

/// Renames a file without replacing another. A separate check before the rename could miss a file created in between.
pub fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    match rename_exclusively(from, to) {
        Err(error) if is_unsupported(&error) => rename_by_name(from, to),
        renamed => renamed,
    }
}

fn rename_exclusively(from: &Path, to: &Path) -> io::Result<()> {
    #[cfg(any(target_os = "linux", target_os = "macos"))]
    {
        use rustix::fs::{CWD, RenameFlags, renameat_with};
        Ok(renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE)?)
    }
    #[cfg(not(any(target_os = "linux", target_os = "macos")))]
    {
        let _ = (from, to);
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Renames without an exclusive rename, as on Windows and many network drives. It creates a hard link, which
/// fails if the name is taken, and removes the old name. Some file systems have no hard links either.
fn rename_by_name(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Ok(()) => repeat_while_held(|| fs::remove_file(from)),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(error),
        Err(_) => claim_new(from, to),
    }
}

/// Reserves the new name with an empty file, which fails if the name is taken. Then it replaces that file.
fn claim_new(from: &Path, to: &Path) -> io::Result<()> {
    fs::File::create_new(to)?;
    rename(from, to).inspect_err(|_| {
        let _ = fs::remove_file(to);
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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

//! Renames files and folders without losing data.

use std::{fs, io, path::Path};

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
        Err(error) if crate::durable::is_unsupported(&error) => rename_by_name(from, to),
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

/// Repeats `work` for up to three seconds while another program has its file open. On Windows, virus scanners and the search index
/// open each new file, and nobody can rename it or its folder meanwhile.
pub(crate) fn repeat_while_held<T>(work: impl Fn() -> io::Result<T>) -> io::Result<T> {
    #[cfg(windows)]
    for pause in [10, 40, 150, 400, 800, 1600] {
        use crate::win32::{ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION, is_error};
        match work() {
            Err(error) if is_error(&error, ERROR_SHARING_VIOLATION) || is_error(&error, ERROR_ACCESS_DENIED) => {
                std::thread::sleep(std::time::Duration::from_millis(pause));
            }
            done => return done,
        }
    }
    work()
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

    #[cfg(windows)]
    #[test]
    fn a_rename_waits_for_a_scanner() {
        use std::os::windows::fs::OpenOptionsExt;
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        let scanner = fs::File::options().write(true).create_new(true).share_mode(0).open(&from).unwrap();
        let scanner = std::cell::Cell::new(Some(scanner));
        let failures = std::cell::Cell::new(0);
        let count = |_: &io::Error| failures.set(failures.get() + usize::from(scanner.take().is_some()));
        repeat_while_held(|| fs::rename(&from, &to).inspect_err(count)).unwrap();
        assert_eq!((failures.get(), to.exists()), (1, true));
    }
}

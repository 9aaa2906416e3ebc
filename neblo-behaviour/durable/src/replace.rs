//! Creates, replaces and deletes names in a folder.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use tempfile::NamedTempFile;

use crate::refusals::repeat_while_held;
use crate::sync::{find_folder, sync, sync_folder_of};

/// The effect of a power cut on a file that was just replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Durability {
    /// The new file stays.
    Durable,
    /// The old file may return, until the caller [syncs the folder](sync_folder_of) once for many files.
    Batched,
    /// The file may be old, empty or damaged. This is for progress and caches.
    Lazy,
}

/// Replaces a file in one step, and returns once that outlasts a power cut.
///
/// The file keeps its permissions. On Unix, a new one is for its owner alone. A crash may leave a file `NAME.*.new` beside it.
pub fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_file_with(path, bytes, Durability::Durable)
}

/// Does the same as [`replace_file`], but may wait less.
pub fn replace_file_with(path: &Path, bytes: &[u8], durability: Durability) -> io::Result<()> {
    let mut prefix = path.file_name().unwrap_or_default().to_owned();
    prefix.push(".");
    let mut file = tempfile::Builder::new().prefix(&prefix).suffix(".new").tempfile_in(find_folder(path))?;
    // A disk without permissions shows the same for each file, and refuses to set any.
    if let Ok(old) = fs::metadata(path)
        && old.permissions() != file.as_file().metadata()?.permissions()
    {
        file.as_file().set_permissions(old.permissions())?;
    }
    file.as_file_mut().write_all(bytes)?;
    persist(file, path, durability)
}

/// Gives a temporary file its name, in place of any file that has it.
pub fn persist(file: NamedTempFile, path: &Path, durability: Durability) -> io::Result<()> {
    if durability != Durability::Lazy {
        sync(file.as_file())?;
    }
    let temporary = file.into_temp_path().keep()?;
    if let Err(error) = repeat_while_held(|| fs::rename(&temporary, path)) {
        let _stays_as_litter = fs::remove_file(&temporary);
        return Err(error);
    }
    if durability == Durability::Durable { sync_folder_of(path) } else { Ok(()) }
}

/// Deletes a file if it exists, and returns once that outlasts a power cut.
pub fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Ok(()) => sync_folder_of(path),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Lets `create` make a folder and its missing parents, and returns once they outlast a power cut.
pub fn create_folder(folder: &Path, create: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let is_missing = |folder: &&Path| !folder.as_os_str().is_empty() && !folder.exists();
    let missing: Vec<_> = folder.ancestors().take_while(is_missing).collect();
    create(folder)?;
    missing.into_iter().try_for_each(sync_folder_of)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_replacement_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        let taken = dir.path().join("a");
        create_folder(&taken.join("b"), |folder| fs::create_dir_all(folder)).unwrap();
        assert!(replace_file(&taken, b"new").is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        remove_file(&dir.path().join("missing")).unwrap();
    }

    #[cfg(unix)]
    #[test]
    fn a_new_file_is_private_and_an_old_one_keeps_its_permissions() {
        use std::os::unix::fs::PermissionsExt;

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        let read_mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        replace_file(&path, b"old").unwrap();
        assert_eq!(read_mode(), 0o600);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        replace_file(&path, b"new").unwrap();
        assert_eq!((read_mode(), fs::read(&path).unwrap()), (0o640, b"new".to_vec()));
    }
}

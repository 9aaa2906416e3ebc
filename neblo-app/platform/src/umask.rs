//! Gives new files the mode that they would have if their user had made them. A node may run as a service with another umask.

use std::{fs, io, path::Path};
#[cfg(unix)]
use std::{fs::Permissions, os::unix::fs::PermissionsExt};

/// The umask of this process: the rights that its new files do not give. Windows has none.
pub fn read_umask() -> Option<u32> {
    #[cfg(unix)]
    {
        use rustix::{fs::Mode, process::umask};
        static UMASK: std::sync::OnceLock<u32> = std::sync::OnceLock::new();
        Some(*UMASK.get_or_init(|| {
            // The system tells it only when it changes. Files that other threads create at this moment are private.
            let mask = umask(Mode::RWXG | Mode::RWXO);
            umask(mask);
            mask.bits() as _
        }))
    }
    #[cfg(windows)]
    {
        None
    }
}

/// Changes a new file or folder of this process to the mode that `wanted` would have given it. Others stay as they are, and
/// so does everything in a folder with rules of its own.
pub fn apply_umask(path: &Path, wanted: u32) -> io::Result<()> {
    match read_umask() {
        Some(own) if own != wanted => change_mode(path, own, wanted),
        _ => Ok(()),
    }
}

#[cfg(windows)]
fn change_mode(_: &Path, _: u32, _: u32) -> io::Result<()> {
    Ok(())
}

#[cfg(unix)]
fn change_mode(path: &Path, own: u32, wanted: u32) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    let mode = found.permissions().mode() & 0o777;
    let full = if found.is_dir() { 0o777 } else { 0o666 };
    // A program can be executed by those who can read it.
    let is_program = !found.is_dir() && mode & 0o111 != 0;
    let restrict = |umask: u32| {
        let mode = full & !umask;
        if is_program { mode | (mode & 0o444) >> 2 } else { mode }
    };
    if found.is_symlink() || mode != restrict(own) {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(restrict(wanted)))
}

/// Does the same for a folder with all that is in it.
pub fn apply_umask_to_all(folder: &Path, wanted: u32) -> io::Result<()> {
    if read_umask().is_none_or(|own| own == wanted) {
        return Ok(());
    }
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            apply_umask_to_all(&entry.path(), wanted)?;
        } else {
            apply_umask(&entry.path(), wanted)?;
        }
    }
    apply_umask(folder, wanted)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn new_files_get_the_rights_that_their_user_gives() {
        let dir = tempfile::tempdir().unwrap();
        let [file, program, private, folder] = ["a", "b", "c", "d"].map(|name| dir.path().join(name));
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        let own = read_umask().unwrap();
        for path in [&file, &program, &private] {
            fs::write(path, "x").unwrap();
        }
        fs::create_dir(&folder).unwrap();
        let readable = mode(&program) & 0o444;
        fs::set_permissions(&program, Permissions::from_mode(mode(&program) | readable >> 2)).unwrap();
        fs::set_permissions(&private, Permissions::from_mode(0o400)).unwrap();
        let wanted = if own == 0o027 { 0o022 } else { 0o027 };
        apply_umask_to_all(dir.path(), wanted).unwrap();
        assert_eq!(mode(&file), 0o666 & !wanted);
        assert_eq!(mode(&program), 0o777 & !wanted);
        assert_eq!(mode(&private), 0o400);
        assert_eq!(mode(&folder), 0o777 & !wanted);
        assert_eq!(read_umask(), Some(own));
    }
}

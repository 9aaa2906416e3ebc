//! Makes written data and renames durable, on any file system.

use std::{fs::File, io, path::Path};

use crate::refusals::is_unsupported;

fn accept_unsupported(done: io::Result<()>) -> io::Result<()> {
    done.or_else(|error| if is_unsupported(&error) { Ok(()) } else { Err(error) })
}

/// Syncs the data to disk, if the file system supports that.
pub fn sync(file: &File) -> io::Result<()> {
    let synced = file.sync_data();
    // On macOS, `sync_data` also empties the cache of the disk. Network drives refuse that, but write the data.
    #[cfg(unix)]
    if synced.as_ref().is_err_and(is_unsupported) {
        return accept_unsupported(rustix::fs::fsync(file).map_err(io::Error::from));
    }
    accept_unsupported(synced)
}

/// Makes it durable that `path` was created, renamed or deleted, if the file system supports that.
pub fn sync_folder_of(path: &Path) -> io::Result<()> {
    let folder = find_folder(path);
    #[cfg(unix)]
    match File::open(folder) {
        Ok(folder) => accept_unsupported(folder.sync_all()),
        // A user may write to a folder without the right to open it.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        Err(error) => Err(error),
    }
    #[cfg(windows)]
    {
        use std::os::windows::fs::OpenOptionsExt;
        use windows_sys::Win32::Storage::FileSystem::FILE_FLAG_BACKUP_SEMANTICS;
        let opened = File::options().write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(folder);
        // Windows does not document this for folders, and its file systems refuse it in many ways.
        let _is_refused = opened.and_then(|folder| folder.sync_all());
        Ok(())
    }
}

pub(crate) fn find_folder(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Syncs all files below `folder`, if it exists.
pub fn sync_all_below(folder: &Path) -> io::Result<()> {
    // Syncing the whole disk once is faster than syncing each file.
    #[cfg(target_os = "linux")]
    {
        const FUSE_SUPER_MAGIC: rustix::fs::FsWord = 0x6573_5546;
        let Ok(opened) = File::open(folder) else { return Ok(()) };
        // Linux does not pass that on to the program behind a FUSE drive.
        if rustix::fs::fstatfs(&opened).is_ok_and(|drive| drive.f_type == FUSE_SUPER_MAGIC) {
            return sync_each_below(folder);
        }
        accept_unsupported(rustix::fs::syncfs(opened).map_err(Into::into))
    }
    // macOS may return from that before the data are written. On Windows, only an administrator may do it.
    #[cfg(not(target_os = "linux"))]
    {
        sync_each_below(folder)
    }
}

fn sync_each_below(folder: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(folder).into_iter().flatten() {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            sync_each_below(&entry.path())?;
        } else if kind.is_file() {
            #[cfg(unix)]
            accept_unsupported(rustix::fs::fsync(File::open(entry.path())?).map_err(Into::into))?;
            #[cfg(windows)]
            sync(&crate::refusals::repeat_while_held(|| File::options().write(true).open(entry.path()))?)?;
        }
    }
    // This also empties the cache of the disk, which would take too long for each file.
    #[cfg(unix)]
    File::open(folder).map_or(Ok(()), |folder| sync(&folder))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_with_long_paths_are_renamed_and_synced() {
        let dir = tempfile::tempdir().unwrap();
        let mut folder = dir.path().to_owned();
        for _ in 0..40 {
            folder.push("a folder");
            std::fs::create_dir(&folder).unwrap();
            crate::replace_file(&folder.join("a"), b"x").unwrap();
        }
        sync_all_below(dir.path()).unwrap();
        sync_each_below(dir.path()).unwrap();
        sync_each_below(&dir.path().join("missing")).unwrap();
    }
}

//! Makes written data and renames durable, on any file system.

use std::{fs::File, io, path::Path};

/// Whether the file system cannot do this at all. Then another way may work.
pub(crate) fn is_unsupported(error: &io::Error) -> bool {
    #[cfg(unix)]
    {
        use rustix::io::Errno;
        // On macOS, `NOTSUP` has a number of its own, and the standard library has no kind for it.
        let unsupported = [Errno::INVAL, Errno::NOSYS, Errno::NOTSUP, Errno::OPNOTSUPP];
        if unsupported.into_iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error())) {
            return true;
        }
    }
    matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput)
}

/// Syncs the data to disk, if the file system supports that.
pub(crate) fn sync(file: &File) -> io::Result<()> {
    let synced = match file.sync_data() {
        // On macOS, `sync_data` also empties the cache of the disk. Network drives refuse that, but write the data.
        #[cfg(unix)]
        Err(error) if is_unsupported(&error) => rustix::fs::fsync(file).map_err(io::Error::from),
        synced => synced,
    };
    synced.or_else(|error| if is_unsupported(&error) { Ok(()) } else { Err(error) })
}

/// Makes a rename to `path` durable. Some file systems cannot sync a folder, but the rename is complete.
pub(crate) fn sync_folder_of(path: &Path) {
    if let Some(dir) = path.parent()
        && let Ok(dir) = File::open(if dir.as_os_str().is_empty() { Path::new(".") } else { dir })
    {
        let _ = dir.sync_all();
    }
}

//! Tells files and folders apart, whatever their paths.

use std::{fs::File, io, path::Path};

/// The number of a file's device, and its number on that device.
pub type Id = (u64, u64);

/// Identifies the file or folder that `path` leads to.
pub fn identify(path: &Path) -> io::Result<Id> {
    #[cfg(unix)]
    {
        std::fs::metadata(path).map(|found| read_id(&found))
    }
    #[cfg(windows)]
    {
        identify_open(&crate::win32::open_with(path, 0)?)
    }
}

/// Identifies an open file or folder.
pub fn identify_open(file: &File) -> io::Result<Id> {
    #[cfg(unix)]
    {
        file.metadata().map(|found| read_id(&found))
    }
    #[cfg(windows)]
    {
        winapi_util::file::information(file).map(|found| (found.volume_serial_number(), found.file_index()))
    }
}

#[cfg(unix)]
fn read_id(found: &std::fs::Metadata) -> Id {
    use std::os::unix::fs::MetadataExt;
    (found.dev(), found.ino())
}

/// Whether `path` shows this open file.
pub fn leads_to(path: &Path, file: &File) -> bool {
    identify(path).is_ok_and(|found| identify_open(file).is_ok_and(|ours| found == ours))
}

/// Nanoseconds from 1970 to the creation of a file or folder, if its file system knows.
pub fn read_creation_time(path: &Path) -> Option<u128> {
    let created = std::fs::metadata(path).ok()?.created().ok()?;
    created.duration_since(std::time::UNIX_EPOCH).ok().map(|since| since.as_nanos()).filter(|since| *since > 0)
}

/// Whether each change of a file moves its [own time](read_own_time).
pub const OWN_TIME_TELLS_CHANGES: bool = cfg!(unix);

/// A time that no copy of the file has, in seconds and nanoseconds: the last change of its inode, or on Windows its creation.
pub fn read_own_time(path: &Path) -> io::Result<(i64, i64)> {
    find_own_time(&std::fs::metadata(path)?)
}

/// The same, from metadata that the caller has read already.
pub fn find_own_time(found: &std::fs::Metadata) -> io::Result<(i64, i64)> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::MetadataExt;
        Ok((found.ctime(), found.ctime_nsec()))
    }
    #[cfg(windows)]
    {
        let since = found.created()?.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        Ok((since.as_secs().cast_signed(), since.subsec_nanos().into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_keeps_its_id_under_another_name_and_a_copy_has_another() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second, copy] = ["first", "second", "copy"].map(|name| dir.path().join(name));
        let file = File::create(&first).unwrap();
        std::fs::copy(&first, &copy).unwrap();
        assert!(leads_to(&first, &file) && !leads_to(&copy, &file));
        let id = identify_open(&file).unwrap();
        std::fs::rename(&first, &second).unwrap();
        assert_eq!(identify(&second).unwrap(), id);
    }
}

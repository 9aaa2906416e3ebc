//! Marks that a file has besides its content.

use std::fs::{DirEntry, File, Metadata};
use std::io;
use std::path::Path;

/// Whether its owner can execute the file. Windows decides that by the name.
pub fn is_executable(found: &Metadata) -> bool {
    #[cfg(unix)]
    {
        std::os::unix::fs::PermissionsExt::mode(&found.permissions()) & 0o100 != 0
    }
    #[cfg(windows)]
    {
        let _ = found;
        false
    }
}

/// Lets everybody execute the file who can read it.
pub fn make_executable(file: &File) -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        let mode = file.metadata()?.permissions().mode() & 0o777;
        file.set_permissions(PermissionsExt::from_mode(mode | (mode & 0o444) >> 2))
    }
    #[cfg(windows)]
    {
        let _ = file;
        Ok(())
    }
}

/// Whether file managers hide the file: its name begins with a dot, or Windows has marked it.
pub fn is_hidden(entry: &DirEntry) -> bool {
    #[cfg(windows)]
    if entry.metadata().is_ok_and(|found| {
        winapi_util::file::is_hidden(std::os::windows::fs::MetadataExt::file_attributes(&found).into())
    }) {
        return true;
    }
    entry.file_name().as_encoded_bytes().starts_with(b".")
}

/// Marks the open file at `path` as a download, as browsers do. Windows and macOS then ask before they run it. The mark names no
/// source. It may change the date of the file, and some disks cannot hold it.
pub fn mark_as_downloaded(file: &File, path: &Path) -> io::Result<()> {
    let _one_is_enough = (file, path);
    #[cfg(windows)]
    {
        let mut mark = path.as_os_str().to_owned();
        mark.push(":Zone.Identifier");
        // Zone 3 is the internet.
        std::fs::write(&mark, "[ZoneTransfer]\r\nZoneId=3\r\n")?;
        // It must be a part of the file. Wine, and some drives without such parts, make a file of that name.
        if crate::file_id::leads_to(mark.as_ref(), file) { Ok(()) } else { std::fs::remove_file(&mark) }
    }
    #[cfg(target_os = "macos")]
    {
        // The fields are flags, the time and the program. These flags mean a download that the user has not approved.
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let mark = format!("0081;{now:08x};NEBLO;");
        Ok(rustix::fs::fsetxattr(file, "com.apple.quarantine", mark.as_bytes(), rustix::fs::XattrFlags::empty())?)
    }
    #[cfg(not(any(windows, target_os = "macos")))]
    {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_of_a_download_is_no_second_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("film");
        mark_as_downloaded(&File::create(&path).unwrap(), &path).unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}

//! Paths: their bytes, their forms, and those that name no ordinary file.

use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};

/// The bytes of a path, for a database. On Windows they are UTF-8.
pub fn encode_path(path: &Path) -> Vec<u8> {
    path.as_os_str().as_encoded_bytes().to_vec()
}

/// The path with these bytes.
pub fn decode_path(bytes: &[u8]) -> PathBuf {
    #[cfg(unix)]
    {
        <std::ffi::OsStr as std::os::unix::ffi::OsStrExt>::from_bytes(bytes).into()
    }
    #[cfg(windows)]
    {
        String::from_utf8_lossy(bytes).into_owned().into()
    }
}

/// The path that a `file://` address means. `path` is the decoded part after the name of the machine.
pub fn decode_file_address(machine: &str, path: &[u8]) -> PathBuf {
    match path {
        [b'/', on_drive @ ..] if cfg!(windows) && on_drive.get(1) == Some(&b':') => decode_path(on_drive),
        _ if cfg!(windows) && !matches!(machine, "" | "localhost") => {
            decode_path(&[b"//", machine.as_bytes(), path].concat())
        }
        _ => decode_path(path),
    }
}

/// Whether the path ends in a separator, and so names a folder.
pub fn ends_in_separator(path: &Path) -> bool {
    path.as_os_str().as_encoded_bytes().last().is_some_and(|last| std::path::is_separator(char::from(*last)))
}

/// The absolute path without links, in the form that users know: `C:\a`, not `\\?\C:\a`.
pub fn find_real(path: &Path) -> io::Result<PathBuf> {
    dunce::canonicalize(path)
}

/// A form of the path that may have more than 260 characters. The standard library makes it itself, but other libraries do not.
pub fn allow_long(path: &Path) -> io::Result<PathBuf> {
    #[cfg(unix)]
    {
        Ok(path.to_owned())
    }
    #[cfg(windows)]
    {
        use std::path::{Component, Prefix};
        let path = std::path::absolute(path)?;
        let mut parts = path.components();
        let Some(Component::Prefix(prefix)) = parts.next() else { return Ok(path) };
        let mut long = PathBuf::from(match prefix.kind() {
            Prefix::Disk(letter) => format!(r"\\?\{}:\", char::from(letter)),
            Prefix::UNC(server, share) => format!(r"\\?\UNC\{}\{}\", server.display(), share.display()),
            _ => return Ok(path),
        });
        long.extend(parts.filter(|part| *part != Component::RootDir));
        Ok(long)
    }
}

/// Whether a path means another file to each process, as `/dev/fd/5` does.
pub fn is_process_path(path: &Path) -> bool {
    cfg!(unix) && ["/dev/fd", "/dev/stdin", "/proc"].iter().any(|place| path.starts_with(place))
}

/// Whether the file is a pipe with a name.
pub fn is_pipe(found: &Metadata) -> bool {
    #[cfg(unix)]
    {
        std::os::unix::fs::FileTypeExt::is_fifo(&found.file_type())
    }
    #[cfg(windows)]
    {
        let _ = found;
        false
    }
}

/// Whether `path` is neither a file nor a folder, such as `/dev/null` and `NUL`, or names an open file of this process.
pub fn is_special(path: &Path) -> bool {
    if cfg!(windows) {
        use std::path::{Component, Prefix};
        let is_device = |path: PathBuf| {
            let first = path.components().next();
            matches!(first, Some(Component::Prefix(prefix)) if matches!(prefix.kind(), Prefix::DeviceNS(_)))
        };
        return std::path::absolute(path).is_ok_and(is_device);
    }
    fs::metadata(path).is_ok_and(|found| !found.is_file() && !found.is_dir()) || is_own(path)
}

/// Whether the path leads to an open file of this process, such as `/dev/fd/63`.
fn is_own(path: &Path) -> bool {
    let mut path = path.to_owned();
    // Linux follows this many, too.
    for _ in 0..40 {
        let folder = path.parent().and_then(|folder| fs::canonicalize(folder).ok());
        if folder.as_deref().is_some_and(is_process_path) {
            return true;
        }
        let Ok(target) = fs::read_link(&path) else { return false };
        // `join` discards the folder if the target is absolute.
        path = folder.unwrap_or_default().join(target);
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn files_in_shared_memory_are_the_same_for_each_process() {
        for path in ["/dev/fd/63", "/dev/stdin", "/proc/self/fd/0"] {
            assert!(is_process_path(path.as_ref()), "{path}");
        }
        for path in ["/dev/shm/film.mp4", "/dev/fdisk", "/home/proc/film.mp4"] {
            assert!(!is_process_path(path.as_ref()), "{path}");
        }
    }

    #[cfg(windows)]
    #[test]
    fn paths_have_the_forms_of_windows() {
        assert_eq!(decode_file_address("", b"/C:/a b"), Path::new(r"C:\a b"));
        assert_eq!(decode_file_address("nas", b"/films/a"), Path::new(r"\\nas\films\a"));
        assert_eq!(allow_long(Path::new(r"C:\a/b")).unwrap().as_os_str(), r"\\?\C:\a\b");
        assert_eq!(allow_long(Path::new(r"\\nas\films\a")).unwrap().as_os_str(), r"\\?\UNC\nas\films\a");
        assert!(is_special(Path::new("NUL")) && !is_special(Path::new("NULL")));
        assert!(ends_in_separator(Path::new(r"films\")) && !ends_in_separator(Path::new("films")));
    }
}

//! Tells why a file system refuses something: it cannot do that, or another program holds the file.

use std::io;

/// Whether the file system cannot do this at all. Then another way may work.
pub fn is_unsupported(error: &io::Error) -> bool {
    #[cfg(unix)]
    {
        use rustix::io::Errno;
        // On macOS, `NOTSUP` has a number of its own, and the standard library has no kind for it.
        let unsupported = [Errno::INVAL, Errno::NOSYS, Errno::NOTSUP, Errno::OPNOTSUPP];
        if unsupported.into_iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error())) {
            return true;
        }
    }
    #[cfg(windows)]
    {
        use windows_sys::Win32::Foundation::{ERROR_INVALID_FUNCTION, ERROR_NOT_SUPPORTED};
        if is_error(error, ERROR_INVALID_FUNCTION) || is_error(error, ERROR_NOT_SUPPORTED) {
            return true;
        }
    }
    matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput)
}

/// Repeats `work` for up to three seconds while another program has its file open. On Windows, virus scanners and the search index
/// open each new file, and nobody can rename it or its folder meanwhile.
pub fn repeat_while_held<T>(work: impl Fn() -> io::Result<T>) -> io::Result<T> {
    #[cfg(windows)]
    for pause in [10, 40, 150, 400, 800, 1600] {
        use windows_sys::Win32::Foundation::{ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION};
        match work() {
            Err(error) if is_error(&error, ERROR_SHARING_VIOLATION) || is_error(&error, ERROR_ACCESS_DENIED) => {
                std::thread::sleep(std::time::Duration::from_millis(pause));
            }
            done => return done,
        }
    }
    work()
}

#[cfg(windows)]
fn is_error(error: &io::Error, code: u32) -> bool {
    error.raw_os_error() == Some(code.cast_signed())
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

    #[cfg(windows)]
    #[test]
    fn a_rename_waits_for_a_scanner() {
        use std::{fs, os::windows::fs::OpenOptionsExt};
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

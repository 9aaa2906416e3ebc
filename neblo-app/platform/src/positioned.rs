//! Reads and writes at a place in a file, from several threads at once. The position of the file may change.

use std::{fs::File, io, ops::Range};

/// Reads from `at` on, and returns the number of bytes.
pub fn read_at(file: &File, at: u64, buffer: &mut [u8]) -> io::Result<usize> {
    #[cfg(unix)]
    {
        std::os::unix::fs::FileExt::read_at(file, buffer, at)
    }
    #[cfg(windows)]
    {
        std::os::windows::fs::FileExt::seek_read(file, buffer, at)
    }
}

/// Writes all bytes from `at` on.
pub fn write_all_at(file: &File, at: u64, bytes: &[u8]) -> io::Result<()> {
    #[cfg(unix)]
    {
        std::os::unix::fs::FileExt::write_all_at(file, bytes, at)
    }
    #[cfg(windows)]
    {
        let mut done = 0;
        while let Some(rest @ [_, ..]) = bytes.get(done..) {
            match std::os::windows::fs::FileExt::seek_write(file, rest, at.saturating_add(done as u64))? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => done = done.saturating_add(written),
            }
        }
        Ok(())
    }
}

/// Finds the first data from `at` on, and skips holes. After the last data, it returns an empty range at the end of the file. If the
/// system does not tell, all is data.
pub fn find_data(file: &File, at: u64) -> io::Result<Range<u64>> {
    #[cfg(any(target_os = "linux", target_os = "macos"))]
    {
        use rustix::fs::{SeekFrom, seek};
        match seek(file, SeekFrom::Data(at)) {
            Ok(start) => Ok(start..seek(file, SeekFrom::Hole(start)).unwrap_or(u64::MAX)),
            Err(rustix::io::Errno::NXIO) => {
                let end = file.metadata()?.len().max(at);
                Ok(end..end)
            }
            Err(_) => Ok(at..u64::MAX),
        }
    }
    #[cfg(not(any(target_os = "linux", target_os = "macos")))]
    {
        let _ = file;
        Ok(at..u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_arrive_at_their_place_in_any_order() {
        let (file, mut buffer) = (tempfile::tempfile().unwrap(), [1; 8]);
        write_all_at(&file, 4, b"ef").unwrap();
        write_all_at(&file, 0, b"ab").unwrap();
        assert_eq!(read_at(&file, 1, &mut buffer).unwrap(), 5);
        assert_eq!(&buffer[..5], b"b\0\0ef");
        assert_eq!(read_at(&file, 9, &mut buffer).unwrap(), 0);
    }
}

//! A small file of a folder. It is collected in memory and written once it is complete.
//!
//! It is neither synced nor renamed, because that would take longer than the download. The folder is synced once, when it
//! is complete. When its download resumes, its files are checked again.

use std::{
    fs::File,
    io,
    ops::Range,
    path::{Path, PathBuf},
};

use neblo_platform::attributes::mark_as_downloaded;

use super::{Attributes, MemoryTarget, PartError, Root, Sink, write_sparse};
use crate::storage::deletion::{Proof, delete_file};

/// Longest small file.
pub(crate) const MAX_SMALL: u64 = 1 << 20;

/// A small file being downloaded.
#[derive(Debug)]
pub(crate) struct SmallFile {
    path: PathBuf,
    attributes: Attributes,
    content: MemoryTarget,
}

impl SmallFile {
    /// Downloads at most [`MAX_SMALL`] bytes to `path`. An empty file is created at once. Blocks on the disk.
    pub(crate) fn new(path: PathBuf, root: Root, len: u64, attributes: Attributes) -> Result<Self, PartError> {
        let content = MemoryTarget::new(root, len, usize::try_from(MAX_SMALL).unwrap_or(usize::MAX))?;
        let file = Self { path, attributes, content };
        if len == 0 {
            file.write(&[])?;
        }
        Ok(file)
    }

    fn write(&self, bytes: &[u8]) -> Result<(), PartError> {
        let written = File::create(&self.path).and_then(|file| write_sparse(&file, 0, bytes).map(|()| file));
        match written {
            Ok(file) => {
                log_attributes_error(&self.path, mark_as_downloaded(&file, &self.path));
                log_attributes_error(&self.path, self.attributes.apply(&file));
                Ok(())
            }
            Err(error) => {
                // A partly written small file is useless and takes space.
                let _ = delete_file(&self.path, Proof::Scratch);
                Err(PartError::write(self.path.parent().unwrap_or(&self.path), self.len(), error))
            }
        }
    }
}

/// Logs the error if attributes could not be set. Some file systems have none, and the file is complete without them.
pub(super) fn log_attributes_error(path: &Path, result: io::Result<()>) {
    if let Err(error) = result {
        tracing::debug!(path = %path.display(), %error, "date or mode of a download cannot be set");
    }
}

impl Sink for SmallFile {
    fn root(&self) -> Root {
        self.content.root()
    }

    fn len(&self) -> u64 {
        self.content.len()
    }

    fn missing(&self) -> Vec<Range<u64>> {
        self.content.missing()
    }

    fn present(&self) -> u64 {
        self.content.present()
    }

    fn write_slice(&self, range: Range<u64>, slice: &[u8]) -> Result<(), PartError> {
        self.content.write_slice(range, slice)?;
        self.content.take().map_or(Ok(()), |bytes| self.write(&bytes))
    }

    fn save(&self) -> Result<(), PartError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::storage::content::{Content, MemoryContent, empty_root};

    #[test]
    fn a_small_file_is_there_when_its_last_byte_is() {
        let dir = tempfile::tempdir().unwrap();
        let data: Vec<u8> = (0..50_000u32).map(|i| (i / 3) as u8).collect();
        let content = MemoryContent::new(data.clone());
        let path = dir.path().join("a");
        let file = SmallFile::new(path.clone(), content.root(), 50_000, Attributes(true, Some(11_574))).unwrap();
        for range in [32_768..50_000, 0..32_768] {
            assert!(!path.exists());
            let mut slice = Vec::new();
            content.encode(range.clone(), &mut slice).unwrap();
            file.write_slice(range, &slice).unwrap();
        }
        assert_eq!(fs::read(&path).unwrap(), data);
        let day = Attributes::of(&fs::metadata(&path).unwrap());
        assert_eq!(day, Attributes(cfg!(unix), Some(11_574)));
        let empty = dir.path().join("empty");
        SmallFile::new(empty.clone(), empty_root(), 0, Attributes::default()).unwrap();
        assert_eq!(fs::read(&empty).unwrap(), b"");
    }
}

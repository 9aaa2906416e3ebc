//! Opens one of many files that arrive together, and gives it its final name.

use std::{fs, ops::Range, path::PathBuf, sync::Arc};

use parking_lot::Mutex;

use super::{Attributes, MAX_SMALL, PartError, PartFile, Root, Sink, SmallFile};
use crate::storage::deletion::{Proof, delete_file};

/// Opens a file in a folder of the node's own. `None` if it is complete. Blocks on the disk.
pub(crate) fn open_folder_file(
    path: PathBuf,
    root: Root,
    len: u64,
    attributes: Option<Attributes>,
) -> Result<Option<Arc<dyn Sink>>, PartError> {
    Ok(open_readable_file(path, root, len, attributes)?.map(|file| file.sink))
}

/// A file that is to arrive.
pub(crate) struct FolderFile {
    pub(crate) sink: Arc<dyn Sink>,
    large: Option<Arc<LargeFile>>,
}

impl FolderFile {
    /// Returns a handle of the partial data. A small file has none.
    pub(crate) fn share_part(&self) -> Option<std::io::Result<fs::File>> {
        self.large.as_ref().map(|large| large.part.share())
    }
}

/// Like [`open_folder_file`], for a caller that also reads the file while it arrives.
pub(crate) fn open_readable_file(
    path: PathBuf,
    root: Root,
    len: u64,
    attributes: Option<Attributes>,
) -> Result<Option<FolderFile>, PartError> {
    let file = if len <= MAX_SMALL {
        FolderFile { sink: Arc::new(SmallFile::new(path, root, len, attributes.unwrap_or_default())?), large: None }
    } else {
        // After a crash, something else may have the final name.
        let _ = delete_file(&path, Proof::Scratch);
        let part = PartFile::open(&path, root, len, false)?;
        attributes.iter().for_each(|attributes| part.set_described(*attributes));
        let large = Arc::new(LargeFile { part, is_finished: Mutex::new(false) });
        FolderFile { sink: large.clone(), large: Some(large) }
    };
    if !file.sink.missing().is_empty() {
        return Ok(Some(file));
    }
    file.sink.save()?;
    Ok(None)
}

/// A large file. It gets its final name when it is complete, and leaves nothing behind if no data arrived.
struct LargeFile {
    part: PartFile,
    is_finished: Mutex<bool>,
}

impl Sink for LargeFile {
    fn root(&self) -> Root {
        self.part.root()
    }

    fn len(&self) -> u64 {
        self.part.len()
    }

    fn missing(&self) -> Vec<Range<u64>> {
        self.part.missing()
    }

    fn present(&self) -> u64 {
        self.part.present()
    }

    fn write_slice(&self, range: Range<u64>, slice: &[u8]) -> Result<(), PartError> {
        self.part.write_slice(range, slice)
    }

    fn save(&self) -> Result<(), PartError> {
        let mut is_finished = self.is_finished.lock();
        if *is_finished {
            return Ok(());
        }
        if !self.part.missing().is_empty() {
            return self.part.save();
        }
        self.part.finish(false)?;
        *is_finished = true;
        Ok(())
    }

    fn wants_attributes(&self) -> bool {
        self.part.wants_attributes()
    }

    fn describe(&self, attributes: Vec<Attributes>) {
        self.part.describe(attributes);
    }
}

impl Drop for LargeFile {
    fn drop(&mut self) {
        self.part.remove_if_empty();
    }
}

//! Opens the files of a folder, and gives them their final names.

use std::{fs, ops::Range, path::Path, sync::Arc};

use parking_lot::Mutex;

use super::{super::fetch::FetchFailure, Item, disk::make_folder};
use crate::content::{Attributes, MAX_SMALL, PartError, PartFile, Root, Sink, SmallFile};

/// Opens a file in `staging`. `None` if it is complete. Blocks on the disk.
pub(super) fn open(item: &Item, staging: &Path) -> Result<Option<Arc<dyn Sink>>, FetchFailure> {
    let (path, root, len) = (staging.join(&item.entry.path), item.entry.root, item.entry.len);
    make_folder(path.parent().unwrap_or(staging))?;
    let file: Arc<dyn Sink> = if len <= MAX_SMALL {
        Arc::new(SmallFile::new(path, root, len, item.attributes.unwrap_or_default())?)
    } else {
        // After a crash, something else may have the final name.
        let _ = fs::remove_file(&path);
        let part = PartFile::open(&path, root, len, false)?;
        item.attributes.iter().for_each(|attributes| part.set_described(*attributes));
        Arc::new(LargeFile { part, is_finished: Mutex::new(false) })
    };
    if !file.missing().is_empty() {
        return Ok(Some(file));
    }
    file.save()?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::content::{Content, ManifestEntry, MemoryContent};

    #[test]
    fn a_file_gets_its_name_when_it_is_complete_and_leaves_nothing_without_data() {
        for len in [50_000, MAX_SMALL + 5] {
            let dir = tempfile::tempdir().unwrap();
            let (folder, path) = (dir.path().join("a"), dir.path().join("a/film"));
            let content = MemoryContent::new(vec![7; len as usize]);
            let entry = ManifestEntry { path: "a/film".into(), root: content.root(), len };
            let item = Item { entry, attributes: None, alike: None };
            let open = || open(&item, dir.path()).ok().flatten().unwrap();
            drop(open());
            assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
            let file = open();
            assert_eq!(file.missing(), std::slice::from_ref(&(0..len)));
            let mut slice = Vec::new();
            content.encode(0..len, &mut slice).unwrap();
            file.write_slice(0..len, &slice).unwrap();
            assert!(file.missing().is_empty());
            // A stream may end while the file is being saved, which saves it again.
            file.save().unwrap();
            file.save().unwrap();
            drop(file);
            assert_eq!(fs::read(&path).unwrap().len() as u64, len);
            assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
        }
    }

    #[test]
    fn a_large_file_goes_on_where_it_was() {
        let dir = tempfile::tempdir().unwrap();
        let content = MemoryContent::new(vec![7; 3 << 20]);
        let entry = ManifestEntry { path: "film".into(), root: content.root(), len: 3 << 20 };
        let item = Item { entry, attributes: None, alike: None };
        let open = || open(&item, dir.path()).ok().unwrap();
        let write = |file: &dyn Sink, range: Range<u64>| {
            let mut slice = Vec::new();
            content.encode(range.clone(), &mut slice).unwrap();
            file.write_slice(range, &slice).unwrap();
            file.save().unwrap();
        };
        write(&*open().unwrap(), 0..1 << 20);
        let file = open().unwrap();
        assert_eq!(file.present(), 1 << 20);
        write(&*file, 1 << 20..3 << 20);
        drop(file);
        assert!(dir.path().join("film").exists());
    }
}

//! Opens the files of a folder.

use std::{path::Path, sync::Arc};

use super::{super::fetch_failure::FetchFailure, Item, disk::make_folder};
use crate::storage::content::{Sink, open_folder_file};

/// Opens a file in `staging`. `None` if it is complete. Blocks on the disk.
pub(super) fn open(item: &Item, staging: &Path) -> Result<Option<Arc<dyn Sink>>, FetchFailure> {
    let path = staging.join(&item.entry.path);
    make_folder(path.parent().unwrap_or(staging))?;
    Ok(open_folder_file(path, item.entry.root, item.entry.len, item.attributes)?)
}

#[cfg(test)]
mod tests {
    use std::{fs, ops::Range};

    use super::*;
    use crate::storage::content::{Content, MAX_SMALL, ManifestEntry, MemoryContent};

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

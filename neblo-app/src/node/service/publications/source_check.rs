//! Checks whether published sources are unchanged.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::{
    codes::link::Kind,
    content::{self, ContentError, Fingerprint, Outboards, Root},
    store::{Entry, Publication, PublicationRow, Store, StoreError},
};

/// State of a published source.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SourceState {
    /// Unchanged.
    Same,
    /// Some files of a folder changed or are gone. The others can be served.
    PartlyLost(String),
    /// Nothing can be served.
    Lost {
        reason: String,
        /// A file that is not there. It may come back with its drive.
        gone: Option<PathBuf>,
    },
}

impl SourceState {
    /// The state of a source whose first file, or only one, has this error.
    fn lost(error: &ContentError) -> Self {
        let gone = if let ContentError::SourceGone { path } = error { Some(path.clone()) } else { None };
        Self::Lost { reason: error.to_string(), gone }
    }
}

/// Files that no longer have the bytes of a root, with their fingerprints. They are not read again while the fingerprint stays the same.
///
/// The user may publish an edited file again. It then has the bytes of another root.
#[derive(Debug, Default)]
pub(super) struct EditedFiles(Mutex<BTreeMap<(PathBuf, Root), Fingerprint>>);

impl EditedFiles {
    /// Records that the file at `path` no longer has the bytes of `root`, even if its date has not changed.
    pub(super) fn note(&self, path: &Path, root: &Root) {
        if let Ok(found) = fs::metadata(path) {
            self.insert(path, root, Fingerprint::of(&found));
        }
    }

    fn insert(&self, path: &Path, root: &Root, now: Fingerprint) {
        self.0.lock().insert((path.to_owned(), *root), now);
    }

    pub(super) fn is(&self, path: &Path, root: &Root, now: Fingerprint) -> bool {
        self.0.lock().get(&(path.to_owned(), *root)) == Some(&now)
    }

    fn forget(&self, path: &Path, root: &Root) {
        self.0.lock().remove(&(path.to_owned(), *root));
    }
}

/// Checks the source of `publication`. If only a file's date changed, it reads the file again. Blocks on the disk.
pub(super) fn check_source(
    publication: &Publication,
    store: &Store,
    outboards: &Outboards,
    edited: &EditedFiles,
) -> Result<SourceState, StoreError> {
    let root = &publication.metadata.root;
    if publication.metadata.kind == Kind::File {
        return Ok(match check_file(&publication.path, root, publication.fingerprint, outboards, edited) {
            Ok(now) if now == publication.fingerprint => SourceState::Same,
            Ok(now) => {
                store.set_touched(publication.row, now.mtime_ns, &[])?;
                SourceState::Same
            }
            Err(error) => SourceState::lost(&error),
        });
    }
    let mut lost = Vec::new();
    let mut touched = Vec::new();
    let entries = store.entries(publication.row)?;
    let count = entries.len();
    for entry in entries {
        match check_file(&entry.path, &entry.root, entry.fingerprint, outboards, edited) {
            Ok(now) if now == entry.fingerprint => {}
            Ok(fingerprint) => touched.push(Entry { fingerprint, ..entry }),
            Err(error) => lost.push((entry.name, error)),
        }
    }
    if !touched.is_empty() {
        store.set_touched(publication.row, publication.fingerprint.mtime_ns, &touched)?;
    }
    Ok(match lost.first() {
        None => SourceState::Same,
        Some((_, error)) if lost.len() == count => SourceState::lost(error),
        Some((name, _)) => SourceState::PartlyLost(format!(
            "{} of {count} files changed or are gone, such as {name}; publish the folder again to offer it as it is now",
            lost.len()
        )),
    })
}

/// Whether a folder now has files that are not published, or lacks published ones. `found` are its files.
pub(super) fn has_other_files(store: &Store, row: PublicationRow, found: &[(String, PathBuf)]) -> bool {
    let published = store.entries(row).unwrap_or_default();
    !published.iter().map(|entry| &entry.name).eq(found.iter().map(|(name, _)| name))
}

/// Returns the current fingerprint of a file that still matches `root`. Rebuilds a missing hash tree.
fn check_file(
    path: &Path,
    root: &Root,
    expected: Fingerprint,
    outboards: &Outboards,
    edited: &EditedFiles,
) -> Result<Fingerprint, ContentError> {
    let changed = |what| ContentError::SourceChanged { path: path.to_owned(), what };
    let found = match fs::metadata(path) {
        Ok(found) if !found.is_file() => return Err(changed("it is no longer a file")),
        Ok(found) => Fingerprint::of(&found),
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
            return Err(ContentError::PermissionDenied { path: path.to_owned() });
        }
        Err(_) => return Err(ContentError::SourceGone { path: path.to_owned() }),
    };
    if found.len != expected.len {
        return Err(changed("its length is different"));
    }
    if edited.is(path, root, found) {
        return Err(changed("its content is different"));
    }
    if found == expected && outboards.has_tree(root, found.len) {
        return Ok(found);
    }
    let hashed = content::hash_file(path, outboards, &mut |_| std::ops::ControlFlow::Continue(()))?;
    if hashed.root != *root {
        edited.insert(path, root, hashed.fingerprint);
        return Err(changed("its content is different"));
    }
    edited.forget(path, root);
    Ok(hashed.fingerprint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;
    use std::time::{Duration, UNIX_EPOCH};

    #[test]
    fn only_a_file_with_other_bytes_has_changed() {
        let dir = tempfile::tempdir().unwrap();
        let outboards = Outboards::open(dir.path()).unwrap();
        let edited = EditedFiles::default();
        let path = dir.path().join("file");
        for len in [1000, 3_000_000] {
            fs::write(&path, vec![1; len]).unwrap();
            let hash = || content::hash_file(&path, &outboards, &mut |_| std::ops::ControlFlow::Continue(())).unwrap();
            let hashed = hash();
            let check = || check_file(&path, &hashed.root, hashed.fingerprint, &outboards, &edited);
            assert_eq!(check().unwrap(), hashed.fingerprint);
            let set_date = |seconds| {
                let file = File::options().write(true).open(&path).unwrap();
                file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
            };
            set_date(1);
            assert_eq!(check().unwrap().mtime_ns, 1_000_000_000);
            // A missing tree is rebuilt.
            outboards.retain(|_| false).unwrap();
            check().unwrap();
            outboards.open_source(&path, &hashed.root, hashed.fingerprint).unwrap();
            fs::write(&path, vec![2; len]).unwrap();
            set_date(2);
            check().unwrap_err();
            check().unwrap_err();
            // The user publishes the edited file.
            let second = hash();
            check_file(&path, &second.root, second.fingerprint, &outboards, &edited).unwrap();
            check().unwrap_err();
            fs::write(&path, vec![1; len]).unwrap();
            set_date(3);
            check().unwrap();
        }
    }
}

//! Checks whether published sources are unchanged.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::ledger::{SourceState, Version};
use crate::{
    formats::codes::link::Kind,
    storage::{
        content::{ContentError, Fingerprint, Outboards, Root, Stamp},
        store::{Entry, Publication, Store, StoreError},
        traces::Cleaner,
    },
};

impl SourceState {
    /// The state of a source whose first file, or only one, has this error.
    fn lost(error: &ContentError) -> Self {
        let gone = if let ContentError::SourceGone { path } = error { Some(path.clone()) } else { None };
        Self::Lost { reason: error.to_string(), gone }
    }
}

/// Files that no longer have the bytes of a root, with their stamps. They are not read again while the stamp stays the same.
///
/// The user may publish an edited file again. It then has the bytes of another root.
#[derive(Debug, Default)]
pub(super) struct EditedFiles(Mutex<BTreeMap<(PathBuf, Root), Stamp>>);

impl EditedFiles {
    /// Records that the file at `path` no longer has the bytes of `root`, even if its date has not changed.
    pub(super) fn note(&self, path: &Path, root: &Root) {
        if let Ok(now) = Stamp::read(path) {
            self.insert(path, root, now);
        }
    }

    fn insert(&self, path: &Path, root: &Root, now: Stamp) {
        self.0.lock().insert((path.to_owned(), *root), now);
    }

    pub(super) fn is(&self, path: &Path, root: &Root, now: Stamp) -> bool {
        self.0.lock().get(&(path.to_owned(), *root)) == Some(&now)
    }

    fn forget(&self, path: &Path, root: &Root) {
        self.0.lock().remove(&(path.to_owned(), *root));
    }
}

/// Checks the source of `publication`. If only a file's times have changed, it reads the file again. Blocks on the disk.
///
/// Also returns the sum of its files' ctimes.
pub(super) fn check_source(
    version: &Version,
    store: &Store,
    outboards: &Outboards,
    edited: &EditedFiles,
) -> Result<(SourceState, i64), StoreError> {
    let publication @ Publication { row, path, fingerprint, patch, metadata, .. } = &version.publication;
    let cleaner = Cleaner { keeps_time: version.choices.keeps_time, is_strict: version.is_strict() };
    let saved_times = store.change_times(*row)?;
    let mut times = Vec::new();
    let mut check = |file: &Entry| {
        let before = saved_times.get(times.len()).copied();
        let checked = check_file(file, before, cleaner, outboards, edited);
        times.push(checked.as_ref().map_or(before.unwrap_or_default(), |now| now.ctime_ns));
        checked.map(Stamp::fingerprint)
    };
    let single = Entry {
        name: String::new(),
        path: path.clone(),
        root: metadata.root,
        fingerprint: *fingerprint,
        patch: *patch,
    };
    let state = match metadata.kind {
        Kind::Collection => check_folder(publication, store, check)?,
        Kind::File => match check(&single) {
            Ok(now) if now == *fingerprint => SourceState::Same,
            Ok(now) => store.set_touched(*row, now.mtime_ns, &[]).map(|()| SourceState::Same)?,
            Err(error) => SourceState::lost(&error),
        },
    };
    if times != saved_times {
        store.set_change_times(*row, &times)?;
    }
    Ok((state, times.into_iter().fold(0, i64::wrapping_add)))
}

fn check_folder(
    publication: &Publication,
    store: &Store,
    mut check: impl FnMut(&Entry) -> Result<Fingerprint, ContentError>,
) -> Result<SourceState, StoreError> {
    let mut lost = Vec::new();
    let mut touched = Vec::new();
    let entries = store.entries(publication.row)?;
    let count = entries.len();
    for entry in entries {
        match check(&entry) {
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

/// Returns the current stamp of a file that still matches `root`. Rebuilds a missing hash tree or patch. Earlier releases saved no ctime.
fn check_file(
    file @ Entry { path, root, fingerprint: expected, patch, .. }: &Entry,
    ctime_ns: Option<i64>,
    cleaner: Cleaner,
    outboards: &Outboards,
    edited: &EditedFiles,
) -> Result<Stamp, ContentError> {
    let changed = |what| ContentError::SourceChanged { path: path.to_owned(), what };
    let found = Stamp::read(path).map_err(|error| match error.kind() {
        std::io::ErrorKind::IsADirectory => changed("it is no longer a file"),
        std::io::ErrorKind::PermissionDenied => ContentError::PermissionDenied { path: path.to_owned() },
        _ => ContentError::SourceGone { path: path.to_owned() },
    })?;
    if found.len != expected.len {
        return Err(changed("its length is different"));
    }
    if edited.is(path, root, found) {
        return Err(changed("its content is different"));
    }
    let is_untouched = found.fingerprint() == *expected && ctime_ns.is_none_or(|before| before == found.ctime_ns);
    if is_untouched && outboards.can_serve(root, file.len(), *patch) {
        return Ok(found);
    }
    if let Err(ContentError::OutboardDamaged { .. }) = outboards.open_patched(path, *patch) {
        // The same original gives the same patch.
        cleaner.clean(path, outboards)?;
    }
    let is_same = match outboards.hash_patched(path, *patch, &mut |_| std::ops::ControlFlow::Continue(())) {
        Ok(hashed) => hashed.root == *root,
        // Its patch does not fit any more.
        Err(ContentError::SourceChanged { .. } | ContentError::OutboardDamaged { .. })
            if Stamp::read(path).is_ok_and(|now| now == found) =>
        {
            false
        }
        Err(error) => return Err(error),
    };
    if !is_same {
        edited.insert(path, root, found);
        return Err(changed("its content is different"));
    }
    edited.forget(path, root);
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File};
    use std::time::{Duration, UNIX_EPOCH};

    use crate::storage::content;

    fn describe(path: &Path, root: Root, fingerprint: Fingerprint) -> Entry {
        Entry { name: String::new(), path: path.to_owned(), root, fingerprint, patch: None }
    }

    #[test]
    fn a_file_that_keeps_its_size_and_date_has_changed_too() {
        let dir = tempfile::tempdir().unwrap();
        let (outboards, path) = (Outboards::open(dir.path()).unwrap(), dir.path().join("box"));
        let write = |text: &str| {
            fs::write(&path, text).unwrap();
            File::options().write(true).open(&path).unwrap().set_modified(UNIX_EPOCH).unwrap();
            Stamp::read(&path).unwrap()
        };
        let before = write("old");
        // The system's clock for files ticks only every few milliseconds.
        assert!((0..1_000_000).any(|_| write("new") != before));
        let file = describe(&path, blake3::hash(b"old").into(), before.fingerprint());
        check_file(&file, Some(before.ctime_ns), Cleaner::default(), &outboards, &EditedFiles::default()).unwrap_err();
    }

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
            let check = || {
                check_file(
                    &describe(&path, hashed.root, hashed.fingerprint),
                    None,
                    Cleaner::default(),
                    &outboards,
                    &edited,
                )
            };
            assert_eq!(check().unwrap().fingerprint(), hashed.fingerprint);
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
            check_file(
                &describe(&path, second.root, second.fingerprint),
                None,
                Cleaner::default(),
                &outboards,
                &edited,
            )
            .unwrap();
            check().unwrap_err();
            fs::write(&path, vec![1; len]).unwrap();
            set_date(3);
            check().unwrap();
        }
    }
}

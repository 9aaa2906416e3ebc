//! Finds out which files of a changed source its user has deleted or edited. Keepers go on serving all others.
//!
//! A file is lost only if its sighting proves that. One that is only renamed, moved or unreadable is not.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::{
    Publications,
    ledger::{Doubt, Losses, Record, Version},
    scan::Scan,
    source::read_files,
    source_check::EditedFiles,
};
use crate::{
    problem::NodeProblem,
    storage::{
        content::{Extras, Outboards, Patch, Root, Stamp},
        deletion::{MissingFiles, Sighting, SourceFiles},
        mount::Drive,
        store::Entry,
    },
};

/// The roots of renamed files. They are not read again while their stamps stay the same.
#[derive(Debug, Default)]
pub(super) struct RenamedFiles(Mutex<BTreeMap<PatchedPath, (Stamp, Root)>>);

/// A file, and the patch through which it is read.
type PatchedPath = (PathBuf, Option<Patch>);

impl RenamedFiles {
    fn find_root(&self, path: &Path, stamp: Stamp, patch: Option<Patch>, outboards: &Outboards) -> Option<Root> {
        let key = (path.to_owned(), patch);
        if let Some((_, root)) = self.0.lock().get(&key).filter(|(before, _)| *before == stamp) {
            return Some(*root);
        }
        let hashed = outboards.open_patched(path, patch).map_err(std::io::Error::other);
        let hashed = hashed.and_then(|file| Ok(blake3::Hasher::new().update_reader(file)?.finalize()));
        let hashed = hashed
            .inspect_err(|error| tracing::debug!(target: "neblo", %error, "cannot read a file that may be renamed"));
        let root = hashed.ok()?.into();
        self.0.lock().insert(key, (stamp, root));
        Some(root)
    }
}

/// The state of a published file on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileState {
    Intact,
    Edited,
    Gone,
    Unreadable,
}

impl FileState {
    fn read(path: &Path, file: &Entry, edited: &EditedFiles) -> Self {
        match Stamp::read(path).map_err(|error| error.kind()) {
            Ok(now) if now.fingerprint() != file.fingerprint || edited.is(path, &file.root, now) => Self::Edited,
            Ok(_) => Self::Intact,
            Err(ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory) => Self::Gone,
            Err(_) => Self::Unreadable,
        }
    }
}

pub(super) fn list_source_files<'a>(path: &'a Path, files: &'a [Entry]) -> SourceFiles<'a> {
    SourceFiles { path, names: files.iter().map(|file| file.name.as_str()).collect() }
}

/// Compares the published `files` with those at `path`. Also returns whether any is gone or edited without proof. Blocks on the disk.
fn find_losses(
    path: &Path,
    files: &[Entry],
    missing: &MissingFiles,
    extras: Extras,
    edited: &EditedFiles,
    renamed: &RenamedFiles,
    outboards: &Outboards,
) -> (Losses, bool) {
    let source = list_source_files(path, files);
    let mut losses = Losses::default();
    let mut intact = BTreeSet::new();
    let mut intact_names = BTreeSet::new();
    let mut lost_dates = BTreeMap::<_, BTreeSet<_>>::new();
    let mut has_doubt = false;
    for (number, file) in files.iter().enumerate() {
        let lost = match FileState::read(&source.locate(&file.name), file, edited) {
            FileState::Edited if missing.contains(number) => &mut losses.edited,
            FileState::Gone if missing.contains(number) => &mut losses.deleted,
            state => {
                has_doubt |= matches!(state, FileState::Edited | FileState::Gone);
                intact.insert(file.root);
                intact_names.insert(file.name.as_str());
                continue;
            }
        };
        lost.insert(file.root);
        lost_dates.entry((file.fingerprint.len, file.fingerprint.mtime_ns)).or_default().insert(file.patch);
    }
    if !lost_dates.is_empty()
        && let Ok(scan) = Scan::take_around(path, extras, files)
        && scan.folder.is_some()
    {
        for file in scan.files().filter(|file| !intact_names.contains(file.name)) {
            let Some(stamp) = file.stamp else { continue };
            for patch in lost_dates.get(&(stamp.len, stamp.mtime_ns)).into_iter().flatten() {
                intact.extend(renamed.find_root(file.path, stamp, *patch, outboards));
            }
        }
    }
    losses.is_total = files.iter().all(|file| !intact.contains(&file.root));
    losses.deleted.retain(|root| !intact.contains(root));
    losses.edited.retain(|root| !intact.contains(root) && !losses.deleted.contains(root));
    (losses, has_doubt)
}

/// The fate of a source that has changed.
#[derive(Debug, Default)]
pub(super) struct Fate {
    pub(super) losses: Losses,
    pub(super) moved_to: Option<PathBuf>,
    pub(super) doubt: Option<Doubt>,
}

/// All of these block on the disk.
impl Publications {
    /// Finds the losses of a source that has changed, and its new place if it has moved.
    pub(super) fn find_fate(&self, Record { version, moved_to, .. }: &Record) -> Result<Fate, NodeProblem> {
        if self.is_dropped(version) {
            return Ok(Fate { doubt: Some(Doubt::CopyLost), ..Fate::default() });
        }
        // The check may have saved new dates.
        let Some(now) = self.node.store().publication(version.publication.row)? else { return Ok(Fate::default()) };
        let files = read_files(self.node.store(), &now)?;
        let mut moved_to = moved_to.clone();
        // On another drive, its inode number means another file.
        if version.original.is_none() && self.read_sighting(version)?.is_some_and(|it| it.is_on_its_drive(&now.path)) {
            let is_leased = version.lessor.as_ref().is_some_and(|lessor| !lessor.is_revoked);
            let inode = version.choices.inode.filter(|_| is_leased);
            moved_to =
                inode.and_then(|inode| self.sources.moved.find(&now, inode, moved_to.as_ref(), self.node.clock()));
        }
        let path = moved_to.as_ref().unwrap_or(&now.path);
        let missing = self.review_sighting(version, version.original.as_ref().unwrap_or(path), &files)?;
        let (losses, has_doubt) = find_losses(
            path,
            &files,
            &missing,
            version.choices.extras(),
            &self.sources.edited,
            &self.sources.renamed,
            &self.contents.outboards,
        );
        let doubt = match version.original {
            _ if !has_doubt => None,
            Some(_) => Some(Doubt::CopyLost),
            None if version.compare_drive() == Drive::Missing => Some(Doubt::DriveMissing),
            None => Some(Doubt::NotSeen),
        };
        Ok(Fate { losses, moved_to, doubt })
    }

    /// Notes where the user's files are now. Returns those that are not as they were published.
    pub(super) fn list_absent(&self, version: &Version) -> Result<Vec<AbsentFile>, NodeProblem> {
        let now = self.node.store().publication(version.publication.row)?.filter(|_| !self.is_dropped(version));
        let Some(now) = now else { return Ok(Vec::new()) };
        let files = read_files(self.node.store(), &now)?;
        let missing = self.review_sighting(version, version.source_path(), &files)?;
        let source = list_source_files(version.source_path(), &files);
        let mut absent = Vec::new();
        for (number, file) in files.iter().enumerate() {
            let state = self.read_user_file(version, &source.locate(&file.name), file);
            if state != FileState::Intact {
                let name = if file.name.is_empty() { version.name() } else { &file.name };
                absent.push(AbsentFile { name: name.to_owned(), state, is_proven: missing.contains(number) });
            }
        }
        Ok(absent)
    }

    /// Notes where the files of an unchanged source are now.
    pub(super) fn renew_sighting(&self, version: &Version) -> Result<(), NodeProblem> {
        if let Some(now) = self.node.store().publication(version.publication.row)?.filter(|_| !self.is_dropped(version))
        {
            self.review_sighting(version, version.source_path(), &read_files(self.node.store(), &now)?)?;
        }
        Ok(())
    }

    fn read_sighting(&self, version: &Version) -> Result<Option<Sighting>, NodeProblem> {
        let store = self.node.store();
        let saved = store.sighting(version.publication.row)?;
        Ok(saved.or_else(|| Some(Sighting::from_place(version.place.clone()?, store.mark()))))
    }

    /// Saves which of the user's files are at `path`, and returns those that are proven to be missing.
    fn review_sighting(&self, version: &Version, path: &Path, files: &[Entry]) -> Result<MissingFiles, NodeProblem> {
        let store = self.node.store();
        let last = self.read_sighting(version)?;
        let source = list_source_files(path, files);
        let (missing, next) = Sighting::review(last.as_ref(), &source, store.mark(), |number, path| {
            files.get(number).is_some_and(|file| self.read_user_file(version, path, file) == FileState::Intact)
        });
        let row = version.publication.row;
        if let Some(next) = next
            && store.sighting(row)?.as_ref() != Some(&next)
            // A full disk must not keep a deleted file online.
            && let Err(error) = store.set_sighting(row, &next)
        {
            tracing::debug!(target: "neblo", %error, "cannot save where a source is");
        }
        Ok(missing)
    }

    fn read_user_file(&self, version: &Version, path: &Path, file: &Entry) -> FileState {
        match FileState::read(path, file, &self.sources.edited) {
            // The entry describes the cleaned copy.
            FileState::Edited if version.original.is_some() => FileState::Intact,
            state => state,
        }
    }
}

/// A published file that its user no longer has as it was.
#[derive(Debug)]
pub(super) struct AbsentFile {
    pub(super) name: String,
    pub(super) state: FileState,
    pub(super) is_proven: bool,
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn only_deleted_and_edited_files_are_lost() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let root = |text: &str| -> Root { blake3::hash(text.as_bytes()).into() };
        fs::create_dir(path(".trash")).unwrap();
        // All have one size and date, so only their bytes tell them apart.
        let write = |(name, text): (&str, &str)| {
            fs::write(path(name), text).unwrap();
            File::options().write(true).open(path(name)).unwrap().set_modified(UNIX_EPOCH).unwrap();
            let fingerprint = Stamp::read(&path(name)).unwrap().fingerprint();
            Entry { name: name.to_owned(), path: path(name), root: root(text), fingerprint, patch: None }
        };
        let named =
            [("stays", "1"), ("twin", "1"), ("renamed", "2"), ("deleted", "3"), ("trashed", "4"), ("edited", "5")];
        let files = named.map(write);
        let source = list_source_files(dir.path(), &files);
        let sighting = Sighting::take(&source, "database");
        let edited = EditedFiles::default();
        let find_with = |database| {
            let (missing, _) = Sighting::review(sighting.as_ref(), &source, database, |number, path| {
                FileState::read(path, &files[number], &edited) == FileState::Intact
            });
            find_losses(
                dir.path(),
                &files,
                &missing,
                Extras::default(),
                &edited,
                &RenamedFiles::default(),
                &Outboards::inside(dir.path()),
            )
        };
        let find = || find_with("database").0;
        assert_eq!(find(), Losses::default());

        ["twin", "deleted"].iter().for_each(|name| fs::remove_file(path(name)).unwrap());
        fs::rename(path("renamed"), path("better name")).unwrap();
        fs::rename(path("trashed"), path(".trash/trashed")).unwrap();
        fs::write(path("edited"), "55").unwrap();
        assert_eq!(
            find(),
            Losses { deleted: ["3", "4"].map(root).into(), edited: [root("5")].into(), is_total: false }
        );

        ["stays", "better name"].iter().for_each(|name| fs::remove_file(path(name)).unwrap());
        assert!(find().is_total);
        assert_eq!(find_with("a restored database"), (Losses::default(), true));
    }
}

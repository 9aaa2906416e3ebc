//! Finds out which files of a changed source its user has deleted or edited. Keepers go on serving all others.
//!
//! A file that is only renamed, moved or unreadable is not lost. If the node cannot find it, it counts as deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::{
    ledger::{Losses, Record},
    moves::MovedSources,
    scan::Scan,
    source::read_files,
    source_check::EditedFiles,
};
use crate::{
    node::{context::Context, mount::Drive},
    problem::NodeProblem,
    storage::{
        content::{Extras, Root, Stamp},
        store::Entry,
    },
};

/// The roots of renamed files. They are not read again while their stamps stay the same.
#[derive(Debug, Default)]
pub(super) struct RenamedFiles(Mutex<BTreeMap<PathBuf, (Stamp, Root)>>);

impl RenamedFiles {
    fn find_root(&self, path: &Path, stamp: Stamp) -> Option<Root> {
        if let Some((_, root)) = self.0.lock().get(path).filter(|(before, _)| *before == stamp) {
            return Some(*root);
        }
        let hashed = File::open(path).and_then(|file| Ok(blake3::Hasher::new().update_reader(file)?.finalize()));
        let hashed = hashed
            .inspect_err(|error| tracing::debug!(target: "neblo", %error, "cannot read a file that may be renamed"));
        let root = hashed.ok()?.into();
        self.0.lock().insert(path.to_owned(), (stamp, root));
        Some(root)
    }
}

/// Compares the published `files` with those at `path`. A single file has the empty name. Blocks on the disk.
fn find_losses(path: &Path, files: &[Entry], extras: Extras, edited: &EditedFiles, renamed: &RenamedFiles) -> Losses {
    let (mut losses, mut intact, mut intact_names) = (Losses::default(), BTreeSet::new(), BTreeSet::new());
    let mut lost_dates = BTreeSet::new();
    for file in files {
        let at = if file.name.is_empty() { path.to_owned() } else { path.join(&file.name) };
        let lost = match Stamp::read(&at).map_err(|error| error.kind()) {
            Ok(now) if now.fingerprint() != file.fingerprint || edited.is(&at, &file.root, now) => &mut losses.edited,
            Err(ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory) => &mut losses.deleted,
            _ => {
                intact.insert(file.root);
                intact_names.insert(file.name.as_str());
                continue;
            }
        };
        lost.insert(file.root);
        lost_dates.insert((file.fingerprint.len, file.fingerprint.mtime_ns));
    }
    if let Some(scan) = Scan::take(path, extras).ok().filter(|scan| scan.folder.is_some()) {
        for file in scan.files().filter(|file| !intact_names.contains(file.name)) {
            let stamp = file.stamp.filter(|stamp| lost_dates.contains(&(stamp.len, stamp.mtime_ns)));
            intact.extend(stamp.and_then(|stamp| renamed.find_root(file.path, stamp)));
        }
    }
    losses.is_total = files.iter().all(|file| !intact.contains(&file.root));
    losses.deleted.retain(|root| !intact.contains(root));
    losses.edited.retain(|root| !intact.contains(root) && !losses.deleted.contains(root));
    losses
}

/// Finds the losses of a source that has changed, and its new place if it has moved. Blocks on the disk.
pub(super) fn find_source_losses(
    node: &Context,
    Record { version, moved_to, .. }: &Record,
    (edited, renamed, moved): (&EditedFiles, &RenamedFiles, &MovedSources),
) -> Result<(Losses, Option<PathBuf>), NodeProblem> {
    let has_drive = version.original.is_some() || !matches!(version.compare_drive(), Drive::Missing | Drive::Other);
    // The check may have saved new dates.
    let now = node.store().publication(version.publication.row)?.filter(|_| has_drive);
    let Some(now) = now else { return Ok((Losses::default(), moved_to.clone())) };
    let files = read_files(node.store(), &now)?;
    let inode = version.choices.inode.filter(|_| version.lessor.as_ref().is_some_and(|lessor| !lessor.is_revoked));
    let moved_to = inode.and_then(|inode| moved.find(&now, inode, moved_to.as_ref(), node.clock()));
    let path = moved_to.as_ref().unwrap_or(&now.path);
    Ok((find_losses(path, &files, version.choices.extras(), edited, renamed), moved_to))
}

#[cfg(test)]
mod tests {
    use std::fs;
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
            Entry { name: name.to_owned(), path: path(name), root: root(text), fingerprint }
        };
        let named =
            [("stays", "1"), ("twin", "1"), ("renamed", "2"), ("deleted", "3"), ("trashed", "4"), ("edited", "5")];
        let files = named.map(write);
        let find = || find_losses(dir.path(), &files, Extras::default(), &Default::default(), &Default::default());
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
    }
}

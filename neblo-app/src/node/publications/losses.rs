//! Finds out which files of a changed source its user has deleted or edited. Keepers go on serving all others.
//!
//! A file that is only renamed, moved or unreadable is not lost. If the node cannot find it, it counts as deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::{scan::Scan, source_check::EditedFiles, versions::Version};
use crate::{
    formats::codes::link::Kind,
    node::{mount::Drive, publications::Publications},
    storage::{
        content::{Extras, Root, Stamp},
        store::Entry,
    },
};

/// The contents that a source no longer has.
#[derive(Debug, Default, PartialEq, Eq)]
struct Losses {
    deleted: BTreeSet<Root>,
    edited: BTreeSet<Root>,
    /// Whether no file is left.
    is_total: bool,
}

/// The roots of renamed files. They are not read again while their stamps stay the same.
#[derive(Debug, Default)]
pub(super) struct RenamedFiles(Mutex<BTreeMap<PathBuf, (Stamp, Root)>>);

impl RenamedFiles {
    fn find_root(&self, path: &Path, stamp: Stamp) -> Option<Root> {
        if let Some((_, root)) = self.0.lock().get(path).filter(|(before, _)| *before == stamp) {
            return Some(*root);
        }
        let root = blake3::Hasher::new().update_reader(File::open(path).ok()?).ok()?.finalize().into();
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

impl Publications {
    /// Withdraws from keepers what the user has deleted or edited in a source that has changed.
    pub(super) async fn withdraw_losses(&self, version: Version) {
        let (publications, publication) = (self.clone(), version.publication.clone());
        let withdrawing = self.node.run_at(&publication.path, move || {
            let Self { node, offers, .. } = &publications;
            let row = version.publication.row;
            if version.original.is_none() && matches!(version.compare_drive(), Drive::Missing | Drive::Other) {
                return Ok(false);
            }
            // The check may have saved new dates.
            let Some(now) = node.store().publication(row)? else { return Ok(false) };
            let files = match now.metadata.kind {
                Kind::Collection => node.store().entries(row)?,
                Kind::File => {
                    let (path, root) = (now.path.clone(), now.metadata.root);
                    vec![Entry { name: String::new(), path, root, fingerprint: now.fingerprint }]
                }
            };
            let is_leased = version.lessor.as_ref().is_some_and(|lessor| !lessor.is_revoked);
            let inode = version.upkeep.inode.filter(|_| is_leased);
            let moved = inode.and_then(|inode| offers.moved.find(&now, inode, node.clock()));
            let path = moved.unwrap_or(now.path);
            let Losses { mut deleted, edited, is_total } =
                find_losses(&path, &files, version.upkeep.extras(), &offers.edited, &offers.renamed);
            let has_waiting_edits = !edited.is_empty() && offers.holds.hides_changes(row);
            deleted.extend(edited.into_iter().filter(|_| !has_waiting_edits));
            if is_leased && is_total && !has_waiting_edits {
                offers.moved.forget(row);
                publications.revoke_lease(row, true);
            } else if !deleted.is_empty() {
                publications.withdraw_files(row, &deleted);
            }
            Ok(!deleted.is_empty())
        });
        if withdrawing.await == Ok(true) {
            let _is_tried_again = self.remove_previews(publication.metadata.root).await;
        }
    }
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

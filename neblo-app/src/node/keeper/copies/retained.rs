//! The files of adopted copies that their publisher has deleted. Nobody can fetch them, but the keeper's user can save them.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use super::Copies;
use crate::{
    formats::{
        metadata::{
            kept_copy::{KeptCopy, Standing},
            lease::LeaseKey,
        },
        names::windows::join_name,
    },
    storage::{
        content::{Manifest, Root},
        kept_files::KeptFiles,
    },
};

/// Lists name, root and length of each file. A single file has the empty name.
fn list_files(copy: &KeptCopy, manifest: Option<&Manifest>) -> Option<Vec<(String, Root, u64)>> {
    match copy.is_folder() {
        true => Some(manifest?.files().iter().map(|file| (file.path.clone(), file.root, file.len)).collect()),
        false => Some(vec![(String::new(), copy.root(), copy.metadata.len)]),
    }
}

fn read_files(files: &KeptFiles, copy: &KeptCopy) -> Option<Vec<(String, Root, u64)>> {
    list_files(copy, copy.is_folder().then(|| files.read_manifest(&copy.root())).flatten().as_ref())
}

impl Copies {
    /// Returns the files that stay only because a copy is adopted. It ends a replaced copy whose successor has each name or content.
    pub(super) fn review_retained(
        &self,
        files: &KeptFiles,
        copy: &mut KeptCopy,
        manifest: Option<&Manifest>,
    ) -> BTreeSet<Root> {
        let may_have_some = copy.retains_files() && (!copy.is_shared() || !copy.withdrawn.is_empty());
        let Some(mut own) = may_have_some.then(|| list_files(copy, manifest)).flatten() else { return BTreeSet::new() };
        own.retain(|(_, root, _)| if copy.withdrawn.contains(root) { files.exists(root) } else { !copy.is_shared() });
        let successor = {
            let ledger = self.ledger();
            let later =
                ledger.list_relatives(copy.id().key, false).filter(|it| it.sequence > copy.sequence && !it.is_hidden);
            let kept = later.filter(|it| it.retains_files() && it.is_whole() && it.check_round == ledger.check_round);
            kept.max_by_key(|it| it.sequence).cloned()
        };
        if let Some(next) = successor.filter(|_| !copy.is_shared()).and_then(|it| read_files(files, &it)) {
            let there = next.into_iter().filter(|(_, root, len)| *len == 0 || files.exists(root));
            let (names, roots): (BTreeSet<_>, BTreeSet<_>) = there.map(|(name, root, _)| (name, root)).unzip();
            if own.iter().all(|(name, root, _)| names.contains(name) || roots.contains(root)) {
                (copy.standing, own) = (Standing::Removed, Vec::new());
            }
        }
        if !std::mem::replace(&mut copy.has_retained_files, !own.is_empty()) && !own.is_empty() {
            tracing::warn!(target: "neblo", "files of an adopted copy are no longer served, because their publisher has deleted or changed them; next: neblo keep");
        }
        own.into_iter().map(|(_, root, _)| root).collect()
    }

    /// Writes all files of an adopted publication into `dir`, under its name. The latest version of each file counts. It replaces nothing.
    pub(in crate::node::keeper) fn save_files(&self, key: LeaseKey, name: &str, dir: &Path) -> io::Result<PathBuf> {
        let files =
            self.attached().ok_or_else(|| io::Error::other("the folder with the copies is not there"))?.find(&key);
        let mut versions: Vec<_> = self.ledger().list_versions(key).filter(|it| it.retains_files()).cloned().collect();
        versions.sort_by_key(|it| std::cmp::Reverse(it.sequence));
        let (to, mut saved, mut failed) = (join_name(dir, name), BTreeSet::new(), Vec::new());
        if to.symlink_metadata().is_ok() {
            return Err(io::Error::other(format!("{} exists already", to.display())));
        }
        for copy in versions {
            let listed = read_files(&files, &copy);
            failed.extend(listed.is_none().then(|| "a list of files is damaged".to_owned()));
            for (inside, root, len) in listed.unwrap_or_default() {
                let path = inside.split_terminator('/').fold(to.clone(), |folder, part| join_name(&folder, part));
                // It may have gone before the adoption.
                let is_there = !copy.withdrawn.contains(&root) || files.exists(&root);
                if is_there
                    && saved.insert(inside)
                    && let Err(error) = files.export(&root, len, &path)
                {
                    failed.push(format!("{}: {error}", path.display()));
                }
            }
        }
        let Some(first) = failed.first() else { return Ok(to) };
        Err(io::Error::other(format!(
            "{first}; {} of {} files have failed",
            failed.len(),
            saved.len().max(failed.len())
        )))
    }
}

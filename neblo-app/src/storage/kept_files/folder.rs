//! The folder with all copies: its label, and its move to another disk.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use neblo_durable::{replace_file, sync_all_below, sync_folder_of};
use neblo_platform::{file_id::identify, rename::rename};

use super::{KeptFiles, ignore_missing, parse_hash, read_file};
use crate::{
    formats::metadata::{
        kept_copy::{Label, MAX_LABEL},
        lease::LeaseKey,
    },
    storage::{
        content::{find_root, is_partial},
        deletion::{Proof, delete, delete_file},
    },
};

/// A keeper leaves a twentieth of its disk free, but no more than this.
const MOST_RESERVE: u64 = 4 << 30;
/// The name of the label. Only a folder with copies has one.
const LABEL: &str = ".neblo-kept";

#[cfg(test)]
thread_local! {
    /// Makes the disk small, because a test cannot mount one.
    pub(crate) static CAPACITY: std::cell::Cell<Option<u64>> = const { std::cell::Cell::new(None) };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeptFolder(pub(crate) PathBuf);

impl KeptFolder {
    pub(crate) fn find(&self, key: &LeaseKey) -> KeptFiles {
        KeptFiles(self.0.join(hex::encode(key)))
    }

    /// Counts the bytes that the disk lacks for so many more and its reserve. Some network drives report no sizes.
    pub(crate) fn count_lacking(&self, bytes: u64) -> u64 {
        #[cfg(test)]
        if let Some(capacity) = CAPACITY.get() {
            let used = self
                .list_keys()
                .unwrap()
                .into_iter()
                .flat_map(|key| self.find(&key).measure_others(&[].into()).unwrap());
            return (bytes + used.sum::<u64>()).saturating_sub(capacity);
        }
        let Some(sizes) = fs4::statvfs(&self.0).ok().filter(|sizes| sizes.total_space() > 0) else { return 0 };
        let reserve = (sizes.total_space() / 20).min(MOST_RESERVE);
        bytes.saturating_add(reserve).saturating_sub(sizes.available_space())
    }

    pub(crate) fn list_keys(&self) -> io::Result<Vec<LeaseKey>> {
        let names: Vec<_> = fs::read_dir(&self.0)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<_>>()?;
        Ok(names.iter().filter(|name| name.len() == 64).filter_map(|name| parse_hash(name)).collect())
    }

    /// Returns whether a keeper has put anything there. A bare mount point is a folder too.
    pub(crate) fn is_in_use(&self) -> bool {
        self.0.join(LABEL).exists() || self.list_keys().is_ok_and(|keys| !keys.is_empty())
    }

    pub(crate) fn read_label(&self) -> Option<Label> {
        Label::decode(&read_file(&self.0.join(LABEL), MAX_LABEL)?)
    }

    /// Saves the label, unless it is there.
    pub(crate) fn save_label(&self, label: &Label) -> io::Result<()> {
        if self.read_label().as_ref() == Some(label) {
            return Ok(());
        }
        replace_file(&self.0.join(LABEL), &label.encode().map_err(io::Error::other)?)
    }

    pub(crate) fn remove_label(&self) -> io::Result<()> {
        let label = self.0.join(LABEL);
        match delete_file(&label, Proof::Ended) {
            Ok(()) => sync_folder_of(&label),
            failed => ignore_missing(failed),
        }
    }

    /// Deletes all copies, and the folder unless somebody has put something else there. Fails if the folder is missing.
    pub(crate) fn remove(&self) -> io::Result<()> {
        self.list_keys()?.iter().try_for_each(|key| self.find(key).remove())?;
        self.remove_label()?;
        let _is_not_empty = fs::remove_dir(&self.0);
        Ok(())
    }

    /// Returns whether two paths lead to one folder. A network drive that is mounted twice has two ids, so it also tries with a file.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let has_same_id = identify(&self.0).is_ok_and(|id| identify(&other.0).is_ok_and(|found| found == id));
        let is_seen =
            |probe: tempfile::NamedTempFile| probe.path().file_name().is_some_and(|it| self.0.join(it).exists());
        self == other || has_same_id || tempfile::NamedTempFile::new_in(&other.0).is_ok_and(is_seen)
    }

    /// Adds all copies to another folder, and syncs them. If that fails, it takes them away again. This folder stays as it is.
    pub(crate) fn copy_into(&self, other: &Self) -> io::Result<()> {
        let mut created = Vec::new();
        let mut copy_all = || {
            for key in self.list_keys()? {
                other.add_folder(&self.find(&key).0, &other.find(&key).0, &mut created)?;
            }
            sync_all_below(&other.0)
        };
        let copied = copy_all().and_then(|()| sync_folder_of(&other.0));
        for path in created.iter().filter(|_| copied.is_err()) {
            let _is_gone = delete(path, Proof::Duplicate);
        }
        copied
    }

    fn add_folder(&self, from: &Path, to: &Path, created: &mut Vec<PathBuf>) -> io::Result<()> {
        let is_new = !to.exists();
        if is_new {
            fs::create_dir(to)?;
            created.push(to.to_owned());
        }
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            let (name, from, to) = (entry.file_name(), entry.path(), to.join(entry.file_name()));
            if entry.file_type()?.is_dir() {
                self.add_folder(&from, &to, created)?;
            } else if is_new {
                self.add_file(&from, &to)?;
            } else if is_partial(&name) {
                // Its two files must come from one folder, so the keeper fetches it again.
            } else if !to.exists() {
                created.push(to.clone());
                self.add_file(&from, &to)?;
            } else if let Some(root) = parse_hash(&name).filter(|_| name.len() == 64)
                && find_root(&to) != Some(root)
            {
                let temporary = to.with_extension("new");
                created.push(temporary.clone());
                ignore_missing(delete_file(&temporary, Proof::Scratch))?;
                self.add_file(&from, &temporary).and_then(|()| rename(&temporary, &to))?;
            }
        }
        Ok(())
    }

    /// On the same disk, a second name takes neither time nor space.
    fn add_file(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to).or_else(|_| match self.count_lacking(fs::metadata(from)?.len()) {
            0 => fs::copy(from, to).map(drop),
            _ => Err(ErrorKind::StorageFull.into()),
        })
    }
}

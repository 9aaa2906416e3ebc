//! Lists the files of a source with their stamps, without reading them. All functions block on the disk.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use neblo_platform::disks::{list_mounts, open_folder};

use crate::{
    node::fetched::Fetched,
    problem::{Code, NodeProblem},
    storage::{
        content::{Collection, Extras, Foreign, Root, Stamp},
        store::Entry,
    },
};

/// A file that has changed less than this time ago may still be written to. A program that copies photos writes far more often.
pub(super) const SETTLED_AFTER: Duration = Duration::from_secs(10);

/// A file or folder, as it was before the node read it.
#[derive(Debug)]
pub(super) struct Scan {
    pub(super) path: PathBuf,
    pub(super) extras: Extras,
    /// `None` for a single file.
    pub(super) folder: Option<Collection>,
    /// One for each file. `None` if that has gone already.
    stamps: Vec<Option<Stamp>>,
    /// Some network drives give a folder another inode number when no program has it open.
    _open: Option<File>,
}

/// One file of a scan.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScannedFile<'a> {
    /// Its path inside the folder. Empty for a single file.
    pub(super) name: &'a str,
    pub(super) path: &'a Path,
    pub(super) stamp: Option<Stamp>,
}

impl Scan {
    /// Scans a copy that the node has made.
    pub(super) fn take(path: &Path, extras: Extras) -> Result<Self, NodeProblem> {
        Self::take_with(path, extras, &mut |_, _| None)
    }

    /// Scans the user's file or folder, without what a node has written into it.
    pub(super) fn take_own(path: &Path, extras: Extras, fetched: &Fetched) -> Result<Self, NodeProblem> {
        if !look_at(path)?.is_dir() {
            return Ok(Self::of_file(path, extras));
        }
        let mut filter = fetched.create_filter(path)?;
        Self::take_with(path, extras, &mut |path, is_folder| filter.judge(path, is_folder))
    }

    /// Scans a source without touching the drives inside it, unless they have some of its `published` files. Those may hang.
    pub(super) fn take_around(path: &Path, extras: Extras, published: &[Entry]) -> Result<Self, NodeProblem> {
        let others = list_other_drives(path, published);
        Self::take_with(path, extras, &mut |path, _| others.iter().any(|it| it == path).then_some(Foreign::Fetched))
    }

    /// Scans the user's folder without those drives, and without what a node has written into it.
    pub(super) fn take_own_around(
        path: &Path,
        extras: Extras,
        fetched: &Fetched,
        published: &[Entry],
    ) -> Result<Self, NodeProblem> {
        let (others, mut filter) = (list_other_drives(path, published), fetched.create_filter(path)?);
        Self::take_with(path, extras, &mut |path, is_folder| {
            if others.iter().any(|it| it == path) { Some(Foreign::Fetched) } else { filter.judge(path, is_folder) }
        })
    }

    fn of_file(path: &Path, extras: Extras) -> Self {
        Self { path: path.to_owned(), extras, folder: None, stamps: vec![Stamp::read(path).ok()], _open: None }
    }

    fn take_with(
        path: &Path,
        extras: Extras,
        judge: &mut dyn FnMut(&Path, bool) -> Option<Foreign>,
    ) -> Result<Self, NodeProblem> {
        if !look_at(path)?.is_dir() {
            return Ok(Self::of_file(path, extras));
        }
        let open = open_folder(path).ok();
        let folder = extras.walk_own(path, judge).map_err(|error| NodeProblem::failed(error.to_string()))?;
        let stamps = folder.files.iter().map(|(_, file)| Stamp::read(file).ok()).collect();
        Ok(Self { path: path.to_owned(), extras, folder: Some(folder), stamps, _open: open })
    }

    /// Returns its files, sorted by name.
    pub(super) fn files(&self) -> impl Iterator<Item = ScannedFile<'_>> {
        let inside = self.folder.iter().flat_map(|folder| &folder.files).map(|(name, path)| (name.as_str(), path));
        let single = self.folder.is_none().then_some(("", &self.path));
        inside.chain(single).zip(&self.stamps).map(|((name, path), stamp)| ScannedFile { name, path, stamp: *stamp })
    }

    /// Finds the stamp of a file by its name.
    pub(super) fn find_stamp(&self, name: &str) -> Option<Stamp> {
        let search = |folder: &Collection| folder.files.binary_search_by(|(other, _)| other.as_str().cmp(name)).ok();
        *self.stamps.get(self.folder.as_ref().map_or(Some(0), search)?)?
    }

    /// Adds up the sizes of its files.
    pub(super) fn measure(&self) -> u64 {
        self.stamps.iter().flatten().map(|stamp| stamp.len).sum()
    }

    /// Whether no file is left.
    pub(super) fn is_empty(&self) -> bool {
        self.stamps.is_empty()
    }

    /// Removes the files that `is_meant` selects, and returns their names.
    pub(super) fn leave_out(&mut self, mut is_meant: impl FnMut(ScannedFile<'_>) -> bool) -> Vec<String> {
        let places: BTreeSet<_> =
            self.files().enumerate().filter(|(_, file)| is_meant(*file)).map(|(at, _)| at).collect();
        let mut at = 0..;
        self.stamps.retain(|_| at.next().is_some_and(|at| !places.contains(&at)));
        let Some(folder) = &mut self.folder else {
            let name = self.path.file_name().unwrap_or_default().to_string_lossy();
            return places.iter().map(|_| name.to_string()).collect();
        };
        let mut at = 0..;
        folder
            .files
            .extract_if(.., |_| at.next().is_some_and(|at| places.contains(&at)))
            .map(|(name, _)| name)
            .collect()
    }

    /// Removes the files that a program may still write to, and returns their names. They hold up only themselves.
    pub(super) fn leave_out_busy(&mut self, now: SystemTime) -> Vec<String> {
        self.leave_out(|file| file.stamp.is_none_or(|stamp| stamp.is_recent(now, SETTLED_AFTER)))
    }

    /// Hashes all names and stamps. Each change of a file, and each new or removed one, gives another digest.
    pub(super) fn digest(&self) -> Root {
        let mut hasher = blake3::Hasher::new();
        for ScannedFile { name, stamp, .. } in self.files() {
            let Some(Stamp { len, mtime_ns, ctime_ns }) = stamp else { continue };
            hasher.update(name.as_bytes()).update(&[0]).update(&len.to_le_bytes());
            hasher.update(&mtime_ns.to_le_bytes()).update(&ctime_ns.to_le_bytes());
        }
        for name in self.folder.iter().flat_map(|folder| &folder.empty_folders) {
            hasher.update(name.as_bytes()).update(b"/");
        }
        *hasher.finalize().as_bytes()
    }
}

/// Lists the drives inside a source that have none of its `published` files.
fn list_other_drives(path: &Path, published: &[Entry]) -> Vec<PathBuf> {
    let real_path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mut others = Vec::new();
    for mount in list_mounts() {
        if let Ok(inside) = mount.strip_prefix(&real_path)
            && published.iter().all(|file| !Path::new(&file.name).starts_with(inside))
        {
            others.push(path.join(inside));
        }
    }
    others
}

/// Reads the file's metadata. A failure tells the user the next step.
pub(super) fn look_at(path: &Path) -> Result<fs::Metadata, NodeProblem> {
    fs::metadata(path).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => {
            NodeProblem::new(Code::NotFound, format!("there is no file {}", path.display())).advise("check the path")
        }
        _ => {
            NodeProblem::failed(format!("cannot read {}: {error}", path.display())).advise("check that you may read it")
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_left_out_does_not_change_the_digest() {
        let dir = tempfile::tempdir().unwrap();
        let scan = || Scan::take(dir.path(), Extras::default()).unwrap();
        ["a", "z"].iter().for_each(|name| fs::write(dir.path().join(name), name).unwrap());
        let before = scan().digest();
        fs::write(dir.path().join("log"), "a line").unwrap();
        let mut now = scan();
        assert_ne!(now.digest(), before);
        assert_eq!(now.leave_out(|file| file.name == "log"), ["log"]);
        assert_eq!(now.digest(), before);
        assert_eq!(now.find_stamp("z"), Stamp::read(&dir.path().join("z")).ok());
    }
}

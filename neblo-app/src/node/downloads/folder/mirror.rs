//! Puts a version of a followed link into the user's folder, without losing anything that the user has written there.
//!
//! | at the path of a new file, there is | the follower |
//! |---|---|
//! | nothing, or a file that it wrote | puts the new file there |
//! | nothing, because the user has removed a file with these bytes | leaves it so |
//! | a file or link of the user, or a folder that has replaced the follower's file | leaves that alone, and puts the new file beside it |
//! | any other folder, even one of the user; or a file in the way of a new folder | renames that to `name (old)` |
//!
//! It deletes nothing. It moves a file that it wrote if the version has these bytes under another name only.
//! It writes through a link that the user has put in place of a folder.

mod links;
mod removals;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use neblo_durable::{sync_all_below, sync_folder_of};
use neblo_platform::{
    rename::{rename, rename_new, rename_over},
    umask::apply_umask,
};

use self::links::{copy_beside, move_file};
use super::{
    Item, Missing,
    staging::ignore_missing,
    written::{Mark, State, Written},
};
use crate::{
    formats::{
        names::list_folders_above,
        names::{MAX_NAME, fold},
    },
    problem::NodeProblem,
    storage::{
        content::{ManifestEntry, Root, Stamp, find_root, walk},
        deletion::{Proof, delete_file, delete_folder},
        mount::remove_empty_folders,
    },
};

/// Marks the publisher's file beside one of the user.
const SHARED: &str = "shared version";
/// Marks a file or folder that had to make room.
const OLD: &str = "old";

/// A followed file or folder on the disk. All methods block on it.
#[derive(Debug)]
pub(super) struct Mirror {
    /// The folder above it. All paths are relative to this.
    base: PathBuf,
    /// Its name there.
    name: String,
    /// Whether it is a folder. Otherwise the only item has its name.
    is_folder: bool,
    staging: PathBuf,
    written: Written,
    /// Whether the user allows replacing files that the follower did not write.
    replaces_all: bool,
    umask: Option<u32>,
    /// The roots of the files that were read for this version.
    read: BTreeMap<String, (Stamp, Root)>,
}

/// The way in which a file of the version gets to its place.
#[derive(Debug, PartialEq, Eq)]
enum Way {
    /// It is there.
    Present,
    /// The follower wrote it at this other path.
    Move(String),
    /// It comes from the staging folder.
    Staged,
    /// The user has removed it from this path, which may be that of an earlier version. It is not fetched.
    Removed(String),
}

/// The place of a file of the version, and its way there.
#[derive(Debug)]
struct Step {
    place: String,
    way: Way,
}

/// The result of a version.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// Files of the user, each with the publisher's version that is new beside it.
    pub(super) conflicts: Vec<(String, String)>,
    /// Files and folders that had to make room, each with its new name.
    pub(super) set_aside: Vec<(String, String)>,
    /// Files that the user has removed since the last version. They stay away.
    pub(super) removed: Vec<String>,
    /// Removed files that are back, because their publisher has changed them.
    pub(super) returned: Vec<String>,
    pub(super) missing: Vec<Missing>,
}

impl Mirror {
    /// Without a list of `written` files, this is the first version, and `overwrite` counts.
    pub(super) fn new(
        destination: &Path,
        staging: &Path,
        is_folder: bool,
        written: Option<Written>,
        overwrite: bool,
    ) -> Self {
        Self {
            base: destination.parent().unwrap_or(destination).to_owned(),
            name: destination.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            is_folder,
            staging: staging.to_owned(),
            replaces_all: overwrite && written.is_none(),
            written: written.unwrap_or_default(),
            umask: None,
            read: BTreeMap::new(),
        }
    }

    pub(super) fn with_umask(self, umask: Option<u32>) -> Self {
        Self { umask, ..self }
    }

    /// Returns the items that must be in the staging folder before [`commit`](Self::commit).
    pub(super) fn list_absent(&mut self, items: &[Item]) -> Vec<Item> {
        let steps = self.plan(items);
        items.iter().zip(steps).filter(|(_, step)| step.way == Way::Staged).map(|(item, _)| item.clone()).collect()
    }

    /// Copies files to the staging folder if the user's folder has their bytes under another name. Adds them to `complete`.
    pub(super) fn copy_known(&mut self, absent: &[Item], complete: &mut BTreeSet<String>) {
        let wanted: Vec<_> = absent.iter().filter(|item| !complete.contains(&item.entry.path)).collect();
        let lengths: BTreeSet<_> = wanted.iter().map(|item| item.entry.len).collect();
        let folder = (!wanted.is_empty()).then(|| walk(&self.base.join(&self.name)).ok()).flatten();
        let mut holders = BTreeMap::new();
        for (name, path) in folder.into_iter().flat_map(|folder| folder.files) {
            if path.metadata().is_ok_and(|found| lengths.contains(&found.len())) {
                holders.extend(self.find_root(&format!("{}/{name}", self.name)).map(|root| (root, path)));
            }
        }
        for item in wanted {
            let (Some(holder), staged) = (holders.get(&item.entry.root), self.staging.join(&item.entry.path)) else {
                continue;
            };
            // Otherwise it is fetched.
            match copy_file(holder, &staged, item) {
                Ok(()) => drop(complete.insert(item.entry.path.clone())),
                Err(error) => tracing::debug!(target: "neblo", %error, "cannot copy a file that is there already"),
            }
        }
    }

    /// Puts all files in place, and deletes the staging folder. It calls `save` before and after, so a crash makes no file look edited.
    pub(super) fn commit(
        &mut self,
        items: &[Item],
        empty_folders: &[String],
        mut save: impl FnMut(&Written) -> Result<(), NodeProblem>,
    ) -> Result<Outcome, NodeProblem> {
        // The user may have changed files during the download.
        let (steps, mut outcome) = (self.plan(items), Outcome::default());
        let removed = self.record_removals(items, &steps, &mut outcome);
        let is_wanted = |(_, step): &(&Item, &Step)| !matches!(step.way, Way::Removed(_));
        for (Item { entry, .. }, Step { place, way }) in items.iter().zip(&steps).filter(is_wanted) {
            let path = self.locate(&entry.path);
            if *place != path && self.written.at(place).is_empty() {
                outcome.conflicts.push((path, place.clone()));
            }
            if *way != Way::Present {
                self.written.add(Mark::new(place.clone(), entry.root, State::Changing));
            }
        }
        save(&self.written)?;
        // Two files may swap their names, so all leave first. One that cannot leave is missing below.
        let mut left = Vec::new();
        for (item, step) in items.iter().zip(&steps) {
            let staged = self.staging.join(&item.entry.path);
            if let Way::Move(from) = &step.way
                && create_parent(&staged).and_then(|()| move_file(&self.base.join(from), &staged)).is_ok()
            {
                left.push(from);
            }
        }
        let taken = self.list_taken(items);
        for (Item { entry, .. }, Step { place, way }) in items.iter().zip(&steps).filter(is_wanted) {
            let placed = if *way == Way::Present { Ok(()) } else { self.place(entry, place, &taken, &mut outcome) };
            match placed {
                Ok(()) => {
                    // A file that was there keeps the stamp with which it was read. The user may have edited it since.
                    let known = self.find_known(place).filter(|(_, root)| *root == entry.root).map(|(stamp, _)| stamp);
                    let stamp = if *way == Way::Present { known } else { Stamp::read(&self.base.join(place)).ok() };
                    self.written.replace(Mark { stamp, ..Mark::new(place.clone(), entry.root, State::Placed) });
                    outcome.returned.extend(removed.get(place).cloned());
                }
                Err(error) => outcome.missing.push(Missing { path: entry.path.clone(), why: error.to_string() }),
            }
        }
        for from in left {
            // This fails for a folder that still has files.
            list_folders_above(from)
                .rev()
                .filter(|it| *it != self.name)
                .for_each(|it| _ = fs::remove_dir(self.base.join(it)));
        }
        for folder in empty_folders {
            let path = format!("{}/", self.locate(folder));
            if removed.contains(&path) || self.find_broken_link(&path).is_some() {
                continue;
            }
            match self.make_folders(&path, &taken, &mut outcome) {
                Ok(()) => self.written.replace(Mark::new(path, Root::default(), State::Placed)),
                Err(error) => outcome.missing.push(Missing { path: folder.clone(), why: error.to_string() }),
            }
        }
        let folder = self.base.join(&self.name);
        sync_all_below(&folder)
            .map_err(|error| NodeProblem::failed(format!("cannot write to {}: {error}", folder.display())))?;
        self.settle_marks();
        save(&self.written)?;
        let removed = delete_folder(&self.staging, Proof::Scratch).or_else(ignore_missing);
        removed.map_err(|error| NodeProblem::failed(format!("cannot delete {}: {error}", self.staging.display())))?;
        Ok(outcome)
    }

    /// Chooses place and way for each item.
    fn plan(&mut self, items: &[Item]) -> Vec<Step> {
        let taken = self.list_taken(items);
        let mut steps: Vec<_> = items.iter().map(|item| self.choose_place(&item.entry, &taken)).collect();
        let stays: BTreeSet<_> =
            steps.iter().filter(|step| step.way == Way::Present).map(|step| step.place.clone()).collect();
        let mut absent = BTreeMap::<Root, Vec<&mut Step>>::new();
        for (item, step) in items.iter().zip(&mut steps).filter(|(_, step)| step.way == Way::Staged) {
            absent.entry(item.entry.root).or_default().push(step);
        }
        let movable = self.written.iter().filter(|mark| absent.contains_key(&mark.root) && !stays.contains(&mark.path));
        for Mark { path, root, .. } in movable.cloned().collect::<Vec<_>>() {
            if self.is_file(&path)
                && self.find_root(&path) == Some(root)
                && let Some(step) = absent.get_mut(&root).and_then(Vec::pop)
            {
                step.way = Way::Move(path);
            }
        }
        self.follow_removals(items, &mut steps);
        steps
    }

    fn choose_place(&mut self, entry: &ManifestEntry, taken: &BTreeSet<String>) -> Step {
        let path = self.locate(&entry.path);
        let (mut place, mut besides) = (path.clone(), list_other_names(&path, SHARED, taken));
        loop {
            let found = self.base.join(&place).symlink_metadata().ok();
            let way = match found.as_ref().filter(|found| found.is_file()) {
                None if self.has_placed(&place, &entry.root) => Some(Way::Removed(place.clone())),
                None => {
                    let is_own = self.written.list_placed(&place).next().is_some();
                    found.is_none_or(|found| found.is_dir() && place == path && !is_own).then_some(Way::Staged)
                }
                Some(found) => {
                    let may_be_known = found.len() == entry.len || !self.written.at(&place).is_empty();
                    match may_be_known.then(|| self.find_root(&place)).flatten() {
                        Some(root) if root == entry.root => Some(Way::Present),
                        root => self.may_replace(&place, root).then_some(Way::Staged),
                    }
                }
            };
            match way {
                Some(way) => return Step { place, way },
                None => place = besides.next().unwrap_or_default(),
            }
        }
    }

    /// Whether the follower may replace the file at `path`, which has this root.
    fn may_replace(&self, path: &str, root: Option<Root>) -> bool {
        self.replaces_all || self.written.at(path).iter().any(|mark| Some(mark.root) == root)
    }

    /// Moves a file from the staging folder to its place.
    fn place(
        &mut self,
        entry: &ManifestEntry,
        place: &str,
        taken: &BTreeSet<String>,
        outcome: &mut Outcome,
    ) -> io::Result<()> {
        let staged = self.staging.join(&entry.path);
        match self.rename_to_place(&staged, place, taken, outcome) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                let copy = copy_beside(&staged, &self.base.join(place))?;
                self.rename_to_place(&copy, place, taken, outcome)
                    .inspect_err(|_| _ = delete_file(&copy, Proof::Duplicate))?;
                sync_folder_of(&copy)
            }
            renamed => renamed,
        }
    }

    fn rename_to_place(
        &mut self,
        staged: &Path,
        place: &str,
        taken: &BTreeSet<String>,
        outcome: &mut Outcome,
    ) -> io::Result<()> {
        let target = self.base.join(place);
        let changed = || io::Error::other("a file here has changed during the download");
        if !staged.is_file() {
            return Err(changed());
        }
        self.make_folders(place, taken, outcome)?;
        if !self.is_file(place) {
            if target.symlink_metadata().is_ok_and(|found| found.is_dir()) {
                remove_empty_folders(&target);
            }
            self.set_aside(place, taken, outcome)?;
            return rename_new(staged, &target);
        }
        // Before a file is replaced, only its bytes count. A stamp can miss an edit that came in the same instant.
        let before = Stamp::read(&target)?;
        if !self.may_replace(place, find_root(&target)) || Stamp::read(&target)? != before {
            self.written.distrust(place);
            return Err(changed());
        }
        rename_over(staged, &target)
    }

    /// Creates the folders above `path`.
    fn make_folders(&self, path: &str, taken: &BTreeSet<String>, outcome: &mut Outcome) -> io::Result<()> {
        if list_folders_above(path)
            .any(|folder| self.base.join(folder).is_symlink() && !self.base.join(folder).exists())
        {
            return Err(io::Error::other("a link above it leads nowhere"));
        }
        for folder in list_folders_above(path).filter(|folder| !self.base.join(folder).is_dir()) {
            self.set_aside(folder, taken, outcome)?;
            fs::create_dir(self.base.join(folder))?;
            // Some file systems have no modes.
            let _ = self.umask.map(|umask| apply_umask(&self.base.join(folder), umask));
        }
        Ok(())
    }

    /// Renames the file, folder or link at `path`, if there is one.
    fn set_aside(&self, path: &str, taken: &BTreeSet<String>, outcome: &mut Outcome) -> io::Result<()> {
        let exists = |path: &str| self.base.join(path).symlink_metadata().is_ok();
        if let Some(new) = exists(path).then(|| list_other_names(path, OLD, taken).find(|it| !exists(it))).flatten() {
            let (from, to) = (self.base.join(path), self.base.join(&new));
            if from.is_dir() { rename(&from, &to) } else { rename_new(&from, &to) }?;
            outcome.set_aside.push((path.to_owned(), new));
        }
        Ok(())
    }

    fn locate(&self, inside: &str) -> String {
        if self.is_folder { format!("{}/{inside}", self.name) } else { self.name.clone() }
    }

    fn is_file(&self, path: &str) -> bool {
        self.base.join(path).symlink_metadata().is_ok_and(|found| found.is_file())
    }

    /// Lists the [folded](fold) paths of all files and folders in the version.
    fn list_taken(&self, items: &[Item]) -> BTreeSet<String> {
        let mut taken = BTreeSet::new();
        for path in items.iter().map(|item| fold(&self.locate(&item.entry.path))) {
            taken.extend(list_folders_above(&path).map(str::to_owned));
            taken.insert(path);
        }
        taken
    }

    /// Returns the root of a file. It reads only one that has changed.
    fn find_root(&mut self, path: &str) -> Option<Root> {
        if let Some((_, root)) = self.find_known(path) {
            return Some(root);
        }
        let file = self.base.join(path);
        let (stamp, root) = (Stamp::read(&file).ok()?, find_root(&file)?);
        self.read.insert(path.to_owned(), (stamp, root));
        Some(root)
    }

    /// Returns stamp and root of a file that has not changed since it was read or written.
    fn find_known(&self, path: &str) -> Option<(Stamp, Root)> {
        let now = Stamp::read(&self.base.join(path)).ok()?;
        let marks = self.written.at(path).iter().filter(|mark| mark.path == path);
        let written = marks.filter_map(|mark| Some((mark.stamp?, mark.root)));
        self.read.get(path).copied().into_iter().chain(written).find(|(stamp, _)| *stamp == now)
    }
}

/// Lists `a (label).txt`, `a (label 2).txt` and so on, without the paths that the version needs.
fn list_other_names<'a>(path: &'a str, label: &'a str, taken: &'a BTreeSet<String>) -> impl Iterator<Item = String> {
    let (folder, name) = path.split_at(path.rfind('/').map_or(0, |at| at + 1));
    let (stem, ending) =
        name.split_at(name.rfind('.').filter(|at| *at > 0 && name.len() - at <= 16).unwrap_or(name.len()));
    let write = move |number: u64| {
        let mark = if number == 1 { format!(" ({label})") } else { format!(" ({label} {number})") };
        let room = MAX_NAME.saturating_sub(mark.len() + ending.len());
        let stem = (0..=room.min(stem.len())).rev().find_map(|end| stem.get(..end)).unwrap_or_default();
        format!("{folder}{stem}{mark}{ending}")
    };
    (1..).map(write).filter(|other| !taken.contains(&fold(other)))
}

fn create_parent(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))
}

/// Copies a file, and checks the copy. A failure leaves none.
fn copy_file(from: &Path, to: &Path, item: &Item) -> io::Result<()> {
    create_parent(to)?;
    let mut copy = File::create_new(to)?;
    let copied = File::open(from).and_then(|mut file| io::copy(&mut file, &mut copy));
    if copied.is_err() || find_root(to) != Some(item.entry.root) {
        drop(copy);
        return delete_file(to, Proof::Scratch).and(copied).and(Err(io::Error::other("the file has changed")));
    }
    // Some file systems have no attributes.
    let _ = item.attributes.unwrap_or_default().apply(&copy);
    Ok(())
}

#[cfg(test)]
mod tests;

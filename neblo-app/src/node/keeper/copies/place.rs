//! Carries out the user's choice of size and folder. A move first adds the copies to the new folder, then saves the choice, and only
//! then deletes the old folder. So a failure or a crash at any point loses nothing.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use neblo_platform::{
    paths::find_real,
    rights::{check_writable, make_folder_private},
};
use serde::{Deserialize, Serialize};

use super::Copies;
use crate::{
    formats::{
        metadata::kept_copy::{KeptCopy, Owner, Standing},
        units::human,
    },
    problem::NodeProblem,
    storage::kept_files::KeptFolder,
};

/// The usual folder, in the data directory.
const FOLDER: &str = "kept";
/// Begins the name of a folder elsewhere.
const PREFIX: &str = "neblo-kept-";
/// A smaller size is probably a number without its unit.
const LEAST_SIZE: u64 = 1_000_000;
/// Most folders that a keeper waits for. It then forgets the oldest.
const MAX_LEFTOVERS: usize = 16;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::node::keeper) struct KeeperSettings {
    pub(in crate::node::keeper) size: u64,
    /// A folder of the keeper's own on another disk. If it is missing, so is that disk.
    elsewhere: Option<PathBuf>,
}

impl KeeperSettings {
    pub(super) fn find_folder(&self, data_dir: &Path) -> KeptFolder {
        KeptFolder(self.elsewhere.clone().unwrap_or_else(|| data_dir.join(FOLDER)))
    }

    /// Reads the choices from the usual folder, after the database was lost.
    pub(super) fn recover(data_dir: &Path, owner: &Owner) -> Option<Self> {
        let label = KeptFolder(data_dir.join(FOLDER)).read_label()?;
        (label.owner.network == owner.network).then_some(Self { size: label.size, elsewhere: None })
    }
}

/// An earlier folder with copies, whose disk was missing or has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::node::keeper) struct Leftover {
    pub(in crate::node::keeper) path: PathBuf,
    /// Whether its copies move to the keeper's folder when it is back. Otherwise, they are deleted.
    pub(in crate::node::keeper) is_wanted: bool,
}

/// The user's choices. `None` leaves a choice as it is.
#[derive(Clone, Debug)]
pub(in crate::node::keeper) enum KeepOrder {
    Off,
    On { size: Option<u64>, dir: Option<PathBuf> },
}

fn explain(folder: &Path, error: &io::Error) -> NodeProblem {
    NodeProblem::failed(format!("cannot keep copies in {}: {error}", folder.display()))
        .advise("choose a folder that exists, has room, and that the node may write to")
}

fn has_own_name(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(PREFIX.as_bytes()))
}

impl Copies {
    /// Makes this node a keeper, changes its size or folder, or deletes all copies. No job may run while the folder changes.
    pub(in crate::node::keeper) fn configure(&self, order: KeepOrder) -> Result<(), NodeProblem> {
        if self.attached().is_some() {
            self.look_at_folder();
        }
        let KeepOrder::On { size, dir } = order else { return self.end() };
        let target = match (dir, self.folder()) {
            (Some(dir), _) => self.choose_folder(&dir)?,
            (None, current) => current.unwrap_or_else(|| KeptFolder(self.data_dir.join(FOLDER))),
        };
        let is_current = self.folder().as_ref() == Some(&target);
        let size_before = self.place().settings.as_ref().map(|settings| settings.size);
        let size = size.or(size_before).or_else(|| Some(target.read_label()?.size)).ok_or_else(|| {
            NodeProblem::usage("the size is missing").advise("name the most space for all copies, such as 200GB")
        })?;
        if size < LEAST_SIZE {
            return Err(NodeProblem::usage(format!("{} are too little to keep anything", human(size)))
                .advise("name a size with its unit, such as 200GB"));
        }
        self.check_size(size, (!is_current).then_some(&target))?;
        let elsewhere = Some(target.0.clone()).filter(|path| *path != self.data_dir.join(FOLDER));
        let (settings, leftovers) = (KeeperSettings { size, elsewhere }, self.place().leftovers.clone());
        if is_current {
            self.save_choices(Some(settings), leftovers)?;
            let _is_saved_tomorrow = self.attached().filter(KeptFolder::is_in_use).map(|it| self.save_label(&it));
            return Ok(());
        }
        self.move_to(&target, settings, leftovers)?;
        self.look_at_folder();
        Ok(())
    }

    /// Takes a folder back that another node has used meanwhile, because the user has named it again.
    fn reclaim(&self, folder: &KeptFolder) -> Result<(), NodeProblem> {
        if let Some(why) = self.find_obstacle(folder) {
            return Err(
                NodeProblem::usage(format!("the folder {} {why}", folder.0.display())).advise("choose another one")
            );
        }
        let Some(mut label) = folder.read_label() else { return Ok(()) };
        label.owner = self.owner.clone();
        folder.save_label(&label).map_err(|error| explain(&folder.0, &error))
    }

    /// Finds the kept folder in a folder that the user has named, or names a new one there.
    fn choose_folder(&self, dir: &Path) -> Result<KeptFolder, NodeProblem> {
        if !dir.is_absolute() {
            return Err(NodeProblem::usage("the node needs an absolute path"));
        }
        let (current, named) = (self.folder(), KeptFolder(dir.to_owned()));
        let is_meant = |it: &&KeptFolder| it.0 == dir || it.0.parent() == Some(dir);
        let found = if dir == self.data_dir {
            Some(KeptFolder(dir.join(FOLDER)))
        } else if named.read_label().is_some() || has_own_name(dir) && dir.is_dir() {
            Some(named)
        } else {
            let mut known: Vec<_> = self.place().leftovers.iter().map(|it| it.path.clone()).collect();
            known.extend(current.iter().map(|it| it.0.clone()));
            let is_known =
                |path: &Path| has_own_name(path) && known.iter().any(|it| it.file_name() == path.file_name());
            let inside = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| KeptFolder(entry.path()));
            let inside = inside.filter(|it| has_own_name(&it.0) || it.0.ends_with(FOLDER));
            let usable =
                inside.filter(|it| (is_known(&it.0) || it.read_label().is_some()) && self.find_obstacle(it).is_none());
            let best = usable.max_by_key(|it| (current.as_ref() == Some(it), is_known(&it.0), it.0.clone()));
            // Without its folder, this is the bare mount point of its disk.
            best.or_else(|| current.as_ref().filter(is_meant).cloned())
        };
        let target = found.unwrap_or_else(|| KeptFolder(dir.join(format!("{PREFIX}{:08x}", rand::random::<u32>()))));
        if current.as_ref() == Some(&target) {
            self.reclaim(&target)?;
            self.look_at_folder();
        }
        Ok(target)
    }

    /// Refuses a size that would delete adopted copies, or some of those that it has just found.
    fn check_size(&self, size: u64, target: Option<&KeptFolder>) -> Result<(), NodeProblem> {
        let read = |folder: &KeptFolder| -> Vec<KeptCopy> {
            let keys = folder.list_keys().unwrap_or_default();
            keys.iter().flat_map(|key| folder.find(key).read_records().unwrap_or_default()).collect()
        };
        let mut found = target.map(read).unwrap_or_default();
        let ledger = self.ledger();
        found.retain(|it| it.standing != Standing::Removed && !ledger.copies.contains_key(&it.id()));
        let (least, what) = match found.is_empty() {
            true => {
                let adopted = ledger.copies.values().filter(|it| it.retains_files() || it.is_adopted && it.is_shared());
                (adopted.map(|it| it.space).fold(0, u64::saturating_add), "the adopted copies")
            }
            false => (
                found.iter().map(|it| it.space).fold(ledger.count_used(), u64::saturating_add),
                "with those that are there, the copies",
            ),
        };
        if least <= size {
            return Ok(());
        }
        Err(NodeProblem::usage(format!("{what} take {}, which is more than {}", human(least), human(size)))
            .advise("name a larger size"))
    }

    fn move_to(
        &self,
        target: &KeptFolder,
        settings: KeeperSettings,
        mut leftovers: Vec<Leftover>,
    ) -> Result<(), NodeProblem> {
        let (before, source) = (self.folder(), self.attached());
        let parent = target.0.parent().unwrap_or(&target.0);
        let is_inside = |it: &KeptFolder| {
            find_real(parent).ok().zip(find_real(&it.0).ok()).is_some_and(|(parent, own)| parent.starts_with(own))
        };
        if source.as_ref().is_some_and(is_inside) {
            return Err(NodeProblem::usage("the copies cannot move into their own folder").advise("choose another one"));
        }
        let is_new = target.0.symlink_metadata().is_err();
        if is_new {
            fs::create_dir(&target.0).map_err(|error| explain(parent, &error))?;
        }
        let is_same = source.as_ref().is_some_and(|source| source.is_same(target));
        let has_moved = |path: &Path| has_own_name(path) && path.file_name() == target.0.file_name() && !path.exists();
        leftovers.retain(|it| it.path != target.0 && !has_moved(&it.path));
        let mut after = leftovers.clone();
        match (&source, before) {
            (Some(source), _) if !is_same => after.push(Leftover { path: source.0.clone(), is_wanted: false }),
            (None, Some(before)) if !has_moved(&before.0) => {
                after
                    .extend((!self.ledger().copies.is_empty()).then_some(Leftover { path: before.0, is_wanted: true }));
            }
            _ => {}
        }
        let settings_before = self.place().settings.clone();
        let fill = || -> Result<(), NodeProblem> {
            let mut leftovers = leftovers;
            self.reclaim(target)?;
            check_writable(&target.0).map_err(|error| explain(parent, &error))?;
            let _is_reported_later = make_folder_private(&target.0);
            if is_new {
                // After a crash, the keeper deletes the half of a move.
                leftovers.push(Leftover { path: target.0.clone(), is_wanted: false });
                self.save_state(settings_before.as_ref(), &leftovers, false)?;
            }
            if let Some(source) = source.as_ref().filter(|_| !is_same) {
                source.copy_into(target).map_err(|error| explain(parent, &error))?;
            }
            if !self.ledger().copies.is_empty() && target.read_label().is_none() {
                self.save_label(target).map_err(|error| explain(parent, &error))?;
            }
            self.save_choices(Some(settings), after)
        };
        if let Err(problem) = fill() {
            let _is_deleted_later = (is_new && target.remove().is_ok()).then(|| self.save_state_again(false));
            return Err(problem);
        }
        {
            let mut place = self.place();
            (place.attached, place.is_clean, place.trouble) = (None, false, None);
        }
        source.iter().filter(|_| !is_same).for_each(|source| _ = self.clear_leftover(&source.0));
        Ok(())
    }

    fn save_choices(&self, settings: Option<KeeperSettings>, mut leftovers: Vec<Leftover>) -> Result<(), NodeProblem> {
        leftovers.drain(..leftovers.len().saturating_sub(MAX_LEFTOVERS));
        self.save_state(settings.as_ref(), &leftovers, false)?;
        let mut place = self.place();
        self.ledger().size = settings.as_ref().map_or(0, |settings| settings.size);
        (place.settings, place.leftovers, place.generation) = (settings, leftovers, place.generation.wrapping_add(1));
        Ok(())
    }

    /// Ends the keeper. A folder that it cannot delete now stays among the leftovers.
    fn end(&self) -> Result<(), NodeProblem> {
        let (folder, attached, mut leftovers) = (self.folder(), self.attached(), self.place().leftovers.clone());
        let ids: Vec<_> = self.ledger().copies.keys().copied().collect();
        let own = folder.filter(|_| attached.is_some() || !ids.is_empty());
        leftovers.extend(own.map(|folder| Leftover { path: folder.0, is_wanted: false }));
        leftovers.iter_mut().for_each(|leftover| leftover.is_wanted = false);
        self.save_choices(None, leftovers)?;
        {
            let (mut place, mut ledger) = (self.place(), self.ledger());
            (place.attached, place.trouble, place.is_clean) = (None, None, false);
            (ledger.copies, ledger.strays) = Default::default();
            ledger.duty.end_shift();
        }
        self.store.remove_kept_copies(&ids)?;
        let Some(folder) = attached else { return Ok(()) };
        self.delete_leftover(&folder).map_err(|problem| problem.advise("the node tries again later"))
    }

    /// Moves in or deletes the copies of an earlier folder, if its disk is back.
    pub(in crate::node::keeper) fn clear_leftover(&self, path: &Path) -> Result<(), NodeProblem> {
        let Some(leftover) = self.place().leftovers.iter().find(|it| it.path == path).cloned() else { return Ok(()) };
        let (folder, current) = (KeptFolder(leftover.path), self.folder());
        let is_foreign = folder.read_label().is_some_and(|label| !self.is_owner(&folder, &label));
        if is_foreign || folder.0.is_dir() && current.as_ref().is_some_and(|current| folder.is_same(current)) {
            return self.forget_leftover(path);
        }
        // A folder that cannot be listed may have last copies.
        if leftover.is_wanted && (folder.is_in_use() || folder.0.is_dir() && folder.list_keys().is_err()) {
            let target = self.attached().filter(|_| self.find_obstacle(&folder).is_none());
            let target = target.ok_or_else(|| NodeProblem::failed("the copies cannot move now"))?;
            folder.copy_into(&target).map_err(|error| explain(&target.0, &error))?;
            self.place().attached = None;
            self.look_at_folder();
        }
        if folder.0.is_dir() { self.delete_leftover(&folder) } else { Ok(()) }
    }

    fn delete_leftover(&self, folder: &KeptFolder) -> Result<(), NodeProblem> {
        let failed =
            |error| NodeProblem::failed(format!("cannot delete the copies in {}: {error}", folder.0.display()));
        folder.remove().map_err(failed)?;
        self.forget_leftover(&folder.0)
    }

    fn forget_leftover(&self, path: &Path) -> Result<(), NodeProblem> {
        self.place().leftovers.retain(|it| it.path != path);
        Ok(self.save_state_again(false)?)
    }
}

impl Leftover {
    /// Returns whether its disk is back. Only the usual folder can be a bare mount point.
    pub(in crate::node::keeper) fn is_back(&self) -> bool {
        KeptFolder(self.path.clone()).is_in_use() || has_own_name(&self.path) && self.path.is_dir()
    }
}

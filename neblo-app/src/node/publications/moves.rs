//! Finds a published file or folder that its user has renamed or moved on its drive. All functions block on the disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use neblo_behaviour::Clock;
use neblo_platform::{
    disks::list_mounts,
    file_id::{Id, identify},
    paths::find_real,
};
use parking_lot::Mutex;

use crate::{
    formats::codes::link::Kind,
    storage::{content::Stamp, store::Publication},
};

/// Most files and folders that one search looks at. The nearest come first.
const MAX_VISITED: usize = 50_000;
/// Levels that it climbs above the old place.
const MAX_LEVELS_UP: usize = 3;
/// Time for which its result serves other sources of the same folder. A user may delete thousands at once.
const SEARCH_VALID_FOR: Duration = Duration::from_secs(5);
/// Time after which a search or an entry counts as hanging. Disks that sleep need up to eight seconds to spin up.
const HANGS_AFTER: Duration = Duration::from_secs(10);

/// The files and folders around one folder, by their inode numbers.
#[derive(Debug)]
struct Surroundings {
    /// The folder, and the time of its last change.
    centre: (PathBuf, Option<SystemTime>),
    began: Instant,
    /// The paths, and when the search has ended.
    result: OnceLock<(BTreeMap<u64, PathBuf>, Instant)>,
}

impl Surroundings {
    fn has_expired(&self, clock: &Clock) -> bool {
        match self.result.get() {
            Some((_, ended)) => clock.elapsed(*ended) > SEARCH_VALID_FOR,
            None => clock.elapsed(self.began) > HANGS_AFTER,
        }
    }
}

/// Returns whether a user who moves something into this folder deletes or hides it.
fn is_trash(name: &str) -> bool {
    name.starts_with('.') || ["$recycle.bin", "#recycle", "@recycle", "trash"].contains(&name.to_lowercase().as_str())
}

/// The entries whose drives are being asked, each since when.
#[derive(Debug, Default)]
struct Asked(Mutex<BTreeMap<PathBuf, Instant>>);

impl Asked {
    /// Identifies an entry, unless an earlier search still waits for it. The list of mounts does not name every drive.
    fn identify(&self, path: &Path, clock: &Clock) -> Option<Id> {
        let since = *self.0.lock().entry(path.to_owned()).or_insert_with(|| clock.now());
        if clock.elapsed(since) > HANGS_AFTER {
            return None;
        }
        let id = identify(path).ok();
        self.0.lock().remove(path);
        id
    }
}

fn list_surroundings(centre: &Path, asked: &Asked, clock: &Clock) -> BTreeMap<u64, PathBuf> {
    let mut paths = BTreeMap::new();
    let Ok((device, _)) = identify(centre) else { return paths };
    // The search skips other drives. They may hang, and a file that moved there has a new inode anyway.
    let mounts = BTreeSet::from_iter(list_mounts());
    let above: BTreeSet<_> = centre.ancestors().take(MAX_LEVELS_UP + 1).collect();
    let mut folders = VecDeque::from([centre.to_owned()]);
    let mut visited = 0;
    while let Some(folder) = folders.pop_front() {
        if let Some(parent) = folder.parent()
            && above.contains(folder.as_path())
            && above.contains(parent)
            && !mounts.contains(&folder)
            && identify(parent).is_ok_and(|(other, _)| other == device)
        {
            folders.push_back(parent.to_owned());
        }
        for entry in fs::read_dir(&folder).into_iter().flatten().flatten().take(MAX_VISITED - visited) {
            visited += 1;
            let path = entry.path();
            if !mounts.contains(&path)
                && !is_trash(&entry.file_name().to_string_lossy())
                && let Some(kind) = entry.file_type().ok().filter(|kind| !kind.is_symlink())
                && let Some((_, inode)) = asked.identify(&path, clock).filter(|(other, _)| *other == device)
            {
                if kind.is_dir() && !above.contains(path.as_path()) {
                    folders.push_back(path.clone());
                }
                paths.entry(inode).or_insert(path);
            }
        }
        if visited == MAX_VISITED {
            break;
        }
    }
    paths
}

/// Searches for sources that have moved.
#[derive(Debug, Default)]
pub(super) struct MovedSources {
    last_search: Mutex<Option<Arc<Surroundings>>>,
    asked: Asked,
}

impl MovedSources {
    /// Frees the memory of the last search.
    pub(super) fn end_search(&self) {
        self.last_search.lock().take();
    }

    /// Returns the new place of a source that had this inode number. `None` while its old path exists.
    pub(super) fn find(
        &self,
        publication: &Publication,
        inode: u64,
        known: Option<&PathBuf>,
        clock: &Clock,
    ) -> Option<PathBuf> {
        // A new file or folder may have got the number of a deleted one.
        let is_source = |path: &PathBuf| {
            identify(path).is_ok_and(|(_, found)| found == inode)
                && match publication.metadata.kind {
                    Kind::Collection => path.is_dir(),
                    Kind::File => Stamp::read(path).is_ok_and(|it| it.fingerprint() == publication.fingerprint),
                }
        };
        if publication.path.exists() {
            return None;
        }
        let search = || self.search(known.unwrap_or(&publication.path), inode, clock).filter(is_source);
        known.cloned().filter(is_source).or_else(search)
    }

    fn search(&self, gone: &Path, inode: u64, clock: &Clock) -> Option<PathBuf> {
        let folder = find_real(gone.ancestors().skip(1).find(|folder| folder.is_dir())?).ok()?;
        let centre = (folder.clone(), fs::metadata(&folder).and_then(|it| it.modified()).ok());
        let search = {
            let mut last = self.last_search.lock();
            last.take_if(|it| it.centre != centre || it.has_expired(clock));
            last.get_or_insert_with(|| Arc::new(Surroundings { centre, began: clock.now(), result: OnceLock::new() }))
                .clone()
        };
        // Only sources of the same folder wait for each other.
        let (paths, _) = search.result.get_or_init(|| (list_surroundings(&folder, &self.asked, clock), clock.now()));
        paths.get(&inode).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moved_folder_is_found_unless_it_is_in_the_trash() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| find_real(dir.path()).unwrap().join("users/ben").join(name);
        for folder in ["pictures/2026/holiday", "archive/old", ".local/share/Trash/files", "$RECYCLE.BIN"] {
            fs::create_dir_all(path(folder)).unwrap();
        }
        let published = path("pictures/2026/holiday");
        let (_, inode) = identify(&published).unwrap();
        let places =
            ["pictures/2026/summer", "archive/old/holiday", ".local/share/Trash/files/holiday", "$RECYCLE.BIN/holiday"];
        let find = |place| {
            fs::rename(&published, path(place)).unwrap();
            let found = MovedSources::default().search(&published, inode, &Clock::system());
            fs::rename(path(place), &published).unwrap();
            found
        };
        assert_eq!(places.map(find), [Some(path(places[0])), Some(path(places[1])), None, None]);
    }
}

//! Proves that a user has deleted or edited a file: the node has seen it on a drive, and that very drive lacks it now.
//!
//! A backup may be restored before the files that it names, even on the same drive. A renamed home takes all files away from their paths.
//! So a sighting counts only for the database's file that has saved it, at the same place. All functions block on the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use neblo_platform::disks::is_top_of_drive;
use serde::{Deserialize, Serialize};

use crate::{formats::names::list_folders_above, storage::mount::DriveLocation};

/// The published files in a user's file or folder.
pub(crate) struct SourceFiles<'a> {
    pub(crate) path: &'a Path,
    /// Their paths inside it, sorted. A single file has the empty name. The place of a name is the number of its file.
    pub(crate) names: Vec<&'a str>,
}

impl SourceFiles<'_> {
    pub(crate) fn locate(&self, name: &str) -> PathBuf {
        if name.is_empty() { self.path.to_owned() } else { self.path.join(name) }
    }
}

/// The numbers of the files that their own drive no longer has as they were.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct MissingFiles(BTreeSet<usize>);

impl MissingFiles {
    pub(crate) fn contains(&self, number: usize) -> bool {
        self.0.contains(&number)
    }
}

/// Says where the node has last seen the files of a publication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sighting {
    /// Identifies the file of the database.
    database: String,
    /// The drive of the source under the empty name, and each other drive under the folder at which it begins.
    drives: BTreeMap<String, DriveLocation>,
    /// The numbers of the files that it has not seen there.
    unseen: BTreeSet<usize>,
}

impl Sighting {
    /// Records that the node has just read all files.
    pub(crate) fn take(source: &SourceFiles<'_>, database: &str) -> Option<Self> {
        Self::take_at(DriveLocation::of_source(&source.path.canonicalize().ok()?).ok()?, source, database)
    }

    /// Does the same for a source whose `place` the node has just identified.
    pub(crate) fn take_at(place: DriveLocation, source: &SourceFiles<'_>, database: &str) -> Option<Self> {
        let mut drives = BTreeMap::from([(String::new(), place)]);
        let folders: BTreeSet<_> = source.names.iter().flat_map(|name| list_folders_above(name)).collect();
        for folder in folders {
            let path = source.locate(folder);
            if is_top_of_drive(&path) {
                drives.insert(folder.to_owned(), DriveLocation::of(&path).ok()?);
            }
        }
        Some(Self { database: database.to_owned(), drives, unseen: BTreeSet::new() })
    }

    /// Stands in for a publication that has no sighting yet, but the place where it was published.
    ///
    /// Nothing says whether the database was restored since. So only that very folder counts, and not its whole drive.
    pub(crate) fn from_place(place: DriveLocation, database: &str) -> Self {
        let place = DriveLocation { disk: None, drive: None, ..place };
        Self { database: database.to_owned(), drives: [(String::new(), place)].into(), unseen: BTreeSet::new() }
    }

    /// Whether the path of a source leads to the drive on which the node has seen it.
    pub(crate) fn is_on_its_drive(&self, path: &Path) -> bool {
        self.drives.get("").zip(find_nearest_folder(path)).is_some_and(|(seen, folder)| seen.shares_drive_with(folder))
    }

    /// Looks at all files. Returns those that are proven to be missing, and the next sighting if any file is there.
    ///
    /// `is_there` gets the number and the path of a file, and says whether it is as it was published.
    pub(crate) fn review(
        last: Option<&Self>,
        source: &SourceFiles<'_>,
        database: &str,
        is_there: impl Fn(usize, &Path) -> bool,
    ) -> (MissingFiles, Option<Self>) {
        let last = last.filter(|last| last.database == database);
        let mut seen = Vec::new();
        let mut missing = BTreeSet::new();
        let mut unseen = BTreeSet::new();
        let mut compared = BTreeMap::new();
        for (number, name) in source.names.iter().enumerate() {
            let path = source.locate(name);
            if is_there(number, &path) {
                seen.push(*name);
                continue;
            }
            let has_its_drive = last.and_then(|last| last.find_drive(number, name)).is_some_and(|(top, drive)| {
                let Some(folder) = find_nearest_folder(&path) else { return false };
                *compared.entry((top, folder.to_owned())).or_insert_with(|| drive.shares_drive_with(folder))
            });
            // The drive may have been mounted since the first look.
            if has_its_drive && !is_there(number, &path) {
                missing.insert(number);
            } else {
                unseen.insert(number);
            }
        }
        if seen.is_empty() {
            return (MissingFiles(missing), None);
        }
        let next = Self::take(&SourceFiles { path: source.path, names: seen }, database);
        (MissingFiles(missing), next.map(|next| Self { unseen, ..next }))
    }

    /// Returns the drive on which the node has seen a file, with the folder at which that begins.
    fn find_drive(&self, number: usize, name: &str) -> Option<(&String, &DriveLocation)> {
        if self.unseen.contains(&number) {
            return None;
        }
        list_folders_above(name).rev().chain([""]).find_map(|folder| self.drives.get_key_value(folder))
    }
}

fn find_nearest_folder(path: &Path) -> Option<&Path> {
    path.ancestors().find(|folder| folder.is_dir())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    const NAMES: [&str; 3] = ["a", "b", "day/c"];

    /// An album, with what a node has saved about it.
    struct Album {
        path: PathBuf,
        database: &'static str,
        sighting: Option<Sighting>,
    }

    impl Album {
        fn publish(path: PathBuf) -> Self {
            let mut album = Self { path, database: "first", sighting: None };
            NAMES.iter().for_each(|name| album.write(name));
            assert_eq!(album.list_missing(), [""; 0]);
            album
        }

        fn write(&self, name: &str) {
            fs::create_dir_all(self.path.join(name).parent().unwrap()).unwrap();
            fs::write(self.path.join(name), name).unwrap();
        }

        fn list_missing(&mut self) -> Vec<&'static str> {
            let source = SourceFiles { path: &self.path, names: NAMES.to_vec() };
            let (missing, next) = Sighting::review(self.sighting.as_ref(), &source, self.database, |_, it| it.exists());
            self.sighting = next.or(self.sighting.take());
            missing.0.into_iter().map(|number| NAMES[number]).collect()
        }
    }

    #[test]
    fn files_are_missing_on_their_own_drive_even_without_their_folders() {
        let drive = tempfile::tempdir_in("/dev/shm").unwrap();
        let mut album = Album::publish(drive.path().join("pictures/album"));
        fs::remove_file(album.path.join("a")).unwrap();
        assert_eq!(album.list_missing(), ["a"]);
        assert_eq!(album.list_missing(), ["a"]);
        fs::remove_dir_all(drive.path().join("pictures")).unwrap();
        assert_eq!(album.list_missing(), NAMES);
    }

    #[test]
    fn after_a_restore_a_file_is_missing_only_once_it_was_seen() {
        let drive = tempfile::tempdir().unwrap();
        let mut album = Album::publish(drive.path().join("album"));
        fs::remove_dir_all(&album.path).unwrap();
        album.database = "restored";
        assert_eq!(album.list_missing(), [""; 0]);
        album.write("a");
        album.write("b");
        assert_eq!(album.list_missing(), [""; 0]);
        fs::remove_file(album.path.join("a")).unwrap();
        assert_eq!(album.list_missing(), ["a"]);
    }

    #[test]
    fn another_drive_at_the_same_path_proves_nothing() {
        let home = tempfile::tempdir().unwrap();
        let drive = tempfile::tempdir_in("/dev/shm").unwrap();
        for top in ["one", "two/day"] {
            let link = home.path().join(top);
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            symlink(drive.path(), &link).unwrap();
            let mut album = Album::publish(home.path().join(top.trim_end_matches("/day")));
            fs::remove_file(&link).unwrap();
            assert_eq!(album.list_missing(), [""; 0]);
            fs::create_dir(&link).unwrap();
            assert_eq!(album.list_missing(), [""; 0]);
        }
    }
}

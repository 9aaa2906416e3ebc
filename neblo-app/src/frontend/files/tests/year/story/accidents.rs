//! Accidents with data directories and drives, and the survey of all disks that shows whether a node has made them worse.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::{Fact, KEEPERS, PUBLISHERS, Way, Year};
use crate::storage::content::find_root;

/// The publisher whose disk dies.
const UNLUCKY: usize = PUBLISHERS.start;
/// The files that the guide names for a backup.
const BACKUP: [&str; 3] = ["identity", "neblo.toml", "neblo.sqlite"];

#[derive(Clone, Copy, Debug)]
enum Accident {
    /// The data directory gets another path.
    Moved,
    /// The node opens it through a symbolic link.
    Linked,
    /// It is copied, and the node goes on with the copy.
    Copied,
    /// A disk dies. Its user restores the backup, and starts the node before most of her files are back.
    PartlyRestored,
}

fn list_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let kind = entry.file_type().unwrap();
        if kind.is_dir() {
            files.extend(list_files(&entry.path()));
        } else if kind.is_file() {
            files.push(entry.path());
        }
    }
    files
}

fn copy_files(from: &Path, to: &Path, is_meant: impl Fn(&str) -> bool) {
    for file in list_files(from) {
        let inside = file.strip_prefix(from).unwrap();
        if is_meant(inside.to_str().unwrap()) {
            fs::create_dir_all(to.join(inside).parent().unwrap()).unwrap();
            fs::copy(&file, to.join(inside)).unwrap();
        }
    }
}

impl Year<'_> {
    /// Publishes the albums that accidents can harm most. Nobody changes, adopts or unpublishes them.
    pub(super) async fn prepare_accidents(&mut self) {
        let dropped = PUBLISHERS.map(|publisher| (publisher, Way::Dropped));
        for (publisher, way) in dropped.chain([(UNLUCKY, Way::AtOnce); 2]) {
            let name = self.create_album(publisher, way).await;
            self.albums.get_mut(&name).unwrap().is_spared = true;
        }
        self.watch(20).await;
    }

    /// Notes for each album which of its files any publisher or keeper has.
    pub(super) fn survey(&mut self) {
        let data_dirs = KEEPERS.chain(PUBLISHERS).map(|node| self.locate_data(node));
        let mut folders: Vec<_> = data_dirs.flat_map(|data| [data.join("copies"), data.join("kept")]).collect();
        folders.extend(self.albums.keys().map(|name| self.locate_album(name)));
        let files = folders.iter().flat_map(|folder| list_files(folder));
        let hashes: BTreeSet<_> = files.filter_map(|file| find_root(&file)).collect();
        for name in self.list_albums(|album| !album.is_unpublished) {
            let surviving = self.albums[&name].hashes.iter().filter(|(_, hash)| hashes.contains(*hash));
            let names = surviving.map(|(file, _)| file.clone()).collect();
            self.note(&name, Fact::Surveyed(names));
        }
    }

    /// Causes the next kind of accident, while all nodes are off.
    pub(super) fn cause_accident(&mut self) {
        let all = [Accident::Moved, Accident::PartlyRestored, Accident::Linked, Accident::Copied];
        let number = self.count("an accident");
        let accident = all[(number - 1) % all.len()];
        println!("{}: {accident:?}", self.now());
        for node in KEEPERS.chain(PUBLISHERS) {
            let old = fs::canonicalize(self.locate_data(node)).unwrap();
            let new = self.dir.join(format!("node-{node}-{number}"));
            match accident {
                Accident::Moved => fs::rename(&old, &new).unwrap(),
                #[cfg(unix)]
                Accident::Linked => std::os::unix::fs::symlink(&old, &new).unwrap(),
                Accident::Copied => copy_files(&old, &new, |_| true),
                Accident::PartlyRestored if node == UNLUCKY => {
                    copy_files(&old, &new, |file| BACKUP.iter().any(|name| file.starts_with(name)));
                    self.destroy_albums();
                }
                _ => continue,
            }
            self.data_dirs[node] = new;
        }
        self.survey();
    }

    /// Destroys the albums of the unlucky publisher. Of every second one, a single file is back.
    fn destroy_albums(&mut self) {
        let own = self.list_albums(|album| album.publisher == UNLUCKY && !album.is_unpublished);
        for (number, name) in own.into_iter().enumerate() {
            let folder = self.locate_album(&name);
            let restored = fs::read(folder.join("a.txt")).ok().filter(|_| number.is_multiple_of(2));
            let _is_gone = fs::remove_dir_all(&folder);
            if let Some(bytes) = restored {
                fs::create_dir(&folder).unwrap();
                fs::write(folder.join("a.txt"), bytes).unwrap();
            }
            let album = self.albums.get_mut(&name).unwrap();
            album.is_current = false;
            album.is_spared = true;
            self.note(&name, Fact::Destroyed);
        }
    }

    /// Lets the drive without an id hang for one check. Its files seem to be gone meanwhile.
    pub(super) async fn hang_drive(&mut self) {
        let publisher = PUBLISHERS.end - 1;
        if !self.nodes.contains_key(&publisher) || !self.count("a session with the drive").is_multiple_of(3) {
            return;
        }
        let service = self.service(publisher);
        let aside = self.drive_without_id.with_extension("hangs");
        println!("{}: the drive of {publisher} hangs", self.now());
        service.disks().set_silent(&self.drive_without_id, true);
        fs::rename(&self.drive_without_id, &aside).unwrap();
        service.publications.check_publications().await;
        self.watch(5).await;
        fs::rename(&aside, &self.drive_without_id).unwrap();
        service.disks().set_silent(&self.drive_without_id, false);
        service.publications.check_publications().await;
    }
}

#[cfg(unix)]
use std::os::unix::fs::symlink;

use super::*;
use crate::storage::content::Extras;

struct Home {
    dir: tempfile::TempDir,
}

impl Home {
    fn new() -> Self {
        let home = Self { dir: tempfile::tempdir().unwrap() };
        home.write(&["documents/own.txt", "data/neblo/neblo.sqlite", "data/neblo-choir/neblo.sqlite"]);
        home
    }

    fn path(&self, inside: &str) -> PathBuf {
        self.dir.path().join(inside)
    }

    fn write(&self, files: &[&str]) {
        for path in files.iter().map(|it| self.path(it)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        }
    }

    /// Each call is a new start of the node.
    fn open(&self, node: &str) -> Fetched {
        Fetched::open(&self.path("data").join(node)).unwrap()
    }

    fn fetch(&self, node: &str, destination: &str, files: &[&str]) {
        let (fetched, destination) = (self.open(node), self.path(destination));
        fetched.record_destination(&destination).unwrap();
        fetched.record_files(&destination, files.iter().map(|it| self.path(it))).unwrap();
        self.write(files);
        fetched.record_arrival(&destination).unwrap();
    }

    /// Lists the files and empty folders that `source` would share with all options.
    fn list_shared(&self, source: &str) -> Vec<String> {
        let (fetched, source) = (self.open("neblo"), self.path(source));
        let mut filter = fetched.create_filter(&source).unwrap();
        let found = Extras::ALL.walk_own(&source, &mut |path, is_folder| filter.judge(path, is_folder)).unwrap();
        found.files.into_iter().map(|(name, _)| name).chain(found.empty_folders).collect()
    }
}

#[cfg(unix)]
#[test]
fn downloads_stay_out_of_the_folders_above_them_but_can_be_shared_by_themselves() {
    let home = Home::new();
    symlink(home.path("documents"), home.path("alias")).unwrap();
    home.fetch("neblo", "documents/clinic", &["documents/clinic/results/1.txt"]);
    home.fetch("neblo", "alias/letter.txt", &["alias/letter.txt"]);
    home.fetch("neblo-choir", "documents/songs", &["documents/songs/1.txt"]);
    for source in ["documents", "alias", "documents/"] {
        assert_eq!(home.list_shared(source), ["own.txt"], "{source}");
    }
    assert_eq!(home.list_shared("documents/clinic"), ["results/1.txt"]);
    home.fetch("neblo", "documents/clinic/bill.txt", &["documents/clinic/bill.txt"]);
    assert_eq!(home.list_shared("documents/clinic"), ["results/1.txt"]);
    assert!(!String::from_utf8_lossy(&fs::read(home.path("data/neblo/fetched")).unwrap()).contains("clinic"));
}

#[test]
fn a_download_stays_out_under_another_name_until_it_moves_to_another_folder() {
    let home = Home::new();
    home.fetch("neblo", "documents/clinic", &["documents/clinic/1.txt"]);
    fs::rename(home.path("documents"), home.path("papers")).unwrap();
    fs::rename(home.path("papers/clinic"), home.path("papers/ann")).unwrap();
    let knows_creation = home.path("papers").metadata().unwrap().created().is_ok();
    assert_eq!(home.list_shared("papers") == ["own.txt"], knows_creation);
    fs::create_dir(home.path("papers/public")).unwrap();
    fs::rename(home.path("papers/ann"), home.path("papers/public/ann")).unwrap();
    assert_eq!(home.list_shared("papers"), ["own.txt", "public/ann/1.txt"]);
}

#[cfg(unix)]
#[test]
fn of_a_folder_with_own_files_and_behind_a_link_only_the_fetched_files_stay_out() {
    let home = Home::new();
    home.write(&["documents/notes/mine.txt"]);
    home.fetch("neblo", "documents/notes", &["documents/notes/theirs.txt", "documents/notes/new/1.txt"]);
    home.fetch("neblo", "club", &["club/a.txt"]);
    symlink(home.path("documents"), home.path("club/films")).unwrap();
    home.fetch("neblo", "club", &["club/b.txt", "club/films/1.bin", "club/films/more/2.bin"]);
    assert_eq!(home.list_shared("documents"), ["notes/mine.txt", "own.txt"]);
    assert_eq!(home.list_shared("club"), ["a.txt", "b.txt"]);
}

#[cfg(unix)]
#[test]
fn kept_copies_and_data_directories_stay_out_even_with_secrets() {
    let home = Home::new();
    let renamed = format!("documents/{}/outboards/tree", "ab".repeat(32));
    home.write(&["documents/neblo-kept-1/a", &renamed, "documents/node/neblo.sqlite", "documents/big/list"]);
    home.write(&["documents/copies of friends/.neblo-kept"]);
    symlink(home.path("documents/big"), home.path("data/neblo-choir/outboards")).unwrap();
    assert_eq!(home.list_shared("documents"), ["own.txt"]);
    home.write(&["documents/node/kept/a", "documents/node/catalogue"]);
    assert_eq!(home.list_shared("documents/node"), ["neblo.sqlite"]);
}

#[cfg(unix)]
#[test]
fn the_record_takes_over_earlier_downloads_once_and_survives_half_a_key() {
    let home = Home::new();
    home.write(&["documents/old.txt"]);
    symlink(home.path("documents"), home.path("alias")).unwrap();
    let (fetched, old) = (home.open("neblo"), home.path("alias/old.txt"));
    assert_eq!(fetched.adopt(vec![old.clone()]).unwrap().len(), 1);
    fetched.record_earlier(&old).unwrap();
    assert_eq!(home.open("neblo").adopt(vec![old]).unwrap().len(), 0);
    fs::File::options().append(true).open(home.path("data/neblo/fetched")).unwrap().write_all(b"half").unwrap();
    home.fetch("neblo", "documents/new.txt", &["documents/new.txt"]);
    assert_eq!(home.list_shared("documents"), ["own.txt"]);
}

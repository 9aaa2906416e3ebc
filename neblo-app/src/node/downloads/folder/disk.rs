//! A downloaded folder on disk: checks existing files and moves new ones into place.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use neblo_durable::{sync_all_below, sync_folder_of};
use neblo_platform::{
    disks::check_length,
    file_id::identify,
    rename::{rename, rename_new, rename_over},
};

use super::{super::destination::is_file, Item, Missing, staging::sort_staging};
use crate::{
    node::downloads::drives::OpenFolder,
    problem::{Code, NextStep, NodeProblem},
    storage::{
        content::{MAX_SMALL, PartFile, check_space, consume},
        deletion::{Proof, delete_file},
        mount::is_empty_folder,
    },
};

/// Longest path that every disk takes. Longer ones are tried first, because some encrypted file systems refuse them.
const MAX_SAFE_PATH: usize = 143;

/// The remaining work for a folder.
#[derive(Debug, Default)]
pub(super) struct Todo {
    pub(super) missing: Vec<Item>,
    /// Files that the disk cannot hold.
    pub(super) impossible: Vec<Missing>,
    /// Bytes already on disk.
    pub(super) present: u64,
    /// Whether the destination exists and lacks only some files.
    pub(super) completes: bool,
}

/// Checks which files exist. Refuses a destination that holds another folder. Fetches changed files only with
/// `overwrite`. Blocks on the disk.
pub(super) fn find_missing(
    items: Vec<Item>,
    staging: &Path,
    destination: &Path,
    overwrite: bool,
) -> Result<Todo, NodeProblem> {
    let completes = destination.is_dir();
    let mut todo = Todo { completes, ..Todo::default() };
    let (mut is_known, mut absent) = (is_empty_folder(destination), Vec::new());
    for item in consume(items) {
        let entry = &item.entry;
        let there = destination.join(&entry.path);
        let found = completes.then(|| there.symlink_metadata().ok()).flatten();
        if let Some(found) = found {
            if let Some(why) = find_duplicate_id(&item, destination) {
                todo.impossible.push(Missing { path: item.entry.path, why });
                continue;
            }
            is_known = true;
            if is_file(&there, &entry.root, entry.len) {
                todo.present = todo.present.saturating_add(entry.len);
                continue;
            }
            if !overwrite || !found.is_file() {
                return Err(NodeProblem::usage(format!("{} exists already and is another file", there.display()))
                    .next(NextStep::ChooseNameOrOverwrite));
            }
        }
        absent.push(item);
    }
    let complete = sort_staging(staging, &absent)?;
    let todo = find_staged(absent, &complete, staging, todo)?;
    if completes && !is_known && !todo.missing.is_empty() {
        return Err(NodeProblem::usage(format!("{} exists already, with other files", destination.display()))
            .next(NextStep::ChooseName));
    }
    Ok(todo)
}

/// Adds the files that the destination lacks to `todo`. Those in `complete` are in the staging folder. Blocks on the disk.
pub(super) fn find_staged(
    absent: Vec<Item>,
    complete: &BTreeSet<String>,
    staging: &Path,
    mut todo: Todo,
) -> Result<Todo, NodeProblem> {
    let mut needed = 0u64;
    for item in consume(absent) {
        let (entry, path) = (&item.entry, staging.join(&item.entry.path));
        if complete.contains(&entry.path) {
            todo.present = todo.present.saturating_add(entry.len);
            if entry.len > MAX_SMALL {
                // The node may have stopped just after it renamed the complete file.
                PartFile::remove(&path, &entry.root).map_err(|error| NodeProblem::failed(error.to_string()))?;
            }
        } else {
            let kept = PartFile::find_kept(&path, &entry.root, entry.len);
            todo.present = todo.present.saturating_add(kept);
            needed = needed.saturating_add(entry.len.saturating_sub(kept));
            todo.missing.push(item);
        }
    }
    check_space(staging, needed).map_err(|error| NodeProblem::failed(error.to_string()))?;
    Ok(todo)
}

pub(super) fn make_folder(path: &Path) -> Result<(), NodeProblem> {
    fs::create_dir_all(path).map_err(|error| {
        NodeProblem::failed(format!("cannot make the folder {}: {error}", path.display()))
            .next(NextStep::ChooseWritableFolder)
    })
}

/// The reason why a file cannot be in `folder`, if any. USB sticks refuse some names and long files, and take `README`
/// and `readme` for one name. Creates the folder above the file. Blocks on the disk.
pub(super) fn find_obstacle(item: &Item, folder: &Path) -> Option<String> {
    let (path, len) = (folder.join(&item.entry.path), item.entry.len);
    let is_long = len > u64::from(u32::MAX);
    if let Some(why) = find_duplicate_id(item, folder) {
        return Some(why);
    }
    let made = path.parent().map_or(Ok(()), fs::create_dir_all);
    let is_taken =
        |error: &io::Error| matches!(error.kind(), io::ErrorKind::AlreadyExists | io::ErrorKind::NotADirectory);
    if path.is_dir() || made.as_ref().is_err_and(is_taken) {
        return Some("this disk cannot tell a file of the folder from one of its folders".into());
    }
    if !is_long
        && item.entry.path.len() <= MAX_SAFE_PATH
        && !item.entry.path.contains(['<', '>', ':', '"', '|', '?', '*'])
    {
        return None;
    }
    let tried = made.and_then(|()| File::create_new(&path)).and_then(|file| {
        let checked = check_length(&file, &path, len);
        delete_file(&path, Proof::Scratch).and(checked)
    });
    match tried.map_err(|error| error.kind()) {
        Err(io::ErrorKind::InvalidInput | io::ErrorKind::InvalidFilename) => {
            Some("this disk does not allow the name".into())
        }
        Err(io::ErrorKind::FileTooLarge) => Some("the file is too long for this disk".into()),
        // Other errors concern all files.
        _ => None,
    }
}

/// The reason why a file would replace another one with nearly the same name.
pub(super) fn find_duplicate_id(item: &Item, folder: &Path) -> Option<String> {
    let alike = item.alike.as_ref()?;
    let (one, other) = (folder.join(alike), folder.join(&item.entry.path));
    // Folders have folded names here. So `make` may be the name of this file and stand for the folder `MAKE`.
    let is_itself = *alike == item.entry.path && !other.is_dir();
    (!is_itself && identify(&one).ok()? == identify(&other).ok()?)
        .then(|| format!("this disk cannot tell it from {alike}"))
}

/// Renames the staging folder, or moves its files into the existing destination. Both are in the folder `above`. Blocks on
/// the disk.
pub(super) fn put_in_place(
    staging: &Path,
    destination: PathBuf,
    above: &OpenFolder,
    completes: bool,
    overwrite: bool,
) -> Result<PathBuf, NodeProblem> {
    sync_staging(staging)?;
    let placed = if !above.is_in_place() {
        // Another drive may have been mounted here, with an unfinished download of the same folder.
        Err(io::Error::other("another drive or folder has its place"))
    } else if completes {
        add_files(staging, &destination, overwrite).and_then(|()| sync_all_below(&destination))
    } else {
        // `rename` never replaces a folder that has files. They may exist nowhere else.
        rename(staging, &destination).and_then(|()| sync_folder_of(&destination))
    };
    placed.map(|()| destination.clone()).map_err(|error| {
        NodeProblem::new(
            Code::Partial,
            format!(
                "all files are in {}, but the folder cannot be renamed to {}: {error}",
                staging.display(),
                destination.display()
            ),
        )
        .advise("move away what has that name, then try again")
    })
}

/// Without this, a crash could leave empty files under their final names.
pub(super) fn sync_staging(staging: &Path) -> Result<(), NodeProblem> {
    sync_all_below(staging).map_err(|error| {
        NodeProblem::new(Code::Partial, format!("the disk lost a part of {}: {error}", staging.display()))
            .advise("check that the disk has room and works, then try again")
    })
}

/// Moves files into a folder. Replaces existing ones only with `overwrite`.
fn add_files(from: &Path, to: &Path, overwrite: bool) -> io::Result<()> {
    let entries = match fs::read_dir(from) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if !entry.file_type()?.is_dir() {
            let replaces = overwrite && target.symlink_metadata().is_ok_and(|found| found.is_file());
            if replaces {
                rename_over(&entry.path(), &target)?
            } else {
                rename_new(&entry.path(), &target)?
            }
            continue;
        }
        match fs::create_dir(&target) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => add_files(&entry.path(), &target, overwrite)?,
        }
    }
    fs::remove_dir(from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{content::MAX_CONTENT_LEN, disks::Disk};

    fn item(path: &str, content: &str) -> Item {
        Item::of(path, content.as_bytes())
    }

    #[test]
    fn names_that_are_one_file_do_not_replace_one_another() {
        let dir = tempfile::tempdir().unwrap();
        let (one, other) = (dir.path().join("README"), dir.path().join("readme"));
        fs::write(&one, "one").unwrap();
        let twin = Item { alike: Some("README".into()), ..item("readme", "two") };
        // A case-insensitive file system shows one file under both names. On any other, a link does that.
        if !other.exists() {
            assert_eq!(find_obstacle(&twin, dir.path()), None);
            fs::hard_link(&one, &other).unwrap();
        }
        assert!(find_obstacle(&twin, dir.path()).unwrap().contains("README"));
        let todo = find_missing(vec![item("README", "one"), twin], &dir.path().join("staging"), dir.path(), false);
        assert_eq!(todo.unwrap().impossible[0].path, "readme");
    }

    #[test]
    fn a_file_beside_a_folder_with_nearly_the_same_name_is_found_again() {
        let dir = tempfile::tempdir().unwrap();
        let make = || vec![Item { alike: Some("make".into()), ..item("make", "one") }];
        let find = || find_missing(make(), &dir.path().join("staging"), dir.path(), false).unwrap();
        fs::write(dir.path().join("make"), "one").unwrap();
        let todo = find();
        assert_eq!((todo.present, todo.impossible.len()), (3, 0));
        // A case-insensitive file system finds the folder `MAKE` at `make`.
        fs::remove_file(dir.path().join("make")).unwrap();
        fs::create_dir(dir.path().join("make")).unwrap();
        assert_eq!(find().impossible.len(), 1);
    }

    #[test]
    fn a_file_and_a_folder_with_nearly_the_same_name_do_not_stop_the_others() {
        let dir = tempfile::tempdir().unwrap();
        // A case-insensitive file system finds the file `Make` at `make`, and the folder `Docs` at `docs`.
        fs::write(dir.path().join("make"), "one").unwrap();
        fs::create_dir(dir.path().join("docs")).unwrap();
        for path in ["make/a", "make/a/b", "docs"] {
            assert!(find_obstacle(&item(path, "two"), dir.path()).unwrap().contains("folder"), "{path}");
        }
        assert_eq!(find_obstacle(&item("docs/a", "two"), dir.path()), None);
    }

    #[test]
    fn a_name_that_the_disk_refuses_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        // Each part of a path has at most 255 bytes on all disks.
        let long = format!("a/{}", "x".repeat(256));
        assert!(find_obstacle(&item(&long, "one"), dir.path()).unwrap().contains("name"));
        assert_eq!(find_obstacle(&item("a/12:30?.txt", "one"), dir.path()), None);
        assert_eq!(fs::read_dir(dir.path().join("a")).unwrap().count(), 0);
    }

    #[test]
    fn a_folder_larger_than_the_disk_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let mut film = item("film", "x");
        film.entry.len = MAX_CONTENT_LEN;
        let problem =
            find_missing(vec![film], &dir.path().join("staging"), &dir.path().join("films"), false).unwrap_err();
        assert!(problem.message.contains("more bytes are needed"), "{problem}");
    }

    #[test]
    fn a_crash_after_a_file_was_renamed_leaves_nothing_else_in_the_folder() {
        let dir = tempfile::tempdir().unwrap();
        let (path, content) = (dir.path().join("film"), "x".repeat(MAX_SMALL as usize + 1));
        let film = item("film", &content);
        let part = PartFile::open(&path, film.entry.root, film.entry.len, false).unwrap();
        fs::rename(part.part_path(), &path).unwrap();
        drop(part);
        fs::write(&path, content).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
        let todo = find_missing(vec![film], dir.path(), &dir.path().join("films"), false).unwrap();
        assert_eq!((todo.present, todo.missing.len()), (MAX_SMALL + 1, 0));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_folder_that_is_there_is_completed_and_another_one_refused() {
        let dir = tempfile::tempdir().unwrap();
        let (staging, there) = (dir.path().join("staging"), dir.path().join("photos"));
        fs::create_dir_all(&there).unwrap();
        let above = OpenFolder::above(&there, Disk::default()).unwrap();
        let all = || vec![item("a", "one"), item("b/c", "two")];
        let find = |overwrite| find_missing(all(), &staging, &there, overwrite);
        assert_eq!(find(false).unwrap().missing.len(), 2);
        fs::write(there.join("other"), "mine").unwrap();
        assert_eq!(find(true).unwrap_err().code, Code::Usage);
        fs::write(there.join("a"), "old").unwrap();
        assert_eq!(find(false).unwrap_err().code, Code::Usage);
        assert_eq!(find(true).unwrap().missing.len(), 2);
        fs::write(there.join("a"), "one").unwrap();
        let todo = find(false).unwrap();
        assert_eq!((todo.present, todo.missing.len()), (3, 1));
        fs::create_dir_all(staging.join("b")).unwrap();
        fs::write(staging.join("b/c"), "two").unwrap();
        assert_eq!(put_in_place(&staging, there.clone(), &above, true, false).unwrap(), there);
        assert_eq!(fs::read(there.join("b/c")).unwrap(), b"two");
        assert!(!staging.exists());
        assert!(find(false).unwrap().missing.is_empty());
        put_in_place(&staging, there, &above, true, false).unwrap();
    }

    #[cfg(unix)]
    #[test]
    fn a_changed_file_is_replaced_only_if_wanted_and_stays_private() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let (staging, there) = (dir.path().join("staging"), dir.path().join("notes"));
        let above = OpenFolder::above(&there, Disk::default()).unwrap();
        for (folder, text) in [(&staging, "new"), (&there, "old")] {
            fs::create_dir(folder).unwrap();
            fs::write(folder.join("a"), text).unwrap();
        }
        fs::set_permissions(there.join("a"), fs::Permissions::from_mode(0o600)).unwrap();
        put_in_place(&staging, there.clone(), &above, true, false).unwrap_err();
        assert_eq!(fs::read(there.join("a")).unwrap(), b"old");
        put_in_place(&staging, there.clone(), &above, true, true).unwrap();
        assert_eq!(fs::read(there.join("a")).unwrap(), b"new");
        assert_eq!(fs::metadata(there.join("a")).unwrap().permissions().mode() & 0o777, 0o600);
    }
}

//! Chooses and checks the destination of a download, and removes what an abandoned one leaves.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use neblo_platform::{paths::ends_in_separator, rights::check_writable};

use super::request::DownloadRequest;
use crate::{
    formats::{
        codes::link::{Kind, Link, Target},
        names::{is_hidden, windows::join_name},
    },
    model::{FileId, UserFolder},
    problem::{NextStep, NodeProblem},
    storage::{
        content::{
            CollectionError, Extras, Manifest, ManifestEntry, PartError, PartFile, Reason, empty_root, through_links,
            verify_file,
        },
        deletion::{Proof, delete_folder},
        mount::is_empty_folder,
        store::Download,
    },
};

/// The reason for a delay while the node reads files at the destination.
pub(super) const CHECKING: &str = "the node checks what is there already";
/// Time for the last write of a stopped download.
const LAST_WRITE: Duration = Duration::from_secs(5);

/// Chooses the destination. `output` is a folder if it ends in `/` or is one; `name` comes from the publisher. A hidden
/// name needs the user's consent.
pub(super) fn choose_destination(output: &str, name: &str, hidden: bool) -> Result<PathBuf, NodeProblem> {
    let path = Path::new(output);
    if !path.is_absolute() {
        return Err(NodeProblem::usage("the node needs an absolute path"));
    }
    if !ends_in_separator(path) && !path.is_dir() {
        // The page makes such a path from the publisher's name.
        let named = path.parent().zip(path.file_name().and_then(|name| name.to_str()));
        return Ok(through_links(&named.map_or_else(|| path.to_owned(), |(folder, name)| join_name(folder, name))));
    }
    // Programs trust hidden files: shells run `.bash_profile`, and `.ssh` lets others log in.
    if is_hidden(name) && !hidden {
        return Err(NodeProblem::usage(format!(
            "the publisher named it {name}, which would be a hidden file in {output}"
        ))
        .next(NextStep::ChooseNameOrAcceptHidden));
    }
    Ok(through_links(&join_name(path, name)))
}

/// A folder, as the node sees it in comparison with the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum View {
    /// Both see it.
    Shared,
    /// Both see it, but only the user can write to it.
    ReadOnly,
    /// The node sees another one, or none.
    Other,
}

/// Compares the folder above `destination` with the one that the user sees there. Blocks on the disk.
pub(super) fn compare_views(destination: &Path, seen: &UserFolder) -> View {
    let folder = destination.parent().unwrap_or(destination);
    if FileId::of(folder).ok() != Some(seen.id()) {
        return View::Other;
    }
    if seen.is_writable && check_writable(folder).is_err() { View::ReadOnly } else { View::Shared }
}

/// The size of the link's content if the destination has it already. Blocks on the disk.
pub(super) fn find_size(link: &Link, destination: &Path) -> Option<u64> {
    match link.kind {
        Kind::File => is_file(destination, &link.root, link.len).then_some(link.len),
        Kind::Collection if destination.is_dir() => {
            // File managers add hidden files.
            let all = [Extras::ALL, Extras { hidden: false, ..Extras::ALL }];
            all.into_iter().find_map(|extras| find_folder_size(destination, extras, link).ok().flatten())
        }
        Kind::Collection => None,
    }
}

/// The size of a folder if it has the link's content. Names and sizes give the length of its list of files, so other
/// folders are rarely read.
fn find_folder_size(path: &Path, extras: Extras, link: &Link) -> Result<Option<u64>, CollectionError> {
    let found = extras.walk(path)?;
    if !extras.hidden && found.left_out.count(Reason::Hidden) == 0 && !found.left_out.has_litter() {
        // These are the files that the search with hidden ones has hashed.
        return Ok(None);
    }
    let entry = |(name, file): &(String, PathBuf)| {
        let len = fs::metadata(file).map_or(0, |found| found.len());
        ManifestEntry { path: name.clone(), root: if len == 0 { empty_root() } else { [1; 32] }, len }
    };
    let draft = Manifest::new(found.files.iter().map(entry).collect())?;
    let draft = draft.with_empty_folders(found.empty_folders.clone())?.encode()?;
    if draft.len() as u64 != link.len {
        return Ok(None);
    }
    let hashed = found.hash_only(&mut |_| std::ops::ControlFlow::Continue(()))?;
    Ok((hashed.root == link.root).then_some(hashed.size))
}

/// Whether a file has this content. Blocks on the disk.
pub(super) fn is_file(path: &Path, root: &crate::storage::content::Root, len: u64) -> bool {
    let go_on = &mut |_| std::ops::ControlFlow::Continue(());
    fs::metadata(path).is_ok_and(|found| found.is_file() && found.len() == len)
        && verify_file(path, root, Some(len), go_on).is_ok()
}

/// Reports problems with the destination before the download starts. `before` allows completing an earlier download of
/// the same folder. Another version needs the user's consent, because it could add programs to the user's own files.
pub(super) fn check_destination(download: &DownloadRequest, before: bool) -> Result<(), NodeProblem> {
    let path = &download.destination;
    let found = match fs::symlink_metadata(path) {
        Ok(found) => found,
        Err(error) => return check_folder(path.parent().unwrap_or(path), &error),
    };
    let taken = |what, step| Err(NodeProblem::usage(format!("{} exists already, {what}", path.display())).next(step));
    match download.link.kind {
        Kind::Collection if found.is_dir() && (before || download.overwrite || is_empty_folder(path)) => Ok(()),
        Kind::Collection if found.is_dir() => taken("and has files in it", NextStep::ChooseNameOrOverwrite),
        Kind::Collection => taken("and is a file, but the link is for a folder", NextStep::ChooseName),
        Kind::File if found.is_dir() => taken("and is a folder", NextStep::ChooseName),
        Kind::File if !download.overwrite => taken("and is another file", NextStep::ChooseNameOrOverwrite),
        Kind::File => Ok(()),
    }
}

/// Checks the folder for a new file or folder. `missing` is the error of looking at the destination.
fn check_folder(folder: &Path, missing: &io::Error) -> Result<(), NodeProblem> {
    let refuse = |error: &io::Error| {
        Err(NodeProblem::failed(format!("cannot write to the folder {}: {error}", folder.display()))
            .next(NextStep::ChooseWritableFolder))
    };
    if missing.kind() == io::ErrorKind::PermissionDenied {
        return refuse(missing);
    }
    match fs::metadata(folder) {
        Ok(found) if found.is_dir() => {}
        Ok(_) => {
            return Err(NodeProblem::usage(format!("{} is a file, not a folder", folder.display()))
                .next(NextStep::ChooseFolder));
        }
        Err(_) => {
            return Err(NodeProblem::usage(format!("the folder {} does not exist", folder.display()))
                .next(NextStep::ChooseFolder));
        }
    }
    // Otherwise the download of a folder would first wait for its publisher.
    check_writable(folder).or_else(|error| refuse(&error))
}

/// Deletes the partial data of a download. Blocks on the disk.
#[expect(clippy::disallowed_methods, reason = "it waits for another thread, which takes real time")]
pub(super) fn discard(download: &Download) -> Result<(), NodeProblem> {
    let Ok(Target::Link(link)) = download.target.parse::<Target>() else {
        return Ok(());
    };
    let started = Instant::now();
    loop {
        let (is_written, why) = match link.kind == Kind::Collection || download.part.is_dir() {
            true => match delete_folder(&download.part, Proof::Order) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    (error.kind() == io::ErrorKind::DirectoryNotEmpty, error.to_string())
                }
                _ => return Ok(()),
            },
            false => match PartFile::remove(&download.destination, &link.root) {
                Err(error) => (matches!(error, PartError::InUse { .. }), error.to_string()),
                Ok(()) => return Ok(()),
            },
        };
        if !is_written || started.elapsed() > LAST_WRITE {
            let part = download.part.display();
            return Err(NodeProblem::failed(format!("the download is stopped, but {part} cannot be deleted: {why}"))
                .advise("delete it by hand"));
        }
        thread::sleep(Duration::from_millis(20));
    }
}

#[cfg(test)]
mod tests {
    #[cfg(unix)]
    use std::{fs::Permissions, os::unix::fs::PermissionsExt};

    use super::*;
    use crate::{problem::Code, storage::mount::remove_empty_folders};

    #[test]
    fn only_the_user_gives_hidden_names() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().to_str().unwrap();
        let hidden = format!("{folder}/.profile");
        for into in [folder, &format!("{folder}/")] {
            assert_eq!(choose_destination(into, "a.txt", false).unwrap(), dir.path().join("a.txt"));
            let problem = choose_destination(into, ".profile", false).unwrap_err();
            assert_eq!(problem.code, Code::Usage);
            assert_eq!(problem.next, Some(NextStep::ChooseNameOrAcceptHidden));
            assert_eq!(choose_destination(into, ".profile", true).unwrap(), Path::new(&hidden));
        }
        assert_eq!(choose_destination(&hidden, ".profile", false).unwrap(), Path::new(&hidden));
    }

    #[cfg(unix)]
    #[test]
    fn a_folder_that_cannot_be_written_is_refused_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let check = |name, missing: io::ErrorKind| {
            check_folder(&dir.path().join(name), &missing.into()).map_err(|problem| problem.code)
        };
        assert_eq!(check("", io::ErrorKind::NotFound), Ok(()));
        assert_eq!(check("gone", io::ErrorKind::NotFound), Err(Code::Usage));
        assert_eq!(check("gone", io::ErrorKind::PermissionDenied), Err(Code::Failed));
        fs::set_permissions(dir.path(), Permissions::from_mode(0o500)).unwrap();
        let may_write = rustix::process::geteuid().is_root();
        assert_eq!(check("", io::ErrorKind::NotFound).is_ok(), may_write);
    }

    #[test]
    fn a_folder_is_known_without_its_publisher() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("empty")).unwrap();
        fs::write(dir.path().join("a"), "one").unwrap();
        let hashed =
            Extras::ALL.walk(dir.path()).unwrap().hash_only(&mut |_| std::ops::ControlFlow::Continue(())).unwrap();
        let len = hashed.manifest.len() as u64;
        let link = Link { network: "n".into(), root: hashed.root, len, name: "x".into(), kind: Kind::Collection };
        assert_eq!(find_size(&link, dir.path()), Some(3));
        let visible = Extras { hidden: false, ..Extras::ALL };
        assert_eq!(find_folder_size(dir.path(), visible, &link).unwrap(), None, "nothing is hashed again");
        fs::write(dir.path().join("empty/.DS_Store"), "x").unwrap();
        assert_eq!(find_size(&link, dir.path()), Some(3));
        for other in ["two", "three"] {
            fs::write(dir.path().join("a"), other).unwrap();
            assert_eq!(find_size(&link, dir.path()), None);
        }
        assert_eq!(find_size(&link, &dir.path().join("a")), None);
    }

    #[test]
    fn folders_without_a_file_go_and_others_stay() {
        let dir = tempfile::tempdir().unwrap();
        let (empty, full) = (dir.path().join("empty"), dir.path().join("full"));
        fs::create_dir_all(empty.join("a/b")).unwrap();
        fs::create_dir_all(full.join("a/b")).unwrap();
        fs::write(full.join("a/c"), "").unwrap();
        remove_empty_folders(&empty);
        remove_empty_folders(&full);
        assert!(!empty.exists());
        assert!(full.join("a/c").exists() && !full.join("a/b").exists());
    }
}

//! The folder that the user sees at the destination. A node with its own `/tmp`, or in a container, may see another one, or
//! may not write there. Then the command writes the file itself.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use neblo_durable::{sync, sync_folder_of};
use neblo_platform::{
    attributes::mark_as_downloaded,
    disks::open_folder,
    paths::ends_in_separator,
    rename::{rename_new, rename_over},
    rights::{check_writable, use_usual_rights},
};
use tempfile::{Builder, NamedTempFile};

use crate::{
    formats::names::windows::join_name,
    frontend::api::{FileId, UserFolder},
    problem::Problem,
    storage::content::{Root, through_links, verify_file},
};

/// The destination of a download.
#[derive(Debug)]
pub(super) struct Destination {
    folder: PathBuf,
    /// The name that the user chose. Otherwise the file keeps its own.
    name: Option<PathBuf>,
    /// Some network drives give a folder another number when no program has it open.
    _open: Option<File>,
    /// Describes the folder to the node.
    pub(super) seen: Option<UserFolder>,
}

impl Destination {
    /// Looks at the place that the user named. Blocks on the disk.
    pub(super) fn look(into: &Path) -> Result<Self, Problem> {
        let is_folder = ends_in_separator(into) || into.is_dir();
        let path = if is_folder { into.to_owned() } else { through_links(into) };
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let folder = if is_folder { path.clone() } else { parent.unwrap_or(Path::new(".")).to_owned() };
        let open = open_folder(&folder).ok();
        let seen = match fs::metadata(&folder) {
            Ok(found) if found.is_dir() => {
                FileId::of(&folder).ok().map(|id| UserFolder::new(id, check_writable(&folder).is_ok()))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Err(Problem::usage(format!("the folder {} does not exist", folder.display()))
                    .hint("create it, or choose another with -o"));
            }
            // The node explains what is wrong.
            _ => None,
        };
        Ok(Self { folder, name: (!is_folder).then_some(path), _open: open, seen })
    }

    /// Whether the user named a folder to write into.
    pub(super) fn is_folder(&self) -> bool {
        self.name.is_none()
    }

    /// The path of the file, whose publisher calls it `name`.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.name.clone().unwrap_or_else(|| join_name(&self.folder, name))
    }

    /// Creates a file for the data. It is deleted unless it gets its name. Blocks on the disk.
    pub(super) fn create_file(&self) -> Result<NamedTempFile, Problem> {
        let mut builder = Builder::new();
        use_usual_rights(builder.prefix(".").suffix(".neblo-part"));
        builder.tempfile_in(&self.folder).map_err(|error| {
            Problem::failed(format!("cannot write to the folder {}: {error}", self.folder.display()))
                .hint("choose another with -o, or allow writing")
        })
    }
}

/// Whether `path` has the content already. Fails if it must not be replaced. Blocks on the disk.
pub(super) fn is_there(path: &Path, root: &Root, overwrite: bool) -> Result<bool, Problem> {
    if fs::symlink_metadata(path).is_err() {
        return Ok(false);
    }
    if path.is_file() && verify_file(path, root, None, &mut |_| ControlFlow::Continue(())).is_ok() {
        return Ok(true);
    }
    if overwrite && path.is_file() {
        return Ok(false);
    }
    let is_folder = path.is_dir();
    Err(Problem::usage(format!("{} exists already", path.display())).hint(if is_folder {
        "it is a folder: choose a file name with -o"
    } else {
        "it is another file: choose another name with -o, or replace it with --overwrite"
    }))
}

/// Gives a complete file its name. Blocks on the disk.
pub(super) fn finish(file: NamedTempFile, path: &Path, overwrite: bool) -> Result<(), Problem> {
    let place = || -> io::Result<()> {
        let _not_on_every_disk = mark_as_downloaded(file.as_file(), file.path());
        sync(file.as_file())?;
        let mut temporary = file.into_temp_path();
        if overwrite && path.exists() {
            rename_over(&temporary, path)?
        } else {
            rename_new(&temporary, path)?
        }
        // It has another name now.
        temporary.disable_cleanup(true);
        sync_folder_of(path)
    };
    place().map_err(|error| {
        Problem::failed(format!("cannot write {}: {error}", path.display())).hint("choose another name with -o")
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn the_file_gets_its_name_at_the_end_and_replaces_only_what_it_may() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.txt");
        let root = *blake3::hash(b"new").as_bytes();
        let write = |overwrite| {
            let mut file = Destination::look(&path).unwrap().create_file().unwrap();
            file.write_all(b"new").unwrap();
            finish(file, &path, overwrite)
        };
        assert!(!is_there(&path, &root, false).unwrap());
        drop(Destination::look(dir.path()).unwrap().create_file().unwrap());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        write(false).unwrap();
        assert!(is_there(&path, &root, false).unwrap());
        write(false).unwrap_err();
        fs::write(&path, "old").unwrap();
        assert!(is_there(&path, &root, false).is_err() && !is_there(&path, &root, true).unwrap());
        write(true).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        assert!(is_there(dir.path(), &root, true).is_err());
    }

    #[cfg(unix)]
    #[test]
    fn a_folder_keeps_the_name_of_the_publisher() {
        let dir = tempfile::tempdir().unwrap();
        let path = |into: &Path| Destination::look(into).unwrap().path("b.txt");
        assert_eq!(path(dir.path()), dir.path().join("b.txt"));
        assert_eq!(path(&dir.path().join("a.txt")), dir.path().join("a.txt"));
        assert!(Destination::look(&dir.path().join("none/")).unwrap_err().message.contains("none"));
        let link = dir.path().join("link");
        std::os::unix::fs::symlink("real", &link).unwrap();
        assert_eq!(path(&link), dir.path().join("real"));
    }
}

//! Finds out why a node cannot use the files of its data directory, and names the remedy.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use neblo_durable::refusals::is_unsupported;
use neblo_platform::{
    rights::{check_changeable, check_readable},
    shell::suggest_taking_back,
};

use crate::problem::Problem;

/// The files that a node must be able to read. The directory may hold others, such as `lost+found`.
const READ: [&str; 5] = ["identity", "network", "last-start", "protections", "page.json"];
/// The files that it changes in place.
const CHANGED: [&str; 8] = [
    "lock",
    "neblo.sqlite",
    "neblo.sqlite-wal",
    "neblo.sqlite-shm",
    "fetched",
    "neblo.log",
    "neblo.crash",
    "neblo.supervisor",
];
/// Its folders, each with the levels below it that are checked. A keeper reports trouble with its own folder, and the node runs without that.
const FOLDERS: [(&str, usize); 3] = [("outboards", 1), ("copies", 2), ("posts", 2)];

/// Says what helps after an error with a file of the data directory.
pub(crate) fn advise(data_dir: &Path, error: &io::Error) -> String {
    let advice = match error.kind() {
        ErrorKind::PermissionDenied => return suggest_taking_back("neblo", data_dir),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "free some space on its disk",
        ErrorKind::ReadOnlyFilesystem => {
            "its disk is read-only, often after a fault: check the disk, mount it for writing, and restart the node"
        }
        ErrorKind::NotFound => "check that its folder exists",
        _ if is_unsupported(error) => {
            "its drive cannot sync or lock files, like some network shares: choose a local folder as the data directory"
        }
        _ => "check its disk and restart the node, or choose another data directory",
    };
    advice.to_owned()
}

pub(crate) fn explain(data_dir: &Path, file: &Path, error: &io::Error) -> Problem {
    Problem::failed(format!("the node cannot use {}: {error}", file.display())).hint(advise(data_dir, error))
}

/// Fails if the system refuses one of the node's files, as after a run with `sudo`. It writes nothing, and looks into no folder.
pub(crate) fn check_files(data_dir: &Path) -> Result<(), Problem> {
    for name in READ {
        let file = data_dir.join(name);
        check_readable(&file).map_err(|error| explain(data_dir, &file, &error))?;
    }
    for name in CHANGED.into_iter().chain(FOLDERS.map(|(name, _)| name)) {
        let file = data_dir.join(name);
        check_changeable(&file).map_err(|error| explain(data_dir, &file, &error))?;
    }
    Ok(())
}

/// Fails if it refuses to read a file in the folders.
pub(crate) fn check_folders(data_dir: &Path) -> Result<(), Problem> {
    FOLDERS.into_iter().try_for_each(|(name, levels)| check_below(data_dir, &data_dir.join(name), levels))
}

fn check_below(data_dir: &Path, folder: &Path, levels: usize) -> Result<(), Problem> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    for entry in entries.filter(|entry| entry.file_name() != "lost+found") {
        let path = entry.path();
        check_readable(&path).map_err(|error| explain(data_dir, &path, &error))?;
        if levels > 1 && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            check_below(data_dir, &path, levels - 1)?;
        }
    }
    Ok(())
}

/// Writes and syncs a temporary file, to learn the system's own error. SQLite hides it.
pub(super) fn try_writing(data_dir: &Path) -> io::Result<()> {
    let mut file = tempfile::tempfile_in(data_dir)?;
    file.write_all(b"x")?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_has_its_own_remedy() {
        for (kind, remedy) in [
            (ErrorKind::PermissionDenied, if cfg!(windows) { "icacls" } else { "chown" }),
            (ErrorKind::StorageFull, "free some space"),
            (ErrorKind::ReadOnlyFilesystem, "mount it for writing"),
            (ErrorKind::Unsupported, "cannot sync"),
            (ErrorKind::Other, "check its disk"),
        ] {
            let advice = advise(Path::new("data"), &kind.into());
            assert!(advice.contains(remedy), "{kind}: {advice}");
        }
    }
}

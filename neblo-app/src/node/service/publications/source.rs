//! Reads a file or folder for publishing.

use std::fs::{self, Metadata};
use std::ops::ControlFlow;
use std::path::Path;

use neblo_platform::disks::open_folder;

use crate::{
    api::FileId,
    content::{self, Attributes, ContentError, Extras, Fingerprint, KnownFiles, Outboards, Root},
    problem::{Code, Problem, quote},
    store::Entry,
    traces,
};

/// A source that was read. Its hash trees are saved.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) root: Root,
    /// Length of the content; for a folder, of its list of files.
    pub(super) len: u64,
    /// Total size of the files.
    pub(super) size: u64,
    pub(super) fingerprint: Fingerprint,
    /// The file or folder that was read.
    pub(super) file: FileId,
    /// The files of a folder.
    pub(super) entries: Vec<Entry>,
    /// Their attributes. Reading those later would keep requesters waiting.
    pub(super) attributes: Vec<Attributes>,
    /// Warnings for the user: files left out, and files that some users cannot fetch.
    pub(super) warnings: Vec<String>,
}

impl Source {
    /// Reads `path`; of a folder, all files but the `known` ones. `progress` gets the bytes read and the total, and may stop it.
    /// Blocks on the disk.
    pub(super) fn read(
        path: &Path,
        extras: Extras,
        outboards: &Outboards,
        known: KnownFiles,
        progress: &mut dyn FnMut(u64, u64) -> ControlFlow<()>,
    ) -> Result<Self, Problem> {
        let found = look_at(path)?;
        if found.is_dir() {
            Self::read_folder(path, &found, extras, outboards, known, progress)
        } else {
            Self::read_file(path, &found, extras, outboards, progress)
        }
    }

    /// Looks for places and names in its files. `path` is where it was read, and `name` its published name. Blocks on the disk.
    pub(super) fn check_traces(&self, path: &Path, name: &str) -> traces::Report {
        let files = self.entries.iter().map(|it| (it.name.clone(), it.path.clone()));
        traces::check(&traces::name_files(path, name, files))
    }

    fn read_file(
        path: &Path,
        found: &Metadata,
        extras: Extras,
        outboards: &Outboards,
        progress: &mut dyn FnMut(u64, u64) -> ControlFlow<()>,
    ) -> Result<Self, Problem> {
        let hashed = content::hash_file(path, outboards, &mut |done| progress(done, found.len()));
        let hashed = hashed.map_err(|error| match error {
            ContentError::SourceChanged { .. } => Problem::failed(format!(
                "{} changed while the node read it",
                path.display()
            ))
            .hint(format!("wait until no program writes to it, or publish a copy: {}", write_copy_command(path))),
            error => failed(error),
        })?;
        // A link may have another name than the file it leads to.
        let whole = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let secret = hashed.secret.or_else(|| content::find_secret(&whole, &[]));
        if let (false, Some(what)) = (extras.secrets, secret) {
            return Err(is_secret(&format!("is {what}")));
        }
        Ok(Self {
            root: hashed.root,
            len: hashed.len,
            size: hashed.len,
            fingerprint: hashed.fingerprint,
            file: FileId { device: hashed.file.0, inode: hashed.file.1 },
            entries: Vec::new(),
            attributes: Vec::new(),
            warnings: Vec::new(),
        })
    }

    fn read_folder(
        path: &Path,
        found: &Metadata,
        extras: Extras,
        outboards: &Outboards,
        known: KnownFiles,
        progress: &mut dyn FnMut(u64, u64) -> ControlFlow<()>,
    ) -> Result<Self, Problem> {
        // Some network drives give a folder another inode number when no program has it open.
        let _open = open_folder(path);
        let collection = extras.walk(path).map_err(failed)?.with_known(known);
        let (device, inode) = collection.id();
        let sizes = collection.files.iter().filter_map(|(_, file)| Some(fs::metadata(file).ok()?.len()));
        let total = sizes.sum();
        let hashed = collection.hash_files(Some(outboards), &mut |done| progress(done, total)).map_err(failed)?;
        outboards.keep_manifest(&hashed.manifest).map_err(failed)?;
        let mut warnings = hashed.left_out.sentences(path);
        if !hashed.is_for_all() {
            let count = hashed.files.len();
            warnings.push(format!("nodes of version 0.1 cannot fetch a folder as large as this one ({count} files)"));
        }
        let attributes = hashed.files.iter().map(|file| Attributes::at(&file.path)).collect();
        let entries = hashed.files.into_iter().map(|file| Entry {
            name: file.entry.path,
            path: file.path,
            root: file.entry.root,
            fingerprint: file.fingerprint,
        });
        Ok(Self {
            root: hashed.root,
            len: hashed.manifest.len() as u64,
            size: hashed.size,
            fingerprint: Fingerprint::of(found),
            file: FileId { device, inode },
            entries: entries.collect(),
            attributes,
            warnings,
        })
    }
}

/// Refuses a node's own files and folders of keys or passwords. Public keys are allowed.
pub(super) fn check_place(path: &Path) -> Result<(), Problem> {
    let whole = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    if whole.extension().is_some_and(|ending| ending == "pub") && whole.is_file() {
        return Ok(());
    }
    match content::find_secret_place(&whole) {
        Some((place, what)) if place == whole => Err(is_secret(&format!("is {what}"))),
        Some((_, what)) => Err(is_secret(&format!("lies in {what}"))),
        None => Ok(()),
    }
}

fn is_secret(how: &str) -> Problem {
    Problem::usage(format!("this {how}, and strangers could read it")).hint("to publish it anyway, add --secrets")
}

/// The command that publishes a copy of a file under its own name, or of a folder as an archive.
pub(super) fn write_copy_command(path: &Path) -> String {
    let name = path.file_name().map_or(path, Path::new);
    if path.is_dir() {
        let archive = format!("{}.tar", name.display());
        return format!("tar c -C {} . | neblo publish - --name {}", quote(path), quote(Path::new(&archive)));
    }
    format!("neblo publish - --name {} < {}", quote(name), quote(path))
}

fn failed(error: impl std::fmt::Display) -> Problem {
    Problem::failed(error.to_string())
}

/// Reads the file's metadata. A failure tells the user the next step.
pub(super) fn look_at(path: &Path) -> Result<Metadata, Problem> {
    fs::metadata(path).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => {
            Problem::new(Code::NotFound, format!("there is no file {}", path.display())).hint("check the path")
        }
        _ => Problem::failed(format!("cannot read {}: {error}", path.display())).hint("check that you may read it"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_grows_can_be_published_as_a_copy() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        fs::write(&log, vec![b'x'; 3 << 20]).unwrap();
        let outboards = Outboards::open(dir.path()).unwrap();
        let grown = Source::read(&log, Extras::default(), &outboards, Default::default(), &mut |_, _| {
            let mut log = fs::File::options().append(true).open(&log).unwrap();
            std::io::Write::write_all(&mut log, b"line").unwrap();
            ControlFlow::Continue(())
        });
        assert!(grown.err().unwrap().hint.unwrap().contains("neblo publish - --name"));
    }

    #[test]
    fn a_link_to_passwords_is_as_secret_as_they_are() {
        let dir = tempfile::tempdir().unwrap();
        let (file, link) = (dir.path().join(".netrc"), dir.path().join("notes"));
        fs::write(&file, "machine x").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        let outboards = Outboards::open(dir.path()).unwrap();
        let read =
            |extras| Source::read(&link, extras, &outboards, Default::default(), &mut |_, _| ControlFlow::Continue(()));
        let problem = read(Extras::default()).err().unwrap();
        assert!(problem.hint.unwrap().contains("--secrets"));
        assert!(read(Extras::ALL).is_ok());
    }
}

//! Reads a file or folder for publishing.

use std::ops::ControlFlow;
use std::path::Path;

use super::{
    findings::Findings,
    reading::{Reader, Reading},
    scan::{Scan, ScannedFile, look_at},
};
use crate::{
    formats::codes::link::Kind,
    model::FileId,
    problem::{NextStep, NodeProblem},
    storage::{
        content::{self, Attributes, Collection, CollectionError, ContentError, Fingerprint, Outboards, Patch, Root},
        store::{Entry, Publication, Store, StoreError},
    },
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
    pub(super) patch: Option<Patch>,
    /// The file or folder that was read.
    pub(super) file: FileId,
    /// The files of a folder.
    pub(super) entries: Vec<Entry>,
    /// Their attributes. Reading those later would keep requesters waiting.
    pub(super) attributes: Vec<Attributes>,
    /// The ctime of each file before it was read.
    pub(super) change_times: Vec<i64>,
    /// Warnings for the user: files left out, and files that some users cannot fetch.
    pub(super) warnings: Vec<String>,
    pub(super) findings: Findings,
}

impl Source {
    /// Reads the files of a scan, which is published as `name`. `progress` gets the bytes read and the total, and may stop it.
    /// Blocks on the disk.
    pub(super) fn read(
        scan: &Scan,
        name: &str,
        reader: &Reader<'_>,
        progress: &mut dyn FnMut(u64, u64) -> ControlFlow<()>,
    ) -> Result<Self, NodeProblem> {
        let total = scan.measure();
        let progress = &mut |done| progress(done, total);
        let source = match &scan.folder {
            Some(folder) => Self::read_folder(scan, folder.clone(), reader, progress)?,
            None => Self::read_file(scan, name, reader, progress)?,
        };
        if scan.folder.is_some() || source.patch.is_some() || Outboards::needs_tree(source.len) {
            reader.outboards.sync().map_err(failed)?;
        }
        Ok(source)
    }

    fn read_file(
        scan: &Scan,
        name: &str,
        reader: &Reader<'_>,
        progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<Self, NodeProblem> {
        let (path, extras) = (scan.path.as_path(), scan.extras);
        let file = ScannedFile { name, path, stamp: None };
        let reading = reader.read(file, progress).map_err(|error| match error {
            ContentError::SourceChanged { .. } => {
                NodeProblem::failed(format!("{} changed while the node read it", path.display()))
                    .next(suggest_copy(Some("wait until no program writes to it"), path))
            }
            error => failed(error),
        })?;
        let mut findings = Findings::default();
        findings.add(file, &reading);
        let Reading::Shared { hashed, .. } = reading else { return Err(findings.explain_all_refused()) };
        // A link may have another name than the file it leads to.
        let whole = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let secret = hashed.secret.or_else(|| content::find_secret(&whole, &[]));
        if let (false, Some(what)) = (extras.secrets, secret) {
            return Err(is_secret(&format!("is {what}")));
        }
        if !extras.secrets && path.file_name().is_some_and(content::is_litter) {
            return Err(is_secret("is a lock file or temporary file of a program, which may hold your name"));
        }
        Ok(Self {
            change_times: vec![find_change_time(scan, "")],
            root: hashed.root,
            len: hashed.len,
            size: hashed.len,
            fingerprint: hashed.fingerprint,
            patch: hashed.patch,
            findings,
            file: FileId { device: hashed.file.0, inode: hashed.file.1 },
            entries: Vec::new(),
            attributes: Vec::new(),
            warnings: Vec::new(),
        })
    }

    fn read_folder(
        scan: &Scan,
        collection: Collection,
        reader: &Reader<'_>,
        progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<Self, NodeProblem> {
        let (path, (device, inode)) = (scan.path.as_path(), collection.id());
        let mut findings = Findings::default();
        let hashed = reader.read_folder(scan, |mut readings| {
            collection.hash_each(&mut |_| {
                let (file, reading) = readings.take_next(progress)?;
                findings.add(file, &reading);
                Ok(if let Reading::Shared { hashed, .. } = reading { Some(hashed) } else { None })
            })
        });
        let hashed = hashed.map_err(|error| match error {
            CollectionError::Empty { .. } if !findings.refused.is_empty() => findings.explain_all_refused(),
            error => failed(error),
        })?;
        reader.outboards.keep_manifest(&hashed.manifest).map_err(failed)?;
        let warnings = hashed.left_out.sentences(path);
        let attributes = hashed.files.iter().map(|file| Attributes::at(&file.path)).collect();
        let change_times = hashed.files.iter().map(|file| find_change_time(scan, &file.entry.path)).collect();
        let entries = hashed.files.into_iter().map(|file| Entry {
            name: file.entry.path,
            path: file.path,
            root: file.entry.root,
            fingerprint: file.fingerprint,
            patch: file.patch,
        });
        Ok(Self {
            root: hashed.root,
            len: hashed.manifest.len() as u64,
            size: hashed.size,
            fingerprint: Fingerprint::of(&look_at(path)?),
            file: FileId { device, inode },
            entries: entries.collect(),
            attributes,
            change_times,
            warnings,
            patch: None,
            findings,
        })
    }
}

/// A file without a stamp gets a time that the next check will find outdated.
fn find_change_time(scan: &Scan, name: &str) -> i64 {
    scan.find_stamp(name).map_or(0, |stamp| stamp.ctime_ns)
}

/// Refuses a node's own files and folders of keys or passwords. Public keys are allowed.
pub(super) fn check_place(path: &Path) -> Result<(), NodeProblem> {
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

fn is_secret(how: &str) -> NodeProblem {
    NodeProblem::usage(format!("this {how}, and strangers could read it")).next(NextStep::AllowSecrets)
}

/// Suggests a copy of `path`, which the node does not have to read itself. The user may do what `first` says instead.
pub(super) fn suggest_copy(first: Option<&str>, path: &Path) -> NextStep {
    NextStep::PublishCopy {
        first: first.map(str::to_owned),
        path: path.display().to_string(),
        is_folder: path.is_dir(),
    }
}

fn failed(error: impl std::fmt::Display) -> NodeProblem {
    NodeProblem::failed(error.to_string())
}

#[cfg(test)]
impl Source {
    /// Scans and reads all of `path`.
    pub(super) fn read_all(path: &Path, extras: content::Extras, outboards: &Outboards) -> Result<Self, NodeProblem> {
        Self::read(&Scan::take(path, extras)?, "", &Reader::trusting(outboards), &mut |_, _| ControlFlow::Continue(()))
    }
}

/// Reads the saved files of a publication. A single file has the empty name.
pub(super) fn read_files(store: &Store, publication: &Publication) -> Result<Vec<Entry>, StoreError> {
    let Publication { row, path, metadata, fingerprint, patch, .. } = publication.clone();
    let file = Entry { name: String::new(), path, root: metadata.root, fingerprint, patch };
    if metadata.kind == Kind::File { Ok(vec![file]) } else { store.entries(row) }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::storage::content::Extras;

    #[test]
    fn a_file_that_grows_can_be_published_as_a_copy() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        fs::write(&log, vec![b'x'; 3 << 20]).unwrap();
        let outboards = Outboards::open(dir.path()).unwrap();
        let scan = Scan::take(&log, Extras::default()).unwrap();
        let grown = Source::read(&scan, "log", &Reader::trusting(&outboards), &mut |_, _| {
            let mut log = fs::File::options().append(true).open(&log).unwrap();
            std::io::Write::write_all(&mut log, b"line").unwrap();
            ControlFlow::Continue(())
        });
        assert!(crate::problem::Problem::from(grown.err().unwrap()).hint.unwrap().contains("neblo publish - --name"));
    }

    #[cfg(unix)]
    #[test]
    fn a_link_to_passwords_is_as_secret_as_they_are() {
        let dir = tempfile::tempdir().unwrap();
        let (file, link) = (dir.path().join(".netrc"), dir.path().join("notes"));
        fs::write(&file, "machine x").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        let outboards = Outboards::open(dir.path()).unwrap();
        let read = |extras| Source::read_all(&link, extras, &outboards);
        let problem = read(Extras::default()).err().unwrap();
        assert!(crate::problem::Problem::from(problem).hint.unwrap().contains("--secrets"));
        assert!(read(Extras::ALL).is_ok());
    }
}

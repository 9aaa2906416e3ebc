//! Keeps a cleaned copy of the user's file or folder. Each version updates the same copy, and cleans only the files that have changed.
//!
//! A copy has a folder of its own in `copies/`. It holds the cleaned files in `files/`, and the stamps of their originals in `stamps`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use neblo_durable::sync_all_below;
use neblo_platform::{
    attributes::{is_executable, make_executable},
    rename::rename,
};
use serde::{Deserialize, Serialize};

use super::scan::{Scan, ScannedFile};
use crate::{
    problem::{Code, NextStep, NodeProblem},
    storage::{
        content::Stamp,
        deletion::{Proof, delete_file, delete_folder},
        mount::remove_empty_folders,
        traces::{self, Cleaning, Refused, describe_refused, list_examples},
    },
};

/// The originals from which a copy was made.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Stamps {
    /// The release that has cleaned them. Another one may remove more.
    release: String,
    #[serde(default)]
    keeps_time: bool,
    /// By name: the stamp of each original, and the reason if it cannot be cleaned.
    files: BTreeMap<String, (Stamp, Option<String>)>,
    /// By name: what the user should know about a cleaned file.
    #[serde(default)]
    remarks: BTreeMap<String, Vec<String>>,
}

/// The cleaned copy of a file or folder. All methods block on the disk.
#[derive(Debug)]
pub(super) struct CleanedCopy {
    folder: PathBuf,
    /// The copy itself.
    pub(super) path: PathBuf,
}

impl CleanedCopy {
    /// `place` is a free path from `Copies::choose_path`.
    pub(super) fn new(place: &Path) -> Self {
        let folder = place.parent().unwrap_or(place).to_owned();
        Self { path: folder.join("files").join(place.file_name().unwrap_or_default()), folder }
    }

    /// Finds the copy that an earlier version was read from.
    pub(super) fn find(path: &Path) -> Option<Self> {
        Some(Self { folder: path.ancestors().nth(2)?.to_owned(), path: path.to_owned() })
    }

    /// Makes the copy match `original`. Returns sentences for its user, and the files that it lacks.
    pub(super) fn update(
        &self,
        original: &Scan,
        keeps_time: bool,
        is_stopped: impl Fn() -> bool,
    ) -> Result<(Vec<String>, Refused), NodeProblem> {
        let mut stamps = self.remove_outdated(original, keeps_time).map_err(|error| explain(&original.path, &error))?;
        let cleaned = original.files().try_for_each(|file| {
            let Some(stamp) = file.stamp.filter(|_| !stamps.files.contains_key(file.name)) else { return Ok(()) };
            if is_stopped() {
                return Err(NodeProblem::new(Code::Interrupted, "nobody waits for the copy"));
            }
            let refusal = match self.clean(file, keeps_time).map_err(|error| explain(file.path, &error))? {
                Cleaning::Done(remarks) => {
                    stamps.remarks.extend((!remarks.is_empty()).then(|| (file.name.to_owned(), remarks)));
                    None
                }
                Cleaning::Refused(why) => Some(why),
            };
            stamps.files.insert(file.name.to_owned(), (stamp, refusal));
            Ok(())
        });
        // Also after a failure, so that the next version knows all files of the copy.
        let saved = self.finish(original, &stamps).map_err(|error| explain(&original.path, &error));
        cleaned.and(saved)?;
        let refused: Vec<_> = stamps.files.iter().filter_map(|(name, (_, why))| Some((name, why.as_ref()?))).collect();
        if let Some((_, why)) = refused.first().filter(|_| refused.len() == stamps.files.len()) {
            let why = if original.folder.is_some() {
                &format!("none of its files can be cleaned ({why})")
            } else {
                why.as_str()
            };
            return Err(NodeProblem::failed(format!("cannot clean {}: {why}", original.path.display()))
                .next(NextStep::PublishUncleaned));
        }
        let mut by_reason = Refused::new();
        refused.into_iter().for_each(|(name, why)| by_reason.entry(why.clone()).or_default().push(name.clone()));
        let warnings =
            describe_refused(&by_reason).map(|it| crate::model::write_warning(&it, &NextStep::PublishUncleaned));
        let left_out = original.folder.iter().flat_map(|folder| folder.left_out.sentences(&original.path));
        Ok((left_out.chain(warnings).chain(self.describe_remarks(&stamps)).collect(), by_reason))
    }

    fn describe_remarks(&self, stamps: &Stamps) -> Vec<String> {
        let own_name = self.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut by_remark = BTreeMap::<_, Vec<_>>::new();
        for (name, remarks) in &stamps.remarks {
            let name = if name.is_empty() { &own_name } else { name };
            remarks.iter().for_each(|remark| by_remark.entry(remark).or_default().push(name));
        }
        let describe = |(remark, names)| Some(format!("the cleaned copy of {}: {remark}", list_examples(names)?));
        by_remark.into_iter().filter_map(describe).collect()
    }

    fn locate(&self, name: &str) -> PathBuf {
        if name.is_empty() { self.path.clone() } else { self.path.join(name) }
    }

    /// Deletes the files whose originals have changed or are gone. Returns the stamps of the others.
    fn remove_outdated(&self, original: &Scan, keeps_time: bool) -> io::Result<Stamps> {
        let (release, list) = (env!("CARGO_PKG_VERSION").to_owned(), self.folder.join("stamps"));
        let saved = fs::read(&list).ok().and_then(|bytes| serde_json::from_slice::<Stamps>(&bytes).ok());
        let is_usable = |it: &Stamps| {
            it.release == release && it.keeps_time == keeps_time && self.path.is_dir() == original.folder.is_some()
        };
        let Some(mut stamps) = saved.filter(is_usable) else {
            ignore_missing(delete_folder(&self.folder, Proof::Ended))?;
            return Ok(Stamps { release, keeps_time, ..Stamps::default() });
        };
        // After a crash, nothing would list the files that follow. Without this list, the next version begins again.
        delete_file(list, Proof::Scratch)?;
        let mut removed = Ok(());
        stamps.files.retain(|name, (stamp, refusal)| {
            let path = self.locate(name);
            let holds = original.find_stamp(name) == Some(*stamp) && (refusal.is_some() || path.is_file());
            if let Some(Err(error)) = (!holds).then(|| ignore_missing(delete_file(path, Proof::Ended))) {
                removed = Err(error);
            }
            holds
        });
        stamps.remarks.retain(|name, _| stamps.files.contains_key(name));
        remove_empty_folders(&self.path);
        removed.map(|()| stamps)
    }

    /// Writes the copy of one file.
    fn clean(&self, file: ScannedFile<'_>, keeps_time: bool) -> io::Result<Cleaning> {
        let (temporary, path) = (self.folder.join("next"), self.locate(file.name));
        fs::create_dir_all(&self.folder)?;
        ignore_missing(delete_file(&temporary, Proof::Scratch))?;
        // One such file must not stop its folder. The walk found no link here, but that may be long ago.
        let found = if file.name.is_empty() { file.path.metadata() } else { file.path.symlink_metadata() };
        let Some(found) = found.ok().filter(|found| found.is_file() && File::open(file.path).is_ok()) else {
            return Ok(Cleaning::Refused("it cannot be read".to_owned()));
        };
        let cleaning = traces::clean(file.path, &temporary, keeps_time)?;
        if matches!(cleaning, Cleaning::Refused(_)) {
            return Ok(cleaning);
        }
        if is_executable(&found) {
            make_executable(&File::open(&temporary)?)?;
        }
        fs::create_dir_all(path.parent().unwrap_or(&path))?;
        rename(&temporary, &path).map(|()| cleaning)
    }

    fn finish(&self, original: &Scan, stamps: &Stamps) -> io::Result<()> {
        fs::create_dir_all(&self.folder)?;
        if let Some(folder) = &original.folder {
            fs::create_dir_all(&self.path)?;
            folder.empty_folders.iter().try_for_each(|name| fs::create_dir_all(self.path.join(name)))?;
        }
        // The stamps must not vouch for files that a power cut has emptied.
        sync_all_below(&self.folder)?;
        fs::write(self.folder.join("stamps"), serde_json::to_vec(stamps)?)
    }
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn explain(path: &Path, error: &io::Error) -> NodeProblem {
    NodeProblem::failed(format!("cannot make a cleaned copy of {}: {error}", path.display()))
        .advise("check that you may read it, and that the disk of the data directory has room")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::content::{Extras, walk};

    #[test]
    fn each_version_updates_one_copy() {
        let dir = tempfile::tempdir().unwrap();
        let (album, copy) = (dir.path().join("album"), CleanedCopy::new(&dir.path().join("copies/1/album")));
        let update = || copy.update(&Scan::take(&album, Extras::default()).unwrap(), false, || false).map(|it| it.0);
        let list = || walk(&copy.path).unwrap().files.into_iter().map(|(name, _)| name).collect::<Vec<_>>();
        fs::create_dir_all(album.join("day")).unwrap();
        for (name, bytes) in
            [("day/gone.txt", &b"one"[..]), ("notes", b"two"), ("same.txt", b"3"), ("odd", b"\0\x01\xfe")]
        {
            fs::write(album.join(name), bytes).unwrap();
        }
        assert!(update().unwrap().concat().contains("cannot clean them: odd ("));
        assert_eq!(list(), ["day/gone.txt", "notes", "same.txt"]);
        let unchanged = Stamp::read(&copy.path.join("same.txt")).unwrap();

        fs::remove_dir_all(album.join("day")).unwrap();
        fs::remove_file(album.join("notes")).unwrap();
        fs::create_dir(album.join("notes")).unwrap();
        fs::write(album.join("notes/1.txt"), "a folder now").unwrap();
        assert!(update().unwrap().concat().contains("odd"), "it is named each time");
        assert_eq!(list(), ["notes/1.txt", "same.txt"]);
        assert!(!copy.path.join("day").exists());
        assert_eq!(Stamp::read(&copy.path.join("same.txt")).unwrap(), unchanged);
    }
}

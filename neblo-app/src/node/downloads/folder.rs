//! Downloads a folder. Its files stay in a staging folder until all of them are complete.

mod choice;
mod contents;
mod disk;
mod files;
mod mirror;
mod staging;
mod version;
pub(super) mod written;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use neblo_platform::{
    disks::has_windows_names,
    umask::{apply_umask, apply_umask_to_all},
};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use self::{
    choice::{Choice, group, list_names, read_list, separate},
    contents::{decode_list, select_below, select_same},
    disk::{find_missing, find_obstacle, make_folder, put_in_place},
    files::open,
    staging::list_files,
};
use super::{
    destination::CHECKING, drives::OpenFolder, fetch_failure::FetchFailure, new_versions::advise_new_link,
    progress::DownloadProgress, publishers::Publishers, request::DownloadRequest,
};
use crate::{
    model::write_warning,
    node::{downloads::Downloads, run_blocking},
    problem::{Code, NextStep, NodeProblem},
    storage::content::{
        Attributes, MAX_MANIFEST, Manifest, ManifestEntry, PartError, PartFile, Root, Sink, is_partial,
    },
    streams::transfer::{FetchError, Fetcher, Progress, Status, fetch_with_attributes},
};

/// Time to find another publisher for a refused file.
const ELSEWHERE: Duration = Duration::from_secs(10);

/// A file to fetch.
#[derive(Clone, Debug)]
struct Item {
    entry: ManifestEntry,
    /// The attributes that the publisher sent for it.
    attributes: Option<Attributes>,
    /// An earlier file, or a folder, whose name may differ only in case. This file must not overwrite it.
    alike: Option<String>,
}

#[cfg(test)]
impl Item {
    fn of(path: &str, bytes: &[u8]) -> Self {
        let (root, len) = (*blake3::hash(bytes).as_bytes(), bytes.len() as u64);
        Self { entry: ManifestEntry { path: path.into(), root, len }, attributes: None, alike: None }
    }
}

/// A file that the finished folder lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Missing {
    path: String,
    why: String,
}

/// A group of files that were opened.
struct Opened {
    /// `None` for a file that is complete or impossible.
    sinks: Vec<Option<Arc<dyn Sink>>>,
    /// Files that the disk cannot hold.
    impossible: Vec<Missing>,
}

impl Downloads {
    /// Fetches a folder and returns its path. `staging` holds the files until all are complete. It is in the folder `above`.
    pub(super) async fn fetch_folder(
        &self,
        fetcher: &mut Fetcher<Publishers>,
        download: &DownloadRequest,
        (staging, above): (&Path, &Arc<OpenFolder>),
        progress: &watch::Sender<DownloadProgress>,
        cancel: &CancellationToken,
    ) -> Result<PathBuf, FetchFailure> {
        let folder = staging.parent().unwrap_or(staging).to_owned();
        let adapts_names = above.run(move || Ok(has_windows_names(&folder))).await?;
        let (Choice { items, empty_folders, folders, .. }, served) =
            self.choose_files(fetcher, download, adapts_names, progress, cancel).await?;
        let all = items.len();
        let total = items.iter().map(|item| item.entry.len).sum();
        self.set_total(total, all.saturating_add(folders), staging, progress).await?;

        let (folder, destination) = (staging.to_owned(), download.destination.clone());
        let (overwrite, contents) = (download.overwrite, self.contents.clone());
        progress.send_modify(|progress| progress.record_wait(CHECKING.to_owned()));
        let (mut todo, update) = if download.follow.is_some() || download.is_update {
            let (todo, update) = self.prepare_version(download, items, (staging, above), progress).await?;
            (todo, Some(update))
        } else {
            (above.run(move || find_missing(items, &folder, &destination, overwrite)).await?, None)
        };
        let is_gone = |item: &mut Item| served.as_ref().is_some_and(|served| !served.contains(&item.entry.root));
        let gone: Vec<_> = todo.missing.extract_if(.., is_gone).map(|item| (item, Status::SourceLost)).collect();
        progress.send_modify(|progress| {
            progress.record_resumed(todo.present);
            progress.record_connected(self.node.clock());
        });

        if let Some(umask) = download.umask.filter(|_| !todo.missing.is_empty()) {
            let folder = staging.to_owned();
            // Its files may be private from the first byte.
            let made = above.run(move || {
                make_folder(&folder)?;
                let _ = apply_umask(&folder, umask);
                Ok(())
            });
            made.await?;
        }
        let (mut refused, mut missing) = (Vec::new(), todo.impossible);
        for together in separate(todo.missing) {
            let staging = (staging, above);
            refused.extend(fetch_together(fetcher, together, staging, progress, cancel, &mut missing).await?);
        }
        let mut refused = fetch_elsewhere(fetcher, refused, (staging, above), progress, cancel).await?;
        refused.extend(gone);
        let (code, next) = if refused.is_empty() {
            (Code::Failed, NextStep::ChooseFolder)
        } else {
            if refused.len() == all && progress.borrow().transfer.done > todo.present {
                self.wait_for_new_version(download).await;
            }
            (Code::NotFound, advise_new_link())
        };
        if !refused.is_empty() && self.find_continuation(download).await.is_some() {
            // The files stay in the staging folder for the next try.
            return Err(NodeProblem::new(code, "it has changed during the download").next(next).into());
        }
        missing.extend(
            refused.iter().map(|(item, status)| Missing { path: item.entry.path.clone(), why: status.to_string() }),
        );
        if let Some(first) = missing.first().filter(|_| missing.len() == all) {
            let message = format!("no file of the folder can be fetched: {}", first.why);
            return Err(NodeProblem::new(code, message).next(next).into());
        }

        let (folder, destination) = (staging.to_owned(), download.destination.clone());
        let (held, umask) = (above.clone(), download.umask);
        let left: Vec<_> = refused.iter().map(|(item, _)| (folder.join(&item.entry.path), item.entry.root)).collect();
        let staged_folders = if update.is_some() { Vec::new() } else { empty_folders.clone() };
        let finishing = above.run({
            let folder = folder.clone();
            move || {
                // Removes partial data of refused files.
                for (path, root) in left {
                    PartFile::remove(&path, &root).map_err(|error| NodeProblem::failed(error.to_string()))?;
                }
                let missing_folders = create_folders(&folder, staged_folders);
                if let Some(umask) = umask {
                    // Some file systems have no modes.
                    let _ = apply_umask_to_all(&folder, umask);
                }
                Ok(missing_folders)
            }
        });
        missing.extend(finishing.await?);
        let path = destination.clone();
        match update {
            Some(update) => {
                let known: BTreeSet<_> = missing.iter().map(|it| it.path.clone()).collect();
                let others = self.commit_version(update, empty_folders, above, progress).await?;
                missing.extend(others.into_iter().filter(|it| !known.contains(&it.path)));
            }
            None => {
                let placing = above.run(move || {
                    if todo.completes {
                        let staged = list_files(&folder).map_err(|error| NodeProblem::failed(error.to_string()))?;
                        let place =
                            |(file, _): &(PathBuf, u64)| Some(destination.join(file.strip_prefix(&folder).ok()?));
                        contents.fetched.record_files(&destination, staged.iter().filter_map(place))?;
                    }
                    put_in_place(&folder, destination, &held, todo.completes, overwrite)
                });
                drop(placing.await?);
            }
        }
        let (row, left_out) = (progress.borrow().transfer.id.cast_signed(), missing.len());
        if left_out > 0 && download.follow.is_none() {
            self.save_download(move |store| store.change_download_details(row, |it| it.left_out = left_out)).await;
        }
        if missing.is_empty() {
            Ok(path)
        } else {
            let message = format!("{}; all others are in {}", describe_missing(&missing, all), path.display());
            Err(NodeProblem::new(Code::Partial, message).next(next).into())
        }
    }

    /// Fetches the list of files, and chooses the files to fetch. The user learns which hidden ones are left out, and which get
    /// other names. If the files come from a newer version, it also returns the roots that this has.
    async fn choose_files(
        &self,
        fetcher: &mut Fetcher<Publishers>,
        download: &DownloadRequest,
        adapts_names: bool,
        progress: &watch::Sender<DownloadProgress>,
        cancel: &CancellationToken,
    ) -> Result<(Choice, Option<BTreeSet<Root>>), FetchFailure> {
        let (listed, hidden) = (download.publication(), download.hidden);
        let (list, attributes) = fetch_with_attributes(fetcher, listed.root, listed.len, MAX_MANIFEST, cancel).await?;
        let path = download.inside.as_ref().map(|inside| inside.path.clone());
        let mut wanted = None;
        if !download.sources.is_empty() {
            let known = self.read_known_list(download.link.root).await?;
            wanted = Some(known.ok_or_else(|| NodeProblem::failed("the node has lost the folder's list of files"))?);
        }
        let (downloads, publishing) = (self.clone(), self.contents.publishing.read().await);
        let (chosen, served) = run_blocking(move || {
            let (list, attributes, served) = match (wanted, path) {
                (Some(wanted), _) => {
                    let source = decode_list(list)?;
                    let served = source.files().iter().map(|file| file.root).collect();
                    let (list, attributes) = select_same(&wanted, &source, &attributes)?;
                    (list, attributes, Some(served))
                }
                (None, Some(path)) => {
                    let (list, attributes) = select_below(decode_list(list)?, &attributes, &path)?;
                    (list, attributes, None)
                }
                (None, None) => (list, attributes, None),
            };
            // `neblo verify` needs it to name the files that differ.
            if let Err(error) = downloads.contents.outboards.save_manifest(&list) {
                tracing::debug!(target: "neblo", %error, "cannot save the list of a folder's files");
            }
            Ok((read_list(list, &attributes, hidden, adapts_names)?, served))
        })
        .await?;
        drop(publishing);
        if let Some(left_out) = &chosen.left_out {
            if chosen.items.is_empty() {
                return Err(NodeProblem::usage(left_out).next(NextStep::AcceptHidden).into());
            }
            progress.send_modify(|progress| progress.warnings.push(write_warning(left_out, &NextStep::AcceptHidden)));
        }
        if let Some(renamed) = &chosen.renamed {
            progress.send_modify(|progress| progress.warnings.push(renamed.clone()));
        }
        Ok((chosen, served))
    }
}

/// Lists the paths that a download of this folder has written below its destination. Blocks on the disk.
pub(super) fn list_paths(manifest: &Manifest, destination: &Path, hidden: bool) -> Vec<String> {
    let adapts_names = has_windows_names(destination);
    let chosen = manifest.encode().ok().and_then(|list| read_list(list, &[], hidden, adapts_names).ok());
    chosen.into_iter().flat_map(|chosen| chosen.items).map(|item| item.entry.path).collect()
}

/// Whether a staging folder has a complete file. Blocks on the disk.
pub(super) fn has_complete_file(staging: &Path) -> bool {
    list_files(staging).is_ok_and(|files| files.iter().any(|(path, _)| !path.file_name().is_some_and(is_partial)))
}

/// Creates empty folders. Returns those that the disk cannot hold: USB sticks refuse some names.
fn create_folders(staging: &Path, paths: Vec<String>) -> Vec<Missing> {
    let create = |path: String| {
        let error = fs::create_dir_all(staging.join(&path)).err()?;
        Some(Missing { path, why: error.to_string() })
    };
    paths.into_iter().filter_map(create).collect()
}

/// Names the missing files, by reason.
fn describe_missing(missing: &[Missing], all: usize) -> String {
    let mut by_reason = BTreeMap::<&str, Vec<&str>>::new();
    for Missing { path, why } in missing {
        by_reason.entry(why).or_default().push(path);
    }
    let reasons: Vec<_> = by_reason.iter().map(|(why, names)| format!("{} ({why})", list_names(names))).collect();
    format!("left out {} of {all} files: {}", missing.len(), reasons.join("; "))
}

/// Fetches files from one publisher. Returns those that it refuses. Files that the disk cannot hold go to `missing`.
async fn fetch_together(
    fetcher: &mut Fetcher<Publishers>,
    items: Vec<Item>,
    staging: (&Path, &Arc<OpenFolder>),
    progress: &watch::Sender<DownloadProgress>,
    cancel: &CancellationToken,
    missing: &mut Vec<Missing>,
) -> Result<Vec<(Item, Status)>, FetchFailure> {
    let items = Arc::new(items);
    let (sender, opened) = mpsc::channel(1);
    let so_far = {
        let progress = progress.borrow();
        Progress { present: progress.transfer.done, len: progress.transfer.total, streams: progress.streams }
    };
    let mut record =
        |report: Progress| progress.send_modify(|progress| progress.record_data(report.present, report.streams));
    let fetching = fetcher.fetch_served(opened, so_far, cancel, &mut record);
    let (impossible, refused) = futures::join!(open_ahead(&items, staging, sender), fetching);
    let refused = refused?;
    missing.extend(impossible?);
    Ok(refused.into_iter().filter_map(|(place, status)| Some((items.get(place)?.clone(), status))).collect())
}

/// Opens files while earlier ones arrive, and passes them to `sinks`. Returns those that the disk cannot hold.
async fn open_ahead(
    items: &Arc<Vec<Item>>,
    (staging, above): (&Path, &Arc<OpenFolder>),
    sinks: mpsc::Sender<Vec<Option<Arc<dyn Sink>>>>,
) -> Result<Vec<Missing>, FetchFailure> {
    let mut impossible = Vec::new();
    for places in group(items) {
        let (items, folder, held) = (items.clone(), staging.to_owned(), above.clone());
        let opened = above.run(move || {
            if !held.is_in_place() {
                return Ok(Err(PartError::moved(&folder).into()));
            }
            Ok(open_group(items.get(places).unwrap_or_default(), &folder))
        });
        let opened = opened.await??;
        impossible.extend(opened.impossible);
        if sinks.send(opened.sinks).await.is_err() {
            // The download has failed.
            break;
        }
    }
    Ok(impossible)
}

/// Opens those files of a group that the disk can hold. Blocks on the disk.
fn open_group(items: &[Item], staging: &Path) -> Result<Opened, FetchFailure> {
    let (mut sinks, mut impossible) = (Vec::with_capacity(items.len()), Vec::new());
    for item in items {
        let obstacle = find_obstacle(item, staging);
        sinks.push(if obstacle.is_none() { open(item, staging)? } else { None });
        impossible.extend(obstacle.map(|why| Missing { path: item.entry.path.clone(), why }));
    }
    Ok(Opened { sinks, impossible })
}

/// Tries other publishers for refused files. Returns the files that nobody serves.
async fn fetch_elsewhere(
    fetcher: &mut Fetcher<Publishers>,
    refused: Vec<(Item, Status)>,
    (staging, above): (&Path, &Arc<OpenFolder>),
    progress: &watch::Sender<DownloadProgress>,
    cancel: &CancellationToken,
) -> Result<Vec<(Item, Status)>, FetchFailure> {
    fetcher.set_no_progress_limit(ELSEWHERE);
    let mut refused = refused.into_iter();
    while let Some((item, status)) = refused.next() {
        let (folder, file) = (staging.to_owned(), item.clone());
        let Some(sink) = above.run(move || Ok(open(&file, &folder))).await?? else { continue };
        let others = progress.borrow().transfer.done.saturating_sub(sink.present());
        let mut record = |report: Progress| {
            progress
                .send_modify(|progress| progress.record_data(others.saturating_add(report.present), report.streams));
        };
        match fetcher.fetch(sink, cancel, &mut record).await {
            Ok(()) => {}
            // Without another publisher, the remaining files cannot be fetched either.
            Err(FetchError::NoSources { .. } | FetchError::Stalled { .. }) => {
                return Ok(std::iter::once((item, status)).chain(refused).collect());
            }
            Err(failed) => return Err(failed.into()),
        }
    }
    Ok(Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_that_the_disk_can_hold_are_opened() {
        let dir = tempfile::tempdir().unwrap();
        let file = Item::of;
        // No disk takes a name of 256 bytes.
        let items = [file("empty", b""), file(&"x".repeat(256), b"one"), file("a/b", b"two")];
        let opened = open_group(&items, dir.path()).ok().unwrap();
        assert_eq!(opened.sinks.iter().map(Option::is_some).collect::<Vec<_>>(), [false, false, true]);
        assert_eq!(opened.impossible.iter().map(|file| file.path.len()).collect::<Vec<_>>(), [256]);
        assert!(dir.path().join("empty").exists() && !dir.path().join("a/b").exists());
    }

    #[test]
    fn missing_files_are_named_once_with_their_reason() {
        let missing = [("a", "gone"), ("b:c", "no such name"), ("d", "gone")];
        let missing = missing.map(|(path, why)| Missing { path: path.into(), why: why.into() });
        assert_eq!(describe_missing(&missing, 9), "left out 3 of 9 files: a, d (gone); b:c (no such name)");
    }
}

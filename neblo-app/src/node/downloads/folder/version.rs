//! Fetches one version of a followed link, or an update, through the staging folder, and lets its [`Mirror`] put it in place.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{
    super::{
        drives::OpenFolder, fetch_failure::FetchFailure, progress::DownloadProgress, publishers::Publishers,
        request::DownloadRequest, updates::list_written,
    },
    Item, Missing,
    choice::list_names,
    disk::{Todo, find_duplicate_id, find_staged, make_folder, sync_staging},
    mirror::{Mirror, Outcome},
    staging::sort_staging,
    written::Written,
};
use crate::{
    formats::codes::link::Kind,
    node::downloads::Downloads,
    problem::{Code, NodeProblem},
    storage::{content::ManifestEntry, mount::DriveLocation, store::DownloadId},
    streams::transfer::Fetcher,
};

/// A version whose missing files are being fetched.
#[derive(Debug)]
pub(super) struct Update {
    row: DownloadId,
    mirror: Mirror,
    destination: PathBuf,
    staging: PathBuf,
    items: Vec<Item>,
}

impl Downloads {
    /// Finds out which files of a version must be fetched.
    pub(super) async fn prepare_version(
        &self,
        download: &DownloadRequest,
        mut items: Vec<Item>,
        (staging, above): (&Path, &Arc<OpenFolder>),
        progress: &watch::Sender<DownloadProgress>,
    ) -> Result<(Todo, Update), NodeProblem> {
        let row = progress.borrow().transfer.id.cast_signed();
        let (store, download, staging) = (self.node.store().clone(), download.clone(), staging.to_owned());
        let data_dir = self.node.data.path().to_owned();
        let preparing = above.run(move || {
            let (destination, is_folder) = (&download.destination, download.link.kind == Kind::Collection);
            let written = match download.is_update {
                true => Some(list_written(&store, &data_dir, destination)?),
                false => store.written_files(row)?.as_deref().map(Written::decode),
            };
            let mut mirror =
                Mirror::new(destination, &staging, is_folder, written, download.overwrite).with_umask(download.umask);
            let mut todo = Todo::default();
            items.retain(|item| {
                let twin =
                    find_duplicate_id(item, destination).map(|why| Missing { path: item.entry.path.clone(), why });
                twin.map(|twin| todo.impossible.push(twin)).is_none()
            });
            todo.impossible.extend(mirror.leave_out_unreachable(&mut items));
            let (absent, count) =
                (mirror.list_absent(&items), |items: &[Item]| items.iter().map(|it| it.entry.len).sum::<u64>());
            todo.present = count(&items).saturating_sub(count(&absent));
            let mut complete = sort_staging(&staging, &absent)?;
            mirror.copy_known(&absent, &mut complete);
            Ok((
                find_staged(absent, &complete, &staging, todo)?,
                Update { row, mirror, destination: download.destination, staging, items },
            ))
        });
        preparing.await
    }

    /// Puts a version in place, and tells the user of conflicts. Returns the files that are missing.
    pub(super) async fn commit_version(
        &self,
        update: Update,
        empty_folders: Vec<String>,
        above: &Arc<OpenFolder>,
        progress: &watch::Sender<DownloadProgress>,
    ) -> Result<Vec<Missing>, NodeProblem> {
        let (Update { row, mut mirror, destination, staging, items }, store, held) =
            (update, self.node.store().clone(), above.clone());
        let contents = self.contents.clone();
        let committing = above.run(move || {
            sync_staging(&staging)?;
            if !held.is_in_place() {
                return Err(NodeProblem::new(Code::Partial, "another drive or folder has the place of the download"));
            }
            let base = destination.parent().unwrap_or(&destination);
            let save = |written: &Written| {
                contents.fetched.record_files(&destination, written.list_paths().map(|path| base.join(path)))?;
                Ok(store.set_written_files(row, &written.encode()?)?)
            };
            let outcome = mirror.commit(&items, &empty_folders, save)?;
            let note = describe_conflicts(&outcome);
            if note.is_some() {
                tracing::info!(target: "neblo", "a downloaded folder has changes of your own, which stay; the list of downloads names them");
                store.change_follow(row, |follow| follow.note.clone_from(&note))?;
                store.change_download_details(row, |details| details.note.clone_from(&note))?;
            }
            Ok((outcome.missing, note))
        });
        let (missing, note) = committing.await?;
        progress.send_modify(|progress| progress.warnings.extend(note));
        Ok(missing)
    }

    /// Fetches a version that is a single file, and returns its path.
    pub(in super::super) async fn fetch_followed_file(
        &self,
        fetcher: &mut Fetcher<Publishers>,
        download: &DownloadRequest,
        (place, staging, above): (&DriveLocation, &Path, &Arc<OpenFolder>),
        progress: &watch::Sender<DownloadProgress>,
        cancel: &CancellationToken,
    ) -> Result<PathBuf, FetchFailure> {
        let path = download.destination.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let staged = DownloadRequest { destination: staging.join(&path), overwrite: false, ..download.clone() };
        let entry = ManifestEntry { path, root: download.link.root, len: download.link.len };
        let items = vec![Item { entry, attributes: None, alike: None }];
        let (todo, update) = self.prepare_version(download, items, (staging, above), progress).await?;
        progress.send_modify(|progress| progress.record_resumed(todo.present));
        if !todo.missing.is_empty() {
            let folder = staging.to_owned();
            above.run(move || make_folder(&folder)).await?;
            self.fetch_file(fetcher, &staged, (place, above), progress, cancel).await?;
        }
        match self.commit_version(update, Vec::new(), above, progress).await?.pop() {
            Some(Missing { path, why }) => {
                Err(NodeProblem::new(Code::Partial, format!("cannot write {path}: {why}")).into())
            }
            None => Ok(download.destination.clone()),
        }
    }
}

fn describe_conflicts(Outcome { conflicts, set_aside, removed, returned, .. }: &Outcome) -> Option<String> {
    let list = |pairs: &[(String, String)], write: fn(&str, &str) -> String| {
        (!pairs.is_empty()).then(|| list_names(&pairs.iter().map(|(old, new)| write(old, new)).collect::<Vec<_>>()))
    };
    let kept = list(conflicts, |own, shared| format!("{own} (see {})", shared.rsplit('/').next().unwrap_or(shared)));
    let kept = kept
        .map(|files| format!("you have edited files, so they stay, and the shared versions are beside them: {files}"));
    let renamed = list(set_aside, |old, new| format!("{old} is now {new}"));
    let renamed = renamed.map(|files| format!("the new version needs the names of some files or folders: {files}"));
    let name = |paths: &[String]| (!paths.is_empty()).then(|| list_names(paths));
    let removed = name(removed).map(|files| format!("you have deleted or moved files, so they stay away: {files}"));
    let returned = name(returned).map(|files| {
        format!("their publisher has changed files that you had deleted or moved, so they are back: {files}")
    });
    [kept, renamed, removed, returned].into_iter().flatten().reduce(|one, other| format!("{one}; {other}"))
}

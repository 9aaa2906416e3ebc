//! Starts the download of a version. Before the first one, it makes sure that the destination is free, or holds an earlier version.

use std::ops::ControlFlow;
use std::path::Path;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{
    super::{
        destination::{check_destination, choose_destination, find_size},
        folder::written::Written,
        progress::{DownloadProgress, to_id},
        request::DownloadRequest,
        running::describe_start,
    },
    follower::Attempt,
};
use crate::{
    formats::codes::link::{Kind, Link, Target},
    node::downloads::Downloads,
    problem::{Code, NodeProblem},
    storage::{
        content::{Extras, Outboards, Root},
        mount::is_empty_folder,
        store::{Download, DownloadId, DownloadState, Follow, NewDownload, Store},
    },
};

impl Downloads {
    /// `seen_before` is the version of this link that the node had seen before it began to follow.
    pub(super) async fn start_version(
        &self,
        saved: &Download,
        follow: Follow,
        mut download: DownloadRequest,
        seen_before: Option<Root>,
    ) -> Result<Attempt, NodeProblem> {
        let (downloads, last, folder) = (self.clone(), saved.clone(), follow.folder.clone());
        let choosing = self.node.run_at(&folder, move || {
            // With a slash at its end, it counts as a folder even while its drive is missing.
            let output = follow.folder.join("").display().to_string();
            download.destination = choose_destination(&output, &download.link.name, download.hidden)?;
            let is_first = last.target == follow.link;
            let may_be_whole = is_first || follow.fetched == Some(download.link.root);
            let size = may_be_whole.then(|| find_size(&download.link, &download.destination)).flatten();
            if is_first {
                downloads.claim_destination(&last, &download, size.is_some(), seen_before)?;
            }
            let is_renamed = !matches!(last.target.parse(), Ok(Target::Link(it)) if it.name == download.link.name);
            if is_renamed {
                downloads.claim(&download.destination)?;
            } else {
                downloads.contents.fetched.record_destination(&download.destination)?;
                downloads.follow_move(&last, &download.destination)?;
            }
            Ok((download.find_part()?, download, size))
        });
        let (part, download, whole_size) = choosing.await?;
        let _one_at_a_time = self.active.destinations.lock(&download.destination).await;
        let output = download.destination.display().to_string();
        if let Some(other) = self.active.running().values().find(|it| it.writes_to(&output)) {
            let id = other.progress.borrow().transfer.id;
            return Err(NodeProblem::new(Code::Unreachable, format!("download {id} still writes to {output}")));
        }
        let DownloadRequest { link, overwrite, hidden, allow_weak, destination, .. } = download.clone();
        let (row, root, is_file) = (saved.id, link.root, link.kind == Kind::File);
        let size = whole_size.unwrap_or(if is_file { link.len } else { 0 });
        if is_file && whole_size.is_none() {
            self.check_disk_limit(size, &part).await?;
        }
        let version =
            NewDownload { target: Target::Link(link), destination, part, size, overwrite, hidden, allow_weak };
        let (contents, replaced) = (self.contents.clone(), saved.root);
        let save = move |store: &Store| {
            store.set_download_version(row, &version)?;
            contents.outboards.release(replaced);
            Ok(())
        };
        self.node.store().run(save).await?;
        if whole_size.is_some() {
            // Its publisher may be away.
            let mut progress = DownloadProgress::new(describe_start(row, size, size, &download), 0);
            (progress.resumed, progress.ended) = (size, Some(Ok(download.destination)));
            return Ok(Attempt { root, progress: watch::channel(progress).1, cancel: CancellationToken::new() });
        }
        let running = self.spawn_download(row, 0, size, 0, download);
        Ok(Attempt { root, progress: running.progress.clone(), cancel: running.cancel.clone() })
    }

    /// Goes on at another place, if the user has moved the whole download there and left a link. Blocks on the disk.
    fn follow_move(&self, last: &Download, destination: &Path) -> Result<(), NodeProblem> {
        if last.destination == destination {
            return Ok(());
        }
        let (store, [old, new]) = (
            self.node.store(),
            [last.destination.as_path(), destination].map(|it| it.file_name().unwrap_or_default().to_string_lossy()),
        );
        if let Some(written) = store.written_files(last.id)? {
            store.set_written_files(last.id, &Written::decode(&written).rename(&old, &new).encode()?)?;
        }
        if destination.exists() {
            store.set_download_place(last.id, None)?;
        }
        Ok(())
    }

    /// Lets a new command bring back what the user has removed: with `overwrite`, or if nothing is left. Returns whether it has stopped
    /// a follower for that.
    pub(super) async fn restore_removed(&self, row: DownloadId, overwrite: bool) -> Result<bool, NodeProblem> {
        let destination = self.find_transfer(to_id(row)).await?.destination;
        let restore = async || {
            let (store, path) = (self.node.store().clone(), destination.clone());
            let looking = self.node.run_at(&destination, move || {
                let saved = if overwrite || !path.exists() || is_empty_folder(&path) {
                    store.written_files(row)?
                } else {
                    None
                };
                let mut written = saved.as_deref().map(Written::decode).unwrap_or_default();
                Ok(written.restore_removed(path.parent().unwrap_or(&path)).then_some(written))
            });
            looking.await
        };
        if restore().await?.is_none() {
            return Ok(false);
        }
        // It would save its own list over this one.
        let was_running = self.active.followers.stop(to_id(row)).await;
        if let Some(bytes) = restore().await?.map(|written| written.encode()).transpose()? {
            self.node.store().run(move |store| store.set_written_files(row, &bytes)).await?;
        }
        Ok(was_running)
    }

    /// Takes over the files of an earlier download of this link. Refuses a destination with other files. Blocks on the disk.
    fn claim_destination(
        &self,
        saved: &Download,
        download: &DownloadRequest,
        is_whole: bool,
        seen_before: Option<Root>,
    ) -> Result<(), NodeProblem> {
        let destination = &download.destination;
        let is_earlier = |it: &&Download| it.state == DownloadState::Done && Some(it.root) == seen_before;
        let files =
            match self.node.store().downloads_to(destination)?.iter().find(is_earlier).map(|it| it.target.parse()) {
                _ if is_whole => list_present(&download.link, destination),
                Some(Ok(Target::Link(earlier))) if !download.overwrite => {
                    list_published(&earlier, self.node.data.path())
                }
                _ => None,
            };
        let Some(files) = files else { return check_destination(download, false) };
        let name = destination.file_name().unwrap_or_default().to_string_lossy();
        let locate =
            |inside: Option<String>| inside.map_or_else(|| name.to_string(), |inside| format!("{name}/{inside}"));
        let mut written = Written::adopt(files.into_iter().map(|(inside, root)| (locate(inside), root)));
        // The user asks for all files now.
        written.restore_removed(destination.parent().unwrap_or(destination));
        Ok(self.node.store().set_written_files(saved.id, &written.encode()?)?)
    }
}

/// The root of each file, by its path inside the folder. A single file has none.
type Files = Vec<(Option<String>, Root)>;

/// Lists the files of a destination that has the link's content. Hidden ones may belong to the user.
fn list_present(link: &Link, destination: &Path) -> Option<Files> {
    if link.kind == Kind::File {
        return Some(vec![(None, link.root)]);
    }
    let found = Extras { hidden: false, secrets: true }.walk(destination).ok()?;
    let hashed = found.hash_only(&mut |_| ControlFlow::Continue(())).ok()?;
    Some(hashed.files.into_iter().map(|file| (Some(file.entry.path), file.entry.root)).collect())
}

/// Lists the files of a version that this node has downloaded.
fn list_published(link: &Link, data_dir: &Path) -> Option<Files> {
    if link.kind == Kind::File {
        return Some(vec![(None, link.root)]);
    }
    let files = Outboards::read_manifest(data_dir, &link.root)?.into_files();
    Some(files.into_iter().map(|file| (Some(file.path), file.root)).collect())
}

//! Finds the folder that the user has from an earlier download, so that a download adds to it and makes no second one.
//!
//! Such a download is an *update*. It needs the same content or the same publisher, and leaves the user's edits alone as a follower does.

use std::fs;
use std::path::{Path, PathBuf};

use super::{folder::written::Written, request::DownloadRequest};
use crate::{
    formats::{
        codes::link::{Inside, Kind, Target},
        metadata::publisher::Publisher,
        names::{fold, is_hidden, windows::join_name},
    },
    node::downloads::Downloads,
    problem::NodeProblem,
    storage::{
        content::{Outboards, Root},
        store::{Download, DownloadId, DownloadState, Store, StoreError},
    },
};

/// The download of a folder whose files have got to their destination.
struct PlacedFolder {
    download: Download,
    publisher: Publisher,
    /// Whether its link has named that publisher. Otherwise, the node has only seen who offered the content.
    is_proven: bool,
    /// Its path in the publication, unless it is all of that.
    path: Option<String>,
}

/// Lists these downloads, the latest first.
fn list_placed(store: &Store) -> Result<Vec<PlacedFolder>, StoreError> {
    let mut placed = Vec::new();
    for download in store.downloads()?.into_iter().rev() {
        let is_folder = matches!(download.target.parse(), Ok(Target::Link(link)) if link.kind == Kind::Collection);
        if !is_folder || store.follow(download.id)?.is_some() {
            continue;
        }
        let details = store.download_details(download.id)?;
        if download.state == DownloadState::Done || details.left_out > 0 {
            let inside = store.download_inside(download.id)?.as_deref().and_then(Inside::read);
            let path = inside.map(|inside| inside.readings().nth(1).unwrap_or(inside.path));
            placed.push(PlacedFolder {
                download,
                publisher: details.publisher,
                is_proven: details.follow_link.is_some(),
                path,
            });
        }
    }
    Ok(placed)
}

/// Lists the files that the last download has written to a destination. Those that the user has removed come back, because she asks for
/// all files. Blocks on the disk.
pub(super) fn list_written(store: &Store, data_dir: &Path, destination: &Path) -> Result<Written, StoreError> {
    let Some(last) = list_placed(store)?.into_iter().find(|it| it.download.destination == destination) else {
        return Ok(Written::default());
    };
    if !last.is_proven {
        // Its link may have come from somebody else than this publisher. So all files count as the user's, and none is replaced.
        return Ok(Written::default());
    }
    let mut written = match store.written_files(last.download.id)? {
        Some(saved) => Written::decode(&saved),
        None => {
            let name = destination.file_name().unwrap_or_default().to_string_lossy();
            let files = Outboards::read_manifest(data_dir, &last.download.root).map(|list| list.into_files());
            Written::adopt(files.into_iter().flatten().map(|file| (format!("{name}/{}", file.path), file.root)))
        }
    };
    written.restore_removed(destination.parent().unwrap_or(destination));
    Ok(written)
}

/// Removes the downloads from the list whose place a complete update has taken.
pub(super) fn forget_updated(store: &Store, update: DownloadId) -> Result<(), StoreError> {
    let Some(Download { destination, .. }) = store.download(update)? else { return Ok(()) };
    for PlacedFolder { download, .. } in list_placed(store)? {
        if download.id != update && download.destination == destination {
            store.forget_downloads(Some(download.id))?;
        }
    }
    Ok(())
}

impl Downloads {
    /// Lists the folders on this computer that hold this content, or another version by this publisher.
    async fn list_folders(
        &self,
        root: Root,
        publisher: Publisher,
        path: Option<&str>,
    ) -> Result<Vec<PathBuf>, NodeProblem> {
        let mut folders = Vec::new();
        for placed in self.node.store().run(list_placed).await? {
            let is_version = placed.publisher.is_same(&publisher) && placed.path.as_deref() == path;
            if placed.download.root == root || is_version {
                let destination = placed.download.destination;
                let there = destination.clone();
                if self.node.run_at(&destination, move || Ok(there.is_dir())).await.unwrap_or(false) {
                    folders.push(destination);
                }
            }
        }
        Ok(folders)
    }

    /// Lists the folders that a download may update, the latest first.
    pub(super) async fn list_updatable(&self, download: &DownloadRequest) -> Result<Vec<PathBuf>, NodeProblem> {
        if download.link.kind != Kind::Collection {
            return Ok(Vec::new());
        }
        let path = download.inside.as_ref().map(|inside| inside.path.as_str());
        let folders = self.list_folders(download.link.root, download.publisher, path).await?;
        if folders.is_empty() || download.follow_link.is_some() {
            return Ok(folders);
        }
        // An outdated version must not replace the files of a later one.
        let root = download.publication().root;
        match self.node.find_newer(&root, &download.publisher, download.allow_weak).await {
            Some(_) => self.list_folders(download.link.root, Publisher::default(), path).await,
            None => Ok(folders),
        }
    }

    /// Returns the folder into which a part of a publication belongs, if the user has downloaded that publication. It creates subfolders.
    pub(super) async fn find_folder_above(&self, download: &DownloadRequest) -> Result<Option<PathBuf>, NodeProblem> {
        let Some(Inside { folder, path }) = download.inside.clone() else { return Ok(None) };
        // In their places, programs would obey these files. The download of the whole folder leaves them out too.
        if path.split('/').any(is_hidden) || fold(&download.link.name) == "head" {
            return Ok(None);
        }
        let Some(top) = self.list_folders(folder.root, download.publisher, None).await?.into_iter().next() else {
            return Ok(None);
        };
        let at = top.clone();
        let creating = self.node.run_at(&at, move || {
            let above = path.rsplit_once('/').map_or("", |(above, _)| above);
            let folder = above.split_terminator('/').fold(top, |folder, name| join_name(&folder, name));
            Ok(fs::create_dir_all(&folder).ok().map(|()| folder))
        });
        creating.await
    }
}

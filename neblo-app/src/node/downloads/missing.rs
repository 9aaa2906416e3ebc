//! Finds out what the user has moved or deleted of complete downloads.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::join_all;

use super::{folder::list_paths, progress::to_id};
use crate::{
    model::MissingDownload,
    node::downloads::Downloads,
    problem::NodeProblem,
    storage::{
        content::Outboards,
        store::{Download, DownloadState, Store},
    },
};

/// Time for a drive to say whether downloads are still there.
const LOOK_WITHIN: Duration = Duration::from_secs(1);
/// After so many files, the node looks into no further folder at one place. An open page asks every few seconds.
const MAX_FILES: usize = 20_000;

impl Downloads {
    /// Lists the complete downloads that are no longer at their places, or lack files. It skips drives that do not answer.
    pub(crate) async fn list_missing(&self) -> Result<Vec<MissingDownload>, NodeProblem> {
        let mut by_folder = BTreeMap::<_, Vec<_>>::new();
        for download in self.node.store().run(Store::downloads).await?.into_iter().rev() {
            if let (DownloadState::Done, Some(folder)) = (download.state, download.destination.parent()) {
                by_folder.entry(folder.to_owned()).or_default().push(download);
            }
        }
        let look = async |(folder, all): (PathBuf, Vec<Download>)| {
            let data_dir = self.node.data.path().to_owned();
            let looking = self.node.run_at(&folder, move || Ok(find_missing(&all, &data_dir)));
            self.node.clock().timeout(LOOK_WITHIN, looking).await.ok().and_then(Result::ok).unwrap_or_default()
        };
        Ok(join_all(by_folder.into_iter().map(look)).await.into_iter().flatten().collect())
    }
}

/// Blocks on the disk.
fn find_missing(downloads: &[Download], data_dir: &Path) -> Vec<MissingDownload> {
    let mut missing = Vec::new();
    let mut checked = 0;
    for Download { id, destination, root, hidden, .. } in downloads {
        if !destination.exists() {
            missing.push(MissingDownload { id: to_id(*id), files: Vec::new() });
        } else if checked < MAX_FILES
            && destination.is_dir()
            && let Some(manifest) = Outboards::read_manifest(data_dir, root)
        {
            let mut files = list_paths(&manifest, destination, *hidden);
            checked += files.len();
            files.retain(|path| !destination.join(path).exists());
            if !files.is_empty() {
                missing.push(MissingDownload { id: to_id(*id), files });
            }
        }
    }
    missing
}

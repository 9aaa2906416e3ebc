//! The hash trees, lists of files and copies in the data directory. Publications and downloads share them.

mod copies;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::sync::RwLock;

pub(super) use self::copies::Copies;
use super::{datadir::DataDir, fetched::Fetched, run_blocking};
use crate::{
    problem::NodeProblem,
    storage::{content::Outboards, thumbnails::Decoder},
};

#[derive(Debug)]
pub(super) struct Contents {
    data: Arc<DataDir>,
    pub(super) outboards: Outboards,
    pub(super) copies: Copies,
    pub(super) fetched: Fetched,
    pub(super) decoder: Decoder,
    /// Held by each task that publishes, because it writes hash trees before the row that uses them.
    pub(super) publishing: RwLock<()>,
}

impl Contents {
    pub(super) fn open(data: Arc<DataDir>) -> Result<Self, NodeProblem> {
        let outboards = Outboards::open(data.path()).map_err(|error| NodeProblem::failed(error.to_string()))?;
        let fetched = Fetched::open(data.path())?;
        let (decoder, publishing) = Default::default();
        Ok(Self { outboards, copies: Copies::open(data.store().clone())?, fetched, decoder, publishing, data })
    }

    /// Deletes unused hash trees, and the copies of ended or interrupted publications. While another task publishes,
    /// it deletes nothing, because that task may need an existing tree. The next call deletes them.
    pub(super) async fn remove_unused(self: &Arc<Self>) {
        let Ok(_nobody_publishes) = self.publishing.try_write() else {
            return;
        };
        let contents = self.clone();
        let removed = run_blocking(move || {
            let mut used = contents.data.store().roots_in_use()?;
            // `neblo verify` names the files that differ from their lists.
            used.extend(contents.data.store().downloaded_folders()?);
            if !contents.data.store().is_in_place() {
                // The user replaced the data directory. Its files may belong to the next node.
                return Ok(());
            }
            let removed = contents.outboards.retain(|root| used.contains(root));
            removed.map_err(|error| NodeProblem::failed(error.to_string()))?;
            let published = contents.data.store().publications()?;
            let paths = published.iter().flat_map(|it| it.copy.iter().chain([&it.path]));
            let needed: BTreeSet<&Path> = paths.map(PathBuf::as_path).collect();
            contents.copies.delete_ended(&needed)
        });
        if let Err(problem) = removed.await {
            tracing::warn!(target: "neblo", %problem, "cannot remove unused files in the data directory");
        }
    }
}

//! The hash trees, lists of files and copies in the data directory. Publications and downloads share them.

mod copies;

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::{Mutex, RwLock};

pub(super) use self::copies::Copies;
use super::{datadir::DataDir, fetched::Fetched, run_blocking};
use crate::{
    problem::NodeProblem,
    storage::{
        content::{ContentError, Outboards, Root},
        store::Publication,
        thumbnails::Decoder,
    },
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
    /// Held by the task that deletes, so that another one waits for it, and does not take it for a publisher.
    deleting: Mutex<()>,
}

impl Contents {
    pub(super) fn open(data: Arc<DataDir>) -> Result<Self, NodeProblem> {
        let outboards = Outboards::open(data.path()).map_err(explain)?;
        let fetched = Fetched::open(data.path())?;
        let copies = Copies::open(data.store().clone())?;
        let (decoder, publishing, deleting) = Default::default();
        Ok(Self { outboards, copies, fetched, decoder, publishing, deleting, data })
    }

    /// Notes that a publication no longer needs its copies, nor the files of its `roots`. Blocks on the disk.
    pub(super) fn release(&self, publication: &Publication, roots: BTreeSet<Root>) {
        for root in roots {
            self.outboards.release(root);
        }
        for path in publication.copy.iter().chain([&publication.path]) {
            self.copies.release(path);
        }
    }

    /// Deletes what was saved or released since the last call, unless something needs it. It reads no other publications.
    ///
    /// While another task publishes, it deletes nothing, because that task may need an existing tree. So each publisher calls this at its end.
    pub(super) async fn remove_released(self: &Arc<Self>) {
        let _alone = self.deleting.lock().await;
        let Ok(_nobody_publishes) = self.publishing.try_write() else { return };
        let (mut roots, copies) = (self.outboards.take_released(), self.copies.take_released());
        if roots.is_empty() && copies.is_empty() {
            return;
        }
        let remove = move |contents: &Self| {
            let store = contents.data.store();
            store.retain_unused(&mut roots)?;
            if !roots.is_empty() {
                let fetched = store.downloaded_folders()?;
                let removed = roots.difference(&fetched).try_for_each(|root| contents.outboards.remove(root));
                removed.and_then(|()| contents.outboards.sync()).map_err(explain)?;
            }
            contents.copies.delete_unused(copies)
        };
        self.run_removal(remove).await;
    }

    /// Does the same for all hash trees and copies, also those that a crash has left. It reads all publications.
    pub(super) async fn remove_unused(self: &Arc<Self>) {
        let _alone = self.deleting.lock().await;
        let Ok(_nobody_publishes) = self.publishing.try_write() else { return };
        let remove = |contents: &Self| {
            let mut used = contents.data.store().roots_in_use()?;
            // `neblo verify` names the files that differ from their lists.
            used.extend(contents.data.store().downloaded_folders()?);
            contents.outboards.retain(|root| used.contains(root)).map_err(explain)?;
            contents.copies.delete_all_unused()
        };
        self.run_removal(remove).await;
    }

    async fn run_removal(self: &Arc<Self>, remove: impl FnOnce(&Self) -> Result<(), NodeProblem> + Send + 'static) {
        let contents = self.clone();
        // If the user has replaced the data directory, its files may belong to the next node.
        let removing =
            run_blocking(move || if contents.data.store().is_in_place() { remove(&contents) } else { Ok(()) });
        if let Err(problem) = removing.await {
            tracing::warn!(target: "neblo", %problem, "cannot remove unused files in the data directory");
        }
    }
}

fn explain(error: ContentError) -> NodeProblem {
    NodeProblem::failed(error.to_string())
}

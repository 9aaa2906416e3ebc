//! Tells [`Fetched`](crate::node::fetched::Fetched) where downloads write.

use std::path::Path;

use crate::{
    node::{downloads::Downloads, fetched::describe_overlap, run_blocking},
    problem::NodeProblem,
    storage::store::Download,
    tasks,
};

impl Downloads {
    /// Records the destination of a new download, or refuses it. Blocks on the disk.
    pub(super) fn claim(&self, destination: &Path) -> Result<(), NodeProblem> {
        self.contents.fetched.claim(self.node.store(), destination)
    }

    /// Returns a warning if the destination lies in a shared folder.
    pub(super) async fn describe_overlap(&self, destination: &Path) -> Option<String> {
        let (store, path) = (self.node.store().clone(), destination.to_owned());
        self.node.run_at(destination, move || describe_overlap(&store, &path)).await.ok()?
    }

    pub(super) async fn record_arrival(&self, destination: &Path) {
        let (contents, path) = (self.contents.clone(), destination.to_owned());
        // Its path is recorded already.
        let _is_full = self.node.run_at(destination, move || contents.fetched.record_arrival(&path)).await;
    }

    /// Records the downloads of an earlier release.
    pub(super) async fn adopt_destinations(&self, all: &[Download]) {
        // A follower without a version has only the user's folder as its destination.
        let begun = all.iter().filter(|it| !it.part.as_os_str().is_empty());
        let (contents, paths) = (self.contents.clone(), begun.map(|it| it.destination.clone()).collect());
        let adopted = run_blocking(move || contents.fetched.adopt(paths)).await;
        let adopted =
            adopted.inspect_err(|problem| tracing::warn!(target: "neblo", %problem, "cannot record earlier downloads"));
        let downloads = self.clone();
        tasks::spawn(async move {
            for path in adopted.unwrap_or_default() {
                let (contents, at) = (downloads.contents.clone(), path.clone());
                let _is_silent = downloads.node.run_at(&at, move || contents.fetched.record_earlier(&path)).await;
            }
        });
    }
}

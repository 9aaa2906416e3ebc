//! Compares the destination of a download with the sources of publications. All functions block on the disk.

use std::path::Path;

use super::{Fetched, resolve};
use crate::{
    problem::{NextStep, NodeProblem},
    storage::store::{SharedPath, Store},
};

/// Lists the sources above, at and below a destination. Releases before 0.2.2 saved their paths with links.
fn list_related(store: &Store, destination: &Path) -> Result<Vec<(SharedPath, bool)>, NodeProblem> {
    let mut related = Vec::new();
    for path in [&resolve(destination), destination] {
        related.extend(store.list_related_sources(path)?.into_iter().map(|it| {
            let is_replaced = it.path.starts_with(path);
            (it, is_replaced)
        }));
    }
    Ok(related)
}

impl Fetched {
    /// Records the destination of a new download. Refuses one that is shared itself, or holds something shared: no filter helps there.
    pub(in crate::node) fn claim(&self, store: &Store, destination: &Path) -> Result<(), NodeProblem> {
        // Its user shares a download on purpose, and chooses when to share its next version.
        let is_passed_on = |it: &SharedPath| !it.is_followed && self.has_path(&resolve(destination));
        match list_related(store, destination)?.into_iter().find(|(it, is_replaced)| *is_replaced && !is_passed_on(it))
        {
            Some((SharedPath { path, .. }, _)) => Err(NodeProblem::usage(format!(
                "you share {}, so others would get what this download writes there",
                path.display()
            ))
            .next(NextStep::ChooseName)),
            None => self.record_destination(destination),
        }
    }
}

/// Tells the user if a download goes into a shared folder.
pub(in crate::node) fn describe_overlap(store: &Store, destination: &Path) -> Result<Option<String>, NodeProblem> {
    let above = list_related(store, destination)?.into_iter().find(|(_, is_replaced)| !is_replaced);
    Ok(above.map(|(it, _)| format!("you share {}; your node leaves this download out of it", it.path.display())))
}

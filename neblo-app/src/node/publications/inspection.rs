//! Finds out which files reveal something in the publications that were saved without that fact. Their links stay as they are.

use std::time::Duration;

use super::{
    Publications,
    ledger::{Event, Version},
    source::read_files,
};
use crate::{
    problem::NodeProblem,
    storage::{content::ContentError, store::Entry, traces::reveals},
};

/// Interval of tries for a source whose drive is missing.
const RETRY_EVERY: Duration = Duration::from_secs(600);
/// Files that are read in one go. The node does not stop in the middle of them.
const AT_ONCE: usize = 50;

impl Version {
    fn needs_inspection(&self) -> bool {
        let is_previews = self.publication.metadata.find_previewed().is_some();
        self.choices.revealing.is_none() && !self.is_cleaned() && !self.is_unreadable && !is_previews
    }
}

impl Publications {
    /// Ends when all are inspected.
    pub(super) async fn inspect_uncleaned(&self) {
        loop {
            let mut is_done = true;
            for version in self.list_versions(Version::needs_inspection) {
                match self.list_revealing(&version).await {
                    Ok(names) => self.executor.report(version.publication.row, Event::Inspected(names)).await,
                    Err(problem) => {
                        tracing::debug!(target: "neblo", %problem, "cannot inspect a publication");
                        is_done = false;
                    }
                }
            }
            if is_done {
                return;
            }
            self.node.clock().sleep(RETRY_EVERY).await;
        }
    }

    /// Fails if none of the files is there, or if one cannot be read.
    async fn list_revealing(&self, version: &Version) -> Result<Vec<String>, NodeProblem> {
        let publication = version.publication.clone();
        let files = self.node.store().run(move |store| read_files(store, &publication)).await?;
        let mut found = Vec::new();
        for some in files.chunks(AT_ONCE).map(<[_]>::to_vec) {
            found.extend(self.node.run_in(&version.publication.path, move || inspect(some)).await?);
        }
        if found.is_empty() {
            return Err(NodeProblem::failed("its files are not there"));
        }
        let names = found.into_iter().filter(|(_, reveals)| *reveals).map(|(name, _)| name);
        Ok(names.map(|name| if name.is_empty() { version.name().to_owned() } else { name }).collect())
    }
}

/// Says for each file that is there whether it reveals something. Blocks on the disk.
fn inspect(files: Vec<Entry>) -> Result<Vec<(String, bool)>, NodeProblem> {
    let mut found = Vec::new();
    for file in files {
        match reveals(&file.path) {
            Ok(reveals) => found.push((file.name, reveals)),
            Err(ContentError::NotFound { .. } | ContentError::NotAFile { .. }) => {}
            Err(error) => return Err(NodeProblem::failed(error.to_string())),
        }
    }
    Ok(found)
}

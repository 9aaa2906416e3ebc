//! Files and folders that the user has dropped on the page. A browser does not tell where a file is, so the node gets a copy. It stays a
//! *draft* until the user has seen a preview and publishes it.

use std::ops::ControlFlow;
use std::path::{Component, Path};
use std::time::{Duration, SystemTime};

use futures::Stream;
use tokio::sync::mpsc;

use super::{scan::Scan, source::Source};
use crate::{
    api::{DraftFile, Preview, PublishEvent},
    content::{Extras, KnownFiles},
    names::check_name,
    node::service::{Service, run_blocking},
    problem::Problem,
};

impl Service {
    /// Begins a draft, and returns its number.
    pub(crate) async fn begin_draft(&self, name: &str) -> Result<u32, Problem> {
        check_name(name).map_err(|error| Problem::usage(format!("invalid name: {error}")).hint("rename it"))?;
        if self.0.offers.copies.end_old_drafts() {
            self.remove_unused().await;
        }
        self.0.offers.copies.begin_draft(name)
    }

    /// Adds a file to a draft.
    pub(crate) async fn add_to_draft<B, E>(
        &self,
        draft: u32,
        file: DraftFile,
        bytes: impl Stream<Item = Result<B, E>> + Unpin,
    ) -> Result<(), Problem>
    where
        B: AsRef<[u8]> + Send + 'static,
        E: std::fmt::Display,
    {
        let source = self.0.offers.copies.find_draft(draft)?;
        let (folder, inside) = (source.parent().unwrap_or(&source), Path::new(&file.path));
        if let Some(name) = file.path.split(['/', '\\']).find(|name| !self.0.offers.copies.can_store(name)) {
            return Err(Problem::usage(format!("the node's disk does not allow the name {name:?}")).hint("rename it"));
        }
        let path = folder.join(inside);
        if !inside.components().all(|part| matches!(part, Component::Normal(_))) || !path.starts_with(&source) {
            return Err(Problem::usage(format!("{:?} is not inside this draft", file.path)));
        }
        let modified = file.modified.and_then(|at| SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(at)));
        self.0.offers.copies.save_as(path, modified, bytes).await
    }

    /// Reads a draft as publishing would, but announces nothing.
    pub(crate) async fn preview_draft(&self, draft: u32) -> Result<Preview, Problem> {
        let (service, path) = (self.clone(), self.0.offers.copies.find_draft(draft)?);
        let _writes_hash_trees = self.0.offers.publishing.read().await;
        run_blocking(move || {
            let (scan, outboards) = (Scan::take(&path, Extras::default())?, &service.0.offers.outboards);
            let read = Source::read(&scan, outboards, KnownFiles::new(), &mut |_, _| ControlFlow::Continue(()))?;
            let files = if path.is_dir() { read.entries.len() } else { 1 };
            let report = read.check_traces(&path, &path.file_name().unwrap_or_default().to_string_lossy());
            let warnings = [read.warnings, report.warnings].concat();
            Ok(Preview { files, size: read.size, warnings, traces: report.sorts.any() })
        })
        .await
    }

    /// Publishes a draft. If that fails, it stays a draft.
    pub(crate) async fn publish_draft(&self, draft: u32, events: mpsc::Sender<PublishEvent>) -> Result<(), Problem> {
        self.publish_copy(self.0.offers.copies.find_draft(draft)?, events).await?;
        self.discard_draft(draft).await;
        Ok(())
    }

    /// Ends a draft. Its files are deleted unless they are published.
    pub(crate) async fn discard_draft(&self, draft: u32) {
        self.0.offers.copies.end_draft(draft);
        self.remove_unused().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::service::tests::node;

    async fn add(service: &Service, draft: u32, path: &str) -> Result<(), Problem> {
        let file = DraftFile { path: path.to_owned(), modified: Some(1_000_000) };
        service.add_to_draft(draft, file, futures::stream::iter([Ok::<_, std::io::Error>("bytes")])).await
    }

    #[tokio::test]
    async fn a_draft_takes_only_its_own_files_and_goes_when_it_is_discarded() {
        let dir = tempfile::tempdir().unwrap();
        let node = node(dir.path()).await;
        let service = node.service();
        service.begin_draft("../photos").await.unwrap_err();
        let draft = service.begin_draft("photos").await.unwrap();
        let outside = dir.path().join("outside").display().to_string();
        for path in ["", "other/a", "photos/../../a", &outside] {
            add(service, draft, path).await.unwrap_err();
        }
        for path in ["photos/coast/1.jpg", "photos/id_rsa", "photos/.hidden"] {
            add(service, draft, path).await.unwrap();
        }
        service.remove_unused().await;
        let preview = service.preview_draft(draft).await.unwrap();
        assert_eq!((preview.files, preview.size, preview.warnings.len()), (1, 5, 2), "{preview:?}");
        let source = service.0.offers.copies.find_draft(draft).unwrap();
        let modified = source.join("coast/1.jpg").metadata().unwrap().modified().unwrap();
        assert_eq!(modified, SystemTime::UNIX_EPOCH + Duration::from_secs(1000));
        service.discard_draft(draft).await;
        assert!(!source.parent().unwrap().exists());
        add(service, draft, "photos/2.jpg").await.unwrap_err();
    }
}

//! Deals with unfinished downloads of other content to the same destination. If they are earlier versions, their data is reused.

use std::path::Path;

use neblo_platform::rename::rename;

use super::{progress::to_id, request::DownloadRequest};
use crate::{
    formats::units::human,
    node::downloads::Downloads,
    problem::NodeProblem,
    storage::{
        content::{Root, list_parts},
        store::{Download, DownloadState, Store},
    },
};

impl Downloads {
    /// Ends the downloads of earlier versions, and gives their data to this one. Returns a warning for each other content.
    pub(super) async fn take_over_earlier(&self, download: &DownloadRequest) -> Result<Vec<String>, NodeProblem> {
        let root = download.link.root;
        let unfinished = self.list_unfinished(root, &download.destination).await?;
        if unfinished.is_empty() {
            return Ok(Vec::new());
        }
        for earlier in unfinished {
            let row = earlier.id;
            let details = self.node.store().run(move |store| store.download_details(row)).await?;
            let newer = self.node.find_newer(&earlier.root, &details.publisher, download.allow_weak).await;
            // Others cannot see what an unlisted version replaces.
            let is_latest = download.follow_link.is_some() && details.publisher.is_same(&download.publisher);
            if !is_latest && newer.is_none_or(|newer| newer.root != root) {
                continue;
            }
            let id = to_id(earlier.id);
            if matches!(self.stop_transfer(id).await, Ok(stopped) if self.active.running().contains_key(&stopped.id)) {
                // Another command still waits for it.
                continue;
            }
            let newer = download.clone();
            let moving = self.node.run_at(&download.destination, move || {
                let staging = newer.find_part()?;
                Ok(newer.has_staging() && earlier.part.is_dir() && rename(&earlier.part, &staging).is_ok())
            });
            let is_reused = moving.await?;
            let cancelled = self.cancel_transfer(id).await.is_ok();
            tracing::debug!(target: "neblo", is_reused, cancelled, "a new version replaces an unfinished download");
        }
        self.describe_other_versions(root, &download.destination).await
    }

    async fn list_unfinished(&self, root: Root, destination: &Path) -> Result<Vec<Download>, NodeProblem> {
        let destination = destination.to_owned();
        let read = move |store: &Store| {
            let mut others = store.downloads_to(&destination)?;
            others.retain(|it| matches!(it.state, DownloadState::Active | DownloadState::Failed));
            others.retain(|it| it.root != root && matches!(store.follow(it.id), Ok(None)));
            Ok(others)
        };
        Ok(self.node.store().run(read).await?)
    }

    /// Describes the unfinished data of other content. Only the user can decide to delete it.
    async fn describe_other_versions(&self, root: Root, destination: &Path) -> Result<Vec<String>, NodeProblem> {
        let mut others = self.list_unfinished(root, destination).await?;
        others.retain(|it| it.state == DownloadState::Failed && it.present > 0);
        let is_left = |download: &&Download| !list_parts(&download.destination, &download.root).is_empty();
        let describe = |Download { id, present, .. }: &Download| {
            let size = human(*present);
            format!("download {id} left {size} of another version on disk; cancelling that download deletes it")
        };
        if others.is_empty() {
            return Ok(Vec::new());
        }
        self.node.run_at(destination, move || Ok(others.iter().filter(is_left).map(describe).collect())).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        formats::codes::link::{Kind, Link, Target},
        node::tests::start_node,
        storage::{
            content::{Content, MemoryContent, PartFile, Sink},
            store::NewDownload,
        },
    };

    #[test]
    fn the_user_learns_about_unfinished_data_of_another_version() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let (downloads, store) = (&node.service.downloads, node.service.downloads.node.store());
            let content = MemoryContent::new(vec![7; 2 << 20]);
            let link = Link {
                network: "neblo".into(),
                root: content.root(),
                len: content.len(),
                name: "a".into(),
                kind: Kind::File,
            };
            let file = PartFile::open(&dir.path().join("a"), link.root, link.len, false).unwrap();
            let mut slice = Vec::new();
            content.encode(0..1 << 20, &mut slice).unwrap();
            file.write_slice(0..1 << 20, &slice).unwrap();
            file.save().unwrap();
            let new = NewDownload {
                size: link.len,
                target: Target::Link(link),
                destination: dir.path().join("a"),
                part: file.part_path().to_owned(),
                overwrite: false,
                hidden: false,
                allow_weak: false,
            };
            let id = store.add_download(&new, &Default::default()).unwrap();
            store.set_download_present(id, 1 << 20).unwrap();
            store.set_download_state(id, DownloadState::Failed, None).unwrap();
            let others = async |root| downloads.describe_other_versions(root, &new.destination).await.unwrap();
            assert!(others([5; 32]).await[0].contains(&format!("download {id} left")));
            assert!(others(content.root()).await.is_empty());
            std::fs::remove_file(&new.part).unwrap();
            assert!(others([5; 32]).await.is_empty());
        });
    }
}

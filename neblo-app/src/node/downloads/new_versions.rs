//! Lets a download go on when its folder is replaced by a new version. Only the keys of its publisher lead there.
//!
//! | the user has asked for | the download then |
//! |---|---|
//! | a `neblo-follow:` link | fetches the new version, and keeps the files that it has |
//! | a plain link | fetches the same files as before, and takes them from the new version |

use std::time::Duration;

use neblo_platform::rename::rename;
use tokio::sync::watch;

use super::{lookups::NEW_VERSION_WAIT, progress::DownloadProgress, request::DownloadRequest};
use crate::{
    formats::{
        codes::link::{Kind, Link, Target},
        metadata::publisher::Publisher,
    },
    node::downloads::Downloads,
    problem::{Code, NextStep, NodeProblem},
    storage::store::{DownloadId, NewDownload},
};

/// Pause before leaders are asked for a new version again.
const LOOKUP_PAUSE: Duration = Duration::from_secs(1);

impl Downloads {
    /// Finds the keys of the publication that a download comes from.
    pub(super) async fn find_publisher(&self, download: &DownloadRequest) -> Publisher {
        match &download.follow_link {
            Some(link) => Publisher::from_signer(link.key),
            None => self.node.find_publisher(download.publication().root).await,
        }
    }

    /// Gives a download the keys that it has saved, or else those of its publication now. They are gone once that is replaced.
    pub(super) async fn remember_publisher(&self, download: &mut DownloadRequest, row: DownloadId) {
        if download.publisher.is_known() || download.follow.is_some() {
            return;
        }
        let saved = self.node.store().run(move |store| store.download_details(row)).await;
        download.publisher = saved.unwrap_or_default().publisher;
        if download.publisher.is_known() {
            return;
        }
        let publisher = self.find_publisher(download).await;
        if publisher.is_known() {
            download.publisher = publisher;
            self.save_download(move |store| store.change_download_details(row, |it| it.publisher = publisher)).await;
        }
    }

    /// Finds the version that has replaced the publication of a download.
    async fn find_new_version(&self, download: &DownloadRequest) -> Option<Link> {
        let root = download.publication().root;
        let newer = match &download.follow_link {
            Some(link) => self.find_latest(link.clone(), download.allow_weak).await.ok()?,
            None => {
                let newer = self.node.find_newer(&root, &download.publisher, download.allow_weak).await?;
                newer.link(&self.node.config().network)
            }
        };
        // A publisher who has undone a change has two versions that replace each other.
        let was_tried = download.sources.iter().any(|source| source.root == newer.root);
        if newer.root == root || was_tried { None } else { Some(newer) }
    }

    /// Fails if the publication of a download is replaced. `has_changed` says that a publisher no longer has it.
    pub(super) async fn check_for_change(
        &self,
        download: &DownloadRequest,
        has_changed: bool,
    ) -> Result<(), NodeProblem> {
        if has_changed || self.find_new_version(download).await.is_some() { Err(explain_change()) } else { Ok(()) }
    }

    /// Waits a moment for a new version. A publisher that has just stopped serving a folder may be about to share one.
    pub(super) async fn wait_for_new_version(&self, download: &DownloadRequest) {
        let clock = self.node.clock();
        let deadline = clock.now() + NEW_VERSION_WAIT;
        let mut changes = self.node.catalogue.watch();
        while clock.now() < deadline && self.find_new_version(download).await.is_none() {
            let news = self.node.catalogue.wait_for_news(&mut changes, LOOKUP_PAUSE);
            let _is_late = clock.timeout_at(deadline, news).await;
        }
    }

    /// Finds a new version with which a download can go on.
    pub(super) async fn find_continuation(&self, download: &DownloadRequest) -> Option<Link> {
        if download.publication().kind != Kind::Collection {
            return None;
        }
        let newer = self.find_new_version(download).await.filter(|newer| newer.kind == Kind::Collection)?;
        if download.follow_link.is_none() && download.link.kind == Kind::Collection {
            // The new version does not say which files the link means.
            self.read_known_list(download.link.root).await.ok()??;
        }
        Some(newer)
    }

    /// Moves a download on to the new version of its folder. Returns `false` if there is none.
    pub(super) async fn continue_with_new_version(
        &self,
        download: &mut DownloadRequest,
        progress: &watch::Sender<DownloadProgress>,
    ) -> Result<bool, NodeProblem> {
        let Some(newer) = self.find_continuation(download).await else { return Ok(false) };
        download.known_hits.clear();
        if download.follow_link.is_some() {
            self.switch_version(download, newer, progress).await?;
        } else {
            download.sources.push(newer);
        }
        progress.send_modify(DownloadProgress::end_wait);
        Ok(true)
    }

    async fn switch_version(
        &self,
        download: &mut DownloadRequest,
        newer: Link,
        progress: &watch::Sender<DownloadProgress>,
    ) -> Result<(), NodeProblem> {
        let before = download.clone();
        download.link = newer;
        let now = download.clone();
        let moving = self.node.run_at(&download.destination, move || {
            let (from, to) = (before.find_part()?, now.find_part()?);
            if from.is_dir() {
                let explain = |error| NodeProblem::failed(format!("cannot rename {}: {error}", from.display()));
                rename(&from, &to).map_err(explain)?;
            }
            Ok(to)
        });
        let part = moving.await?;
        let transfer = progress.borrow().transfer.clone();
        let DownloadRequest { link, destination, overwrite, hidden, allow_weak, .. } = download.clone();
        let root = hex::encode(link.root);
        let size = transfer.total;
        let version =
            NewDownload { target: Target::Link(link), destination, part, size, overwrite, hidden, allow_weak };
        self.node.store().run(move |store| store.set_download_version(transfer.id.cast_signed(), &version)).await?;
        progress.send_modify(|progress| progress.transfer.root = root);
        Ok(())
    }
}

/// The node names no other link. Whoever serves a plain link now may only have copied its content.
pub(super) fn advise_new_link() -> NextStep {
    NextStep::Advice { text: "ask for a link to the new version, or try again later".into() }
}

pub(super) fn explain_change() -> NodeProblem {
    NodeProblem::new(Code::NotFound, "it has changed since this link was made").next(advise_new_link())
}

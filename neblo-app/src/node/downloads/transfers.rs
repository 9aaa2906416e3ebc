//! Lists, stops, resumes and forgets downloads.

use std::time::Duration;

use super::{destination::discard, drives::is_elsewhere, progress::to_id, request::DownloadRequest};
use crate::{
    formats::codes::link::{Inside, Kind, Target},
    model::{ListedTransfer, Transfer, TransferState},
    node::downloads::Downloads,
    problem::{Code, NextStep, NodeProblem},
    storage::store::{Download, DownloadState, Store},
};

/// Time for the node to notice that a command has disconnected.
const DISCONNECT_WITHIN: Duration = Duration::from_secs(1);

impl Downloads {
    /// All downloads, including finished ones, oldest first.
    pub(crate) fn list_transfers(&self) -> Result<Vec<ListedTransfer>, NodeProblem> {
        let all = self.node.store().downloads()?;
        let list = |download: &Download| {
            let (id, follow) = (to_id(download.id), self.node.store().follow(download.id)?);
            let progress = self.active.running().get(&id).map(|running| running.progress.borrow().clone());
            let is_unshared = progress.as_ref().is_some_and(|progress| progress.is_unshared);
            let running = progress.map(|progress| progress.transfer);
            let details = self.node.store().download_details(download.id)?;
            let inside = self.node.store().download_inside(download.id)?;
            let follower = self.active.followers.describe(id);
            let transfer = running.unwrap_or_else(|| {
                let mut saved = download.clone();
                if let (Some(trouble), Some(follow)) = (&follower, &follow) {
                    saved.state = if follow.fetched == Some(saved.root) { DownloadState::Done } else { saved.state };
                    saved.error = trouble.clone();
                }
                describe_download(&saved)
            });
            let has_failed = transfer.state == TransferState::Failed;
            Ok(ListedTransfer {
                transfer,
                is_unshared,
                left_out: if has_failed { details.left_out } else { 0 },
                collection: matches!(download.target.parse(), Ok(Target::Link(link)) if link.kind == Kind::Collection),
                follow: follower.is_some(),
                follow_link: follow.as_ref().map(|follow| follow.link.clone()),
                inside: inside.as_deref().and_then(Inside::read).map(describe_place),
                note: follow.map_or(details.note, |follow| follow.note),
            })
        };
        all.iter().map(list).collect()
    }

    /// Goes on with a download that was stopped or has failed.
    pub(crate) async fn resume_transfer(&self, id: u64) -> Result<(), NodeProblem> {
        let saved = self.find_transfer(id).await?;
        if self.resume_following(&saved).await? || saved.state == DownloadState::Done {
            return Ok(());
        }
        let download = self.read_request(&saved).await?.ok_or_else(|| explain_missing(id))?;
        self.start_download(DownloadRequest { after_restart: false, ..download }).await.map(drop)
    }

    /// Stops a download and keeps its data, unless a command waits for it. The caller must have disconnected from it.
    pub(crate) async fn stop_transfer(&self, id: u64) -> Result<Transfer, NodeProblem> {
        let clock = self.node.clock();
        self.active.followers.stop(id).await;
        let since = clock.now();
        let mut progress = loop {
            // Locked, so that no other command joins the download before it is cancelled.
            let found = self.active.running().get(&id).map(|running| {
                let is_awaited = running.is_awaited();
                if !is_awaited {
                    running.cancel.cancel();
                }
                (running.clone(), is_awaited)
            });
            match found {
                None => return self.find_transfer(id).await.map(|download| describe_download(&download)),
                Some((running, false)) => break running.progress,
                Some((running, true)) => {
                    if clock.timeout_at(since + DISCONNECT_WITHIN, running.wait_until_abandoned()).await.is_err() {
                        return Ok(running.progress.borrow().transfer.clone());
                    }
                }
            }
        };
        let ended = progress.wait_for(|progress| progress.ended.is_some()).await;
        ended.map(|progress| progress.transfer.clone()).map_err(|_| explain_missing(id))
    }

    /// Stops a download and deletes its data. It ends following too, and leaves the last whole version.
    pub(crate) async fn cancel_transfer(&self, id: u64) -> Result<Transfer, NodeProblem> {
        let find_running = || {
            let running = self.active.running();
            running.get(&id).filter(|it| it.progress.borrow().ended.is_none()).cloned()
        };
        let Download { id: row, destination, .. } = self.find_transfer(id).await?;
        self.node.store().run(move |store| store.change_follow(row, |follow| follow.is_kept = false)).await?;
        let was_followed = self.active.followers.stop(id).await;
        // A script may start it again at once. The new download waits until the old data is deleted.
        let _no_start = loop {
            if let Some(mut running) = find_running() {
                running.cancel.cancel();
                let _stopped = running.progress.wait_for(|progress| progress.ended.is_some()).await;
            }
            let starting = self.active.destinations.lock(&destination).await;
            if find_running().is_none() {
                break starting;
            }
        };
        // Read only now, because the download may have completed before it was cancelled.
        let download = self.find_transfer(id).await?;
        if download.state == DownloadState::Done && was_followed {
            return Ok(describe_download(&download));
        }
        if download.state == DownloadState::Done {
            return Err(NodeProblem::usage(format!("download {id} is complete already"))
                .advise("delete the file if you do not want it"));
        }
        let (stopped, before) = (download.clone(), self.find_place(id).await?);
        // Until this succeeds, the data counts towards the disk limit.
        let deleted = self.node.run_at(&destination, move || {
            let is_away = before.is_some_and(|before| is_elsewhere(&stopped.destination, &stopped.root, &before));
            discard(&stopped)?;
            Ok(is_away.then(|| format!("its drive is not there, so {} stays on it", stopped.part.display())))
        });
        let left = deleted.await?;
        let reason = left.clone();
        let save = move |store: &Store| {
            store.set_download_present(row, 0)?;
            store.set_download_place(row, None)?;
            store.set_download_state(row, DownloadState::Cancelled, reason.as_deref())
        };
        self.node.store().run(save).await?;
        let cancelled = Download { state: DownloadState::Cancelled, present: 0, error: left, ..download };
        Ok(describe_download(&cancelled))
    }

    pub(crate) async fn find_transfer(&self, id: u64) -> Result<Download, NodeProblem> {
        let row = i64::try_from(id).map_err(|_| explain_missing(id))?;
        self.node.store().run(move |store| store.download(row)).await?.ok_or_else(|| explain_missing(id))
    }

    /// Removes one download from the list, or all without an `id`. Running ones and all files stay. Returns the removed ones.
    pub(crate) async fn forget_transfers(&self, id: Option<u64>) -> Result<Vec<Transfer>, NodeProblem> {
        let row = id.map(|id| i64::try_from(id).map_err(|_| explain_missing(id))).transpose()?;
        let contents = self.contents.clone();
        let forget = move |store: &Store| {
            let forgotten = store.forget_downloads(row)?;
            forgotten.iter().for_each(|download| contents.outboards.release(download.root));
            Ok(forgotten)
        };
        let forgotten = self.node.store().run(forget).await?;
        match row {
            Some(_) => self.contents.remove_released().await,
            // Downloads that have left the list by themselves may have left their lists of files too.
            None => self.contents.remove_unused().await,
        }
        if let (Some(row), true) = (row, forgotten.is_empty()) {
            let found = self.node.store().run(move |store| store.download(row)).await?;
            return Err(match found {
                None => explain_missing(to_id(row)),
                Some(_) => NodeProblem::usage(format!("download {row} is still running"))
                    .next(NextStep::CancelFirst { id: to_id(row) }),
            });
        }
        Ok(forgotten.iter().map(describe_download).collect())
    }
}

/// The database has the path percent-encoded.
fn describe_place(inside: Inside) -> (String, String) {
    (hex::encode(inside.folder.root), inside.readings().nth(1).unwrap_or(inside.path))
}

fn explain_missing(id: u64) -> NodeProblem {
    NodeProblem::new(Code::NotFound, format!("there is no download {id}")).next(NextStep::ListTransfers)
}

fn describe_download(download: &Download) -> Transfer {
    let name = match download.target.parse() {
        Ok(Target::Link(link)) => link.name,
        _ => String::new(),
    };
    let complete = download.state == DownloadState::Done;
    Transfer {
        id: to_id(download.id),
        name,
        root: hex::encode(download.root),
        output: download.destination.display().to_string(),
        state: match download.state {
            DownloadState::Active => TransferState::Waiting,
            DownloadState::Done => TransferState::Done,
            DownloadState::Failed => TransferState::Failed,
            DownloadState::Cancelled => TransferState::Cancelled,
        },
        done: if complete { download.size } else { download.present },
        total: download.size,
        reason: download.error.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::{Config, Limits},
        formats::{
            codes::link::{Kind, Link},
            units::Cap,
        },
        node::tests::start_node_with,
        storage::store::NewDownload,
    };

    #[test]
    fn data_that_cannot_be_deleted_counts_towards_the_disk_limit() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let config = Config { limits: Limits { disk: Cap::mib(1), ..Limits::default() }, ..Config::default() };
            let node = start_node_with(&net, dir.path(), config).await;
            let (downloads, store) = (&node.service.downloads, node.service.downloads.node.store());
            let part = dir.path().join("photos.neblo-part");
            let link =
                Link { network: "neblo".into(), root: [5; 32], len: 100, name: "a".into(), kind: Kind::Collection };
            let folder = NewDownload {
                target: Target::Link(link),
                destination: dir.path().join("photos"),
                part: part.clone(),
                size: 900_000,
                overwrite: false,
                hidden: false,
                allow_weak: false,
            };
            let id = store.add_download(&folder, &Default::default()).unwrap();
            store.set_download_present(id, 800_000).unwrap();
            // It cannot be deleted as a folder.
            std::fs::write(&part, "data").unwrap();
            downloads.cancel_transfer(to_id(id)).await.unwrap_err();
            let other = dir.path().join("other.neblo-part");
            downloads.check_disk_limit(500_000, &other).await.unwrap_err();
            std::fs::remove_file(&part).unwrap();
            let cancelled = downloads.cancel_transfer(to_id(id)).await.unwrap();
            assert_eq!((cancelled.state, cancelled.done, cancelled.total), (TransferState::Cancelled, 0, 900_000));
            assert_eq!(node.service.transfers().unwrap(), [cancelled]);
        });
    }
}

//! Lists, stops, resumes and forgets downloads.

use std::path::Path;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::{destination::discard, drives::is_elsewhere, request::DownloadRequest, running::to_id};
use crate::{
    api::{ListedTransfer, Transfer, TransferState},
    codes::link::{Kind, Target},
    content::{Root, list_parts},
    node::service::Service,
    problem::{Code, Problem},
    store::{Download, DownloadState, Store},
    units::human,
};

/// Time for the node to notice that a command has disconnected.
const DISCONNECT_WITHIN: Duration = Duration::from_secs(1);
/// Interval at which it checks that.
const POLL_EVERY: Duration = Duration::from_millis(10);

impl Service {
    /// All downloads, including finished ones, oldest first.
    pub fn transfers(&self) -> Result<Vec<Transfer>, Problem> {
        Ok(self.list_transfers()?.into_iter().map(|it| it.transfer).collect())
    }

    /// Like `transfers`, for the API.
    pub(crate) fn list_transfers(&self) -> Result<Vec<ListedTransfer>, Problem> {
        let all = self.store().downloads()?;
        let running = self.0.downloads.running();
        let transfers = all.iter().map(|download| ListedTransfer {
            transfer: match running.get(&to_id(download.id)) {
                Some(running) => running.progress.borrow().transfer.clone(),
                None => describe_download(download),
            },
            collection: matches!(download.target.parse(), Ok(Target::Link(link)) if link.kind == Kind::Collection),
        });
        Ok(transfers.collect())
    }

    /// Goes on with a download that was stopped or has failed.
    pub(crate) async fn resume_transfer(&self, id: u64) -> Result<(), Problem> {
        let saved = self.find_transfer(id).await?;
        if saved.state == DownloadState::Done {
            return Ok(());
        }
        let download = self.read_request(&saved).await?.ok_or_else(|| explain_missing(id))?;
        self.start_download(DownloadRequest { after_restart: false, ..download }).await.map(drop)
    }

    /// Stops a download and keeps its data, unless a command waits for it. The caller must have disconnected from it.
    pub async fn stop_transfer(&self, id: u64) -> Result<Transfer, Problem> {
        let since = Instant::now();
        let mut progress = loop {
            // Locked, so that no other command joins the download before it is cancelled.
            let found = self.0.downloads.running().get(&id).map(|running| {
                let is_awaited = running.count_waiting() > 0;
                if !is_awaited {
                    running.cancel.cancel();
                }
                (running.progress.clone(), is_awaited)
            });
            match found {
                None => return self.find_transfer(id).await.map(|download| describe_download(&download)),
                Some((progress, false)) => break progress,
                Some((progress, true)) if since.elapsed() > DISCONNECT_WITHIN => {
                    return Ok(progress.borrow().transfer.clone());
                }
                Some(_) => sleep(POLL_EVERY).await,
            }
        };
        let ended = progress.wait_for(|progress| progress.ended.is_some()).await;
        ended.map(|progress| progress.transfer.clone()).map_err(|_| explain_missing(id))
    }

    /// Stops a download and deletes its data.
    pub async fn cancel_transfer(&self, id: u64) -> Result<Transfer, Problem> {
        let find_running = || {
            let running = self.0.downloads.running();
            running.get(&id).filter(|it| it.progress.borrow().ended.is_none()).cloned()
        };
        let destination = self.find_transfer(id).await?.destination;
        // A script may start it again at once. The new download waits until the old data is deleted.
        let _no_start = loop {
            if let Some(mut running) = find_running() {
                running.cancel.cancel();
                let _stopped = running.progress.wait_for(|progress| progress.ended.is_some()).await;
            }
            let starting = self.0.downloads.lock(&destination).await;
            if find_running().is_none() {
                break starting;
            }
        };
        // Read only now, because the download may have completed before it was cancelled.
        let download = self.find_transfer(id).await?;
        if download.state == DownloadState::Done {
            return Err(Problem::usage(format!("download {id} is complete already"))
                .hint("delete the file if you do not want it"));
        }
        let (row, stopped, before) = (download.id, download.clone(), self.find_place(id).await?);
        // Until this succeeds, the data counts towards the disk limit.
        let deleted = self.run_at(&destination, move || {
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
        self.store().run(save).await?;
        let cancelled = Download { state: DownloadState::Cancelled, present: 0, error: left, ..download };
        Ok(describe_download(&cancelled))
    }

    pub(crate) async fn find_transfer(&self, id: u64) -> Result<Download, Problem> {
        let row = i64::try_from(id).map_err(|_| explain_missing(id))?;
        self.store().run(move |store| store.download(row)).await?.ok_or_else(|| explain_missing(id))
    }

    /// Describes the unfinished data of other content with the same destination. If a publisher has edited its file, the
    /// old version may never be completed, and only the user can decide to delete it.
    pub(super) async fn describe_other_versions(&self, root: Root, destination: &Path) -> Result<Vec<String>, Problem> {
        let mut others = self.store().run(|store| store.downloads()).await?;
        others.retain(|it| it.state == DownloadState::Failed && it.present > 0);
        others.retain(|it| it.root != root && it.destination == destination);
        let is_left = |download: &&Download| !list_parts(&download.destination, &download.root).is_empty();
        let describe = |Download { id, present, .. }: &Download| {
            let size = human(*present);
            format!("download {id} left {size} of another version on disk; to delete it: neblo transfers --cancel {id}")
        };
        if others.is_empty() {
            return Ok(Vec::new());
        }
        self.run_at(destination, move || Ok(others.iter().filter(is_left).map(describe).collect())).await
    }

    /// Removes one download from the list, or all without an `id`. Running ones and all files stay. Returns the removed ones.
    pub async fn forget_transfers(&self, id: Option<u64>) -> Result<Vec<Transfer>, Problem> {
        let row = id.map(|id| i64::try_from(id).map_err(|_| explain_missing(id))).transpose()?;
        let forgotten = self.store().run(move |store| store.forget_downloads(row)).await?;
        self.remove_unused().await;
        if let (Some(row), true) = (row, forgotten.is_empty()) {
            let found = self.store().run(move |store| store.download(row)).await?;
            return Err(match found {
                None => explain_missing(to_id(row)),
                Some(_) => Problem::usage(format!("download {row} is still running"))
                    .hint(format!("stop it first: neblo transfers --cancel {row}")),
            });
        }
        Ok(forgotten.iter().map(describe_download).collect())
    }
}

fn explain_missing(id: u64) -> Problem {
    Problem::new(Code::NotFound, format!("there is no download {id}")).hint("`neblo transfers` lists them")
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
        codes::link::{Kind, Link},
        config::{Config, Limits},
        content::{Content, MemoryContent, PartFile, Sink},
        node::service::tests::{node, node_with},
        store::NewDownload,
        units::Cap,
    };

    #[tokio::test]
    async fn data_that_cannot_be_deleted_counts_towards_the_disk_limit() {
        let dir = tempfile::tempdir().unwrap();
        let config = Config { limits: Limits { disk: Cap::mib(1), ..Limits::default() }, ..Config::default() };
        let node = node_with(dir.path(), config).await;
        let (service, store) = (node.service(), node.service().store());
        let part = dir.path().join("photos.neblo-part");
        let link = Link { network: "neblo".into(), root: [5; 32], len: 100, name: "a".into(), kind: Kind::Collection };
        let folder = NewDownload {
            target: Target::Link(link),
            destination: dir.path().join("photos"),
            part: part.clone(),
            size: 900_000,
            overwrite: false,
            hidden: false,
            allow_weak: false,
        };
        let id = store.add_download(&folder).unwrap();
        store.set_download_present(id, 800_000).unwrap();
        // It cannot be deleted as a folder.
        std::fs::write(&part, "data").unwrap();
        service.cancel_transfer(to_id(id)).await.unwrap_err();
        let other = dir.path().join("other.neblo-part");
        service.check_disk_limit(500_000, &other).await.unwrap_err();
        std::fs::remove_file(&part).unwrap();
        let cancelled = service.cancel_transfer(to_id(id)).await.unwrap();
        assert_eq!((cancelled.state, cancelled.done, cancelled.total), (TransferState::Cancelled, 0, 900_000));
        assert_eq!(service.transfers().unwrap(), [cancelled]);
    }

    #[tokio::test]
    async fn the_user_learns_about_unfinished_data_of_another_version() {
        let dir = tempfile::tempdir().unwrap();
        let node = node(dir.path()).await;
        let (service, store) = (node.service(), node.service().store());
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
            destination: file.destination().to_owned(),
            part: file.part_path().to_owned(),
            overwrite: false,
            hidden: false,
            allow_weak: false,
        };
        let id = store.add_download(&new).unwrap();
        store.set_download_present(id, 1 << 20).unwrap();
        store.set_download_state(id, DownloadState::Failed, None).unwrap();
        let others = async |root| service.describe_other_versions(root, &new.destination).await.unwrap();
        assert!(others([5; 32]).await[0].contains(&format!("--cancel {id}")));
        assert!(others(content.root()).await.is_empty());
        std::fs::remove_file(&new.part).unwrap();
        assert!(others([5; 32]).await.is_empty());
    }
}

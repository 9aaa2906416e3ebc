//! Starts, resumes and ends downloads.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::{
    destination::check_destination,
    follow::Followers,
    progress::{DownloadProgress, to_id},
    publishers::Turns,
    request::{DownloadRequest, TIMEOUT},
    updates::forget_updated,
};
use crate::{
    formats::codes::{
        follow::FollowLink,
        link::{Inside, Kind, Target},
    },
    model::{Transfer, TransferState},
    node::{downloads::Downloads, path_locks::PathLocks},
    problem::{Code, NextStep, NodeProblem},
    storage::store::{Download, DownloadOptions, DownloadState, MAX_DOWNLOADS, NewDownload, Store, StoreError},
    tasks,
};

/// Disk space that a file or folder may take besides its content, on most file systems.
const BLOCK: u64 = 4096;

/// The reason why a download ended, if its user wanted that.
pub(super) const STOPPED: &str = "stopped by its user";

/// Places in the list of downloads that pending ones leave free.
const RESERVED_FOR_COMMANDS: usize = 100;
/// Time for a download to save its data when the node stops.
const SAVE_WITHIN: Duration = Duration::from_secs(5);

/// The running downloads.
#[derive(Debug, Default)]
pub(super) struct Active {
    running: Mutex<BTreeMap<u64, Running>>,
    /// Held while a download starts, so that identical requests share one, and while the data of one is deleted.
    pub(super) destinations: PathLocks,
    /// Wakes its waiters whenever a download ends.
    ended: Notify,
    pub(super) turns: Turns,
    pub(super) followers: Followers,
}

/// A running download.
#[derive(Clone, Debug)]
pub(super) struct Running {
    pub(super) progress: watch::Receiver<DownloadProgress>,
    pub(super) cancel: CancellationToken,
    /// Whether it may continue with fewer than four subgroup members.
    allow_weak: watch::Sender<bool>,
    /// It has one receiver for each command that waits for the download.
    commands: watch::Sender<()>,
    /// Wakes the download when a command begins to wait.
    arrivals: Arc<Notify>,
}

/// A command's place at a download. The command waits until it drops this.
#[derive(Debug)]
pub(super) struct Attachment {
    pub(super) progress: watch::Receiver<DownloadProgress>,
    _waiting: watch::Receiver<()>,
}

impl Running {
    pub(super) fn writes_to(&self, output: &str) -> bool {
        let progress = self.progress.borrow();
        progress.ended.is_none() && progress.transfer.output == output
    }

    pub(super) fn is_awaited(&self) -> bool {
        !self.commands.is_closed()
    }

    pub(super) async fn wait_until_awaited(&self) {
        while !self.is_awaited() {
            self.arrivals.notified().await;
        }
    }

    pub(super) async fn wait_until_abandoned(&self) {
        self.commands.closed().await;
    }

    fn attach(&self) -> Attachment {
        let attachment = Attachment { progress: self.progress.clone(), _waiting: self.commands.subscribe() };
        self.arrivals.notify_one();
        attachment
    }
}

impl Active {
    pub(super) fn running(&self) -> MutexGuard<'_, BTreeMap<u64, Running>> {
        self.running.lock()
    }

    /// Waits until the list of downloads has room for another one, beside those that commands may add.
    pub(super) async fn wait_for_room(&self) {
        loop {
            let ended = self.ended.notified();
            if self.running().len() < MAX_DOWNLOADS - RESERVED_FOR_COMMANDS {
                return;
            }
            ended.await;
        }
    }
}

impl Downloads {
    /// Resumes the downloads that an earlier run of the node left. It does not touch their destinations, because a network
    /// drive may not answer for a long time. Each download checks its own.
    pub(in crate::node) async fn resume_downloads(&self) -> Result<(), NodeProblem> {
        let all = self.node.store().run(|store| store.downloads()).await?;
        self.adopt_destinations(&all).await;
        for saved in all.into_iter().filter(|it| it.state == DownloadState::Active) {
            if !self.resume_following(&saved).await?
                && let Some(download) = self.read_request(&saved).await?
            {
                self.spawn_download(saved.id, saved.present, saved.size, saved.overhead, download);
            }
        }
        Ok(())
    }

    pub(super) async fn read_request(&self, saved: &Download) -> Result<Option<DownloadRequest>, NodeProblem> {
        let (Ok(Target::Link(link)), row) = (saved.target.parse(), saved.id) else { return Ok(None) };
        let read = move |store: &Store| {
            Ok((
                store.download_umask(row)?,
                store.download_inside(row)?,
                store.follow(row)?,
                store.download_details(row)?,
            ))
        };
        let (umask, inside, follow, details) = self.node.store().run(read).await?;
        Ok(Some(DownloadRequest {
            link,
            inside: inside.and_then(|inside| Inside::read(&inside)),
            destination: saved.destination.clone(),
            overwrite: saved.overwrite,
            hidden: saved.hidden,
            allow_weak: saved.allow_weak,
            timeout: TIMEOUT,
            known_hits: Vec::new(),
            after_restart: true,
            waits: true,
            umask,
            follow: follow.and_then(|follow| follow.link.parse::<FollowLink>().ok()).map(|link| link.key),
            follow_link: details.follow_link.and_then(|link| link.parse().ok()),
            publisher: details.publisher,
            sources: Vec::new(),
            is_update: details.is_update,
        }))
    }

    /// Lets all running downloads wait for four people before they open another stream.
    pub(in crate::node) fn withdraw_consent(&self) {
        for running in self.active.running().values() {
            running.allow_weak.send_if_modified(std::mem::take);
        }
    }

    /// Waits until all cancelled downloads have stopped.
    pub(in crate::node) async fn wait_for_downloads(&self) {
        let running: Vec<_> = self.active.running().values().cloned().collect();
        for mut running in running {
            let _stopped = running.progress.wait_for(|progress| progress.ended.is_some()).await;
        }
    }

    /// Starts a download, or finds the running one. The caller keeps the result while it waits.
    pub(super) async fn start_download(&self, download: DownloadRequest) -> Result<Attachment, NodeProblem> {
        let _one_at_a_time = self.active.destinations.lock(&download.destination).await;
        let link = &download.link;
        let output = download.destination.display().to_string();
        let root = hex::encode(link.root);
        // It attaches under the lock, so that no other command stops the download meanwhile.
        let attach = |running: &Running| (running.clone(), running.attach());
        let mut same = self.active.running().values().find(|running| running.writes_to(&output)).map(attach);
        if let Some((mut stopped, _)) =
            same.take_if(|(running, _)| running.cancel.is_cancelled() && !self.node.stopping.is_cancelled())
        {
            // Another command has just stopped it. This one then continues with its data.
            let _ended = stopped.progress.wait_for(|progress| progress.ended.is_some()).await;
        }
        if let Some((same, attachment)) = same {
            let Transfer { id, root: other, .. } = same.progress.borrow().transfer.clone();
            if other != root {
                return Err(NodeProblem::usage(format!("download {id} writes other content to {output}"))
                    .next(NextStep::CancelFirst { id }));
            }
            if download.allow_weak && !same.allow_weak.send_replace(true) {
                self.node.store().run(move |store| store.allow_weak_download(id.cast_signed())).await?;
            }
            return Ok(attachment);
        }
        let destination = download.destination.clone();
        let mut earlier = self.node.store().run(move |store| store.downloads_to(&destination)).await?;
        earlier.retain(|it| it.root == link.root);
        let before = download.is_update || !earlier.is_empty();
        let (size, overhead) = match link.kind {
            Kind::File => (link.len, 0),
            // Its link has only the length of its list. An earlier try may have found the size of its files.
            Kind::Collection => {
                let known = earlier.iter().find(|it| it.state != DownloadState::Done);
                known.map_or((0, 0), |it| (it.size, it.overhead))
            }
        };
        let (checked, downloads) = (download.clone(), self.clone());
        let checking = self.node.run_at(&download.destination, move || {
            let part = checked.find_part()?;
            check_destination(&checked, before)?;
            downloads.claim(&checked.destination)?;
            Ok(part)
        });
        let part = checking.await?;
        self.check_disk_limit(size.saturating_add(overhead), &part).await?;
        let new = NewDownload {
            target: Target::Link(link.clone()),
            destination: download.destination.clone(),
            part,
            size,
            overwrite: download.overwrite,
            hidden: download.hidden,
            allow_weak: download.allow_weak,
        };
        let options = DownloadOptions {
            umask: download.umask,
            inside: download.inside.as_ref().map(ToString::to_string),
            publisher: download.publisher,
            follow_link: download.follow_link.as_ref().map(ToString::to_string),
            is_update: download.is_update,
        };
        let row = self.node.store().run(move |store| store.add_download(&new, &options)).await;
        Ok(self.spawn_download(row?, 0, size, overhead, download).attach())
    }

    /// Runs a saved download in its own task. `done` bytes are known to be on disk. `size` is its total size, if known.
    pub(super) fn spawn_download(
        &self,
        row: i64,
        done: u64,
        size: u64,
        overhead: u64,
        download: DownloadRequest,
    ) -> Running {
        let mut progress = DownloadProgress::new(describe_start(row, done, size, &download), download.known_hits.len());
        progress.overhead = overhead;
        let (sender, progress) = watch::channel(progress);
        let cancel = self.node.stopping.child_token();
        let (allow_weak, allowed) = watch::channel(download.allow_weak);
        let running = Running {
            progress,
            cancel: cancel.clone(),
            allow_weak,
            commands: watch::Sender::default(),
            arrivals: Arc::default(),
        };
        self.active.running().insert(to_id(row), running.clone());
        let downloads = self.clone();
        tasks::spawn(async move {
            let mut fetching = pin!(downloads.fetch(download, allowed, sender.clone(), cancel.clone()));
            let ended = tokio::select! {
                biased;
                // The node is stopping, which cancels the download. It saves its data and resumes after the next start.
                () = downloads.node.stopping.cancelled() => {
                    downloads.node.clock().timeout(SAVE_WITHIN, &mut fetching).await.ok().filter(Result::is_ok)
                }
                ended = &mut fetching => Some(ended),
            };
            if let Some(Ok(path)) = &ended {
                downloads.record_arrival(path).await;
            }
            downloads.record_end(row, ended, &cancel, &sender).await;
        });
        running
    }

    /// Saves the result of a download, and reports it to the commands that wait. `None` means that the node stopped it.
    async fn record_end(
        &self,
        row: i64,
        ended: Option<Result<PathBuf, NodeProblem>>,
        cancel: &CancellationToken,
        progress: &watch::Sender<DownloadProgress>,
    ) {
        if let Some(Err(problem)) = &ended {
            tracing::debug!(target: "neblo", id = row, %problem, "a download has failed");
        }
        let done = progress.borrow().transfer.done;
        let is_followed = self.active.followers.has(to_id(row));
        let is_finished = matches!(ended, Some(Ok(_))) && !is_followed;
        // A download that failed before its start keeps the earlier progress.
        if done > 0 && !is_finished {
            self.save_download(move |store| store.set_download_present(row, done)).await;
        }
        match &ended {
            // Its row stays active for the next version.
            _ if is_followed => {}
            Some(Ok(_)) => {
                if progress.borrow().absences > 0 {
                    tracing::info!(target: "neblo", "a download that waited for its publisher is complete");
                }
                let save = move |store: &Store| {
                    store.finish_download(row, done)?;
                    if store.download_details(row)?.is_update { forget_updated(store, row) } else { Ok(()) }
                };
                self.save_download(save).await;
            }
            // It resumes after the next start.
            Some(Err(_)) if self.node.stopping.is_cancelled() => {}
            Some(Err(problem)) => {
                let why = if cancel.is_cancelled() { STOPPED } else { problem.message.as_str() }.to_owned();
                self.save_download(move |store| store.set_download_state(row, DownloadState::Failed, Some(&why))).await;
            }
            None => {}
        }
        let stopped = || {
            Err(NodeProblem::new(Code::NotRunning, "the node is stopping; the download continues after its next start")
                .next(NextStep::StartNode))
        };
        // Held until the end, because the same download may start again at once, with the same number.
        let mut running = self.active.running();
        progress.send_modify(|progress| {
            progress.transfer.state = match &ended {
                Some(Ok(_)) => TransferState::Done,
                Some(Err(_)) => TransferState::Failed,
                None => TransferState::Waiting,
            };
            progress.ended = Some(ended.clone().unwrap_or_else(stopped));
        });
        running.remove(&to_id(row));
        self.active.ended.notify_waiters();
    }

    /// Saves a change of a download, which goes on even if the disk is full.
    pub(super) async fn save_download(&self, change: impl FnOnce(&Store) -> Result<(), StoreError> + Send + 'static) {
        if let Err(error) = self.node.store().run(change).await {
            tracing::warn!(target: "neblo", %error, "cannot save the state of a download");
        }
    }

    /// Records the size of a folder, known only from its list of files. Fails if it exceeds the disk limit, to which its
    /// `entries` count too: files and folders.
    pub(super) async fn set_total(
        &self,
        total: u64,
        entries: usize,
        part: &Path,
        progress: &watch::Sender<DownloadProgress>,
    ) -> Result<(), NodeProblem> {
        let (id, before) = {
            let progress = progress.borrow();
            (progress.transfer.id, progress.space())
        };
        let overhead = BLOCK.saturating_mul(entries as u64);
        self.check_disk_limit(total.saturating_add(overhead).saturating_sub(before), part).await?;
        progress.send_modify(|progress| (progress.transfer.total, progress.overhead) = (total, overhead));
        self.save_download(move |store| store.set_download_size(id.cast_signed(), total, overhead)).await;
        Ok(())
    }
}

/// Describes a download before its first step.
pub(super) fn describe_start(row: i64, done: u64, total: u64, download: &DownloadRequest) -> Transfer {
    Transfer {
        id: to_id(row),
        name: download.link.name.clone(),
        root: hex::encode(download.link.root),
        output: download.destination.display().to_string(),
        state: TransferState::Searching,
        done,
        total,
        reason: None,
    }
}

#[cfg(test)]
mod tests {
    use super::{super::progress::progress_at, *};
    use crate::{
        config::{Config, Limits},
        formats::{codes::link::Link, units::Cap},
        model::{GetEvent, GetRequest},
        node::tests::{start_node, start_node_with},
    };
    use tokio::sync::mpsc;

    #[test]
    fn a_lone_node_refuses_new_downloads_but_not_running_ones() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node_with(&net, dir.path(), Config { join_cost: 0, ..Config::default() }).await;
            let link =
                Link { network: "neblo".into(), root: [5; 32], len: 100_000, name: "a".into(), kind: Kind::File };
            let request = |name: &str| {
                let output = dir.path().join(name).display().to_string();
                GetRequest {
                    target: link.to_string(),
                    output,
                    allow_weak: true,
                    waiting: true,
                    ..GetRequest::default()
                }
            };
            let wait_for_nodes = async || {
                let (events, mut received) = mpsc::channel(99);
                let waits = async { while !matches!(received.recv().await.unwrap(), GetEvent::Waiting { .. }) {} };
                tokio::select! {
                    ended = node.service.downloads.get(request("a"), events) => panic!("it has ended: {ended:?}"),
                    waited = net.clock().timeout(Duration::from_secs(20), waits) => waited.unwrap(),
                }
            };
            // Before the node has joined, it may still find others.
            wait_for_nodes().await;
            node.handle().subscribe(Vec::new()).await.unwrap();
            wait_for_nodes().await;
            for stream in [false, true] {
                let (events, _received) = mpsc::channel(99);
                let new = GetRequest { stream, ..request("b") };
                let problem = node.service.downloads.get(new, events).await.unwrap_err();
                assert!(problem.message.starts_with("cannot fetch: this is the only computer"), "{problem}");
            }
        });
    }

    #[test]
    fn a_file_renamed_before_a_crash_is_complete() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let (downloads, store) = (&node.service.downloads, node.service.downloads.node.store());
            let link =
                Link { network: "neblo".into(), root: [5; 32], len: 100_000, name: "a".into(), kind: Kind::File };
            let destination = dir.path().join("a");
            let new = NewDownload {
                target: Target::Link(link.clone()),
                part: DownloadRequest::new(link.clone(), destination.clone()).find_part().unwrap(),
                destination,
                size: link.len,
                overwrite: true,
                hidden: false,
                allow_weak: false,
            };
            let id = store.add_download(&new, &Default::default()).unwrap();
            std::fs::write(&new.part, "x").unwrap();
            let place = crate::storage::mount::DriveLocation::of(dir.path()).unwrap().with_part(&new.part);
            store.set_download_place(id, Some(&serde_json::to_string(&place).unwrap())).unwrap();
            std::fs::rename(&new.part, &new.destination).unwrap();
            std::fs::write(&new.destination, "edited since").unwrap();
            downloads.resume_downloads().await.unwrap();
            net.clock().timeout(Duration::from_secs(20), downloads.wait_for_downloads()).await.unwrap();
            assert_eq!(store.download(id).unwrap().unwrap().state, DownloadState::Done);
        });
    }

    #[test]
    fn a_folder_that_lacks_files_after_a_crash_resumes() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let (downloads, store) = (&node.service.downloads, node.service.downloads.node.store());
            let link =
                Link { network: "neblo".into(), root: [5; 32], len: 100_000, name: "a".into(), kind: Kind::Collection };
            let destination = dir.path().join("a");
            std::fs::create_dir(&destination).unwrap();
            let new = NewDownload {
                target: Target::Link(link.clone()),
                part: DownloadRequest::new(link.clone(), destination.clone()).find_part().unwrap(),
                destination,
                // The size of its files. The link only has the size of their list.
                size: 5_000_000,
                overwrite: false,
                hidden: false,
                allow_weak: false,
            };
            let id = store.add_download(&new, &Default::default()).unwrap();
            store.set_download_size(id, 5_000_000, 8192).unwrap();
            store.set_download_present(id, 2_000_000).unwrap();
            downloads.resume_downloads().await.unwrap();
            assert_ne!(store.download(id).unwrap().unwrap().state, DownloadState::Done);
            // It counts towards the disk limit at once.
            let transfer = node.service.transfers().unwrap().remove(0);
            assert_eq!((transfer.done, transfer.total), (2_000_000, 5_000_000));
            assert_eq!(downloads.active.running()[&to_id(id)].progress.borrow().space(), 5_008_192);
            downloads.cancel_transfer(to_id(id)).await.unwrap();
        });
    }

    #[test]
    fn folders_count_towards_the_disk_limit() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let limits = Limits { disk: Cap::mib(1), ..Limits::default() };
            let node = start_node_with(&net, dir.path(), Config { limits, ..Config::default() }).await;
            let transfer = Transfer {
                id: 1,
                name: "a".into(),
                root: String::new(),
                output: String::new(),
                state: TransferState::Searching,
                done: 0,
                total: 0,
                reason: None,
            };
            let (first, seen) = watch::channel(DownloadProgress::new(transfer.clone(), 0));
            let (second, _) = watch::channel(DownloadProgress::new(transfer, 0));
            let part = dir.path().join("a.neblo-part");
            let downloads = &node.service.downloads;
            let problem = downloads.set_total(10, 300, &part, &first).await.unwrap_err();
            assert!(problem.to_string().contains("limits.disk"), "{problem}");
            downloads.set_total(10, 200, &part, &first).await.unwrap();
            // Those of a running download count too.
            let (cancel, (allow_weak, _)) = (CancellationToken::new(), watch::channel(false));
            let running = Running {
                progress: seen,
                cancel,
                allow_weak,
                commands: watch::Sender::default(),
                arrivals: Arc::default(),
            };
            downloads.active.running().insert(1, running);
            let problem = downloads.set_total(10, 100, &part, &second).await.unwrap_err();
            assert!(problem.to_string().contains("limits.disk"), "{problem}");
        });
    }

    #[test]
    fn a_download_stops_once_no_command_waits_for_it() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let downloads = &node.service.downloads;
            let (sender, progress) = watch::channel(progress_at(5, None));
            let (cancel, (allow_weak, _)) = (CancellationToken::new(), watch::channel(false));
            let running = Running {
                progress,
                cancel: cancel.clone(),
                allow_weak,
                commands: watch::Sender::default(),
                arrivals: Arc::default(),
            };
            downloads.active.running().insert(3, running.clone());
            let other_command = running.attach();
            assert_eq!(downloads.stop_transfer(3).await.unwrap().state, TransferState::Searching);
            assert!(!cancel.is_cancelled());
            let end = async {
                cancel.cancelled().await;
                sender.send_modify(|progress| progress.ended = Some(Err(NodeProblem::failed(STOPPED))));
            };
            // The node notices only after the request that the last command has disconnected.
            let disconnect = async { drop(other_command) };
            let stopping = async { futures::join!(downloads.stop_transfer(3), disconnect, end).0 };
            assert_eq!(net.clock().timeout(Duration::from_secs(20), stopping).await.unwrap().unwrap().done, 5);
        });
    }

    #[test]
    fn a_resumed_download_is_as_weak_as_its_user_allowed() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let (downloads, store) = (&node.service.downloads, node.service.downloads.node.store());
            let link =
                Link { network: "neblo".into(), root: [5; 32], len: 100_000, name: "a.txt".into(), kind: Kind::File };
            let mut download = DownloadRequest::new(link.clone(), dir.path().join("a.txt"));
            let id = store
                .add_download(
                    &NewDownload {
                        target: Target::Link(link.clone()),
                        destination: download.destination.clone(),
                        part: download.find_part().unwrap(),
                        size: link.len,
                        overwrite: false,
                        hidden: false,
                        allow_weak: false,
                    },
                    &Default::default(),
                )
                .unwrap();
            downloads.resume_downloads().await.unwrap();
            let is_weak = || {
                let running = downloads.active.running();
                let running = running.get(&to_id(id)).expect("it runs");
                *running.allow_weak.borrow()
            };
            assert!(!is_weak());
            // A second request may accept weak anonymity.
            download.allow_weak = true;
            downloads.start_download(download.clone()).await.unwrap();
            assert!(is_weak() && store.download(id).unwrap().unwrap().allow_weak);
            // Two versions of a file cannot go to one place at once.
            download.link.root = [6; 32];
            let problem = downloads.start_download(download).await.unwrap_err();
            assert!(crate::problem::Problem::from(problem).hint.unwrap().contains(&format!("--cancel {id}")));
            downloads.cancel_transfer(to_id(id)).await.unwrap();
        });
    }
}

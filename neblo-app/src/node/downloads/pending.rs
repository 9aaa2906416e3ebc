//! Starts downloads for callers that do not wait. A download is *pending* until it is in the list of transfers.
//!
//! A file in a folder may wait long for that, because the node first needs the folder's list from its publisher.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::{FutureExt, future::ready};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, OnceCell, Semaphore, mpsc};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    destination::{choose_destination, find_size},
    request::DownloadRequest,
};
use crate::{
    formats::codes::{
        follow::FollowLink,
        link::{Kind, Target, Wanted},
    },
    model::{GetEvent, GetRequest, ListedWish, WishRequest},
    node::{downloads::Downloads, path_locks::PathLocks},
    problem::{Code, NextStep, NodeProblem},
    storage::store::{Download, DownloadState, Store},
    tasks,
};

/// Their name in the database.
const SETTING: &str = "wishes";
/// Most pending downloads. The node refuses more.
const MAX_PENDING: usize = 10_000;
/// Most plain links whose downloads start at once. That is enough for them to share the syncs of the database.
const MAX_STARTING: usize = 16;
/// Time for a folder's list, and the pause before the next try.
const LIST_WITHIN: Duration = Duration::from_secs(20);
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Changes within this time are saved together.
const SAVE_AFTER: Duration = Duration::from_millis(500);
/// Most names to try if other files have the same one.
const MAX_NAMES: usize = 50;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct PendingDownload {
    target: String,
    folder: PathBuf,
    follow: bool,
}

impl PendingDownload {
    /// Whether a problem says that its `neblo-follow:` link has no version now. One may come.
    fn is_unshared(&self, problem: &NodeProblem) -> bool {
        problem.code == Code::NotFound && matches!(FollowLink::find(&self.target), Ok(Some(_)))
    }
}

#[derive(Debug)]
struct Pending {
    download: PendingDownload,
    problem: Option<NodeProblem>,
    has_failed: bool,
    _cancel: DropGuard,
}

#[derive(Debug)]
pub(super) struct PendingDownloads {
    pending: Mutex<BTreeMap<String, Pending>>,
    /// One pending download for each publication at a time. The first fetches the list that the others need.
    publications: PathLocks,
    /// It is set once those of the last run are among them.
    loaded: OnceCell<()>,
    /// An older list must not be saved last.
    saving: tokio::sync::Mutex<()>,
    changed: Notify,
    starting: Semaphore,
}

impl Default for PendingDownloads {
    fn default() -> Self {
        let (pending, publications, loaded, saving, changed) = Default::default();
        Self { pending, publications, loaded, saving, changed, starting: Semaphore::new(MAX_STARTING) }
    }
}

/// Puts a number before the ending of a name.
fn number_name(name: &str, number: usize) -> String {
    match name.rsplit_once('.') {
        _ if number == 1 => name.to_owned(),
        Some((stem, ending)) if !stem.is_empty() && !ending.contains(' ') => format!("{stem} ({number}).{ending}"),
        _ => format!("{name} ({number})"),
    }
}

fn is_name_taken(problem: &NodeProblem) -> bool {
    matches!(problem.next, Some(NextStep::ChooseName | NextStep::ChooseNameOrOverwrite | NextStep::CancelFirst { .. }))
}

impl Downloads {
    /// Queues downloads into `folder`, and returns once that is saved.
    pub(crate) async fn add_pending(
        &self,
        WishRequest { targets, follow }: WishRequest,
        folder: &Path,
    ) -> Result<(), NodeProblem> {
        self.load_pending().await?;
        if self.pending.pending.lock().len().saturating_add(targets.len()) > MAX_PENDING {
            return Err(NodeProblem::usage(format!("more than {MAX_PENDING} downloads would wait"))
                .advise("get their whole folder"));
        }
        for target in targets {
            self.start_pending(PendingDownload { target, folder: folder.to_owned(), follow }, ready(()));
        }
        self.save_pending().await
    }

    pub(crate) fn list_pending(&self) -> Vec<ListedWish> {
        let describe = |it: &Pending| ListedWish {
            target: it.download.target.clone(),
            has_failed: it.has_failed,
            is_unshared: it.problem.as_ref().is_some_and(|problem| it.download.is_unshared(problem)),
            problem: it.problem.clone().map(Into::into),
        };
        self.pending.pending.lock().values().map(describe).collect()
    }

    pub(crate) async fn remove_pending(&self, target: &str) -> Result<(), NodeProblem> {
        self.load_pending().await?;
        self.pending.pending.lock().remove(target);
        self.save_pending().await
    }

    /// Resumes the pending downloads of the last run. Until the node stops, it then saves which ones have begun or failed.
    pub(in crate::node) async fn keep_pending(self) {
        if let Err(problem) = self.load_pending().await {
            tracing::warn!(target: "neblo", %problem, "cannot read which downloads wait");
        }
        loop {
            self.pending.changed.notified().await;
            if let Err(problem) = self.save_pending().await {
                tracing::warn!(target: "neblo", %problem, "cannot save which downloads wait");
            }
            self.node.clock().sleep(SAVE_AFTER).await;
        }
    }

    async fn load_pending(&self) -> Result<(), NodeProblem> {
        let load = || async {
            let reading = self.node.store().run(|store| store.read_json_setting(SETTING, "which downloads wait"));
            let saved: Vec<PendingDownload> = reading.await?.unwrap_or_default();
            let node = self.node.clone();
            let pause = async move { node.wait_after_start().await }.shared();
            saved.into_iter().for_each(|download| self.start_pending(download, pause.clone()));
            Ok(())
        };
        self.pending.loaded.get_or_try_init(load).await.copied()
    }

    async fn save_pending(&self) -> Result<(), NodeProblem> {
        let _alone = self.pending.saving.lock().await;
        let find_open = |pending: &Pending| (!pending.has_failed).then_some(pending.download.clone());
        let open: Vec<_> = self.pending.pending.lock().values().filter_map(find_open).collect();
        let text = serde_json::to_string(&open).unwrap_or_default();
        Ok(self.node.store().run(move |store| store.set_setting(SETTING, &text)).await?)
    }

    /// Tries to start a download after a pause, until that succeeds or cannot succeed.
    fn start_pending(&self, download: PendingDownload, pause: impl Future<Output = ()> + Send + 'static) {
        let (downloads, cancel) = (self.clone(), self.node.stopping.child_token());
        let pending = Pending {
            download: download.clone(),
            problem: None,
            has_failed: false,
            _cancel: cancel.clone().drop_guard(),
        };
        self.pending.pending.lock().insert(download.target.clone(), pending);
        tasks::spawn(CancellationToken::run_until_cancelled_owned(cancel, async move {
            pause.await;
            while let Err(problem) = downloads.start_in_turn(&download).await {
                let may_pass = problem.code == Code::Unreachable || download.is_unshared(&problem);
                let has_failed = !may_pass || problem.next == Some(NextStep::AskForNewCode);
                if let Some(pending) = downloads.pending.pending.lock().get_mut(&download.target) {
                    (pending.problem, pending.has_failed) = (Some(problem), has_failed);
                }
                if has_failed {
                    return downloads.pending.changed.notify_one();
                }
                downloads.node.clock().sleep(RETRY_AFTER).await;
            }
            downloads.pending.pending.lock().remove(&download.target);
            downloads.pending.changed.notify_one();
        }));
    }

    /// Thousands may wait for their turn, so each takes its memory only then. One that waits for a publisher's answer takes no turn.
    async fn start_in_turn(&self, download: &PendingDownload) -> Result<(), NodeProblem> {
        let is_plain = matches!(Wanted::read(&download.target), Ok(Wanted::Whole(Target::Link(_))));
        let _turn = if is_plain { self.pending.starting.acquire().await.ok() } else { None };
        Box::pin(self.start_requested(download)).await
    }

    async fn start_requested(
        &self,
        PendingDownload { target, folder, follow }: &PendingDownload,
    ) -> Result<(), NodeProblem> {
        self.node.check_membership()?;
        let follow_link = FollowLink::find(target)?;
        let wanted = match follow_link.clone() {
            Some(link) if *follow => return self.start_requested_follow(link, folder).await,
            Some(link) => Wanted::Whole(Target::Link(self.find_latest(link, false).await?)),
            None => Wanted::read(target)?,
        };
        if let Target::Link(link) = wanted.publication() {
            self.node.check_network(&link.network)?;
        }
        let _one_at_a_time = self.pending.publications.lock(Path::new(&hex::encode(wanted.publication().root()))).await;
        self.node.check_nodes("fetch", false).await?;
        let (link, inside) = match wanted {
            Wanted::Whole(Target::Link(link)) => (link, None),
            Wanted::Whole(Target::Root(root)) => (self.find_link(root, false).await?.0, None),
            Wanted::Inside(inside) => {
                self.find_inside(inside, false, LIST_WITHIN).await.map(|(link, at)| (link, Some(at)))?
            }
        };
        let follow_link = follow_link.filter(|_| link.kind == Kind::Collection);
        let mut download =
            DownloadRequest { inside, follow_link, waits: true, ..DownloadRequest::new(link, PathBuf::new()) };
        download.publisher = self.find_publisher(&download).await;
        if let Some(destination) = self.list_updatable(&download).await?.into_iter().next() {
            let started =
                self.start_unless_present(DownloadRequest { destination, is_update: true, ..download.clone() }).await;
            if !started.as_ref().is_err_and(is_name_taken) {
                return started;
            }
        }
        let above = self.find_folder_above(&download).await?;
        download.is_update = above.is_some() && download.link.kind == Kind::Collection;
        let folder = above.as_ref().unwrap_or(folder);
        let mut started = Ok(());
        for number in 1..=MAX_NAMES {
            let (name, output) = (number_name(&download.link.name, number), folder.join("").display().to_string());
            download.destination = self.node.run_at(folder, move || choose_destination(&output, &name, false)).await?;
            started = self.start_unless_present(download.clone()).await;
            if !started.as_ref().is_err_and(is_name_taken) {
                break;
            }
            download.is_update = false;
        }
        started
    }

    async fn start_unless_present(&self, download: DownloadRequest) -> Result<(), NodeProblem> {
        let (link, path) = (download.link.clone(), download.destination.clone());
        if self.node.run_at(&download.destination, move || Ok(find_size(&link, &path))).await?.is_some() {
            return self.check_listed(download.destination).await;
        }
        self.take_over_earlier(&download).await?;
        self.active.wait_for_room().await;
        self.start_download(download).await.map(drop)
    }

    /// Tells the user where a file is that they have already, unless the list of transfers does.
    async fn check_listed(&self, path: PathBuf) -> Result<(), NodeProblem> {
        let inner = path.clone();
        let read = move |store: &Store| inner.ancestors().map(|it| store.downloads_to(it)).collect();
        let covering: Vec<Vec<Download>> = self.node.store().run(read).await?;
        let is_listed = covering.iter().flatten().any(|it| it.state == DownloadState::Done);
        if is_listed { Ok(()) } else { Err(NodeProblem::usage(format!("you have it already: {}", path.display()))) }
    }

    async fn start_requested_follow(&self, link: FollowLink, folder: &Path) -> Result<(), NodeProblem> {
        let options = GetRequest {
            target: link.to_string(),
            output: folder.display().to_string(),
            waits: true,
            ..GetRequest::default()
        };
        let (sender, mut events) = mpsc::channel(1);
        // It goes on without a reader once it has a number.
        let reading =
            async move { while events.recv().await.is_some_and(|event| !matches!(event, GetEvent::Waiting { .. })) {} };
        tokio::join!(self.follow(options, sender), reading).0
    }
}

//! Follows `neblo-follow:` links: looks for new versions, and downloads each one into the same folder.

mod follower;
mod start;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::{
    destination::{View, compare_views},
    get::explain_other_view,
    progress::{DownloadProgress, to_id, watch_download},
    request::TIMEOUT,
};
use crate::{
    formats::codes::follow::FollowLink,
    model::{GetEvent, GetRequest},
    node::downloads::Downloads,
    problem::NodeProblem,
    storage::store::{Download, DownloadId, DownloadState, Follow, Store},
    tasks,
};

/// The links that the node follows now, by the numbers of their downloads.
#[derive(Debug, Default)]
pub(super) struct Followers(Mutex<BTreeMap<u64, Follower>>);

/// The task that follows one link.
#[derive(Clone, Debug)]
struct Follower {
    /// Each command that watches has a receiver.
    news: watch::Sender<StatusUpdate>,
    stop: CancellationToken,
    /// Cancelled once the task has saved its last state.
    has_ended: CancellationToken,
}

/// The state of a follower, for the commands that watch it.
#[derive(Clone, Debug, Default)]
struct StatusUpdate {
    /// The download of the latest version, and the number of downloads so far.
    download: Option<(u64, watch::Receiver<DownloadProgress>)>,
    /// The reason why it waits.
    trouble: Option<String>,
    ended: Option<NodeProblem>,
}

impl Followers {
    pub(super) fn has(&self, id: u64) -> bool {
        self.0.lock().contains_key(&id)
    }

    /// Returns the trouble of a follower, if it has any. `None` if there is no such follower.
    pub(super) fn describe(&self, id: u64) -> Option<Option<String>> {
        self.0.lock().get(&id).map(|follower| follower.news.borrow().trouble.clone())
    }

    /// Stops a follower and its download. Returns whether there was one.
    pub(super) async fn stop(&self, id: u64) -> bool {
        let Some(follower) = self.0.lock().get(&id).cloned() else { return false };
        follower.stop.cancel();
        follower.has_ended.cancelled().await;
        true
    }
}

impl Downloads {
    /// Follows a link, and sends the events of each version until the reader disconnects. With `waits`, the node goes on without it.
    pub(crate) async fn follow(&self, options: GetRequest, events: mpsc::Sender<GetEvent>) -> Result<(), NodeProblem> {
        let link: FollowLink = options.target.parse()?;
        self.node.check_network(&link.network)?;
        let (output, seen) = (PathBuf::from(&options.output), options.folder);
        let looking = self.node.run_at(Path::new(&options.output), move || {
            let folder = output.canonicalize().ok().filter(|folder| output.is_absolute() && folder.is_dir());
            match folder {
                Some(folder) if seen.is_none_or(|seen| compare_views(&folder.join("-"), &seen) != View::Other) => {
                    Ok(folder)
                }
                _ if seen.is_some() => Err(explain_other_view(&output)),
                _ => Err(NodeProblem::usage(format!("{} is not the absolute path of a folder", output.display()))),
            }
        });
        let folder = looking.await?;
        self.send_warning(&events).await?;
        let (id, mut news) = self.start_following(link, folder, &options).await?;
        let (mut shown, mut said) = (None, None);
        // A command that is interrupted needs the number.
        let reason = "the node looks for the latest version".to_owned();
        let _reader_gone = events.send(GetEvent::Waiting { transfer: id, reason }).await;
        while !events.is_closed() {
            let StatusUpdate { download, trouble, ended } = news.borrow_and_update().clone();
            if let Some((number, progress)) = download.filter(|(number, _)| shown != Some(*number)) {
                shown = Some(number);
                // The follower reports a failure, and tries again.
                if watch_download(progress, events.clone(), options.waiting).await.is_ok() {
                    said = None;
                }
                continue;
            }
            if let Some(problem) = ended {
                return Err(problem);
            }
            if let Some(reason) = trouble.filter(|trouble| said.as_ref() != Some(trouble)) {
                said = Some(reason.clone());
                let _reader_gone = events.send(GetEvent::Waiting { transfer: id, reason }).await;
            }
            tokio::select! {
                changed = news.changed() => changed.map_err(|_| NodeProblem::failed("following stopped because of a bug"))?,
                () = events.closed() => {}
            }
        }
        Ok(())
    }

    /// Saves the subscription, and starts its follower if none runs.
    async fn start_following(
        &self,
        link: FollowLink,
        folder: PathBuf,
        options: &GetRequest,
    ) -> Result<(u64, watch::Receiver<StatusUpdate>), NodeProblem> {
        let _one_at_a_time = self.active.destinations.lock(&folder).await;
        let GetRequest { overwrite, hidden, allow_weak, umask, waits, timeout_ms, .. } = *options;
        let find = move |store: &Store| {
            let text = link.to_string();
            store.find_follow(&text, &folder)?.map_or_else(|| store.add_follow(&text, &folder), Ok)
        };
        let row = self.node.store().run(find).await?;
        let (was_running, followers) = (self.restore_removed(row, overwrite).await?, &self.active.followers);
        // It watches from now on, so that the follower of a script does not end meanwhile.
        let running = followers.0.lock().get(&to_id(row)).map(|it| (it.clone(), it.news.subscribe()));
        let running = match running {
            Some((follower, _)) if follower.stop.is_cancelled() => {
                follower.has_ended.cancelled().await;
                None
            }
            running => running.map(|(_, news)| news),
        };
        let is_running = was_running || running.is_some();
        let save = move |store: &Store| {
            store.set_follow_options(row, overwrite, hidden, allow_weak)?;
            store.set_download_umask(row, umask)?;
            store.change_follow(row, |follow| follow.is_kept = waits || is_running && follow.is_kept)
        };
        self.node.store().run(save).await?;
        let timeout = timeout_ms.map_or(TIMEOUT, Duration::from_millis);
        Ok((to_id(row), running.unwrap_or_else(|| self.spawn_follower(row, timeout, false))))
    }

    /// Goes on with a subscription that the node keeps, after its start or a pause. Returns whether nothing else is left to resume.
    pub(super) async fn resume_following(&self, saved: &Download) -> Result<bool, NodeProblem> {
        let Download { id: row, root, overwrite, hidden, allow_weak, state, .. } = *saved;
        let Some(Follow { is_kept, fetched, .. }) = self.node.store().run(move |store| store.follow(row)).await? else {
            return Ok(false);
        };
        if self.active.followers.has(to_id(row)) {
            return Ok(true);
        }
        if is_kept {
            self.node.store().run(move |store| store.set_follow_options(row, overwrite, hidden, allow_weak)).await?;
            self.spawn_follower(row, TIMEOUT, state == DownloadState::Active);
            return Ok(true);
        }
        // A script has followed it. Like any download, an unfinished version goes on.
        let is_finished = fetched == Some(root) || self.read_request(saved).await?.is_none();
        if is_finished {
            self.save_end_of_following(row, None).await?;
        }
        Ok(is_finished)
    }

    fn spawn_follower(&self, row: DownloadId, timeout: Duration, after_restart: bool) -> watch::Receiver<StatusUpdate> {
        let (news, receiver) = watch::channel(StatusUpdate::default());
        let follower = Follower { news, stop: self.node.stopping.child_token(), has_ended: CancellationToken::new() };
        self.active.followers.0.lock().insert(to_id(row), follower.clone());
        tasks::spawn(self.clone().keep_following(row, follower, timeout, after_restart));
        receiver
    }
}

//! The task that follows one link.

use std::time::{Duration, Instant};

use futures::future::join;
use neblo_protocol::backoff::Backoff;
use rand::RngExt;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{
    super::{
        latest::read_seen,
        progress::{DownloadProgress, to_id},
        request::DownloadRequest,
        running::STOPPED,
    },
    Follower,
};
use crate::{
    formats::codes::{follow::FollowLink, link::Link},
    node::downloads::Downloads,
    problem::{Code, NodeProblem},
    storage::{
        content::Root,
        store::{Download, DownloadId, DownloadState, Follow, Store},
    },
};

/// Pauses between lookups, without a whole catalogue. They begin again after each version, because more changes often follow. Publishers
/// look at their files once a minute.
const PAUSE: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(60) };
/// Pauses before a version is tried again whose publisher has answered. Each try fetches its list of files.
const RETRY: Backoff = Backoff { first: Duration::from_secs(1), longest: Duration::from_secs(600) };

/// The download of one version.
pub(super) struct Attempt {
    pub(super) root: Root,
    pub(super) progress: watch::Receiver<DownloadProgress>,
    pub(super) cancel: CancellationToken,
}

impl Attempt {
    async fn wait_for_end(&mut self) -> Result<(), NodeProblem> {
        let ended =
            self.progress.wait_for(|progress| progress.ended.is_some()).await.ok().and_then(|it| it.ended.clone());
        ended.unwrap_or_else(|| Err(NodeProblem::failed("the download stopped because of a bug"))).map(drop)
    }

    /// Stops it, and keeps its data.
    async fn stop(mut self) {
        self.cancel.cancel();
        let _stopped = self.wait_for_end().await;
    }
}

impl Follower {
    fn report(&self, trouble: Option<String>) {
        self.news.send_if_modified(|news| std::mem::replace(&mut news.trouble, trouble.clone()) != trouble);
    }
}

/// All that a follower knows between its steps.
struct Course {
    row: DownloadId,
    timeout: Duration,
    /// The version that this node had seen before the follower began.
    seen_before: Option<Root>,
    attempt: Option<Attempt>,
    /// The version that this follower has found complete. A new command checks the folder again.
    checked: Option<Root>,
    /// The version that has failed, how often, and when to try it again.
    failed: Option<(Root, u32, Instant)>,
    /// Looks since the last version.
    looks: u32,
}

impl Downloads {
    /// Follows a link until the user or the node stops it.
    pub(super) async fn keep_following(
        self,
        row: DownloadId,
        follower: Follower,
        timeout: Duration,
        after_restart: bool,
    ) {
        let _ended = follower.has_ended.clone().drop_guard();
        let mut course =
            Course { row, timeout, seen_before: None, attempt: None, checked: None, failed: None, looks: 0 };
        let problem = tokio::select! {
            Err(problem) = self.fetch_versions(&mut course, &follower, after_restart) => Some(problem),
            () = follower.stop.cancelled() => None,
            () = self.wait_until_unwanted(row, &follower) => {
                // Like any download whose command is gone, a running version goes on. It then saves its own end.
                course.attempt = None;
                None
            }
        };
        follower.stop.cancel();
        if let Some(attempt) = course.attempt {
            attempt.stop().await;
        }
        self.active.followers.0.lock().remove(&to_id(row));
        let is_stopping = self.node.stopping.is_cancelled();
        if !is_stopping
            && !self.active.running().contains_key(&to_id(row))
            && let Err(problem) = self.save_end_of_following(row, problem.clone()).await
        {
            tracing::warn!(target: "neblo", %problem, "cannot save the state of a download");
        }
        let stopped = match is_stopping {
            true => NodeProblem::new(Code::NotRunning, "the node is stopping"),
            false => NodeProblem::new(Code::Interrupted, "the node no longer follows this link"),
        };
        follower.news.send_modify(|news| news.ended = Some(problem.unwrap_or(stopped)));
    }

    /// Waits until no command watches a follower that the node does not keep.
    async fn wait_until_unwanted(&self, row: DownloadId, follower: &Follower) {
        follower.news.closed().await;
        if self.read_pending(row).await.is_ok_and(|(_, follow)| follow.is_kept) {
            std::future::pending::<()>().await;
        }
    }

    /// Ends only with a problem that waiting cannot solve.
    async fn fetch_versions(
        &self,
        course: &mut Course,
        follower: &Follower,
        after_restart: bool,
    ) -> Result<(), NodeProblem> {
        let (_, follow) = self.read_pending(course.row).await?;
        let link: FollowLink = follow.link.parse()?;
        course.seen_before =
            self.node.store().run(move |store| read_seen(store, &link.key)).await?.map(|seen| seen.root);
        if after_restart {
            course.checked = follow.fetched;
            self.node.wait_after_start().await;
        }
        let mut changes = self.node.catalogue.watch();
        loop {
            changes.mark_unchanged();
            let looked = self.look_for_version(course, &link, follower).await;
            let has_failed = looked.is_err() || course.failed.is_some();
            // The reason why a version has failed stays.
            if looked.is_err() || course.failed.is_none() {
                self.judge(course.row, follower, looked).await?;
            }
            // The random pauses protect anonymity. Leaders must not recognise this node by its rhythm.
            let [shortest, longest] =
                [PAUSE.first, PAUSE.after(course.looks)].map(|pause| self.node.rng().random_range(pause / 2..=pause));
            let pause = async {
                let clock = self.node.clock();
                let news = join(clock.sleep(shortest), self.node.catalogue.wait_for_news(&mut changes, longest));
                let _is_retry_due = clock.timeout(if has_failed { longest } else { Duration::MAX }, news).await;
            };
            course.looks = course.looks.saturating_add(1);
            let Some(attempt) = &mut course.attempt else {
                pause.await;
                continue;
            };
            let (root, ended) = tokio::select! {
                ended = attempt.wait_for_end() => (attempt.root, ended),
                () = pause => continue,
            };
            course.attempt = None;
            self.record_version(course, root, &ended).await?;
            self.judge(course.row, follower, ended).await?;
        }
    }

    /// Starts to download the latest version, if it is due. An older download gives way to it.
    async fn look_for_version(
        &self,
        course: &mut Course,
        link: &FollowLink,
        follower: &Follower,
    ) -> Result<(), NodeProblem> {
        let (saved, follow) = self.read_pending(course.row).await?;
        let latest = self.find_latest(link.clone(), saved.allow_weak).await?;
        let root = latest.root;
        let rests = course.failed.is_some_and(|(failed, _, until)| failed == root && self.node.clock().now() < until);
        if rests || course.checked == Some(root) || course.attempt.as_ref().is_some_and(|it| it.root == root) {
            return Ok(());
        }
        if let Some(older) = &mut course.attempt {
            older.cancel.cancel();
            let _stopped = older.wait_for_end().await;
        }
        (course.attempt, course.checked, course.looks) = (None, None, 0);
        let download = self.describe_version(course, &saved, latest, link).await?;
        let attempt = self.start_version(&saved, follow, download, course.seen_before).await?;
        follower.news.send_modify(|news| {
            let number = news.download.as_ref().map_or(0, |(number, _)| number.wrapping_add(1));
            news.download = Some((number, attempt.progress.clone()));
        });
        course.attempt = Some(attempt);
        Ok(())
    }

    /// Returns the request for a version, still without its destination.
    async fn describe_version(
        &self,
        course: &Course,
        saved: &Download,
        latest: Link,
        link: &FollowLink,
    ) -> Result<DownloadRequest, NodeProblem> {
        let Download { id, overwrite, hidden, allow_weak, .. } = *saved;
        Ok(DownloadRequest {
            overwrite,
            hidden,
            allow_weak,
            timeout: course.timeout,
            umask: self.node.store().run(move |store| store.download_umask(id)).await?,
            follow: Some(link.key),
            ..DownloadRequest::new(latest, std::path::PathBuf::new())
        })
    }

    /// Records the end of a download.
    async fn record_version(
        &self,
        course: &mut Course,
        root: Root,
        ended: &Result<(), NodeProblem>,
    ) -> Result<(), NodeProblem> {
        let Err(problem) = ended else {
            (course.checked, course.failed, course.looks) = (Some(root), None, 0);
            let row = course.row;
            self.node.store().run(move |store| store.change_follow(row, |follow| follow.fetched = Some(root))).await?;
            // Each version leaves its list of files.
            self.contents.remove_released().await;
            return Ok(());
        };
        let before = course.failed.filter(|(failed, ..)| *failed == root).map_or(0, |(_, count, _)| count);
        let is_away = matches!(problem.code, Code::Unreachable | Code::NotFound);
        let pause = if is_away { PAUSE.after(before) } else { RETRY.after(before) };
        course.failed = Some((root, before.saturating_add(1), self.node.clock().now() + pause));
        Ok(())
    }

    /// Reports a problem, and returns it if following must end. A subscription that has worked once outlasts all problems.
    async fn judge(
        &self,
        row: DownloadId,
        follower: &Follower,
        result: Result<(), NodeProblem>,
    ) -> Result<(), NodeProblem> {
        let Err(problem) = result else {
            follower.report(None);
            return Ok(());
        };
        if matches!(problem.code, Code::Usage | Code::Failed) {
            let is_lasting = move |store: &Store| {
                Ok(store.follow(row)?.is_some_and(|follow| follow.is_kept) && store.written_files(row)?.is_some())
            };
            if !self.node.store().run(is_lasting).await? {
                return Err(problem);
            }
        }
        follower.report(Some(problem.message));
        Ok(())
    }

    async fn read_pending(&self, row: DownloadId) -> Result<(Download, Follow), NodeProblem> {
        let saved = self.node.store().run(move |store| Ok(store.download(row)?.zip(store.follow(row)?))).await?;
        saved.ok_or_else(|| NodeProblem::failed("the node has lost the record of this download"))
    }

    /// Gives the row of a follower the state of its last version. A `problem` ends the subscription too.
    pub(super) async fn save_end_of_following(
        &self,
        row: DownloadId,
        problem: Option<NodeProblem>,
    ) -> Result<(), NodeProblem> {
        let (saved, follow) = self.read_pending(row).await?;
        let save = move |store: &Store| {
            store.change_follow(row, |follow| follow.is_kept &= problem.is_none())?;
            if follow.fetched == Some(saved.root) {
                return store.set_download_state(row, DownloadState::Done, None);
            }
            store.set_download_state(
                row,
                DownloadState::Failed,
                Some(problem.as_ref().map_or(STOPPED, |it| &it.message)),
            )?;
            if saved.target == follow.link && problem.is_some() {
                // Like a refused download, it has never begun.
                store.forget_downloads(Some(row))?;
            }
            Ok(())
        };
        Ok(self.node.store().run(save).await?)
    }
}

//! Runs one download, from the first lookup to the rename at the end.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use neblo_platform::umask::apply_umask;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::{
    destination::check_destination,
    drives::OpenFolder,
    fetch_failure::{FetchFailure, explain},
    folder::has_complete_file,
    new_versions::advise_new_link,
    progress::DownloadProgress,
    publishers::Publishers,
    recovery::{Cause, FailedDownload, History, Recovery},
    request::DownloadRequest,
};
use crate::{
    formats::codes::link::Kind,
    node::{downloads::Downloads, failure::cancelled},
    problem::{Code, NextStep, NodeProblem},
    storage::{
        content::{PartError, PartFile, Sink},
        disks::Disk,
        mount::{DriveLocation, remove_empty_folders},
    },
    streams::transfer::{FetchError, FetchOptions, Fetcher},
    tasks,
};

/// Time without data before the first stream is replaced. Links detect dead relays sooner; this covers other faults. With
/// the time to open another stream, a download continues within 5 s.
const FIRST_IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest time without data before a stream is replaced. The time doubles with each replaced stream.
const LONGEST_IDLE_TIMEOUT: Duration = Duration::from_secs(16);
/// Shortest pause of a download that waits for enough people.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Time in which the system notices that a drive was pulled out.
const NOTICE_WITHIN: Duration = Duration::from_secs(2);

impl Downloads {
    /// Fetches the content and returns its path. `allow_weak` may change meanwhile.
    pub(super) async fn fetch(
        &self,
        mut download: DownloadRequest,
        mut allow_weak: watch::Receiver<bool>,
        progress: watch::Sender<DownloadProgress>,
        cancel: CancellationToken,
    ) -> Result<PathBuf, NodeProblem> {
        let clock = self.node.clock();
        let id = progress.borrow().transfer.id;
        // A followed link checks each file by itself, and must record what it finds.
        let may_be_complete = download.after_restart && download.follow.is_none();
        if may_be_complete && self.is_complete(&download, id).await? {
            return Ok(download.destination);
        }
        let (mut place, has_waited) = self.wait_for_folder(&download, &progress, &cancel).await?;
        if may_be_complete {
            if has_waited && self.is_complete(&download, id).await? {
                return Ok(download.destination);
            }
            let resumed = download.clone();
            self.node.run_at(&download.destination, move || check_destination(&resumed, true)).await?;
        }
        if download.after_restart {
            tokio::select! {
                () = cancel.cancelled() => {}
                () = self.node.wait_after_start() => {}
                () = self.wait_for_command(id) => {}
            }
        }
        let overlap = self.describe_overlap(&download.destination).await;
        progress.send_modify(|progress| progress.warnings.extend(overlap));
        let mut history = History::new(download.waits, download.after_restart, has_waited);
        loop {
            self.remember_publisher(&mut download, id.cast_signed()).await;
            let (path, disk) = (download.destination.clone(), self.node.disks.find(&download.destination));
            let opened = self.node.run_at(&download.destination, move || open_folder(&path, disk)).await;
            let folder = opened.map(Arc::new);
            let fetched = match &folder {
                Ok(folder) => self.try_fetch(&download, (&place, folder), &allow_weak, &progress, &cancel).await,
                Err(problem) => Err(problem.clone().into()),
            };
            let failed = match fetched {
                Ok(path) => return Ok(path),
                Err(failed) => failed,
            };
            if cancel.is_cancelled() {
                return Err(failed.problem);
            }
            if failed.cause != Cause::Network {
                if failed.cause == Cause::Device {
                    // The system needs a moment to notice that somebody pulled out the drive.
                    clock.sleep(NOTICE_WITHIN).await;
                }
                let (now, waited) = self.wait_for_folder(&download, &progress, &cancel).await?;
                history.record_folder(waited, now != place);
                if let Ok(folder) = folder
                    && now.covers(&place)
                {
                    let (covered, held) = (download.clone(), folder.clone());
                    let discard = move || {
                        held.discard_covered(&covered);
                        Ok(())
                    };
                    folder.run(discard).await?;
                }
                place = now;
            }
            let is_unshared = progress.borrow().is_unshared;
            if (is_unshared || failed.is_refused()) && self.continue_with_new_version(&mut download, &progress).await? {
                continue;
            }
            match history.choose_recovery(&failed) {
                Recovery::RetryNow => {}
                Recovery::RetrySoon => clock.sleep(NOTICE_WITHIN).await,
                Recovery::WaitForPublisher => {
                    let answer = failed.problem.next(NextStep::WaitOrCancel { id });
                    progress.send_modify(|progress| progress.record_absence(answer));
                    let waited = tokio::select! {
                        () = cancel.cancelled() => return Err(cancelled()),
                        waited = self.wait_for_publisher(&download, &allow_weak, &progress) => waited,
                    };
                    if let Err(problem) = waited
                        && !self.continue_with_new_version(&mut download, &progress).await?
                    {
                        return Err(problem);
                    }
                    progress.send_modify(DownloadProgress::end_wait);
                }
                Recovery::WaitForPeers => {
                    progress.send_modify(|progress| progress.record_wait(failed.problem.message));
                    tokio::select! {
                        () = cancel.cancelled() => return Err(cancelled()),
                        Ok(()) = allow_weak.changed() => {}
                        () = async {
                            clock.sleep(RETRY_PAUSE).await;
                            self.node.wait_for_people().await;
                        } => {}
                    }
                }
                Recovery::Fail => return Err(failed.problem),
            }
        }
    }

    /// Waits until a command waits for this download.
    pub(super) async fn wait_for_command(&self, id: u64) {
        let running = self.active.running().get(&id).cloned();
        match running {
            Some(running) => running.wait_until_awaited().await,
            None => std::future::pending().await,
        }
    }

    async fn try_fetch(
        &self,
        download: &DownloadRequest,
        (place, folder): (&DriveLocation, &Arc<OpenFolder>),
        allow_weak: &watch::Receiver<bool>,
        progress: &watch::Sender<DownloadProgress>,
        cancel: &CancellationToken,
    ) -> Result<PathBuf, FailedDownload> {
        // If the user accepts fewer members meanwhile, the next try uses that.
        let was_allowed = self.node.has_command_consent(*allow_weak.borrow());
        let request = download.clone();
        let part = folder.run(move || request.find_part()).await?;
        let fetcher = self.fetcher(download, allow_weak.clone(), progress, self.active.turns.running.clone());
        let mut fetcher = fetcher.with_disk(self.node.disks.find(&download.destination));
        let fetched = match download.link.kind {
            Kind::File if download.follow.is_some() => {
                self.save_place(progress, place).await?;
                self.fetch_followed_file(&mut fetcher, download, (place, &part, folder), progress, cancel).await
            }
            Kind::File => self.fetch_file(&mut fetcher, download, (place, folder), progress, cancel).await,
            Kind::Collection => {
                self.save_place(progress, place).await?;
                self.fetch_folder(&mut fetcher, download, (&part, folder), progress, cancel).await
            }
        };
        if fetched.is_err() && download.has_staging() {
            let part = part.clone();
            let removed = folder.run(move || {
                remove_empty_folders(&part);
                Ok(())
            });
            // The reason of the failure says more.
            let _ = removed.await;
        }
        let error = match fetched {
            Err(FetchFailure::Fetch(error)) => error,
            ended => {
                // Padding and goodbye can wait. If the node crashed before it recorded the end, the download would start again.
                tasks::spawn(fetcher.finish());
                return ended.map_err(FailedDownload::from);
            }
        };
        let sources = fetcher.into_sources();
        let (problem, is_unknown) = (sources.problem, sources.is_unknown);
        let nobody = matches!(error, FetchError::NoSources { .. } | FetchError::Stalled { .. })
            && problem.as_ref().is_none_or(|problem| problem.code == Code::Unreachable);
        let is_away = nobody || is_unknown;
        let is_weak = nobody && !was_allowed && self.node.is_weak().await;
        // The user may have deleted the partial data.
        let kept = folder.run(move || Ok(part.exists().then_some(part))).await.unwrap_or_default();
        let is_lost = !is_unknown && problem.as_ref().is_some_and(|problem| problem.code == Code::NotFound);
        let mut problem = explain(&error, problem, &progress.borrow(), kept.as_deref());
        // The node may notice a change by a refused file, or by the end of the whole version. The result is the same: without one
        // complete file, no part of the work is done.
        if is_lost && problem.code == Code::Partial && download.link.kind == Kind::Collection {
            let has_file = folder.run(move || Ok(kept.is_some_and(|staging| has_complete_file(&staging))));
            if !has_file.await.unwrap_or(true) {
                self.wait_for_new_version(download).await;
                problem = NodeProblem::new(Code::NotFound, problem.message).next(advise_new_link());
            }
        }
        let cause = match &error {
            FetchError::Part(error) if error.can_begin_again() => Cause::Data,
            FetchError::Part(PartError::Io { .. }) => Cause::Device,
            FetchError::Part(PartError::InUse { .. }) => Cause::InUse,
            FetchError::Part(_) => Cause::Local,
            _ => Cause::Network,
        };
        Err(FailedDownload { problem, is_weak, is_away, cause })
    }

    pub(super) async fn fetch_file(
        &self,
        fetcher: &mut Fetcher<Publishers>,
        download: &DownloadRequest,
        (place, folder): (&DriveLocation, &Arc<OpenFolder>),
        progress: &watch::Sender<DownloadProgress>,
        cancel: &CancellationToken,
    ) -> Result<PathBuf, FetchFailure> {
        let (root, len, overwrite) = (download.link.root, download.link.len, download.overwrite);
        let (path, place, umask) = (download.destination.clone(), place.clone(), download.umask);
        let opened = folder.run(move || {
            let opened = PartFile::open(&path, root, len, overwrite);
            if let (Ok(part), Some(umask), false) = (&opened, umask, overwrite && path.exists()) {
                // Some file systems have no modes.
                let _ = apply_umask(part.part_path(), umask);
            }
            Ok(opened.map(|part| (place.with_part(part.part_path()), part)))
        });
        let (place, part) = opened.await??;
        let part = Arc::new(part);
        self.save_place(progress, &place).await?;
        progress.send_modify(|progress| progress.record_resumed(part.present()));
        let fetched = fetcher
            .fetch(part.clone(), cancel, &mut |report| {
                progress.send_modify(|progress| progress.record_data(report.present, report.streams));
            })
            .await;
        // After a restart, a download without partial data would mistake the old file for the finished one.
        let keeps_empty = overwrite && (download.after_restart || self.node.stopping.is_cancelled());
        let finished = folder.run(move || {
            Ok(match fetched {
                Ok(()) => part.finish(overwrite).map_err(FetchFailure::from),
                Err(error) => {
                    if !keeps_empty {
                        part.remove_if_empty();
                    }
                    Err(error.into())
                }
            })
        });
        finished.await?
    }

    /// Creates a fetcher that uses the content's publishers. It waits for a permit of `turns` before it opens streams.
    pub(super) fn fetcher(
        &self,
        download: &DownloadRequest,
        allow_weak: watch::Receiver<bool>,
        progress: &watch::Sender<DownloadProgress>,
        turns: Arc<Semaphore>,
    ) -> Fetcher<Publishers> {
        let sources = Publishers::new(self.clone(), download, allow_weak, progress.clone(), turns);
        let options = FetchOptions {
            idle: FIRST_IDLE_TIMEOUT,
            longest_idle: LONGEST_IDLE_TIMEOUT,
            no_progress: download.timeout,
            download: self.download.clone(),
            ..FetchOptions::default()
        };
        let streams = progress.borrow().streams;
        Fetcher::new(sources, options).with_streams(streams).with_padding(download.link.kind == Kind::File)
    }
}

fn open_folder(destination: &Path, disk: Disk) -> Result<OpenFolder, NodeProblem> {
    OpenFolder::above(destination, disk).map_err(|error| {
        NodeProblem::failed(format!("cannot write to the folder of {}: {error}", destination.display()))
            .next(NextStep::ChooseWritableFolder)
    })
}

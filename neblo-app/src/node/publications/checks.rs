//! Checks the sources of publications, and tells the ledger what it finds.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{FutureExt, StreamExt, future::BoxFuture, stream};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{
    executor::Scope,
    ledger::{Doubt, Event, Finding, Record, SourceState, Version},
    losses::Fate,
    scan::Scan,
    source_check::check_source,
    versions::DRIVE_MISSING,
};
use crate::{
    formats::codes::link::Kind,
    model::{FileId, write_warning},
    node::publications::Publications,
    problem::{NextStep, NodeProblem},
    storage::{disks::DiskError, mount::Drive, store::PublicationRow},
};

/// Shortest pause between checks of the sources.
const SHORTEST_PAUSE: Duration = Duration::from_secs(60);
/// Longest pause between checks of the sources.
const LONGEST_PAUSE: Duration = Duration::from_secs(1_800);
/// The pause takes this many times as long as the checks. Thousands of files on a network drive then cause little traffic.
const PAUSE_FACTOR: u32 = 20;
/// Interval at which the node looks for drives that have come back. Looking costs little.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Sources that are checked at once.
pub(super) const MAX_CHECKS: usize = 4;
/// Time after which a check goes on beside the others. It may read a large file, or wait for a drive inside its folder.
const CHECK_WITHIN: Duration = Duration::from_secs(20);
/// Most checks that do so. Each may hold a thread.
const MAX_OVERDUE: usize = 64;

/// The checks that have passed their deadline. Their publications get no second one meanwhile.
#[derive(Debug)]
pub(super) struct OverdueChecks {
    rows: Mutex<BTreeSet<PublicationRow>>,
    queue: mpsc::Sender<BoxFuture<'static, ()>>,
}

impl OverdueChecks {
    /// Also returns the work that finishes them.
    pub(super) fn new() -> (Self, impl Future<Output = ()>) {
        let (queue, mut checks) = mpsc::channel(MAX_OVERDUE);
        let finishing = stream::poll_fn(move |cx| checks.poll_recv(cx)).buffer_unordered(MAX_OVERDUE).collect();
        (Self { rows: Mutex::default(), queue }, finishing)
    }

    pub(super) fn contains(&self, row: PublicationRow) -> bool {
        self.rows.lock().contains(&row)
    }
}

/// Chooses the pause after a check of all sources, which took this long.
pub(super) fn choose_pause(took: Duration) -> Duration {
    took.saturating_mul(PAUSE_FACTOR).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
}

impl Publications {
    pub(super) async fn keep_checking(&self) {
        let clock = self.node.clock();
        if !self.list_rows().is_empty() {
            self.node.wait_after_start().await;
        }
        loop {
            let pause = choose_pause(self.check_publications().await);
            // Thousands are lost at once when a disk is removed.
            let texts = [("have changed", NextStep::PublishChanged), ("are gone", NextStep::ListPublications)];
            for (count, (what, step)) in self.executor.warnings.iter().zip(texts) {
                if let count @ 1.. = count.swap(0, Ordering::Relaxed) {
                    let fact = format!("files or folders that you share {what}: {count}");
                    tracing::warn!(target: "neblo", "{}", write_warning(&fact, &step));
                }
            }
            let next_check = clock.now() + pause;
            while clock.now() < next_check {
                if self.executor.select(|slot| slot.record.gone.as_ref().map(|_| ())).is_empty() {
                    let _is_due = clock.timeout_at(next_check, self.sources.has_lost_source.notified()).await;
                    continue;
                }
                clock.sleep_until(next_check.min(clock.now() + LOOK_EVERY)).await;
                self.check_returned().await;
            }
        }
    }

    /// Checks the sources of all publications. Returns the time that their drives have taken.
    pub(crate) async fn check_publications(&self) -> Duration {
        if let Err(problem) = self.read_records().await {
            tracing::warn!(target: "neblo", %problem, "cannot read what is published");
        }
        let checks = stream::iter(self.list_rows()).map(|row| self.check(row)).buffer_unordered(MAX_CHECKS);
        let times: Vec<_> = checks.collect().await;
        self.sources.moved.end_search();
        times.into_iter().sum()
    }

    /// Checks the sources of the publications for later.
    pub(in crate::node) async fn check_those_for_later(&self) {
        let rows = self.executor.select(|slot| {
            let Version { publication, choices, .. } = &slot.record.version;
            choices.is_later.then_some(publication.row)
        });
        stream::iter(rows).for_each_concurrent(MAX_CHECKS, async |row| _ = self.check_to_its_end(row).await).await;
    }

    /// Checks the source of a publication, and publishes its new version if that is wanted. Returns the time that its drive has taken.
    pub(super) async fn check(&self, row: PublicationRow) -> Duration {
        if self.overdue.contains(row) {
            return Duration::ZERO;
        }
        let publications = self.clone();
        let mut checking = async move { publications.check_to_its_end(row).await }.boxed();
        if let Ok(took) = self.node.clock().timeout(CHECK_WITHIN, &mut checking).await {
            return took;
        }
        let Ok(place) = self.overdue.queue.try_reserve() else { return checking.await };
        self.executor.report(row, Event::CheckOverdue).await;
        self.overdue.rows.lock().insert(row);
        let overdue = self.overdue.clone();
        place.send(checking.map(move |_| _ = overdue.rows.lock().remove(&row)).boxed());
        // Its time must not make the others wait longer for their next check.
        Duration::ZERO
    }

    async fn check_to_its_end(&self, row: PublicationRow) -> Duration {
        let Ok(Some(record)) = self.executor.run(Scope::Row(row), move |turn| turn.read(row)).await else {
            return Duration::ZERO;
        };
        let edition = record.edition;
        let (finding, took) = self.examine(record).await.unwrap_or_else(|problem| {
            tracing::warn!(target: "neblo", %problem, "cannot check a published source");
            Default::default()
        });
        let is_lost = matches!(finding.state, Some(SourceState::Lost { .. }));
        self.executor.report(row, Event::Checked { edition, finding }).await;
        if is_lost {
            self.sources.has_lost_source.notify_one();
        }
        took
    }

    async fn examine(&self, record: Record) -> Result<(Finding, Duration), NodeProblem> {
        let (publications, version) = (self.clone(), record.version.clone());
        let (row, path, is_followed) =
            (version.publication.row, version.publication.path.clone(), version.choices.follow);
        if version.is_unreadable {
            return Ok(Default::default());
        }
        let sighted_times = record.sighted_times;
        let read = move || publications.read_state(&version, sighted_times);
        let (mut finding, took) = match self.node.disks.find(&path).run(read).await {
            Ok(read) => read?,
            // Copies outlast a drive that does not answer, as they outlast a closed laptop.
            Err(error @ DiskError::Silent(_)) => {
                let state = Some(SourceState::Lost { reason: error.to_string(), gone: Some(path.clone()) });
                (Finding { state, doubt: Some(Doubt::DriveSilent), ..Finding::default() }, Duration::ZERO)
            }
            Err(error) => return Err(error.into()),
        };
        let has_changed = finding.state != Some(SourceState::Same);
        let is_silent = finding.doubt == Some(Doubt::DriveSilent);
        if is_followed
            && !is_silent
            && record.may_show_changes()
            && let Some(reading) = self.publish_new_version(&record.version, has_changed).await
        {
            return Ok((Finding::default(), took + reading));
        }
        if matches!(finding.state, Some(SourceState::Lost { .. })) && self.switch_to_copy(row).await == Ok(true) {
            return Ok((Finding { state: Some(SourceState::Same), ..Finding::default() }, took));
        }
        if has_changed && !is_silent {
            let publications = self.clone();
            let source = record.version.source_path().to_owned();
            let fate = match self.node.disks.find(&source).run(move || publications.find_fate(&record)).await {
                Ok(fate) => fate.unwrap_or_default(),
                Err(_) => Fate { doubt: Some(Doubt::DriveSilent), ..Fate::default() },
            };
            finding.losses = fate.losses;
            finding.moved_to = fate.moved_to;
            finding.doubt = fate.doubt;
        } else if !has_changed && !is_followed && record.version.original.is_some() {
            finding.has_original_changed = self.check_original(record.version).await;
        } else if !has_changed && !is_followed {
            let (has_new_files, looking) = self.look_for_new_files(record.version).await;
            finding.has_new_files = has_new_files;
            return Ok((finding, took + looking));
        }
        Ok((finding, took))
    }

    /// Blocks on the disk.
    fn read_state(&self, version: &Version, sighted_times: Option<i64>) -> Result<(Finding, Duration), NodeProblem> {
        let (publication, started) = (&version.publication, self.node.clock().now());
        let (mut state, times) =
            check_source(version, self.node.store(), &self.contents.outboards, &self.sources.edited)?;
        let mut finding = Finding::default();
        let is_users_path = !self.contents.copies.contains(&publication.path);
        if state == SourceState::Same {
            if is_users_path && sighted_times != Some(times) {
                self.renew_sighting(version)?;
            }
            finding.sighted_times = Some(times);
            if version.lessor.is_some() {
                finding.inode = FileId::of(&publication.path).ok().map(|file| file.inode);
            }
        } else if is_users_path && version.compare_drive() == Drive::Missing {
            // Files in the bare mount point may have the names of published ones.
            state = SourceState::Lost { reason: DRIVE_MISSING.to_owned(), gone: Some(publication.path.clone()) };
        }
        finding.state = Some(state);
        Ok((finding, self.node.clock().elapsed(started)))
    }

    /// Returns whether the original of a cleaned copy has changed. Without an original, the copy stays shared.
    async fn check_original(&self, version: Version) -> bool {
        let (row, path, publications) = (version.publication.row, version.source_path().to_owned(), self.clone());
        let looking = self.node.run_in(&path, move || {
            let fetched = &publications.contents.fetched;
            let scan = Scan::take_own(version.source_path(), version.choices.extras(), fetched).ok();
            let scan = scan.filter(|_| version.compare_drive() != Drive::Missing);
            let has_changed = scan.map(|scan| Some(scan.digest()) != version.choices.digest);
            if has_changed == Some(true) {
                publications.renew_sighting(&version)?;
            }
            Ok(has_changed)
        });
        let Ok(has_changed) = looking.await else { return false };
        let missing = "its original is not there; the cleaned copy stays shared";
        self.executor.report(row, Event::Obstacle(has_changed.is_none().then(|| missing.to_owned()))).await;
        has_changed == Some(true)
    }

    /// Returns whether the user's folder has got files that a version lacks, and the time that its drive has taken.
    async fn look_for_new_files(&self, version: Version) -> (bool, Duration) {
        if version.publication.metadata.kind != Kind::Collection || self.is_dropped(&version) {
            return (false, Duration::ZERO);
        }
        let (path, publications) = (version.source_path().to_owned(), self.clone());
        let looking = self.node.run_in(&path, move || {
            let Publications { node, contents, .. } = &publications;
            let started = node.clock().now();
            let published = node.store().entries(version.publication.row)?;
            let scan =
                Scan::take_own_around(version.source_path(), version.choices.extras(), &contents.fetched, &published)?;
            let names: BTreeSet<_> = published.iter().map(|file| file.name.as_str()).collect();
            // The node may have held some files back. Their names alone are no news.
            let has_changed = Some(scan.digest()) != version.choices.digest;
            Ok((has_changed && scan.files().any(|file| !names.contains(file.name)), node.clock().elapsed(started)))
        });
        looking.await.unwrap_or_default()
    }

    /// Finds out which sources have not changed during the node's absence. It reads no file.
    pub(super) async fn look_at_sources(&self) {
        let look = |row| async move {
            let Some(version) = self.executor.inspect(row, |slot| slot.record.version.clone()) else { return };
            let (publications, path) = (self.clone(), version.source_path().to_owned());
            let looking = self.node.run_in(&path, move || Ok(publications.has_nothing_to_hide(&version)));
            let looked = self.node.clock().timeout(CHECK_WITHIN, looking).await;
            let is_unchanged = looked.ok().and_then(Result::ok).flatten();
            self.executor.report(row, Event::Looked { is_unchanged }).await;
        };
        stream::iter(self.list_rows()).for_each_concurrent(MAX_CHECKS, look).await;
    }

    /// Returns whether a source has no changes that must wait. `None` if it cannot be read. Blocks on the disk.
    fn has_nothing_to_hide(&self, version: &Version) -> Option<bool> {
        let Some(digest) = version.choices.digest else { return Some(!version.is_unreadable) };
        let scan = Scan::take_own(version.source_path(), version.choices.extras(), &self.contents.fetched).ok()?;
        let lacks_file = || {
            let files = self.node.store().entries(version.publication.row).unwrap_or_default();
            files.iter().any(|file| scan.find_stamp(&file.name).is_none())
        };
        // Only a new version takes a deleted file out of a cleaned copy.
        Some(scan.digest() == digest || version.original.is_some() && lacks_file())
    }
}

//! Checks the sources of publications, and tells the ledger what it finds.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{StreamExt, stream};

use super::{
    ledger::{Event, Finding, Record, SourceState, Version},
    losses::find_source_losses,
    scan::Scan,
    source_check::check_source,
    versions::DRIVE_MISSING,
};
use crate::{
    model::{FileId, write_warning},
    node::{mount::Drive, publications::Publications},
    problem::{NextStep, NodeProblem},
    storage::{disks::DiskError, store::PublicationRow},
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
        stream::iter(rows).for_each_concurrent(MAX_CHECKS, async |row| _ = self.check(row).await).await;
    }

    /// Checks the source of a publication, and publishes its new version if that is wanted. Returns the time that its drive has taken.
    pub(super) async fn check(&self, row: PublicationRow) -> Duration {
        let Ok(Some(record)) = self.executor.run(move |turn| turn.read(row)).await else { return Duration::ZERO };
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
        let (mut finding, took) = match self.node.disks.find(&path).run(move || publications.read_state(&version)).await
        {
            Ok(read) => read?,
            // Copies outlast a drive that does not answer, as they outlast a closed laptop.
            Err(error @ DiskError::Silent(_)) => {
                let state = Some(SourceState::Lost { reason: error.to_string(), gone: Some(path.clone()) });
                (Finding { state, is_silent: true, ..Finding::default() }, Duration::ZERO)
            }
            Err(error) => return Err(error.into()),
        };
        let has_changed = finding.state != Some(SourceState::Same);
        if is_followed
            && !finding.is_silent
            && record.may_show_changes()
            && let Some(reading) = self.publish_new_version(&record.version, has_changed).await
        {
            return Ok((Finding::default(), took + reading));
        }
        if matches!(finding.state, Some(SourceState::Lost { .. })) && self.switch_to_copy(row).await == Ok(true) {
            return Ok((Finding { state: Some(SourceState::Same), ..Finding::default() }, took));
        }
        if has_changed && !finding.is_silent {
            let (node, sources) = (self.node.clone(), self.sources.clone());
            let find = move || find_source_losses(&node, &record, (&sources.edited, &sources.renamed, &sources.moved));
            (finding.losses, finding.moved_to) = self.node.run_at(&path, find).await.unwrap_or_default();
        } else if !has_changed && !is_followed && record.version.original.is_some() {
            finding.has_original_changed = self.check_original(record.version).await;
        }
        Ok((finding, took))
    }

    /// Blocks on the disk.
    fn read_state(&self, version: &Version) -> Result<(Finding, Duration), NodeProblem> {
        let (publication, started) = (&version.publication, self.node.clock().now());
        let mut state = check_source(publication, self.node.store(), &self.contents.outboards, &self.sources.edited)?;
        let is_same = state == SourceState::Same;
        // Files in the bare mount point may have the names of published ones.
        if !is_same && version.original.is_none() && version.compare_drive() == Drive::Missing {
            state = SourceState::Lost { reason: DRIVE_MISSING.to_owned(), gone: Some(publication.path.clone()) };
        }
        let file = (is_same && version.lessor.is_some()).then(|| FileId::of(&publication.path).ok()).flatten();
        let finding = Finding { state: Some(state), inode: file.map(|file| file.inode), ..Finding::default() };
        Ok((finding, self.node.clock().elapsed(started)))
    }

    /// Returns whether the original of a cleaned copy has changed. Without an original, the copy stays shared.
    async fn check_original(&self, version: Version) -> bool {
        let (row, path, contents) = (version.publication.row, version.source_path().to_owned(), self.contents.clone());
        let looking = self.node.run_at(&path, move || {
            let scan = Scan::take_own(version.source_path(), version.choices.extras(), &contents.fetched).ok();
            let scan = scan.filter(|_| version.compare_drive() != Drive::Missing);
            Ok(scan.map(|scan| Some(scan.digest()) != version.choices.digest))
        });
        let Ok(has_changed) = looking.await else { return false };
        let missing = "its original is not there; the cleaned copy stays shared";
        self.executor.report(row, Event::Obstacle(has_changed.is_none().then(|| missing.to_owned()))).await;
        has_changed == Some(true)
    }

    /// Finds out which sources have not changed during the node's absence. It reads no file.
    pub(super) async fn look_at_sources(&self) {
        let look = |row| async move {
            let Some(version) = self.executor.inspect(row, |slot| slot.record.version.clone()) else { return };
            let (publications, path) = (self.clone(), version.publication.path.clone());
            let looking = self.node.run_at(&path, move || Ok(publications.has_nothing_to_hide(&version)));
            self.executor.report(row, Event::Looked { is_unchanged: looking.await.ok().flatten() }).await;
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

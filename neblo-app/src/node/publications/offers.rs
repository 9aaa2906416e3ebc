//! Keeps publications available: announces and renews them, and withdraws those whose source has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::{StreamExt, stream};
use neblo_behaviour::swarm::OfferState;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::{
    announcements::Announcements,
    deposits::Deposits,
    endings::Endings,
    lessor::Lessor,
    losses::RenamedFiles,
    moves::MovedSources,
    previews::Previews,
    returning::Holds,
    scan::Scan,
    source_check::{EditedFiles, SourceState, check_source},
    upkeep::Upkeep,
    versions::Version,
};
use crate::{
    formats::metadata::lease::LeaseKey,
    model::{FileId, write_warning},
    node::{
        context::comeback::Attendance, failure, mount::Drive, path_locks::PathLocks, publications::Publications,
        run_blocking,
    },
    problem::{NextStep, NodeProblem},
    storage::{
        disks::DiskError,
        store::{Publication, PublicationRow, PublicationState, Store},
    },
    streams::transfer::Status,
    tasks,
};

/// Least lifetime of a publication in days, unless it is renewed.
const LIFETIME_DAYS: u32 = 30;
/// Days before expiry at which it is renewed.
pub(super) const RENEWAL_DAYS: u32 = 7;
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
/// The reason why a publication is not offered yet after the node has joined.
const RETURNS_LATER: &str =
    "it returns at a random time within two hours, which hides that it is yours; publishing it again ends the wait";
/// The same after a keeper has dropped its copy.
const RETURNS_AFTER_REFUSAL: &str = "its keeper has dropped the copy; it returns at a random time within six hours, which hides that it is yours; publishing it again ends the wait";
/// The reason why a publication is not offered while its drive is unmounted.
pub(super) const DRIVE_MISSING: &str = "its drive is not there";

/// The current publications.
#[derive(Debug, Default)]
pub(super) struct Offers {
    pub(super) edited: EditedFiles,
    pub(super) renamed: RenamedFiles,
    pub(super) moved: MovedSources,
    /// Held while a version of the user's path is published.
    pub(super) paths: PathLocks,
    pub(super) announcements: Announcements,
    /// Wakes the task that withdraws rows.
    pub(super) has_withdrawals: Notify,
    /// Reasons why the node publishes no new version of a source.
    pub(super) obstacles: Mutex<BTreeMap<PublicationRow, String>>,
    pub(super) endings: Endings,
    pub(super) previews: Previews,
    pub(super) deposits: Deposits,
    /// Reasons why a source cannot be served, or not fully.
    source_problems: Mutex<BTreeMap<PublicationRow, String>>,
    /// Missing files that may come back with their drive, one for each lost publication.
    gone: Mutex<BTreeMap<PublicationRow, PathBuf>>,
    /// Publications that wait for their time after the node has joined.
    pub(super) holds: Holds,
    /// Publications that only keepers offer.
    pub(super) handed_over: Mutex<BTreeSet<PublicationRow>>,
    /// Those of them whose keepers have dropped the copy.
    pub(super) refused: Mutex<BTreeSet<PublicationRow>>,
    /// Publications whose source has gone since the last warning.
    newly_lost: AtomicUsize,
    /// Publications that have changed since the last warning, so that their user can publish the new version.
    newly_changed: AtomicUsize,
    /// Microseconds that checks of the sources took since the last pause was chosen.
    check_micros: AtomicU64,
    /// Publications being checked because a part of them could not be served.
    running_checks: Mutex<BTreeSet<PublicationRow>>,
}

impl Offers {
    /// Records the start of a check. Returns `false` if the publication is being checked already.
    pub(super) fn begin_check(&self, row: PublicationRow) -> bool {
        self.running_checks.lock().insert(row)
    }

    /// Records the end of a check.
    pub(super) fn end_check(&self, row: PublicationRow) {
        self.running_checks.lock().remove(&row);
    }

    pub(super) fn source_problems(&self) -> MutexGuard<'_, BTreeMap<PublicationRow, String>> {
        self.source_problems.lock()
    }

    pub(super) fn gone(&self) -> MutexGuard<'_, BTreeMap<PublicationRow, PathBuf>> {
        self.gone.lock()
    }

    pub(super) fn is_left_to_keepers(&self, row: PublicationRow) -> bool {
        let is_refused = self.refused.lock().contains(&row);
        !is_refused && self.handed_over.lock().contains(&row)
    }

    /// Tells why a publication is not, or not fully, available.
    pub(super) fn explain(&self, row: PublicationRow) -> Option<String> {
        let reason = self.source_problems().get(&row).cloned();
        reason.or_else(|| match self.announcements.state(row) {
            OfferState::Failed(failure) => Some(failure::describe(&failure)),
            _ if self.is_left_to_keepers(row) => None,
            _ if self.handed_over.lock().contains(&row) => Some(RETURNS_AFTER_REFUSAL.to_owned()),
            OfferState::Announcing if self.holds.has_waiting_row(row) => Some(RETURNS_LATER.to_owned()),
            _ => None,
        })
    }
}

/// Chooses the pause after a check of all sources, which took this long.
fn choose_pause(took: Duration) -> Duration {
    took.saturating_mul(PAUSE_FACTOR).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
}

impl Publications {
    /// Returns the last day of a publication from today. It is the same for all of one month, so it links none of them.
    pub(super) fn choose_last_day(&self) -> u32 {
        (self.node.today() / LIFETIME_DAYS).saturating_add(2).saturating_mul(LIFETIME_DAYS)
    }

    /// Withdraws a publication, deletes it from the database, ends its streams, and deletes the files that only this one needed.
    pub(super) async fn forget(&self, row: PublicationRow) -> Result<(), NodeProblem> {
        self.forget_for(row, None).await
    }

    /// Does the same for a version that another one replaces. If that has a lease with the same key, keepers reuse their files.
    pub(super) async fn forget_for(&self, row: PublicationRow, successor: Option<LeaseKey>) -> Result<(), NodeProblem> {
        let publication = self.node.store().run(move |store| store.publication(row)).await?;
        self.remove_publication(row, successor).await?;
        match publication {
            Some(publication) => self.remove_previews(publication.metadata.root).await,
            None => Ok(()),
        }
    }

    pub(super) async fn remove_publication(
        &self,
        row: PublicationRow,
        successor: Option<LeaseKey>,
    ) -> Result<(), NodeProblem> {
        self.offers.announcements.withdraw(row);
        self.offers.source_problems().remove(&row);
        self.offers.gone().remove(&row);
        self.offers.moved.forget(row);
        self.offers.holds.release(row);
        self.offers.obstacles.lock().remove(&row);
        let publications = self.clone();
        let had_copy = run_blocking(move || {
            let (store, offers, contents) = (publications.node.store(), &publications.offers, &publications.contents);
            let publication = store.publication(row)?;
            let mut roots = store.roots_of(row)?;
            publication.iter().for_each(|publication| publications.save_withdrawal(publication));
            publications.revoke_lease(row, Lessor::read(store, row).map(|lessor| lessor.key) != successor);
            store.remove_publication(row)?;
            offers.handed_over.lock().remove(&row);
            // A check of the sources may have offered it again before its row was gone.
            offers.announcements.withdraw(row);
            offers.endings.end(row, Status::NotOffered);
            if !store.is_in_place() {
                // The files may belong to the next node.
                return Ok(false);
            }
            // Another task may be about to use an existing tree. `remove_unused` deletes the others later.
            if let Ok(_nobody_publishes) = contents.publishing.try_write() {
                store.retain_unused(&mut roots)?;
                let fetched = store.downloaded_folders()?;
                roots.retain(|root| !fetched.contains(root));
                if let Err(error) = roots.iter().try_for_each(|root| contents.outboards.remove(root)) {
                    tracing::warn!(target: "neblo", %error, "cannot remove unused files in the data directory");
                }
            }
            let mut paths = publication.into_iter().flat_map(|it| [Some(it.path), it.copy]).flatten();
            Ok(paths.any(|path| contents.copies.contains(&path)))
        });
        if had_copy.await? {
            self.contents.remove_unused().await;
        }
        Ok(())
    }

    /// Announces, checks and renews publications until the node stops.
    pub(in crate::node) async fn keep_offering(self) {
        let checking = async {
            if !self.read_publications().await.is_empty() {
                self.node.wait_after_start().await;
            }
            self.keep_checking().await;
        };
        let keeping =
            async { tokio::join!(self.keep_handing_over(), self.keep_depositing(), self.revoke_when_removed()) };
        tokio::join!(checking, self.keep_returning(), self.keep_withdrawing(), keeping, self.keep_previews());
    }

    async fn keep_checking(&self) {
        let clock = self.node.clock();
        loop {
            self.check_publications().await;
            // Thousands are lost at once when a disk is removed.
            let changed = self.offers.newly_changed.swap(0, Ordering::Relaxed);
            if changed > 0 {
                let fact = format!("files or folders that you share have changed: {changed}");
                tracing::warn!(target: "neblo", "{}", write_warning(&fact, &NextStep::PublishChanged));
            }
            let lost = self.offers.newly_lost.swap(0, Ordering::Relaxed);
            if lost > 0 {
                let fact = format!("files or folders that you share are gone: {lost}");
                tracing::warn!(target: "neblo", "{}", write_warning(&fact, &NextStep::ListPublications));
            }
            // Without the time for announcements, which says nothing about the drives.
            let took = Duration::from_micros(self.offers.check_micros.swap(0, Ordering::Relaxed));
            let next_check = clock.now() + choose_pause(took);
            while clock.now() < next_check {
                clock.sleep_until(next_check.min(clock.now() + LOOK_EVERY)).await;
                self.offer_returned().await;
            }
        }
    }

    /// Checks the sources of all publications, and offers those that need it.
    pub(crate) async fn check_publications(&self) {
        let all = self.read_publications().await;
        stream::iter(all).for_each_concurrent(MAX_CHECKS, |publication| self.maintain(publication)).await;
        self.offers.moved.end_search();
        self.offer_missing().await;
    }

    pub(super) async fn read_publications(&self) -> Vec<Publication> {
        self.node.store().run(|store| store.publications()).await.unwrap_or_else(|error| {
            tracing::warn!(target: "neblo", %error, "cannot read what is published");
            Vec::new()
        })
    }

    /// Offers the publications that their check has left without an offer, such as those that are now read from another copy.
    async fn offer_missing(&self) {
        for publication in self.read_publications().await {
            if publication.state == PublicationState::Published
                && self.offers.announcements.list(publication.row).is_empty()
            {
                self.offer_if_due(publication).await;
            }
        }
    }

    /// Checks the source of a publication. Then withdraws, announces or renews it as needed.
    pub(super) async fn maintain(&self, mut publication: Publication) {
        let row = publication.row;
        let stored = publication.clone();
        let Ok(version) = self.node.store().run(move |store| Ok(Version::read(store, stored))).await else { return };
        let (publications, checked, is_followed) = (self.clone(), version.clone(), version.upkeep.follow);
        let disk = self.node.disks.find(&publication.path);
        let check = disk.run(move || {
            let offers = &publications.offers;
            let started = publications.node.clock().now();
            let state = check_source(
                &checked.publication,
                publications.node.store(),
                &publications.contents.outboards,
                &offers.edited,
            );
            let state = state.map(|state| match state {
                // Files in the bare mount point may have the names of published ones.
                SourceState::Lost { .. } | SourceState::PartlyLost(_)
                    if checked.original.is_none() && checked.compare_drive() == Drive::Missing =>
                {
                    SourceState::Lost { reason: DRIVE_MISSING.to_owned(), gone: Some(checked.publication.path.clone()) }
                }
                state => state,
            });
            if state.as_ref().is_ok_and(|state| *state == SourceState::Same) {
                publications.note_inode(&checked);
            }
            let took = u64::try_from(publications.node.clock().elapsed(started).as_micros()).unwrap_or(u64::MAX);
            offers.check_micros.fetch_add(took, Ordering::Relaxed);
            state.map_err(NodeProblem::from)
        });
        let (checked, status) = match check.await {
            Ok(checked) => (checked, Status::SourceLost),
            // The drive may be on again later.
            Err(error @ DiskError::Silent(_)) => {
                let (reason, gone) = (error.to_string(), Some(publication.path.clone()));
                (Ok(SourceState::Lost { reason, gone }), Status::Unavailable)
            }
            Err(error) => (Err(error.into()), Status::Unavailable),
        };
        let hides_changes = self.offers.holds.hides_changes(row);
        if status == Status::SourceLost
            && is_followed
            && !hides_changes
            && let Ok(state) = &checked
            && let Some(took) = self.publish_new_version(&version, *state != SourceState::Same).await
        {
            let took = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
            self.offers.check_micros.fetch_add(took, Ordering::Relaxed);
            return;
        }
        match &checked {
            Ok(SourceState::Same) if self.needs_new_lease(&version) => {
                self.reissue_lease(row).await;
                let Ok(Some(now)) = self.node.store().run(move |store| store.publication(row)).await else { return };
                publication = now;
            }
            // Copies outlast a drive that does not answer, as they outlast a closed laptop.
            Ok(SourceState::PartlyLost(_) | SourceState::Lost { .. }) if status == Status::SourceLost => {
                self.withdraw_losses(version.clone()).await;
            }
            _ => {}
        }
        let partly = match checked {
            Ok(SourceState::Same) if version.original.is_some() && !is_followed => self.check_original(version).await,
            Ok(SourceState::Same) => None,
            Ok(SourceState::PartlyLost(reason)) => Some(reason),
            Ok(SourceState::Lost { reason, gone }) => {
                let has_changed = gone.is_none() && status == Status::SourceLost;
                if has_changed && hides_changes {
                    return drop(self.offers.source_problems().insert(row, reason));
                }
                if let Some(gone) = gone {
                    self.offers.gone().insert(row, gone);
                }
                if publication.state == PublicationState::Published {
                    if self.withdraw_lost(row, reason, status).await && !(has_changed && is_followed) {
                        let count = if has_changed { &self.offers.newly_changed } else { &self.offers.newly_lost };
                        count.fetch_add(1, Ordering::Relaxed);
                    }
                } else {
                    let has_copy = self.switch_to_copy(row).await.unwrap_or(false);
                    if !has_copy {
                        self.offers.source_problems().insert(row, reason);
                    }
                    if has_copy || !has_changed {
                        // Others still hear that it has changed.
                        self.offers.announcements.withdraw(row);
                    }
                }
                if has_changed {
                    self.announce_change(row).await;
                }
                return;
            }
            Err(problem) => return tracing::warn!(target: "neblo", %problem, "cannot check a published source"),
        };
        self.offers.gone().remove(&row);
        match partly {
            Some(reason) => {
                let is_new = self.offers.source_problems().insert(row, reason).is_none();
                if is_new && !is_followed {
                    self.offers.newly_changed.fetch_add(1, Ordering::Relaxed);
                }
            }
            None => drop(self.offers.source_problems().remove(&row)),
        }
        self.offer_if_due(publication).await;
    }

    /// Returns whether a publication whose source is whole again must replace a lease that has lost files.
    fn needs_new_lease(&self, version: &Version) -> bool {
        version.lessor.as_ref().is_some_and(|lessor| lessor.is_revoked || lessor.is_changed)
            && !self.offers.holds.contains(version.publication.row)
            && *self.node.attendance.borrow() != Attendance::Removed
    }

    /// Saves the inode number of an unchanged source. A backup or an editor may have put another file in its place. Blocks on the disk.
    fn note_inode(&self, Version { publication, upkeep, lessor, .. }: &Version) {
        let (store, row) = (self.node.store(), publication.row);
        self.offers.moved.forget(row);
        let inode = lessor.as_ref().and_then(|_| FileId::of(&publication.path).ok()).map(|file| file.inode);
        if inode.is_some() && inode != upkeep.inode {
            let _is_tried_again = Upkeep { inode, ..Upkeep::read(store, row) }.save(store, row);
        }
    }

    /// Looks at the original of a cleaned copy. Returns a reason if it has changed. Without an original, the copy stays shared.
    async fn check_original(&self, version: Version) -> Option<String> {
        let (row, path) = (version.publication.row, version.source_path().to_owned());
        let contents = self.contents.clone();
        let looking = self.node.run_at(&path, move || {
            let scan = Scan::take_own(version.source_path(), version.upkeep.extras(), &contents.fetched).ok();
            let scan = scan.filter(|_| version.compare_drive() != Drive::Missing);
            Ok(scan.map(|scan| Some(scan.digest()) != version.upkeep.digest))
        });
        let has_changed = looking.await.ok()?;
        let mut obstacles = self.offers.obstacles.lock();
        match has_changed {
            Some(_) => obstacles.remove(&row),
            None => obstacles.insert(row, "its original is not there; the cleaned copy stays shared".to_owned()),
        };
        has_changed?.then(|| "its original has changed; publish it again to offer it as it is now".to_owned())
    }

    /// Offers a publication if it has no offer, or expires soon.
    pub(super) async fn offer_if_due(&self, mut publication: Publication) {
        let (row, announcements) = (publication.row, &self.offers.announcements);
        if self.offers.holds.hides_row(row) {
            return;
        }
        if self.offers.handed_over.lock().contains(&row) && publication.state == PublicationState::Published {
            return;
        }
        let before = announcements.list(row);
        // All see a new key, so that waits too.
        let old = publication.expiry_day <= self.node.today().saturating_add(RENEWAL_DAYS)
            && !self.offers.holds.contains(row);
        // The last announcement of a lost source says that it has changed.
        let returns = publication.state == PublicationState::SourceLost;
        publication.state = PublicationState::Published;
        if !old && !before.is_empty() && !returns {
            return;
        }
        let (stored_key, stored_day) = (publication.secret_key, publication.expiry_day);
        if self.is_for_later(row).await {
            if returns {
                let restore = move |store: &Store| store.set_announced(row, &stored_key, &stored_key, stored_day);
                let _is_tried_again = self.node.store().run(restore).await;
            }
            return self.offers.deposits.wake.notify_one();
        }
        if old {
            let (publications, expiring) = (self.clone(), publication.clone());
            let _saved = tasks::spawn_blocking(move || publications.save_withdrawal(&expiring)).await;
            publication.secret_key = rand::random();
            publication.expiry_day = self.choose_last_day();
        }
        let Ok(rows) = self.offer_saved(&publication).await else { return };
        let offer = &rows.offer;
        let (id, mut key, mut day) = (offer.id(), publication.secret_key, publication.expiry_day);
        // A new key is saved only after a leader has it. Until then, the node may not know the network's date.
        if old && let Err(failure) = offer.wait_until_held(Duration::ZERO).await {
            tracing::debug!(target: "neblo", %failure, "cannot renew a publication yet");
            if !before.is_empty() && !returns {
                // The old offer stays, and the next check tries again.
                return;
            }
            (key, day) = (stored_key, stored_day);
        }
        announcements.add(row, rows);
        let saved = self.node.store().run(move |store| store.set_announced(row, &stored_key, &key, day));
        match saved.await {
            // The old offer goes last, so that searches always find one.
            Ok(true) => announcements.withdraw_some(row, |other| *other != id && before.contains(other)),
            // The user unpublished or republished it meanwhile.
            Ok(false) => announcements.withdraw_some(row, |other| *other == id),
            // The disk may be full. The offer stays until the node stops.
            Err(error) if before.is_empty() => {
                tracing::debug!(target: "neblo", %error, "cannot save an announcement");
            }
            Err(error) => {
                tracing::warn!(target: "neblo", %error, "cannot renew a publication");
                announcements.withdraw_some(row, |other| *other == id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        formats::metadata::Metadata,
        node::{mount::DriveLocation, tests::start_node},
        storage::content::hash_file,
    };
    use std::{fs, ops::ControlFlow, path::Path};

    /// Writes a file and saves its publication.
    fn save(publications: &Publications, path: &Path, bytes: &[u8]) -> Publication {
        fs::write(path, bytes).unwrap();
        let hashed = hash_file(path, &publications.contents.outboards, &mut |_| ControlFlow::Continue(())).unwrap();
        let publication = Publication {
            row: 0,
            metadata: Metadata::file("a.txt".into(), hashed.root, hashed.len),
            path: path.to_owned(),
            copy: None,
            fingerprint: hashed.fingerprint,
            secret_key: [7; 32],
            expiry_day: publications.node.today() + 20,
            created: 1,
            state: PublicationState::Published,
            allow_weak: false,
        };
        let row = publications.node.store().put_publication(&publication, &[]).unwrap();
        Publication { row, ..publication }
    }

    #[test]
    fn a_slow_command_does_not_forget_a_newer_version() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let path = dir.path().join("a.txt");
            let [_first, second, third] =
                ["1", "22", "333"].map(|text| save(&node.service.publications, &path, text.as_bytes()));
            node.service.publications.forget_earlier(&second).await;
            assert_eq!(node.service.publications.node.store().publications().unwrap(), [second, third]);
        });
    }

    #[test]
    fn a_file_on_a_missing_drive_is_not_an_earlier_version() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let (publications, path) = (&node.service.publications, dir.path().join("a.txt"));
            let [first, second] = ["1", "22"].map(|text| save(publications, &path, text.as_bytes()));
            let set_place = |place: serde_json::Value| {
                publications.node.store().set_publication_place(first.row, &place.to_string()).unwrap();
            };
            let mut place = serde_json::to_value(DriveLocation::of_source(&path).unwrap()).unwrap();
            let mounts = place["mounts"].as_u64().unwrap();
            place["mounts"] = (mounts + 1).into();
            set_place(place.clone());
            publications.forget_earlier(&second).await;
            assert_eq!(publications.node.store().publications().unwrap().len(), 2);
            place["mounts"] = mounts.into();
            set_place(place);
            publications.forget_earlier(&second).await;
            assert_eq!(publications.node.store().publications().unwrap(), [second]);
        });
    }

    #[test]
    fn a_node_whose_database_was_replaced_deletes_no_files() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let publications = &node.service.publications;
            // Long enough to need a hash tree.
            let file = save(publications, &dir.path().join("a.txt"), &[7; 2 << 20]);
            let tree = publications.contents.outboards.path(&file.metadata.root);
            let copy = publications.node.data.path().join("copies/notes");
            fs::write(&copy, "notes").unwrap();
            fs::remove_file(publications.node.store().path()).unwrap();
            publications.forget(file.row).await.unwrap();
            publications.contents.remove_unused().await;
            assert!(tree.exists() && copy.exists());
        });
    }

    #[test]
    fn slow_drives_are_checked_less_often() {
        let pause = |seconds| choose_pause(Duration::from_secs(seconds)).as_secs();
        assert_eq!([0, 3, 10, 3_600].map(pause), [60, 60, 200, 1_800]);
    }
}

//! Holds publications back after the node has joined its circle, so that nothing appears because their publisher has (design D31).
//!
//! Until its random time, a publication gets no new row, version, key, lease or previews. A row that is still listed is taken over as
//! it is. Deleted files are withdrawn at once. The node also follows at once what its user changes during the session.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, stream};
use neblo_behaviour::protocol::interface::Announcement;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{offers::MAX_CHECKS, scan::Scan, versions::Version};
use crate::{
    node::{
        context::comeback::{Attendance, MEMBER_POLL_INTERVAL},
        fetched::Fetched,
        publications::Publications,
    },
    storage::{
        content::Root,
        store::{Publication, PublicationRow, Store},
    },
};

/// A look at the sources is repeated if the node joins more than this time after it.
const LOOK_VALID_FOR: Duration = Duration::from_secs(20);

/// A publication that waits for its time.
#[derive(Clone, Copy, Debug)]
struct Hold {
    /// Fixes its time. Previews have that of their folder.
    subject: Root,
    allow_weak: bool,
    /// Whether its row may be offered, as it may if the circle still lists it. `None` until the node knows.
    is_listed: Option<bool>,
    /// Whether its source was as published when the session began. `None` until the node has looked.
    is_unchanged: Option<bool>,
    /// Whether keepers had it in the last session.
    was_kept: bool,
}

#[derive(Debug, Default)]
pub(super) struct Holds {
    all: Mutex<BTreeMap<PublicationRow, Hold>>,
    /// Wakes the handover when the time of some has come.
    pub(super) released: Notify,
}

impl Holds {
    pub(super) fn contains(&self, row: PublicationRow) -> bool {
        self.all.lock().contains_key(&row)
    }

    /// Returns whether a row must wait, because all would see it appear.
    pub(super) fn hides_row(&self, row: PublicationRow) -> bool {
        self.all.lock().get(&row).is_some_and(|hold| hold.is_listed != Some(true))
    }

    pub(super) fn has_waiting_row(&self, row: PublicationRow) -> bool {
        self.all.lock().get(&row).is_some_and(|hold| hold.is_listed.map_or(hold.was_kept, |is_listed| !is_listed))
    }

    /// Returns whether edits and new files must wait, because they date from the node's absence.
    pub(super) fn hides_changes(&self, row: PublicationRow) -> bool {
        self.all.lock().get(&row).is_some_and(|hold| hold.is_unchanged != Some(true))
    }

    pub(super) fn has_waiting_changes(&self, row: PublicationRow) -> bool {
        self.all.lock().get(&row).is_some_and(|hold| hold.is_unchanged == Some(false))
    }

    pub(super) fn release(&self, row: PublicationRow) {
        self.all.lock().remove(&row);
    }

    /// Lets the row appear as it was. All else goes on waiting.
    pub(super) fn release_row(&self, row: PublicationRow) {
        self.change(row, |hold| hold.is_listed = Some(true));
    }

    fn change(&self, row: PublicationRow, change: impl FnOnce(&mut Hold)) {
        self.all.lock().get_mut(&row).map(change);
    }
}

impl Publications {
    /// Holds all publications back. Call it before any is offered, and when a session has ended.
    pub(super) async fn hold_publications(&self) {
        if !self.node.delays_returns() {
            return;
        }
        let all = self.read_publications().await;
        let handed_over = self.offers.handed_over.lock().clone();
        let hold = |Publication { row, metadata, allow_weak, .. }| {
            let (subject, was_kept) = (metadata.find_previewed().unwrap_or(metadata.root), handed_over.contains(&row));
            (row, Hold { subject, allow_weak, is_listed: None, is_unchanged: None, was_kept })
        };
        *self.offers.holds.all.lock() = all.into_iter().map(hold).collect();
    }

    /// Releases the publications in each session, until the node stops.
    pub(super) async fn keep_returning(&self) {
        if !self.node.delays_returns() {
            return;
        }
        let mut attendance = self.node.attendance.subscribe();
        let find_start = |now: &Attendance| now.session().map(|session| session.joined_at());
        loop {
            let looked_at = self.node.clock().now();
            self.find_unchanged_sources().await;
            let joined_at = loop {
                let now = attendance.borrow_and_update().clone();
                match find_start(&now) {
                    Some(joined_at) => break joined_at,
                    // The offers would bring the rows back as soon as the node has a path.
                    None if now == Attendance::LongAway => self.offers.announcements.withdraw_all(),
                    None => {}
                }
                let _is_stopping = attendance.changed().await;
            };
            if joined_at > looked_at + LOOK_VALID_FOR {
                self.find_unchanged_sources().await;
            }
            tokio::select! {
                () = self.release_in_turn() => {}
                _ = attendance.wait_for(|now| find_start(now) != Some(joined_at)) => {}
            }
            let _is_stopping = attendance.wait_for(|now| find_start(now) != Some(joined_at)).await.is_err();
            if *attendance.borrow() == Attendance::LongAway {
                self.offers.announcements.withdraw_all();
            }
            self.hold_publications().await;
        }
    }

    /// Notes which sources have not changed during the node's absence. It reads no file.
    async fn find_unchanged_sources(&self) {
        let look = |publication: Publication| async move {
            let (store, row, path) = (self.node.store().clone(), publication.row, publication.path.clone());
            let contents = self.contents.clone();
            let looking =
                self.node.run_at(&path, move || Ok(has_nothing_to_hide(&store, &contents.fetched, publication)));
            let is_unchanged = looking.await.ok().flatten();
            self.offers.holds.change(row, |hold| hold.is_unchanged = is_unchanged);
        };
        stream::iter(self.read_publications().await).for_each_concurrent(MAX_CHECKS, look).await;
    }

    /// Takes over the rows that are still listed, and then releases each publication at its time.
    async fn release_in_turn(&self) {
        let holds = &self.offers.holds;
        if holds.all.lock().is_empty() {
            return;
        }
        self.node.wait_after_start().await;
        let keys = self.node.list_row_keys().await;
        let mut due = Vec::new();
        for Publication { row, secret_key: secret, .. } in self.read_publications().await {
            let is_listed = keys.contains(&Announcement { secret, payload: Vec::new(), expiry_day: 0 }.key());
            holds.change(row, |hold| hold.is_listed = hold.is_listed.max(Some(is_listed)));
            due.extend(is_listed.then_some(row));
        }
        loop {
            let mut released = Vec::new();
            holds.all.lock().retain(|row, hold| {
                let is_lost_row = hold.is_listed == Some(false) && hold.is_unchanged == Some(true) && !hold.was_kept;
                let is_due = self.node.may_appear(&hold.subject, is_lost_row, hold.allow_weak);
                released.extend(is_due.then_some(*row));
                !is_due
            });
            if !released.is_empty() {
                self.offers.previews.wake.notify_one();
                holds.released.notify_one();
            }
            due.extend(released);
            let publications = self.clone();
            // A new version may take long, and must not hold up the others.
            let returning = stream::iter(std::mem::take(&mut due)).for_each_concurrent(MAX_CHECKS, move |row| {
                let publications = publications.clone();
                async move { publications.return_publication(row).await }
            });
            self.node.spawn_until_stopped(returning);
            if holds.all.lock().is_empty() {
                return;
            }
            self.node.clock().sleep(MEMBER_POLL_INTERVAL).await;
        }
    }

    async fn return_publication(&self, row: PublicationRow) {
        let is_unlisted = self.offers.announcements.list(row).is_empty() && !self.offers.holds.contains(row);
        if is_unlisted && !self.offers.handed_over.lock().contains(&row) {
            self.renew_ended_lease(row).await;
        }
        // If this fails, the next check of all publications offers it.
        if let Ok(Some(publication)) = self.node.store().run(move |store| store.publication(row)).await {
            self.maintain(publication).await;
        }
    }
}

/// Returns whether a source has no changes that must wait. `None` if it cannot be read. Blocks on the disk.
fn has_nothing_to_hide(store: &Store, fetched: &Fetched, publication: Publication) -> Option<bool> {
    let version = Version::read(store, publication);
    let Some(digest) = version.upkeep.digest else { return Some(true) };
    let scan = Scan::take_own(version.source_path(), version.upkeep.extras(), fetched).ok()?;
    let lacks_file = || {
        let files = store.entries(version.publication.row).unwrap_or_default();
        files.iter().any(|file| scan.find_stamp(&file.name).is_none())
    };
    // Only a new version takes a deleted file out of a cleaned copy.
    Some(scan.digest() == digest || version.original.is_some() && lacks_file())
}

//! Passes revocations on to keepers. Every member that knows one does that, so it reaches a keeper whose publisher is away.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use neblo_behaviour::internal::{Announcement, HandleExt, Offer, OfferState, Watcher};
use rand::{RngExt, seq::IteratorRandom};
use tokio::sync::watch;

use super::{Context, Keepers, comeback::Attendance};
use crate::{
    formats::metadata::{
        lease::{LeaseId, choose_last_day},
        revocation::RevocationRow,
    },
    node::run_blocking,
    storage::store::{Store, StoreError},
};

/// Time for which a revocation stays listed at least, so that all members see it.
const LISTED_FOR: Duration = Duration::from_secs(20);
/// Longest pause before a member passes one on. It is random, so that usually one member does.
const MOST_PAUSE: Duration = Duration::from_secs(1);
/// Time that `unpublish` waits for a leader to take the next one.
const HELD_WITHIN: Duration = Duration::from_secs(8);
/// Time in which the revocations of one command gather.
const GATHER_FOR: Duration = Duration::from_millis(20);
/// Most revocations that a node announces at once. Those of others get half of that. The rest follow when keepers have obeyed these.
const MAX_ANNOUNCED: usize = 2_048;
/// Interval at which a node without work makes room for further revocations.
const CLEAN_EVERY: Duration = Duration::from_secs(3_600);

/// Names a row by its version and its digest.
pub(super) type RowId = (LeaseId, [u8; 32]);

/// The revocations that this node announces.
#[derive(Debug, Default)]
pub(super) struct RevocationOffers {
    /// Its own and those of removed members, until they have an offer.
    queued: BTreeMap<RowId, RevocationRow>,
    /// Each with the time until which it stays listed at least, once a leader holds it.
    offers: BTreeMap<RowId, (Offer, Option<Instant>)>,
    /// Its own, until a leader has held them.
    undelivered: BTreeMap<RowId, RevocationRow>,
}

impl RevocationOffers {
    /// Whether a leader takes revocations, but this node has no room to announce more.
    fn is_full(&self) -> bool {
        self.offers.len() >= MAX_ANNOUNCED && self.offers.values().any(|(_, listed_until)| listed_until.is_some())
    }

    fn list_undelivered(&mut self) -> BTreeSet<LeaseId> {
        let is_held = |id: &RowId| self.offers.get(id).is_some_and(|(offer, _)| offer.state() == OfferState::Held);
        self.undelivered.retain(|id, _| !is_held(id));
        self.undelivered.keys().map(|(id, _)| *id).collect()
    }
}

/// Tells when a revocation may have got further, or has another reason to wait.
pub(super) struct RevocationWatch {
    node: Watcher,
    posts: watch::Receiver<()>,
    keepers: watch::Receiver<Keepers>,
    attendance: watch::Receiver<Attendance>,
    has_too_few: watch::Receiver<bool>,
}

impl RevocationWatch {
    pub(super) async fn wait_for_change(&mut self) {
        tokio::select! {
            biased;
            Ok(()) = self.node.changed() => {}
            _ = self.posts.changed() => {}
            _ = self.keepers.changed() => {}
            _ = self.attendance.changed() => {}
            _ = self.has_too_few.changed() => {}
        }
    }
}

impl Context {
    /// Reads the revocations of earlier runs.
    pub(in crate::node) async fn load_revocations(&self) -> Result<(), StoreError> {
        let saved = self.store().run(Store::revocations).await?;
        let mut leases = self.catalogue.leases.write();
        saved.iter().for_each(|row| _ = leases.add_revocation(row));
        Ok(())
    }

    /// Takes in encoded revocations that a folder of copies holds, if their signatures are right.
    pub(in crate::node) async fn restore_revocations(self: &Arc<Self>, rows: Vec<Vec<u8>>) {
        let decoding = run_blocking(move || Ok(rows.iter().filter_map(|row| RevocationRow::decode(row)).collect()));
        self.add_revocations(decoding.await.unwrap_or_default()).await;
    }

    /// Takes in encoded revocations from anybody, if their signatures are right and there is room.
    pub(in crate::node) async fn add_untrusted_revocations(self: &Arc<Self>, rows: Vec<Vec<u8>>) {
        let node = self.clone();
        let add =
            move |row: &Vec<u8>| node.catalogue.add_untrusted_revocation(RevocationRow::decode(row)?, node.today());
        let added = run_blocking(move || Ok(rows.iter().filter_map(add).collect())).await;
        self.save_revocations(added.unwrap_or_default()).await;
    }

    /// Announces a revocation that has not come through the catalogue, if it is new. Its signatures are checked.
    pub(super) async fn pass_revocation_on(self: &Arc<Self>, row: RevocationRow) {
        for row in self.add_revocations(vec![row]).await {
            self.revocations.lock().queued.insert((row.id, row.digest()), row);
            self.catalogue.notify_watchers();
        }
    }

    /// Remembers and saves revocations. Returns the new ones.
    async fn add_revocations(self: &Arc<Self>, rows: Vec<RevocationRow>) -> Vec<RevocationRow> {
        let node = self.clone();
        let added = run_blocking(move || Ok(node.catalogue.add_revocations(rows))).await.unwrap_or_default();
        self.save_revocations(added.clone()).await;
        added
    }

    pub(super) async fn save_revocations(&self, rows: Vec<RevocationRow>) {
        if !rows.is_empty()
            && let Err(error) = self.store().run(move |store| store.add_revocations(&rows)).await
        {
            tracing::warn!(target: "neblo", %error, "cannot save a revocation");
        }
    }

    /// Saves revocations of this node's own, and tells the keepers. `is_kept` says that one has a copy, even if the catalogue does not
    /// list it now. Blocks on the disk.
    ///
    /// If the save fails, the keepers are still told, because a full disk must not keep something online.
    pub(in crate::node) fn revoke(&self, rows: Vec<RevocationRow>, is_kept: bool) -> Result<(), StoreError> {
        if rows.is_empty() {
            return Ok(());
        }
        if is_kept || !self.keepers.borrow().listed.is_empty() {
            let mut revocations = self.revocations.lock();
            for row in &rows {
                let id = (row.id, row.digest());
                revocations.undelivered.insert(id, row.clone());
                revocations.queued.insert(id, row.clone());
            }
        }
        // The catalogue may know a row that an earlier call could not save, so all are saved.
        let saved = self.store().add_revocations(&rows);
        self.catalogue.add_revocations(rows.clone());
        saved?;
        self.forget_batch_revocations(&rows)
    }

    pub(super) fn list_undelivered_revocations(&self) -> BTreeSet<LeaseId> {
        self.revocations.lock().list_undelivered()
    }

    pub(super) fn has_undelivered_revocations(&self) -> bool {
        !self.revocations.lock().undelivered.is_empty()
    }

    /// Returns some of this node's revocations that have reached nobody.
    pub(super) fn sample_undelivered_revocations(&self, count: usize) -> Vec<(RowId, RevocationRow)> {
        let revocations = self.revocations.lock();
        let whole = revocations.undelivered.iter().filter(|(_, row)| row.is_for_whole_version());
        whole.sample(&mut self.rng(), count).into_iter().map(|(id, row)| (*id, row.clone())).collect()
    }

    /// Notes that a member has the revocation of a whole version. That makes those of single files needless.
    pub(super) fn mark_delivered(&self, delivered: RowId) {
        self.revocations
            .lock()
            .undelivered
            .retain(|id, row| *id != delivered && (id.0 != delivered.0 || row.is_for_whole_version()));
        self.batch_revocations.notify_watchers();
    }

    pub(super) fn watch_revocations(&self) -> RevocationWatch {
        RevocationWatch {
            node: self.watcher.clone(),
            posts: self.batch_revocations.watch(),
            keepers: self.keepers.subscribe(),
            attendance: self.attendance.subscribe(),
            has_too_few: self.has_too_few.subscribe(),
        }
    }

    /// Announces revocations until the node stops.
    pub(in crate::node) async fn keep_revoking(self: Arc<Self>) {
        let clock = self.clock();
        let (mut changes, mut clean_at) = (self.catalogue.watch(), clock.now());
        let mut watcher = self.watcher.clone();
        loop {
            let listed_until = self.announce_revocations();
            if clean_at <= clock.now() {
                clean_at = clock.now() + CLEAN_EVERY;
                let evicted = self.catalogue.leases.write().evict_revocations(self.today());
                if !evicted.is_empty() {
                    let _is_full = self.store().run(move |store| store.remove_revocations(&evicted)).await;
                }
            }
            let is_idle = self.revocations.lock().offers.is_empty();
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                // A leader may hold an offer now.
                Ok(()) = watcher.changed(), if !is_idle => {}
                () = clock.sleep_until(listed_until.map_or(clean_at, |time| time.min(clean_at))) => {}
            }
            // The random delay protects anonymity. The user waits for this node's own revocations, so those end it.
            let pause_ends = clock.now() + self.rng().random_range(Duration::ZERO..MOST_PAUSE);
            while !self.has_queued_revocations() && clock.now() < pause_ends {
                let _is_over = clock.timeout_at(pause_ends, changes.changed()).await;
            }
            if self.has_queued_revocations() {
                clock.sleep(GATHER_FOR).await;
            }
        }
    }

    fn has_queued_revocations(&self) -> bool {
        !self.revocations.lock().queued.is_empty()
    }

    /// Waits while this node's present revocations reach a leader, because its user may close the computer next. Returns the versions
    /// whose revocations have reached nobody, or still lack the post that reaches a hidden copy.
    pub(in crate::node) async fn wait_until_revoked(&self) -> BTreeSet<LeaseId> {
        let clock = self.clock();
        let mut progress = self.watch_revocations();
        let mut awaited = self.list_unsent_revocations();
        let (mut moved_at, mut patience) = (clock.now(), HELD_WITHIN);
        while !awaited.is_empty() {
            // They may wait for room, until earlier ones have been listed for long enough.
            if self.revocations.lock().is_full() {
                patience = LISTED_FOR + HELD_WITHIN;
            }
            let deadline = moved_at + patience;
            if clock.now() >= deadline {
                break;
            }
            let _is_late = clock.timeout_at(deadline, progress.wait_for_change()).await;
            let (before, unsent) = (awaited.len(), self.list_unsent_revocations());
            awaited.retain(|id| unsent.contains(id));
            if awaited.len() < before {
                moved_at = clock.now();
            }
        }
        awaited
    }

    fn list_unsent_revocations(&self) -> BTreeSet<LeaseId> {
        let mut unsent = self.list_undelivered_revocations();
        unsent.extend(self.list_unposted_revocations());
        unsent
    }

    /// Announces this node's new revocations, and those of listed copies, unless somebody else does. Returns when the next has been
    /// listed for long enough.
    fn announce_revocations(&self) -> Option<Instant> {
        let now = self.clock().now();
        let (due, listed) = {
            let leases = self.catalogue.leases.read();
            (leases.list_due_revocations(), leases.list_announced_revocations())
        };
        let due: BTreeMap<_, _> = due.into_iter().map(|row| ((row.id, row.digest()), row)).collect();
        let mut revocations = self.revocations.lock();
        revocations.list_undelivered();
        let RevocationOffers { queued, offers, .. } = &mut *revocations;
        offers.retain(|id, (offer, listed_until)| {
            if offer.state() == OfferState::Held {
                listed_until.get_or_insert(now + LISTED_FOR);
            } else {
                *listed_until = None;
            }
            due.contains_key(id) || listed_until.is_none_or(|time| now < time)
        });
        let mut unlisted = due.into_iter().filter(|((_, digest), _)| !listed.contains(digest));
        while offers.len() < MAX_ANNOUNCED
            && let Some((id, row)) =
                queued.pop_first().or_else(|| unlisted.next().filter(|_| offers.len() < MAX_ANNOUNCED / 2))
        {
            let expiry_day = choose_last_day(self.today());
            let announcement = Announcement { secret: self.rng().random(), payload: row.encode(), expiry_day };
            // All members pass revocations on, so one says nothing about this node.
            let offer = || (self.handle().clone().with_weak_anonymity(true).offer_row(announcement), None);
            offers.entry(id).or_insert_with(offer);
        }
        offers.values().filter_map(|(_, listed_until)| *listed_until).filter(|time| now < *time).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tests::start_node;

    fn check_signature_is_needed(take: impl AsyncFn(&Arc<Context>, Vec<u8>)) {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let context = &node.service().node;
            let row = RevocationRow::sign([1; 32], 7, context.today(), true);
            let is_revoked = || context.catalogue.leases.read().find_revocation(row.id).is_some();
            take(context, row.encode_forged()).await;
            assert!(!is_revoked());
            take(context, row.encode()).await;
            assert!(is_revoked());
        });
    }

    #[test]
    fn a_revocation_of_a_kept_copy_needs_its_signature() {
        check_signature_is_needed(async |context, row| context.restore_revocations(vec![row]).await);
    }

    #[test]
    fn a_revocation_of_an_unknown_version_needs_its_signature() {
        check_signature_is_needed(async |context, row| context.add_untrusted_revocations(vec![row]).await);
    }
}

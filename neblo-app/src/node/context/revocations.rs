//! Passes revocations on to keepers. Every member that knows one does that, so it reaches a keeper whose publisher is away.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use neblo_behaviour::swarm::{Announcement, Offer, OfferState};
use tokio::time::{Instant, sleep, timeout};

use super::Context;
use crate::{
    metadata::lease::{LeaseId, Revocation},
    store::{Store, StoreError},
};

/// Time for which a revocation stays listed at least, so that all members see it.
const LISTED_FOR: Duration = Duration::from_secs(20);
/// Longest pause before a member passes one on. It is random, so that usually one member does.
const MOST_PAUSE: Duration = Duration::from_secs(1);
/// Time that `unpublish` waits for a leader, and the interval at which it looks.
const HELD_WITHIN: Duration = Duration::from_secs(8);
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// Most revocations that a node announces at once. The others follow when keepers have obeyed these.
const MAX_ANNOUNCED: usize = 1_024;
/// Interval at which a node without work deletes expired revocations.
const CLEAN_EVERY: Duration = Duration::from_secs(3_600);

impl Context {
    /// Reads the revocations of earlier runs.
    pub(in crate::node) async fn load_revocations(&self) -> Result<(), StoreError> {
        let saved = self.store().run(Store::revocations).await?;
        let mut leases = self.catalogue.leases.write();
        saved.into_iter().for_each(|revocation| _ = leases.add_revocation(revocation));
        Ok(())
    }

    pub(super) async fn save_revocations(&self, revocations: Vec<Revocation>) {
        if !revocations.is_empty()
            && let Err(error) = self.store().run(move |store| store.add_revocations(&revocations)).await
        {
            tracing::warn!(target: "neblo", %error, "cannot save a revocation");
        }
    }

    /// Saves a revocation of this node's own, and tells the keepers. Blocks on the disk.
    pub(in crate::node) fn revoke(&self, revocation: Revocation) {
        // A full disk must not keep the user from unpublishing.
        if let Err(error) = self.store().add_revocations(&[revocation]) {
            tracing::warn!(target: "neblo", %error, "cannot save a revocation");
        }
        if !self.keepers.borrow().listed.is_empty() {
            self.own_revocations.lock().insert(revocation.id, revocation);
        }
        self.catalogue.add_revocation(revocation);
    }

    /// Counts the rows of revocations, and those of them that a leader holds.
    pub(in crate::node) fn count_revocations(&self) -> (usize, usize) {
        let offers = self.offered_revocations.lock();
        (offers.len(), offers.values().filter(|(offer, _)| offer.state() == OfferState::Held).count())
    }

    /// Announces revocations until the node stops.
    pub(in crate::node) async fn keep_revoking(self: Arc<Self>) {
        let (mut changes, mut cleaned_day) = (self.catalogue.watch(), 0);
        loop {
            self.announce_revocations();
            let today = self.today();
            if std::mem::replace(&mut cleaned_day, today) != today && self.has_whole_catalogue().await {
                self.catalogue.leases.write().remove_expired_revocations(today);
                let _is_full = self.store().run(move |store| store.remove_expired_revocations(today)).await;
            }
            let is_idle = self.offered_revocations.lock().is_empty();
            let _is_late = timeout(if is_idle { CLEAN_EVERY } else { LISTED_FOR / 4 }, changes.changed()).await;
            let has_own = !self.own_revocations.lock().is_empty();
            sleep(if has_own { LOOK_EVERY } else { rand::random_range(Duration::ZERO..MOST_PAUSE) }).await;
        }
    }

    /// Waits a while until a leader holds this node's revocations. Its user may close the computer next.
    pub(in crate::node) async fn wait_until_revoked(&self) {
        let deadline = Instant::now() + HELD_WITHIN;
        let is_pending = || {
            let has_own = !self.own_revocations.lock().is_empty();
            let (offered, held) = self.count_revocations();
            has_own || held < offered
        };
        while is_pending() && Instant::now() < deadline {
            sleep(LOOK_EVERY).await;
        }
    }

    /// Announces this node's new revocations, and those that a listed copy contradicts, unless somebody else does.
    fn announce_revocations(&self) {
        let (ignored, listed) = {
            let leases = self.catalogue.leases.read();
            (leases.list_ignored_revocations(), leases.list_announced_revocations())
        };
        let ignored: BTreeMap<_, _> = ignored.into_iter().map(|it| ((it.id, it.is_final), it)).collect();
        let mut offers = self.offered_revocations.lock();
        offers.retain(|id, (offer, held_since)| {
            if offer.state() != OfferState::Held {
                *held_since = Instant::now();
            }
            ignored.contains_key(id) || held_since.elapsed() < LISTED_FOR
        });
        let mut own = self.own_revocations.lock();
        let mut wanted = ignored.into_iter().filter(|(id, _)| !listed.contains(id)).map(|(_, revocation)| revocation);
        while offers.len() < MAX_ANNOUNCED
            && let Some(revocation) = wanted.next().or_else(|| Some(own.pop_first()?.1))
        {
            let announcement =
                Announcement { secret: rand::random(), payload: revocation.encode(), expiry_day: revocation.last_day };
            // All members pass revocations on, so one says nothing about this node.
            let offer = || (self.handle().clone().with_weak_anonymity(true).offer(announcement), Instant::now());
            if revocation.last_day >= self.today() {
                offers.entry((revocation.id, revocation.is_final)).or_insert_with(offer);
            }
        }
    }
}

/// The revocations that this node announces, each with the time since which a leader holds it.
pub(super) type OfferedRevocations = BTreeMap<(LeaseId, bool), (Offer, Instant)>;

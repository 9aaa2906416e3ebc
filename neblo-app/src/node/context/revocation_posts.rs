//! Revocations that travel as posts (design D41). Every member reads them, so they also reach a keeper that is off.
//!
//! Everybody would see who is online when a revocation appears. So those of a publication for later wait for a batch. A keeper whose copy
//! is still hidden gets them directly too, because another holder's batch could come after its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use libp2p::PeerId;
use neblo_behaviour::{
    Failure,
    topic::{Posts, TopicEvent},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::{Context, comeback::Attendance};
use crate::{
    formats::metadata::{
        lease::{LeaseId, LeaseKey},
        revocation::RevocationRow,
    },
    storage::store::{Store, StoreError},
    streams::transfer::keeping::send_deposit,
    tasks,
};

const REVOCATION_TOPIC: &str = "neblo revocations";
/// The name of the revocations in the database.
const SETTING: &str = "revocations for a batch";
/// Pause after an attempt that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// Time that `unpublish` waits for each revocation, and the interval at which it looks.
const HELD_WITHIN: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Days by which a keeper that was off can extend a lease.
const MAX_EXTENSION_DAYS: u32 = 365;
/// Most posts whose signatures are checked in one go.
const READ_AT_ONCE: usize = 256;

/// A revocation for the next batch.
pub(in crate::node) struct DelayedRevocation {
    pub(in crate::node) row: RevocationRow,
    pub(in crate::node) allow_weak: bool,
    /// The keepers that may have a hidden copy. They get it at once.
    pub(in crate::node) untold: BTreeSet<String>,
    /// Until this time, it is posted at once if one of those keepers is away.
    pub(in crate::node) unseen_until: u64,
}

/// A revocation that stays until its leases have ended. Each check of a changed source signs it again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Queued {
    last_day: u32,
    allow_weak: bool,
    is_held: bool,
    /// Whether it is public already, and so waits for no batch.
    #[serde(default)]
    is_public: bool,
    /// The keepers that may have a hidden copy, and have yet to get it.
    #[serde(default)]
    untold: BTreeSet<String>,
    /// Until this time, nobody has seen its publication. So its moment would tell nothing.
    #[serde(default)]
    unseen_until: u64,
}

/// This node's revocations, by their hex digits.
#[derive(Debug, Default)]
pub(super) struct BatchRevocations {
    all: Mutex<BTreeMap<String, Queued>>,
    added: Notify,
}

fn decode(digits: &str) -> Option<RevocationRow> {
    RevocationRow::decode_unverified(&hex::decode(digits).ok()?)
}

impl BatchRevocations {
    fn list_waiting(&self) -> Vec<(String, Queued)> {
        let all = self.all.lock();
        all.iter()
            .filter(|(_, it)| !it.is_held || !it.untold.is_empty())
            .map(|(row, it)| (row.clone(), it.clone()))
            .collect()
    }
}

impl Context {
    /// Reads the revocations that have appeared. `None` outside a circle.
    pub(in crate::node) fn read_batch_revocations(&self) -> Option<Posts> {
        Some(self.handle().topic(REVOCATION_TOPIC).ok()?.read())
    }

    /// Remembers those until the node stops, because a keeper may return after their posts have expired.
    pub(in crate::node) async fn keep_reading_revocations(self: Arc<Self>) {
        let Some(mut posts) = self.read_batch_revocations().map(|posts| posts.ready_chunks(READ_AT_ONCE)) else {
            return;
        };
        while let Some(events) = posts.next().await {
            let read = |event| if let TopicEvent::Posted(post) = event { Some(post.payload().to_vec()) } else { None };
            self.add_untrusted_revocations(events.into_iter().filter_map(read).collect()).await;
        }
    }

    pub(in crate::node) async fn load_batch_revocations(&self) -> Result<(), StoreError> {
        let load = |store: &Store| store.read_json_setting(SETTING, "what you have unpublished for a batch");
        let all = self.store().run(load).await?.unwrap_or_default();
        *self.batch_revocations.all.lock() = all;
        Ok(())
    }

    /// Changes the revocations, and saves them. Blocks on the disk.
    fn change_batch_revocations(&self, change: impl FnOnce(&mut BTreeMap<String, Queued>) -> bool) {
        let (mut all, today) = (self.batch_revocations.all.lock(), self.today());
        if !change(&mut all) {
            return;
        }
        all.retain(|_, it| !it.is_held || !it.is_public && it.last_day.saturating_add(MAX_EXTENSION_DAYS) >= today);
        // A full disk must not keep the user from unpublishing.
        if let Err(error) = self.store().set_setting(SETTING, &serde_json::to_string(&*all).unwrap_or_default()) {
            tracing::warn!(target: "neblo", %error, "cannot save a revocation");
        }
    }

    fn queue_revocations(&self, rows: Vec<(RevocationRow, Queued)>) {
        self.change_batch_revocations(|all| {
            let before = all.len();
            for (row, queued) in rows {
                all.entry(hex::encode(row.encode())).or_insert(Queued { last_day: row.last_day, ..queued });
            }
            all.len() > before
        });
        self.batch_revocations.added.notify_one();
    }

    /// Tells the keepers with the next batch. Blocks on the disk.
    pub(in crate::node) fn revoke_later(&self, revocations: Vec<DelayedRevocation>) {
        let describe = |DelayedRevocation { row, allow_weak, untold, unseen_until }| {
            (row, Queued { allow_weak, untold, unseen_until, ..Queued::default() })
        };
        self.queue_revocations(revocations.into_iter().map(describe).collect());
    }

    /// Posts those of these public revocations whose copies have no row. Members pass only the others on. Blocks on the disk.
    pub(in crate::node) fn post_unlisted_revocations(&self, rows: &[RevocationRow]) {
        let is_unlisted = |row: &&RevocationRow| self.catalogue.leases.read().holders(row.id).next().is_none();
        if self.handle().topic(REVOCATION_TOPIC).is_ok() {
            let queued = Queued { allow_weak: true, is_public: true, ..Queued::default() };
            self.queue_revocations(rows.iter().filter(is_unlisted).map(|row| (row.clone(), queued.clone())).collect());
        }
    }

    pub(super) fn list_unposted_revocations(&self) -> Vec<LeaseId> {
        let all = self.batch_revocations.all.lock();
        all.iter().filter(|(_, queued)| queued.is_public).filter_map(|(digits, _)| Some(decode(digits)?.id)).collect()
    }

    /// Forgets the waiting revocations of whole versions under some keys, and returns them. Blocks on the disk.
    pub(in crate::node) fn take_batch_revocations(&self, is_meant: impl Fn(LeaseKey) -> bool) -> Vec<RevocationRow> {
        let mut taken = Vec::new();
        self.change_batch_revocations(|all| {
            all.retain(|digits, queued| {
                let row = decode(digits)
                    .filter(|row| !queued.is_public && is_meant(row.id.key) && row.is_for_whole_version());
                row.map(|row| taken.push(row)).is_none()
            });
            !taken.is_empty()
        });
        taken
    }

    /// Waits while the revocations under these keys make progress. Returns whether all have arrived.
    pub(in crate::node) async fn wait_until_revoked_later(&self, keys: &BTreeSet<LeaseKey>) -> bool {
        let (clock, mut fewest, mut since) = (self.clock(), usize::MAX, self.clock().now());
        while clock.elapsed(since) < HELD_WITHIN {
            let waiting = self.batch_revocations.list_waiting();
            if !waiting.iter().any(|(digits, _)| decode(digits).is_some_and(|row| keys.contains(&row.id.key))) {
                return true;
            }
            if waiting.len() < fewest {
                (fewest, since) = (waiting.len(), clock.now());
            }
            clock.sleep(LOOK_EVERY).await;
        }
        false
    }

    /// Delivers revocations until the node stops.
    pub(in crate::node) async fn keep_revoking_later(self: Arc<Self>) {
        let list_waiting = || self.batch_revocations.list_waiting();
        if !list_waiting().is_empty() {
            self.wait_after_start().await;
        }
        loop {
            // Hidden copies come first, because a post may wait for its moment.
            for (digits, mut queued) in list_waiting().into_iter().filter(|(_, queued)| !queued.untold.is_empty()) {
                self.tell_keepers(&hex::decode(&digits).unwrap_or_default(), &mut queued).await;
                self.update_queued(digits, queued).await;
            }
            let mut waiting = list_waiting();
            waiting.sort_by_key(|(_, queued)| !queued.is_public);
            for (digits, queued) in waiting.into_iter().filter(|(_, queued)| !queued.is_held) {
                if let Err(failure) = self.post_revocation(&hex::decode(&digits).unwrap_or_default(), &queued).await {
                    tracing::debug!(target: "neblo", %failure, "cannot post a revocation yet");
                    break;
                }
                self.update_queued(digits, Queued { is_held: true, ..queued }).await;
            }
            if *self.attendance.borrow() == Attendance::Removed {
                // No holder takes its posts any more.
                let (node, waiting) = (self.clone(), list_waiting());
                let keys: BTreeSet<_> = waiting.iter().filter_map(|(digits, _)| Some(decode(digits)?.id.key)).collect();
                let _is_stopping = tasks::spawn_blocking(move || {
                    node.revoke(node.take_batch_revocations(|key| keys.contains(&key)), true)
                })
                .await;
            }
            let pause = if list_waiting().is_empty() { Duration::MAX } else { RETRY_PAUSE };
            let _is_due = self.clock().timeout(pause, self.batch_revocations.added.notified()).await;
        }
    }

    async fn update_queued(self: &Arc<Self>, digits: String, now: Queued) {
        let node = self.clone();
        let update = move |all: &mut BTreeMap<_, Queued>| {
            // The user may have made it public meanwhile.
            let before = all.get_mut(&digits).filter(|before| before.is_public == now.is_public && **before != now);
            before.map(|before| *before = now).is_some()
        };
        let _is_stopping = tasks::spawn_blocking(move || node.change_batch_revocations(update)).await;
    }

    async fn post_revocation(&self, row: &[u8], queued: &Queued) -> Result<(), Failure> {
        let topic = self.handle().clone().with_weak_anonymity(queued.allow_weak).topic(REVOCATION_TOPIC)?;
        if queued.is_public { topic.post(row).await } else { topic.post_later(row).await }.map(drop)
    }

    /// Posts a revocation if this keeper is the only holder, and returns whether it has taken the post. It reads that before its batch.
    ///
    /// A keeper of release 0.2.3 gets a revocation in no other way.
    async fn post_to(&self, keeper: PeerId, row: &[u8], queued: &mut Queued) -> bool {
        let is_only_holder = async || self.handle().details().await.is_ok_and(|it| it.holders == [keeper.to_bytes()]);
        if queued.is_held || !is_only_holder().await {
            return false;
        }
        queued.is_held = self.post_revocation(row, queued).await.is_ok();
        queued.is_held && is_only_holder().await
    }

    async fn tell_keepers(&self, row: &[u8], queued: &mut Queued) {
        let present = self.keepers.borrow().present.clone();
        let untold: Vec<PeerId> = present.into_iter().filter(|it| queued.untold.contains(&it.to_base58())).collect();
        for keeper in untold {
            let Ok(mut stream) = self.open_deposit(keeper, queued.allow_weak).await else { continue };
            if send_deposit(&mut stream, self.clock(), row).await.is_ok() || self.post_to(keeper, row, queued).await {
                queued.untold.remove(&keeper.to_base58());
            }
        }
        let is_public = !queued.untold.is_empty() && self.now() < queued.unseen_until;
        if is_public && self.post_revocation(row, &Queued { is_public, ..queued.clone() }).await.is_ok() {
            (queued.is_held, queued.untold) = (true, BTreeSet::new());
        }
    }
}

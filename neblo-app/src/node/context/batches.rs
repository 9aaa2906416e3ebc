//! The batches of the circle, and the revocations that wait for one (design D41).
//!
//! Everybody would see who is online when a revocation appears. So those of a publication for later travel as posts for later.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use libp2p::PeerId;
use neblo_behaviour::topic::{BatchSchedule, Posts};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::Context;
use crate::{
    formats::metadata::{lease::LeaseKey, revocation::RevocationRow},
    tasks,
};

const REVOCATION_TOPIC: &str = "neblo revocations";
/// The name of the revocations in the database.
const SETTING: &str = "revocations for a batch";
/// Pause after an attempt that no holder has taken.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// Time that `unpublish` waits for a holder, and the interval at which it looks.
const HELD_WITHIN: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// A revocation that stays until its leases have ended. Each check of a changed source signs it again.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Queued {
    last_day: u32,
    allow_weak: bool,
    is_held: bool,
}

/// The revocations for batches, by their hex digits.
#[derive(Debug, Default)]
pub(super) struct BatchRevocations {
    all: Mutex<BTreeMap<String, Queued>>,
    added: Notify,
}

impl BatchRevocations {
    fn find_waiting(&self) -> Vec<(String, bool)> {
        self.all.lock().iter().filter(|(_, it)| !it.is_held).map(|(row, it)| (row.clone(), it.allow_weak)).collect()
    }
}

impl Context {
    pub(in crate::node) fn schedule(&self) -> BatchSchedule {
        self.config().paths.describe_batches()
    }

    /// Returns the time of the next batch, in seconds since 1970.
    pub(in crate::node) fn find_next_batch(&self) -> u64 {
        self.schedule().find_next(self.now())
    }

    /// Returns the time of the batch before it. All that waits for a batch bears this date, because the true one would tell too much.
    pub(in crate::node) fn find_window_start(&self) -> u64 {
        self.schedule().find_last(self.now())
    }

    pub(in crate::node) fn find_window_day(&self) -> u32 {
        u32::try_from(self.find_window_start() / 86_400).unwrap_or(u32::MAX)
    }

    /// Returns the time of the last batch that this node has released as a holder.
    pub(in crate::node) fn find_released_batch(&self) -> Option<u64> {
        Some(self.handle().find_last_batch()?.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs())
    }

    /// Lists the keepers that are here, and hold for this node's batches.
    pub(in crate::node) async fn list_holding_keepers(&self) -> Vec<PeerId> {
        let holders = self.handle().details().await.unwrap_or_default().holders;
        self.keepers.borrow().present.iter().copied().filter(|keeper| holders.contains(&keeper.to_bytes())).collect()
    }

    /// Reads the revocations that have appeared with batches. `None` outside a circle.
    pub(in crate::node) fn read_batch_revocations(&self) -> Option<Posts> {
        Some(self.handle().topic(REVOCATION_TOPIC).ok()?.read())
    }

    pub(in crate::node) async fn load_batch_revocations(&self) {
        let saved = self.store().run(|store| store.setting(SETTING)).await.ok().flatten();
        *self.batch_revocations.all.lock() = saved.and_then(|it| serde_json::from_str(&it).ok()).unwrap_or_default();
    }

    /// Changes the revocations, and saves them. Blocks on the disk.
    fn change_batch_revocations(&self, change: impl FnOnce(&mut BTreeMap<String, Queued>) -> bool) {
        let (mut all, today) = (self.batch_revocations.all.lock(), self.today());
        if !change(&mut all) {
            return;
        }
        all.retain(|_, it| !it.is_held || it.last_day >= today);
        // A full disk must not keep the user from unpublishing.
        if let Err(error) = self.store().set_setting(SETTING, &serde_json::to_string(&*all).unwrap_or_default()) {
            tracing::warn!(target: "neblo", %error, "cannot save a revocation");
        }
    }

    /// Tells the keepers with the next batch. Blocks on the disk.
    pub(in crate::node) fn revoke_later(&self, rows: Vec<RevocationRow>, allow_weak: bool) {
        self.change_batch_revocations(|all| {
            let before = all.len();
            for row in rows {
                all.entry(hex::encode(row.encode())).or_insert(Queued {
                    last_day: row.last_day,
                    allow_weak,
                    is_held: false,
                });
            }
            all.len() > before
        });
        self.batch_revocations.added.notify_one();
    }

    /// Forgets the revocations of whole versions under this key, and returns them. Blocks on the disk.
    pub(in crate::node) fn take_batch_revocations(&self, key: LeaseKey) -> Vec<RevocationRow> {
        let mut taken = Vec::new();
        self.change_batch_revocations(|all| {
            all.retain(|digits, _| {
                let row = hex::decode(digits).ok().and_then(|bytes| RevocationRow::decode_unverified(&bytes));
                let Some(row) = row.filter(|row| row.id.key == key && row.is_for_whole_version()) else { return true };
                taken.push(row);
                false
            });
            !taken.is_empty()
        });
        taken
    }

    /// Waits a while until a holder has all revocations. Returns whether one has.
    pub(in crate::node) async fn wait_until_revoked_later(&self) -> bool {
        let waiting = async {
            while !self.batch_revocations.find_waiting().is_empty() {
                self.clock().sleep(LOOK_EVERY).await;
            }
        };
        self.clock().timeout(HELD_WITHIN, waiting).await.is_ok()
    }

    /// Hands revocations to a holder until the node stops.
    pub(in crate::node) async fn keep_revoking_later(self: Arc<Self>) {
        if !self.batch_revocations.find_waiting().is_empty() {
            self.wait_after_start().await;
        }
        loop {
            for (row, allow_weak) in self.batch_revocations.find_waiting() {
                let Ok(topic) = self.handle().clone().with_weak_anonymity(allow_weak).topic(REVOCATION_TOPIC) else {
                    return;
                };
                if let Err(failure) = topic.post_later(hex::decode(&row).unwrap_or_default()).await {
                    tracing::debug!(target: "neblo", %failure, "no holder has taken a revocation");
                    break;
                }
                let node = self.clone();
                let confirm =
                    move |all: &mut BTreeMap<_, Queued>| all.get_mut(&row).map(|it| it.is_held = true).is_some();
                let _is_saved = tasks::spawn_blocking(move || node.change_batch_revocations(confirm)).await;
            }
            let pause = if self.batch_revocations.find_waiting().is_empty() { Duration::MAX } else { RETRY_PAUSE };
            let _is_due = self.clock().timeout(pause, self.batch_revocations.added.notified()).await;
        }
    }
}

//! Revocations that travel as posts (design D41). Every member reads them, so they also reach a keeper that is off.
//!
//! Everybody would see who is online when a revocation appears. So those of a publication for later wait for a batch. A keeper whose copy
//! is still hidden gets them directly too, because another holder's batch could come after its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use libp2p::PeerId;
use neblo_behaviour::{
    Failure,
    topic::{Posts, TopicEvent},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::{Context, comeback::Attendance, confirmations::Delay};
use crate::{
    formats::metadata::{
        lease::{LeaseId, LeaseKey},
        revocation::RevocationRow,
    },
    storage::store::{Store, StoreError},
    streams::transfer::keeping::send_deposit,
};

const REVOCATION_TOPIC: &str = "neblo revocations";
/// Pause after an attempt that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// Most keepers' streams that are open at once.
const MAX_TELLING: usize = 8;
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
    /// Whether this run has tried to tell those keepers. Its post waits for that.
    #[serde(skip)]
    was_tried: bool,
    /// Why its last try has failed.
    #[serde(skip)]
    failure: Option<Failure>,
}

/// The post that a revocation needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Post {
    AtOnce,
    WithBatch,
}

impl Queued {
    /// Whether it has done its work. One for a batch stays until no lease can be left.
    fn is_finished(&self, today: u32) -> bool {
        self.is_held && (self.is_public || self.last_day.saturating_add(MAX_EXTENSION_DAYS) < today)
    }

    /// `now` is in seconds since 1970.
    fn choose_post(&self, now: u64) -> Option<Post> {
        let lacks_keeper = !self.untold.is_empty();
        if lacks_keeper && !self.was_tried {
            None
        } else if lacks_keeper && now < self.unseen_until || self.is_public && !self.is_held {
            Some(Post::AtOnce)
        } else {
            (!self.is_held).then_some(Post::WithBatch)
        }
    }
}

/// A signed revocation, in a form that sorts by its version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Signed {
    id: LeaseId,
    /// Its encoding, in hex.
    digits: String,
}

impl Signed {
    fn of(row: &RevocationRow) -> Self {
        Self { id: row.id, digits: hex::encode(row.encode()) }
    }

    fn to_bytes(&self) -> Vec<u8> {
        hex::decode(&self.digits).unwrap_or_default()
    }
}

type Queue = BTreeMap<Signed, Queued>;

/// This node's revocations.
#[derive(Debug, Default)]
pub(super) struct BatchRevocations {
    all: Mutex<Queue>,
    /// Those whose last change the database lacks. Take this lock second.
    unsaved: Mutex<BTreeSet<Signed>>,
    changes: watch::Sender<()>,
}

fn decode(digits: &str) -> Option<RevocationRow> {
    RevocationRow::decode_unverified(&hex::decode(digits).ok()?)
}

/// Lists the revocations of whole versions under a key that wait for a batch.
fn list_delayed(all: &Queue, key: LeaseKey) -> impl Iterator<Item = (&Signed, RevocationRow)> {
    let first = Signed { id: LeaseId { key, serial: 0 }, digits: String::new() };
    let under_key = all.range(first..).take_while(move |(signed, _)| signed.id.key == key);
    let delayed = under_key.filter(|(_, queued)| !queued.is_public);
    delayed.filter_map(|(signed, _)| Some((signed, decode(&signed.digits).filter(|row| row.is_for_whole_version())?)))
}

impl BatchRevocations {
    pub(super) fn watch(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    pub(super) fn notify_watchers(&self) {
        self.changes.send_replace(());
    }

    fn list_waiting(&self) -> Vec<(Signed, Queued)> {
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
        let (mut all, today) = (Queue::new(), self.today());
        for (digits, state) in self.store().run(Store::list_posted_revocations).await? {
            match decode(&digits).zip(serde_json::from_str::<Queued>(&state).ok()) {
                Some((row, queued)) => _ = all.insert(Signed { id: row.id, digits }, queued),
                None => tracing::warn!(target: "neblo", "cannot read something that you have unpublished for a batch"),
            }
        }
        let finished = all.extract_if(.., |_, queued| queued.is_finished(today)).map(|(signed, _)| signed).collect();
        *self.batch_revocations.unsaved.lock() = finished;
        *self.batch_revocations.all.lock() = all;
        Ok(())
    }

    /// Changes revocations, and saves those that `change` returns. They go out even if that fails. Blocks on the disk.
    fn change_batch_revocations(&self, change: impl FnOnce(&mut Queue) -> Vec<Signed>) -> Result<(), StoreError> {
        let BatchRevocations { all, unsaved, changes } = &self.batch_revocations;
        let (mut all, mut unsaved, today) = (all.lock(), unsaved.lock(), self.today());
        for signed in change(&mut all) {
            if all.get(&signed).is_some_and(|queued| queued.is_finished(today)) {
                all.remove(&signed);
            }
            unsaved.insert(signed);
            changes.send_replace(());
        }
        if unsaved.is_empty() {
            return Ok(());
        }
        let encode = |queued| serde_json::to_string(queued).unwrap_or_default();
        let states: Vec<_> = unsaved.iter().map(|signed| (&*signed.digits, all.get(signed).map(encode))).collect();
        self.store().save_posted_revocations(&states)?;
        unsaved.clear();
        Ok(())
    }

    /// Adds revocations. A public one takes the place of the same one for a batch.
    fn queue_revocations(&self, rows: Vec<(RevocationRow, Queued)>) -> Result<(), StoreError> {
        self.change_batch_revocations(|all| {
            let mut changed = Vec::new();
            for (row, queued) in rows {
                let signed = Signed::of(&row);
                if all.get(&signed).is_none_or(|known| queued.is_public && !known.is_public) {
                    all.insert(signed.clone(), Queued { last_day: row.last_day, ..queued });
                    changed.push(signed);
                }
            }
            changed
        })
    }

    /// Tells the keepers with the next batch. Blocks on the disk.
    pub(in crate::node) fn revoke_later(&self, revocations: Vec<DelayedRevocation>) -> Result<(), StoreError> {
        let describe = |DelayedRevocation { row, allow_weak, untold, unseen_until }| {
            (row, Queued { allow_weak, untold, unseen_until, ..Queued::default() })
        };
        self.queue_revocations(revocations.into_iter().map(describe).collect())
    }

    /// Posts those of these public revocations whose copies have no row. Members pass only the others on. Blocks on the disk.
    pub(in crate::node) fn post_unlisted_revocations(&self, rows: &[RevocationRow]) -> Result<(), StoreError> {
        if self.handle().topic(REVOCATION_TOPIC).is_err() {
            return Ok(());
        }
        let is_unlisted = |row: &&RevocationRow| self.catalogue.leases.read().holders(row.id).next().is_none();
        let queued = Queued { allow_weak: true, is_public: true, ..Queued::default() };
        self.queue_revocations(rows.iter().filter(is_unlisted).map(|row| (row.clone(), queued.clone())).collect())
    }

    pub(super) fn list_unposted_revocations(&self) -> Vec<LeaseId> {
        let all = self.batch_revocations.all.lock();
        all.iter().filter(|(_, queued)| queued.is_public).map(|(signed, _)| signed.id).collect()
    }

    /// Lists the waiting revocations of whole versions under some keys.
    pub(in crate::node) fn list_batch_revocations(
        &self,
        keys: impl IntoIterator<Item = LeaseKey>,
    ) -> Vec<RevocationRow> {
        let all = self.batch_revocations.all.lock();
        keys.into_iter().flat_map(|key| list_delayed(&all, key)).map(|(_, row)| row).collect()
    }

    /// Takes revocations of whole versions out of the batch, once they are saved as public ones. Blocks on the disk.
    pub(super) fn forget_batch_revocations(&self, rows: &[RevocationRow]) -> Result<(), StoreError> {
        let ids: BTreeSet<_> = rows.iter().filter(|row| row.is_for_whole_version()).map(|row| row.id).collect();
        self.change_batch_revocations(|all| {
            let mut replaced = Vec::new();
            for id in ids {
                replaced.extend(list_delayed(all, id.key).filter(|(_, row)| row.id == id).map(|(it, _)| it.clone()));
            }
            for signed in &replaced {
                all.remove(signed);
            }
            replaced
        })
    }

    /// Lists the revocations that wait, each with the reason.
    pub(super) fn list_post_delays(&self) -> Vec<(LeaseKey, Delay)> {
        let present = self.keepers.borrow().present.clone();
        let explain = |queued: Queued| {
            let has_keeper = present.iter().any(|keeper| queued.untold.contains(&keeper.to_base58()));
            if self.must_wait_for_people(&queued) {
                Delay::TooFewPeople
            } else if queued.was_tried && !has_keeper && queued.choose_post(self.now()).is_none() {
                Delay::KeeperAway
            } else {
                queued.failure.map_or(Delay::UnderWay, Delay::Failed)
            }
        };
        let mut waiting = self.batch_revocations.list_waiting();
        // A keeper that never returns must not stay in the status for a year.
        waiting.retain(|(_, queued)| !queued.is_held || queued.last_day >= self.today());
        waiting.into_iter().map(|(signed, queued)| (signed.id.key, explain(queued))).collect()
    }

    fn must_wait_for_people(&self, queued: &Queued) -> bool {
        self.is_among_few() && !queued.is_public && !self.has_command_consent(queued.allow_weak)
    }

    pub(in crate::node) fn count_weak_revocations(&self) -> usize {
        let waiting = self.batch_revocations.list_waiting();
        waiting.iter().filter(|(_, queued)| queued.allow_weak && !queued.is_public).count()
    }

    /// Lets the revocations for a batch wait for four people.
    pub(in crate::node) async fn withdraw_consent_of_revocations(self: &Arc<Self>) -> Result<(), StoreError> {
        let node = self.clone();
        let withdraw = |all: &mut Queue| {
            let mut changed = Vec::new();
            for (signed, queued) in all.iter_mut().filter(|(_, queued)| queued.allow_weak && !queued.is_public) {
                queued.allow_weak = false;
                changed.push(signed.clone());
            }
            changed
        };
        self.store().run(move |_| node.change_batch_revocations(withdraw)).await
    }

    /// Saves a change of the revocations that no user waits for, and logs a failure.
    pub(super) async fn save_unattended(
        self: &Arc<Self>,
        save: impl FnOnce(&Self) -> Result<(), StoreError> + Send + 'static,
    ) {
        let node = self.clone();
        if let Err(error) = self.store().run(move |_| save(&node)).await {
            tracing::warn!(target: "neblo", %error, "cannot save a revocation");
        }
    }

    /// Delivers revocations until the node stops. Each way has a loop of its own, because a post can wait 15 s for its slot.
    pub(in crate::node) async fn keep_revoking_later(self: Arc<Self>) {
        if !self.batch_revocations.list_waiting().is_empty() {
            self.wait_after_start().await;
        }
        tokio::join!(self.keep_telling_keepers(), self.keep_posting(Post::AtOnce), self.keep_posting(Post::WithBatch));
    }

    async fn keep_telling_keepers(self: &Arc<Self>) {
        let mut changes = self.batch_revocations.changes.subscribe();
        let (mut keepers, mut has_too_few) = (self.keepers.subscribe(), self.has_too_few.subscribe());
        let mut is_retry_due = true;
        loop {
            let mut due = self.batch_revocations.list_waiting();
            due.retain(|(_, queued)| !queued.untold.is_empty() && (is_retry_due || !queued.was_tried));
            let tell = |(signed, queued)| self.tell_keepers(signed, queued);
            stream::iter(due).for_each_concurrent(MAX_TELLING, tell).await;
            if *self.attendance.borrow() == Attendance::Removed {
                // No holder takes its posts any more.
                let waiting = self.batch_revocations.list_waiting();
                let keys: BTreeSet<_> = waiting.iter().map(|(signed, _)| signed.id.key).collect();
                let rows = self.list_batch_revocations(keys);
                self.save_unattended(move |node| node.revoke(rows, true)).await;
            }
            let is_idle = self.batch_revocations.list_waiting().is_empty();
            is_retry_due = tokio::select! {
                _ = changes.changed() => false,
                _ = keepers.changed(), if !is_idle => true,
                _ = has_too_few.changed(), if !is_idle => true,
                () = self.clock().sleep(RETRY_PAUSE), if !is_idle => true,
            };
        }
    }

    async fn keep_posting(self: &Arc<Self>, post: Post) {
        let mut changes = self.batch_revocations.changes.subscribe();
        loop {
            let waiting = self.batch_revocations.list_waiting();
            let due = waiting.into_iter().filter(|(_, queued)| queued.choose_post(self.now()) == Some(post));
            // One that waits for four people must not hold up one that has consent.
            let Some((signed, queued)) = due.min_by_key(|(_, queued)| self.must_wait_for_people(queued)) else {
                let _is_stopping = changes.changed().await;
                continue;
            };
            let mut consents = self.consents.subscribe();
            if self.must_wait_for_people(&queued) {
                let mut has_too_few = self.has_too_few.subscribe();
                tokio::select! {
                    _ = changes.changed() => {}
                    _ = has_too_few.wait_for(|has_too_few| !has_too_few) => {}
                    _ = consents.changed() => {}
                }
                continue;
            }
            let posted = self.post_revocation(&signed.to_bytes(), &queued, post).await;
            let failure = posted.clone().err();
            let record = move |queued: &mut Queued| {
                queued.is_held |= failure.is_none();
                if failure.is_none() && post == Post::AtOnce {
                    // A keeper reads it before its batch.
                    queued.untold.clear();
                }
                queued.failure = failure;
            };
            self.update_queued(signed, queued.is_public, record).await;
            if let Err(failure) = posted {
                tracing::debug!(target: "neblo", %failure, "cannot post a revocation yet");
                self.clock().sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Changes a revocation, unless the user has made it public meanwhile.
    async fn update_queued(
        self: &Arc<Self>,
        signed: Signed,
        is_public: bool,
        change: impl FnOnce(&mut Queued) + Send + 'static,
    ) {
        let update = move |all: &mut Queue| {
            let Some(queued) = all.get_mut(&signed).filter(|queued| queued.is_public == is_public) else {
                return Vec::new();
            };
            let before = queued.clone();
            change(queued);
            if *queued == before { Vec::new() } else { vec![signed] }
        };
        self.save_unattended(move |node| node.change_batch_revocations(update)).await;
    }

    async fn post_revocation(&self, row: &[u8], queued: &Queued, post: Post) -> Result<(), Failure> {
        // Everybody has seen a public revocation already.
        let handle = match queued.is_public {
            true => self.handle().clone().with_weak_anonymity(true),
            false => self.choose_handle(queued.allow_weak),
        };
        let topic = handle.topic(REVOCATION_TOPIC)?;
        match post {
            Post::AtOnce => topic.post(row).await.map(drop),
            Post::WithBatch => topic.post_later(row).await.map(drop),
        }
    }

    /// Gives a revocation to those keepers with a hidden copy that are here.
    async fn tell_keepers(self: &Arc<Self>, signed: Signed, queued: Queued) {
        if self.must_wait_for_people(&queued) {
            return;
        }
        let (row, present) = (signed.to_bytes(), self.keepers.borrow().present.clone());
        let untold: Vec<PeerId> = present.into_iter().filter(|it| queued.untold.contains(&it.to_base58())).collect();
        let (mut told, mut failure) = (BTreeSet::new(), None);
        for keeper in untold {
            match self.open_deposit(keeper, queued.allow_weak).await {
                Ok(mut stream) => {
                    let is_told = send_deposit(&mut stream, self.clock(), &row)
                        .await
                        .inspect_err(
                            |error| tracing::debug!(target: "neblo", %error, "cannot tell a keeper of a revocation"),
                        )
                        .is_ok();
                    if is_told {
                        told.insert(keeper.to_base58());
                    }
                }
                Err(cause) => failure = Some(cause),
            }
        }
        let record = move |now: &mut Queued| {
            now.untold.retain(|keeper| !told.contains(keeper));
            (now.was_tried, now.failure) = (true, failure);
        };
        self.update_queued(signed, queued.is_public, record).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tests::start_node;

    #[test]
    fn a_post_follows_the_try_to_tell_the_keeper_and_goes_at_once_only_while_nobody_has_seen_the_copy() {
        let hidden = Queued { untold: ["keeper".to_owned()].into(), unseen_until: 10, ..Queued::default() };
        assert_eq!(hidden.choose_post(0), None);
        let tried = Queued { was_tried: true, ..hidden };
        assert_eq!([9, 10].map(|now| tried.choose_post(now)), [Some(Post::AtOnce), Some(Post::WithBatch)]);
        let held = Queued { is_held: true, ..tried.clone() };
        assert_eq!([9, 10].map(|now| held.choose_post(now)), [Some(Post::AtOnce), None]);
        assert_eq!(Queued { untold: BTreeSet::new(), ..tried }.choose_post(0), Some(Post::WithBatch));
    }

    #[test]
    fn among_few_only_a_revocation_with_consent_is_tried_at_its_keepers() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let context = &node.service().node;
            for allow_weak in [false, true] {
                let row = RevocationRow::sign([1; 32], allow_weak.into(), context.today(), true);
                let signed = Signed::of(&row);
                let queued = Queued { allow_weak, untold: ["keeper".to_owned()].into(), ..Queued::default() };
                context.queue_revocations(vec![(row, queued.clone())]).unwrap();
                context.tell_keepers(signed.clone(), queued).await;
                assert_eq!(context.batch_revocations.all.lock()[&signed].was_tried, allow_weak);
            }
        });
    }
}

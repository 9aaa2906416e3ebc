//! Holds the records, and carries out the ledger's actions. Nothing else announces a publication, or saves its record.
//!
//! Changes of one publication take turns. Those of different ones run side by side, so that their saves share a sync. A turn uses only the
//! data directory, so a slow drive with a source delays no other publication.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use futures::{StreamExt, stream};
use neblo_behaviour::Failure;
use neblo_behaviour::internal::{Announcement, HandleExt, Offer, OfferState, PublicationId};
use parking_lot::{Mutex, MutexGuard, RwLock};
use rand::RngExt;
use tokio::sync::{Notify, mpsc, watch};

use super::ledger::{self, Action, Ending, Event, Job, Lessor, Predecessor, Record, Round, Situation, Version};
use super::rows::{encode_rows, list_secret_keys};
use super::table::{Key, OfferEpoch, OfferedRows, Slot, Table};
use crate::{
    formats::metadata::{Metadata, lease::LeaseKey},
    node::{context::Context, failure::explain, run_blocking},
    problem::NodeProblem,
    storage::store::{Entry, MAX_PUBLICATIONS, Publication, PublicationRow, PublicationState, StoreError, Withdrawal},
    streams::transfer::Status,
};

/// The end of a publication, and the reason for its requesters.
pub(super) type StreamEnd = watch::Receiver<Option<Status>>;
pub(super) type Jobs = mpsc::Receiver<(PublicationRow, Job)>;
/// Allows 16 jobs for each publication. Further ones are dropped, and come again after a restart.
const MAX_JOBS: usize = 16 * MAX_PUBLICATIONS;
/// Most turns at once for work on many publications. So many saves then share one sync.
pub(super) const MAX_TURNS: usize = 32;

/// The key of a new version that is announced, but not saved. If this is dropped before the save, the node withdraws its rows.
pub(super) type NewKey = Arc<[u8; 32]>;

/// The records that a turn may change.
#[derive(Clone, Copy, Debug)]
pub(super) enum Scope {
    All,
    /// One publication.
    Row(PublicationRow),
    /// The publications with one root and one name. It has the number of their lock.
    Content(u8),
}

impl Scope {
    pub(super) fn of(metadata: &Metadata) -> Self {
        let [stripe, ..] = *blake3::keyed_hash(&metadata.root, metadata.name.as_bytes()).as_bytes();
        Self::Content(stripe)
    }
}

pub(super) struct Executor {
    node: Arc<Context>,
    /// Take the locks in this order, and that of the leases last. Only the first two are held while the database works.
    all_turns: RwLock<()>,
    /// One for each [`Scope::Content`].
    turns: [Mutex<()>; 256],
    table: Mutex<Table>,
    new_keys: Mutex<Vec<Weak<[u8; 32]>>>,
    jobs: mpsc::Sender<(PublicationRow, Job)>,
    pub(super) needs_round: Notify,
    pub(super) has_withdrawals: Notify,
    /// Counts the sources that have changed since the last warning, and those that are gone.
    pub(super) warnings: [AtomicUsize; 2],
    /// Counts the records that searches have read.
    #[cfg(test)]
    pub(super) records_read: AtomicUsize,
}

impl std::fmt::Debug for Executor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Executor").finish_non_exhaustive()
    }
}

impl Executor {
    pub(super) fn new(node: Arc<Context>) -> (Self, Jobs) {
        let (jobs, queue) = mpsc::channel(MAX_JOBS);
        let executor = Self {
            node,
            all_turns: RwLock::default(),
            turns: std::array::from_fn(|_| Mutex::default()),
            table: Mutex::default(),
            new_keys: Mutex::default(),
            jobs,
            needs_round: Notify::new(),
            has_withdrawals: Notify::new(),
            warnings: Default::default(),
            #[cfg(test)]
            records_read: AtomicUsize::new(0),
        };
        (executor, queue)
    }

    pub(super) fn inspect<T>(&self, row: PublicationRow, read: impl FnOnce(&Slot) -> T) -> Option<T> {
        self.table.lock().get(row).map(read)
    }

    /// Reads all records. Work on one publication uses [`select_by`](Self::select_by).
    pub(super) fn select<T>(&self, read: impl FnMut(&Slot) -> Option<T>) -> Vec<T> {
        self.table.lock().iter().inspect(|_| self.count_read()).filter_map(read).collect()
    }

    /// Reads the records that have any of these keys.
    pub(super) fn select_by<T>(&self, keys: &[Key], read: impl FnMut(&Slot) -> Option<T>) -> Vec<T> {
        let table = self.table.lock();
        keys.iter().flat_map(|key| table.find(key)).inspect(|_| self.count_read()).filter_map(read).collect()
    }

    /// Reads only the records about which the status may have more to say than that they are held.
    pub(super) fn select_unsettled<T>(&self, read: impl FnMut(&Slot) -> Option<T>) -> Vec<T> {
        self.lock_refreshed().iter_unsettled().inspect(|_| self.count_read()).filter_map(read).collect()
    }

    /// Locks the table, with current summaries.
    pub(super) fn lock_refreshed(&self) -> MutexGuard<'_, Table> {
        let mut table = self.table.lock();
        table.refresh(OfferEpoch { losses: self.node.handle().count_offer_losses(), day: self.node.today() });
        table
    }

    /// Returns the first version with this key.
    pub(super) fn find_version(&self, key: &Key) -> Option<Version> {
        self.table.lock().find(key).next().map(|slot| slot.record.version.clone())
    }

    fn count_read(&self) {
        #[cfg(test)]
        self.records_read.fetch_add(1, Ordering::Relaxed);
    }

    /// Finds the database row of an announced publication.
    pub(super) fn find_row(&self, id: &PublicationId) -> Option<PublicationRow> {
        self.table.lock().find_announced(id)
    }

    /// Takes a turn. Blocks on the database.
    pub(super) fn take_turn<T>(&self, scope: Scope, work: impl FnOnce(&Turn<'_>) -> T) -> T {
        match scope {
            Scope::All => {
                let _alone = self.all_turns.write();
                work(&Turn(self))
            }
            Scope::Row(row) => {
                // A row keeps its root and its name, but only its record tells them.
                let scope = self.inspect(row, |slot| Scope::of(&slot.record.version.publication.metadata));
                self.take_turn(scope.unwrap_or(Scope::All), work)
            }
            Scope::Content(stripe) => {
                let _beside_others = self.all_turns.read();
                let _turn = self.turns[usize::from(stripe)].lock();
                work(&Turn(self))
            }
        }
    }

    pub(super) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        scope: Scope,
        work: impl FnOnce(&Turn<'_>) -> Result<T, NodeProblem> + Send + 'static,
    ) -> Result<T, NodeProblem> {
        let executor = self.clone();
        run_blocking(move || executor.take_turn(scope, work)).await
    }

    /// Applies an event in a turn of its own. Fails if the database refuses the change.
    pub(super) async fn apply(self: &Arc<Self>, row: PublicationRow, event: Event) -> Result<(), NodeProblem> {
        self.run(Scope::Row(row), move |turn| turn.apply(row, event).map(drop)).await
    }

    /// Does the same for many rows, side by side. It tries all, and returns the first failure.
    pub(super) async fn apply_to_each(
        self: &Arc<Self>,
        rows: Vec<PublicationRow>,
        event: impl Fn() -> Event,
    ) -> Result<(), NodeProblem> {
        let applying = stream::iter(rows).map(|row| self.apply(row, event())).buffer_unordered(MAX_TURNS);
        applying.collect::<Vec<_>>().await.into_iter().collect()
    }

    /// Applies an event that no user waits for. A change that the database refuses is saved with a later one.
    pub(super) async fn report(self: &Arc<Self>, row: PublicationRow, event: Event) {
        if let Err(problem) = self.apply(row, event).await {
            tracing::warn!(target: "neblo", %problem, "cannot save the state of a publication");
        }
    }

    /// Begins the record of a new version, and announces it if the ledger says so. Dropping the result withdraws it.
    pub(super) fn begin(&self, version: &Version, files: &[Entry]) -> Result<Slot, Failure> {
        let mut slot = self.create_slot(version.clone());
        for action in self.decide(&mut slot.record, Event::Published) {
            if let Action::Announce(publication, lessor) = action {
                slot.offers.push(self.announce(&publication, files, lessor.as_deref())?);
            }
        }
        Ok(slot)
    }

    fn decide(&self, record: &mut Record, event: Event) -> Vec<Action> {
        let node = &self.node;
        let (attendance, keepers) = (node.attendance.borrow().clone(), node.keepers.borrow().clone());
        let at = Situation {
            now: node.clock().now(),
            unix: node.now(),
            window_day: node.find_window_day(),
            next_batch: node.find_next_batch(),
            attendance: &attendance,
            keepers: &keepers,
            is_cut_off: node.is_cut_off(),
            has_delays: node.config().paths.return_within > 0,
            allows_weak: node.allows_weak() == Some(true),
            is_among_named: node.has_command_consent(true),
            is_among_few: node.is_among_few(),
            leases: &node.catalogue.leases.read(),
        };
        ledger::apply(record, event, &at, &mut node.rng())
    }

    fn announce(
        &self,
        publication: &Publication,
        files: &[Entry],
        lessor: Option<&Lessor>,
    ) -> Result<OfferedRows, Failure> {
        let (row, lists, listed_files) = encode_rows(publication, files, lessor, self.node.today())?;
        let offer = |row| self.offer(row, publication.allow_weak);
        Ok(OfferedRows {
            key: publication.secret_key,
            offer: offer(row),
            lists: lists.into_iter().map(offer).collect(),
            listed_files,
        })
    }

    fn offer(&self, row: Announcement, allow_weak: bool) -> Offer {
        self.node.choose_handle(allow_weak).offer_row(row)
    }

    /// Takes over a listed row by announcing it again, and drops that offer. Returns whether a leader has answered.
    pub(super) async fn withdraw_listed(&self, row: Announcement, allow_weak: bool) -> bool {
        self.offer(row, allow_weak).wait_until_held(std::time::Duration::ZERO).await.is_ok()
    }

    fn create_slot(&self, version: Version) -> Slot {
        let record = Record::new(version, self.node.rng().random());
        Slot { record, offers: Vec::new(), stream_end: watch::Sender::default() }
    }
}

/// The right to change the records of one [`Scope`].
pub(super) struct Turn<'a>(&'a Executor);

impl Turn<'_> {
    pub(super) fn node(&self) -> &Context {
        &self.0.node
    }

    /// Reads a publication from the database again, and returns its record.
    pub(super) fn read(&self, row: PublicationRow) -> Result<Option<Record>, NodeProblem> {
        let Some(publication) = self.node().store().publication(row)? else { return Ok(None) };
        let version = Version::read(self.node().store(), publication);
        if version.is_unreadable && self.0.inspect(row, |slot| slot.record.version.is_unreadable) != Some(true) {
            tracing::warn!(target: "neblo", "a publication is held back, because its saved choices cannot be read");
        }
        if self.0.inspect(row, |_| ()).is_none() {
            self.0.table.lock().insert(row, self.0.create_slot(version.clone()));
        }
        let _is_saved_later = self.carry_out(row, Event::Read(Box::new(version)));
        Ok(self.0.inspect(row, |slot| slot.record.clone()))
    }

    /// Saves what withdraws the rows of a new version. Call it before [`Executor::begin`] announces them.
    pub(super) fn reserve_key(&self, version: &Version, files: &[Entry]) -> Result<NewKey, NodeProblem> {
        let key = Arc::new(version.publication.secret_key);
        if !version.choices.is_later {
            self.save_withdrawals(&version.publication, files)?;
        }
        let mut new_keys = self.0.new_keys.lock();
        new_keys.retain(|key| key.strong_count() > 0);
        new_keys.push(Arc::downgrade(&key));
        Ok(key)
    }

    fn save_withdrawals(&self, publication: &Publication, files: &[Entry]) -> Result<(), StoreError> {
        // In an open network, rows go with their publisher's path.
        if !self.node().is_in_circle() {
            return Ok(());
        }
        self.node().store().add_withdrawals(publication, &list_secret_keys(publication, files))
    }

    /// Lists the rows to withdraw. Those under a new key stay while it is announced. It needs [`Scope::All`].
    pub(super) fn list_withdrawals(&self, today: u32) -> Result<Vec<Withdrawal>, NodeProblem> {
        let mut withdrawals = self.node().store().withdrawals(today)?;
        let mut announced: BTreeSet<_> =
            self.0.new_keys.lock().iter().filter_map(|key| Some(*key.upgrade()?)).collect();
        announced.extend(self.0.table.lock().iter().flat_map(|slot| &slot.offers).map(|rows| rows.key));
        withdrawals.retain(|withdrawal| !announced.contains(&withdrawal.owner));
        Ok(withdrawals)
    }

    /// Announces a row once the database has a key that withdraws it.
    fn announce(
        &self,
        row: PublicationRow,
        publication: &Publication,
        lessor: Option<&Lessor>,
    ) -> Result<OfferedRows, NodeProblem> {
        let store = self.node().store();
        let mut files = Vec::new();
        // A notice of a change offers nothing.
        if publication.state == PublicationState::Published {
            // Without its files, a folder itself is still found.
            files = store.entries(row).unwrap_or_default();
            if store.publication(row)?.is_none_or(|saved| saved.secret_key != publication.secret_key) {
                self.save_withdrawals(publication, &files)?;
            }
        }
        self.0.announce(publication, &files, lessor).map_err(|failure| explain("announce it", &failure))
    }

    /// Adds a new version, which the database has under this row. The streams to one with the same content go on.
    pub(super) fn insert(&self, row: PublicationRow, mut slot: Slot) -> Result<(), NodeProblem> {
        let mut table = self.0.table.lock();
        slot.record.version.publication.row = row;
        slot.stream_end = table.remove(row).map_or(slot.stream_end, |before| before.stream_end);
        table.insert(row, slot);
        drop(table);
        self.0.needs_round.notify_one();
        self.read(row).map(drop)
    }

    /// Withdraws a publication, deletes it from the database, and ends its streams.
    pub(super) fn remove(&self, row: PublicationRow, ending: Option<Ending>) -> Result<(), NodeProblem> {
        self.apply(row, Event::Ended(ending))?;
        self.node().store().remove_publication(row)?;
        self.0.table.lock().remove(row).map(|slot| slot.stream_end.send_replace(Some(Status::NotOffered)));
        Ok(())
    }

    /// Returns whether there was anything to do.
    pub(super) fn run_round(&self, row: PublicationRow, round: Round) -> bool {
        let is_listed = |slot: &Slot| {
            let key = slot.record.new_key.map(|(key, _)| key);
            slot.offers.iter().any(|rows| Some(rows.key) == key && rows.offer.state() == OfferState::Held)
        };
        let listed = (self.0.inspect(row, is_listed) == Some(true)).then_some(Event::NewKeyListed);
        let mut has_acted = false;
        for event in listed.into_iter().chain([Event::Round(round)]) {
            let actions = self.decide(row, event).unwrap_or_default();
            has_acted |= !actions.is_empty();
            let _is_saved_later = self.act(row, actions);
        }
        has_acted
    }

    /// Applies an event. Returns what the next version inherits, or fails if the database refuses the change.
    pub(super) fn apply(&self, row: PublicationRow, event: Event) -> Result<Vec<Predecessor>, NodeProblem> {
        self.0.needs_round.notify_one();
        self.carry_out(row, event)
    }

    fn name_revocations(&self, row: PublicationRow, key: Option<LeaseKey>) {
        let read_name = |slot: &Slot| {
            let metadata = &slot.record.version.publication.metadata;
            if metadata.find_previewed().is_some() { "thumbnails".to_owned() } else { metadata.name.clone() }
        };
        if let Some((key, name)) = key.zip(self.0.inspect(row, read_name)) {
            self.node().name_revocations(key, name);
        }
    }

    /// Passes an event to the ledger. `None` if the row has no record.
    fn decide(&self, row: PublicationRow, event: Event) -> Option<Vec<Action>> {
        let mut table = self.0.table.lock();
        let slot = table.get_mut(row)?;
        if !matches!(&event, Event::Read(saved) if !slot.record.version.has_keys_of(saved)) {
            return Some(self.0.decide(&mut slot.record, event));
        }
        let mut slot = table.remove(row)?;
        let actions = self.0.decide(&mut slot.record, event);
        table.insert(row, slot);
        Some(actions)
    }

    fn carry_out(&self, row: PublicationRow, event: Event) -> Result<Vec<Predecessor>, NodeProblem> {
        self.act(row, self.decide(row, event).unwrap_or_default())
    }

    fn act(&self, row: PublicationRow, actions: Vec<Action>) -> Result<Vec<Predecessor>, NodeProblem> {
        let executor = self.0;
        let store = self.node().store();
        let mut inherited = Vec::new();
        let mut saved = Ok(());
        // The other actions go on after a failure, because a full disk must not keep something online.
        let mut undone = Ok(());
        let mut failure = None;
        let change =
            |change: &mut dyn FnMut(&mut Slot)| executor.table.lock().get_mut(row).into_iter().for_each(change);
        for action in actions {
            match action {
                Action::Save(version) => {
                    let Version { publication, choices, lessor, .. } = *version;
                    saved = store.update_publication(&publication, &choices.encode(), lessor.map(|it| it.encode()));
                    change(&mut |slot| slot.record.is_unsaved = saved.is_err());
                }
                Action::Announce(announced, lessor) => match self.announce(row, &announced, lessor.as_deref()) {
                    Ok(offered) => executor.table.lock().add_offer(row, offered),
                    Err(cause) => failure = Some(cause),
                },
                Action::DropOffers { except } => {
                    let dropped = executor.table.lock().take_offers(row, except);
                    if self.node().is_long_away() {
                        // The clock may only have jumped. The rows are still listed then, and the node takes them over.
                        dropped.iter().flat_map(|rows| rows.lists.iter().chain([&rows.offer])).for_each(Offer::linger);
                    }
                }
                Action::SaveWithdrawal(ended) => {
                    undone = undone.and(self.save_withdrawals(&ended, &store.entries(row).unwrap_or_default()));
                    executor.has_withdrawals.notify_one();
                }
                Action::RevokeNow(urgent) => {
                    let rows = urgent.list_rows(&self.node().list_batch_revocations(urgent.find_hastened_key()));
                    if urgent.needs_post {
                        undone = undone.and(self.node().post_unlisted_revocations(&rows));
                    }
                    let key = rows.first().map(|revocation| revocation.id.key);
                    undone = undone.and(self.node().revoke(rows, urgent.is_kept));
                    self.name_revocations(row, key);
                }
                Action::RevokeLater(delayed) => {
                    let key = delayed.first().map(|delayed| delayed.row.id.key);
                    undone = undone.and(self.node().revoke_later(delayed));
                    self.name_revocations(row, key);
                }
                Action::PassOn(versions) => inherited = versions,
                Action::EndStreams(why) => {
                    change(&mut |slot| _ = std::mem::take(&mut slot.stream_end).send_replace(Some(why)))
                }
                Action::Warn { is_gone } => {
                    let [changed, gone] = &executor.warnings;
                    (if is_gone { gone } else { changed }).fetch_add(1, Ordering::Relaxed);
                }
                Action::Start(job) => drop(executor.jobs.try_send((row, job))),
            }
        }
        if let Some(problem) = failure {
            let _is_saved_later = self.carry_out(row, Event::AnnouncementFailed(problem.message));
        }
        Ok(saved.and(undone).map(|()| inherited)?)
    }
}

//! Keeps the catalogue ready for searches, and saves a large one over a restart.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use neblo_behaviour::Clock;
use neblo_behaviour::internal::{Catalogue, CatalogueEvent, CatalogueState, HandleExt};
use neblo_durable::{Durability, replace_file_with};
use parking_lot::RwLock;
use tokio::sync::watch;

use super::Context;
use crate::{
    formats::metadata::{lease::LeaseId, revocation::RevocationRow},
    node::run_blocking,
    problem::NodeProblem,
    storage::{
        deletion::{Proof, delete_file},
        index::{KeepingRow, Leases, Listing, SignedRows},
    },
    tasks,
};

/// Name of the saved catalogue in the data directory.
const FILE: &str = "catalogue";
/// A smaller catalogue loads within a moment, so it stays off the disk.
const WORTH_SAVING: usize = 64 * 1024;
/// A changed catalogue is saved after this time, and when the node stops.
const SAVE_AFTER: Duration = Duration::from_secs(900);
/// Changes that are applied together. A search waits for them.
const AT_ONCE: usize = 1_024;
/// A search waits until the catalogue has not changed for this long, but not longer than [`CALM_WITHIN`]. A busy leader sends three
/// changes a second, and the last one may have the file that somebody has just published.
const CALM_AFTER: Duration = Duration::from_millis(400);
const CALM_WITHIN: Duration = Duration::from_millis(1_200);

/// How far the listing is.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::node) struct Progress {
    state: CatalogueState,
    changed_at: Option<Instant>,
}

/// The catalogue in the form in which users search it.
#[derive(Debug)]
pub(in crate::node) struct HomeCatalogue {
    listing: Arc<RwLock<Listing>>,
    /// Nobody holds this lock for long, so tasks may take it. Take it after that of the listing.
    pub(in crate::node) leases: Arc<RwLock<Leases>>,
    /// Nobody takes another lock beside this one.
    pub(super) signed: Arc<RwLock<SignedRows>>,
    progress: watch::Sender<Progress>,
    clock: Clock,
}

impl HomeCatalogue {
    pub(super) fn new(clock: Clock) -> Self {
        Self {
            listing: Arc::default(),
            leases: Arc::default(),
            signed: Arc::default(),
            progress: watch::Sender::default(),
            clock,
        }
    }

    pub(in crate::node) fn state(&self) -> CatalogueState {
        self.progress.borrow().state
    }

    /// Reads the listing on a thread that may block.
    pub(in crate::node) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Listing) -> T + Send + 'static,
    ) -> Result<T, NodeProblem> {
        let listing = self.listing.clone();
        run_blocking(move || Ok(read(&listing.read()))).await
    }

    /// Waits until the catalogue has loaded, but not beyond `deadline`.
    pub(in crate::node) async fn wait_until_loaded(&self, deadline: Instant) -> CatalogueState {
        let mut progress = self.progress.subscribe();
        let _late =
            self.clock.timeout_at(deadline, progress.wait_for(|it| it.state != CatalogueState::Loading)).await.is_err();
        self.state()
    }

    /// Waits a moment if the catalogue is changing.
    pub(in crate::node) async fn wait_until_calm(&self) {
        let deadline = self.clock.now() + CALM_WITHIN;
        loop {
            let calm = self.progress.borrow().changed_at.map(|at| (at + CALM_AFTER).min(deadline));
            let Some(calm) = calm.filter(|calm| *calm > self.clock.now()) else { return };
            self.clock.sleep_until(calm).await;
        }
    }

    /// Waits a moment for a change. Returns whether one has come.
    pub(in crate::node) async fn wait_for_change(&self) -> bool {
        self.clock.timeout(CALM_AFTER, self.progress.subscribe().changed()).await.is_ok()
    }

    /// Returns a receiver that hears of each change.
    pub(in crate::node) fn watch(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// Waits until a search may find something else. A whole catalogue tells that. Otherwise, leaders are asked again after `pause`.
    pub(in crate::node) async fn wait_for_news(&self, changes: &mut watch::Receiver<Progress>, pause: Duration) {
        if self.state() == CatalogueState::Whole {
            let _has_stopped = changes.changed().await;
        } else {
            self.clock.sleep(pause).await;
        }
    }

    /// Applies changes. Returns the revocations that are new.
    async fn apply(
        &self,
        events: Vec<CatalogueEvent>,
        arrival: u64,
        today: u32,
    ) -> Result<Vec<RevocationRow>, NodeProblem> {
        let (listing, leases, signed) = (self.listing.clone(), self.leases.clone(), self.signed.clone());
        let applying = run_blocking(move || {
            let (mut state, mut revocations) = (None, Vec::new());
            for event in events {
                match event {
                    CatalogueEvent::Added(hit) | CatalogueEvent::Changed(hit) => {
                        let (place, row) = ((hit.subgroup, hit.registration), KeepingRow::read(&hit));
                        signed.write().insert(&hit);
                        let (mut listing, mut leases) = (listing.write(), leases.write());
                        leases.remove(place);
                        let revocation = row.and_then(|row| leases.insert(place, row, today));
                        revocation.iter().for_each(|row| update_copies(&mut listing, &leases, row.id));
                        revocations.extend(revocation);
                        if leases.is_revoked_copy(place) { listing.remove(place) } else { listing.insert(hit, arrival) }
                    }
                    CatalogueEvent::Removed { subgroup, registration } => {
                        listing.write().remove((subgroup, registration));
                        leases.write().remove((subgroup, registration));
                        signed.write().remove((subgroup, registration));
                    }
                    CatalogueEvent::State(new) => state = Some(new),
                    _ => {}
                }
            }
            Ok((state, revocations))
        });
        let (state, revocations) = applying.await?;
        let state = state.unwrap_or(self.state());
        self.progress.send_replace(Progress { state, changed_at: Some(self.clock.now()) });
        Ok(revocations)
    }

    /// Adds revocations that have not come through the catalogue. Returns the new ones. Blocks until searches have ended.
    pub(super) fn add_revocations(&self, mut rows: Vec<RevocationRow>) -> Vec<RevocationRow> {
        let (mut listing, mut leases) = (self.listing.write(), self.leases.write());
        rows.retain(|row| leases.add_revocation(row));
        rows.iter().for_each(|row| update_copies(&mut listing, &leases, row.id));
        self.notify_watchers();
        rows
    }

    /// Does the same for a stranger's revocation, as far as there is room.
    pub(super) fn add_untrusted_revocation(&self, row: RevocationRow, today: u32) -> Option<RevocationRow> {
        let (mut listing, mut leases) = (self.listing.write(), self.leases.write());
        let row = leases.add_untrusted_revocation(row, today)?;
        update_copies(&mut listing, &leases, row.id);
        self.notify_watchers();
        Some(row)
    }

    pub(super) fn notify_watchers(&self) {
        self.progress.send_modify(|_| {});
    }
}

/// Takes the copies of a revoked version out of searches, because their keeper may be away for days. They return if it turns out
/// that only some files are withdrawn.
fn update_copies(listing: &mut Listing, leases: &Leases, id: LeaseId) {
    for (_, hit) in leases.holders(id) {
        match leases.find_revocation(id) {
            Some(_) => listing.remove((hit.subgroup, hit.registration)),
            None => listing.insert(hit.clone(), 0),
        }
    }
}

impl Context {
    /// Starts the library's catalogue with the saved one. A missing or damaged file only makes the node load more.
    pub(in crate::node) async fn open_catalogue(&self) -> Catalogue {
        let saved = tokio::fs::read(self.data.path().join(FILE)).await;
        let saved = saved
            .inspect_err(|error| tracing::debug!(target: "neblo", %error, "no saved catalogue"))
            .unwrap_or_default();
        self.handle().resume_catalogue(&saved)
    }

    /// Applies the changes of the catalogue until the node stops.
    pub(in crate::node) async fn keep_catalogue(self: Arc<Self>, catalogue: Catalogue) {
        let clock = self.clock();
        let (mut changes, mut save_at) = (catalogue.ready_chunks(AT_ONCE), None);
        for arrival in 0.. {
            let next = match save_at {
                Some(at) => clock.timeout_at(at, changes.next()).await,
                None => Ok(changes.next().await),
            };
            match next {
                Ok(Some(events)) => {
                    save_at.get_or_insert_with(|| clock.now() + SAVE_AFTER);
                    match self.catalogue.apply(events, arrival, self.today()).await {
                        Ok(revocations) => self.save_revocations(revocations).await,
                        Err(problem) => tracing::warn!(target: "neblo", %problem, "cannot keep the catalogue"),
                    }
                }
                Ok(None) => return,
                Err(_) => {
                    save_at = None;
                    self.save_catalogue().await;
                }
            }
        }
    }

    pub(in crate::node) async fn save_catalogue(self: &Arc<Self>) {
        let context = self.clone();
        let saving = tasks::spawn_blocking(move || {
            let catalogue = context.handle().follow_rows();
            // The user may have replaced the data directory.
            let may_save = catalogue.state() != CatalogueState::Loading && context.store().is_in_place();
            if may_save { write_saved(context.data.path(), &catalogue.save()) } else { Ok(()) }
        });
        if let Ok(Err(error)) = saving.await {
            tracing::debug!(target: "neblo", %error, "cannot save the catalogue");
        }
    }

    /// Returns whether the catalogue has the publications of all leaders.
    pub(crate) async fn has_whole_catalogue(&self) -> bool {
        const LOADS_WITHIN: Duration = Duration::from_secs(10);
        self.catalogue.wait_until_loaded(self.clock().now() + LOADS_WITHIN).await != CatalogueState::Partial
    }
}

/// Replaces the saved catalogue, or removes it if the new one is small.
fn write_saved(data_dir: &Path, bytes: &[u8]) -> std::io::Result<()> {
    if bytes.len() < WORTH_SAVING {
        return delete_file(data_dir.join(FILE), Proof::Scratch);
    }
    // It is a cache.
    replace_file_with(&data_dir.join(FILE), bytes, Durability::Lazy)
}

//! Lists all publications of the network, without asking anybody.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use neblo_protocol::catalogue_rpc::SavedCatalogue;
use neblo_protocol::interface::{CatalogueState, Failure, Hit};

use super::Handle;
use crate::swarm::catalogue::{CatalogueEvent, RowFilter};
use crate::swarm::shared::Shared;

/// Time for which a search without hits waits for them. A friend may have sent the link a moment after publishing.
const NEWS_ARRIVE_WITHIN: Duration = Duration::from_millis(300);
/// Shortest time between two passes of a search over all rows. A loading catalogue changes with each frame.
const SEARCH_PAUSE: Duration = Duration::from_millis(50);

impl Handle {
    /// Returns a live list of all publications in the network. It begins with those that the node has already.
    ///
    /// The node loads the catalogue as it joins a subgroup. That holds about 100,000
    /// publications, in 40 MB of payloads at most. If some are missing, its state is [`Partial`](CatalogueState::Partial).
    /// With the paper's paths, it stays empty and partial.
    pub(crate) fn follow_rows(&self) -> Catalogue {
        self.resume_catalogue(&[])
    }

    /// Does the same with the bytes of [`Catalogue::save`] from an earlier run. The node then loads only what has changed.
    ///
    /// It ignores damaged bytes, and all bytes once it keeps a catalogue.
    pub(crate) fn resume_catalogue(&self, saved: &[u8]) -> Catalogue {
        let id = self.shared.next_number();
        self.shared.catalogue.lock().add_listener(id);
        self.start_catalogue(saved);
        Catalogue { shared: self.shared.clone(), id }
    }

    /// Lets the node keep the catalogue, unless it does already. Its searches use that from now on.
    pub(super) fn start_catalogue(&self, saved: &[u8]) {
        self.shared.catalogue.lock().is_followed = true;
        self.load_catalogue(saved);
    }

    /// Lets the node load the catalogue and its changes, unless it does already. The leader sees that.
    pub(in crate::swarm) fn load_catalogue(&self, saved: &[u8]) {
        let is_first = !std::mem::replace(&mut self.shared.catalogue.lock().is_started, true);
        if is_first {
            let saved = SavedCatalogue::from_bytes(saved).map(SavedCatalogue::into_shelves).unwrap_or_default();
            self.shared.note(|notes| notes.follow_catalogue = Some(saved));
        }
    }

    /// Waits until the catalogue has all that the leader lists now. A node that is alone cannot know that, so it waits for another.
    pub(crate) async fn wait_for_present_catalogue(&self) -> Result<(), Failure> {
        self.start_catalogue(&[]);
        // Nobody sees a search at home, so it needs no four people.
        let among_any = self.clone().with_weak_anonymity(true);
        let changes = self.shared.catalogue.lock().changes.clone();
        let loading = async {
            among_any.ready().await?;
            loop {
                let changed = changes.notified();
                if let Some(loaded) = self.shared.catalogue.lock().find_present_load() {
                    return loaded;
                }
                changed.await;
            }
        };
        among_any.wait_until_deadline(loading).await
    }

    /// Returns whether a leader may list a row with this key now. It asks nobody.
    pub(crate) async fn may_be_listed(&self, key: [u8; 32]) -> Result<bool, Failure> {
        self.wait_for_present_catalogue().await?;
        let filter = RowFilter::new(move |row| row.key == key);
        let (hits, state) = self.search_catalogue(&filter, Duration::ZERO).await;
        Ok(!hits.is_empty() || state != CatalogueState::Whole)
    }

    /// Waits until the catalogue's first load has ended.
    pub(super) async fn wait_for_first_load(&self) -> Result<(), Failure> {
        let changes = self.shared.catalogue.lock().changes.clone();
        let loading = async {
            loop {
                let changed = changes.notified();
                if let Some(loaded) = self.shared.catalogue.lock().find_first_load() {
                    return loaded;
                }
                changed.await;
            }
        };
        match self.clock().timeout(self.deadline, loading).await {
            Ok(loaded) => loaded,
            // Nobody sees a search at home, so any number of members is enough.
            Err(_) => Err(self.explain_timeout(true).await),
        }
    }

    /// Finds rows in the catalogue. Without any, it waits a moment, or up to `window` while the catalogue loads or catches up.
    pub(super) async fn search_catalogue(&self, filter: &RowFilter, window: Duration) -> (Vec<Hit>, CatalogueState) {
        let began = self.clock().now();
        let mut searched = None;
        let changes = self.shared.catalogue.lock().changes.clone();
        loop {
            let changed = changes.notified();
            let searched_at = self.clock().now();
            let (hits, state) = {
                let copy = self.shared.catalogue.lock();
                let is_new = searched.replace(copy.version) != Some(copy.version);
                let hits = if is_new { copy.find(filter) } else { Vec::new() };
                (hits, copy.find_search_state())
            };
            let patience = match state {
                CatalogueState::Loading => window,
                CatalogueState::Whole => NEWS_ARRIVE_WITHIN.min(window),
                _ => Duration::ZERO,
            };
            if !hits.is_empty() || self.clock().elapsed(began) >= patience {
                return (hits, state);
            }
            let _is_late = self.clock().timeout(patience.saturating_sub(self.clock().elapsed(began)), changed).await;
            self.clock().sleep_until(searched_at + SEARCH_PAUSE).await;
        }
    }
}

/// A live list of all publications: a stream of [`CatalogueEvent`]s. `Handle::follow_rows` returns it.
///
/// A slow reader misses no change, but may see several as one. The stream ends when the node shuts down.
pub struct Catalogue {
    shared: Arc<Shared>,
    id: u64,
}

impl Catalogue {
    /// Returns the next event, if there is one already.
    pub fn try_next_event(&mut self) -> Option<CatalogueEvent> {
        self.shared.catalogue.lock().take_event(self.id)
    }

    /// Returns how much of the network the catalogue covers now.
    pub fn state(&self) -> CatalogueState {
        self.shared.catalogue.lock().state
    }

    /// Returns all publications that the catalogue has now.
    pub fn list(&self) -> Vec<Hit> {
        self.shared.catalogue.lock().rows.iter().map(|((subgroup, _), row)| row.to_hit(*subgroup)).collect()
    }

    /// Encodes all publications for `Handle::resume_catalogue`. All members have the same, so the bytes say nothing about the user.
    pub fn save(&self) -> Vec<u8> {
        let copy = self.shared.catalogue.lock();
        let saved = SavedCatalogue::new(copy.rows.iter().map(|((subgroup, _), row)| (*subgroup, row.clone())));
        drop(copy);
        saved.to_bytes()
    }
}

impl std::fmt::Debug for Catalogue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Catalogue").finish_non_exhaustive()
    }
}

impl Stream for Catalogue {
    type Item = CatalogueEvent;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<CatalogueEvent>> {
        self.shared.catalogue.lock().poll_event(self.id, cx)
    }
}

impl Drop for Catalogue {
    fn drop(&mut self) {
        self.shared.catalogue.lock().remove_listener(self.id);
    }
}

//! The offers that keep this node's publications announced.

use std::collections::BTreeMap;

use neblo_behaviour::swarm::{Offer, OfferState, PublicationId};
use parking_lot::Mutex;

use crate::store::PublicationRow;

/// The offers of each publication. While one is renewed, it has two. Removing an offer withdraws it.
#[derive(Debug, Default)]
pub(super) struct Announcements(Mutex<Maps>);

/// Both directions, because a node may have thousands.
#[derive(Debug, Default)]
struct Maps {
    rows: BTreeMap<PublicationId, PublicationRow>,
    offers: BTreeMap<PublicationRow, BTreeMap<PublicationId, Offer>>,
}

impl Announcements {
    pub(super) fn add(&self, row: PublicationRow, offer: Offer) {
        let mut maps = self.0.lock();
        maps.rows.insert(offer.id(), row);
        maps.offers.entry(row).or_default().insert(offer.id(), offer);
    }

    /// Withdraws the offers of a publication whose ids `is_meant` selects.
    pub(super) fn withdraw_some(&self, row: PublicationRow, is_meant: impl Fn(&PublicationId) -> bool) {
        let Maps { rows, offers } = &mut *self.0.lock();
        let Some(of_row) = offers.get_mut(&row) else { return };
        of_row.retain(|id, _| {
            if is_meant(id) {
                rows.remove(id);
            }
            !is_meant(id)
        });
        if of_row.is_empty() {
            offers.remove(&row);
        }
    }

    pub(super) fn withdraw(&self, row: PublicationRow) {
        self.withdraw_some(row, |_| true);
    }

    /// Finds the database row of an announced publication.
    pub(super) fn find_row(&self, id: &PublicationId) -> Option<PublicationRow> {
        self.0.lock().rows.get(id).copied()
    }

    pub(super) fn list(&self, row: PublicationRow) -> Vec<PublicationId> {
        self.0.lock().offers.get(&row).into_iter().flat_map(BTreeMap::keys).copied().collect()
    }

    /// Returns the state of the best offer of a publication.
    pub(super) fn state(&self, row: PublicationRow) -> OfferState {
        let maps = self.0.lock();
        let states = maps.offers.get(&row).into_iter().flat_map(BTreeMap::values).map(Offer::state);
        states.max_by_key(|state| *state == OfferState::Held).unwrap_or(OfferState::Announcing)
    }
}

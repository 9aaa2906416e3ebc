//! The offers that keep this node's publications announced.

use std::collections::BTreeMap;

use neblo_behaviour::swarm::{OfferState, PublicationId};
use parking_lot::Mutex;

use super::rows::OfferedRows;
use crate::storage::store::PublicationRow;

/// The offers of each publication. While one is renewed, it has two. Removing an offer withdraws it.
#[derive(Debug, Default)]
pub(super) struct Announcements(Mutex<Maps>);

/// Both directions, because a node may have thousands.
#[derive(Debug, Default)]
struct Maps {
    rows: BTreeMap<PublicationId, PublicationRow>,
    offers: BTreeMap<PublicationRow, BTreeMap<PublicationId, OfferedRows>>,
}

impl Announcements {
    pub(super) fn add(&self, row: PublicationRow, rows: OfferedRows) {
        let mut maps = self.0.lock();
        maps.rows.insert(rows.offer.id(), row);
        maps.offers.entry(row).or_default().insert(rows.offer.id(), rows);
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

    pub(super) fn withdraw_all(&self) {
        *self.0.lock() = Maps::default();
    }

    /// Finds the database row of an announced publication.
    pub(super) fn find_row(&self, id: &PublicationId) -> Option<PublicationRow> {
        self.0.lock().rows.get(id).copied()
    }

    pub(super) fn list(&self, row: PublicationRow) -> Vec<PublicationId> {
        self.0.lock().offers.get(&row).into_iter().flat_map(BTreeMap::keys).copied().collect()
    }

    /// Counts the rows that only list the files of folders, and those of them that a leader holds.
    pub(super) fn count_lists(&self) -> (usize, usize) {
        let maps = self.0.lock();
        let lists = || maps.offers.values().flat_map(BTreeMap::values).flat_map(|rows| &rows.lists);
        (lists().count(), lists().filter(|list| list.state() == OfferState::Held).count())
    }

    /// Returns the state of the best offer of a publication.
    pub(super) fn state(&self, row: PublicationRow) -> OfferState {
        let maps = self.0.lock();
        let states = maps.offers.get(&row).into_iter().flat_map(BTreeMap::values).map(|rows| rows.offer.state());
        states.max_by_key(|state| *state == OfferState::Held).unwrap_or(OfferState::Announcing)
    }
}

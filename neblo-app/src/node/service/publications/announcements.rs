//! The announcements of this node's publications.

use std::collections::{BTreeMap, BTreeSet};

use neblo_behaviour::protocol::interface::PublicationId;
use parking_lot::{Mutex, MutexGuard};

use crate::store::PublicationRow;

/// The announcements that a leader acknowledged. While a publication is renewed, it has two.
#[derive(Debug, Default)]
pub(super) struct Announcements(Mutex<Maps>);

/// Both directions, because a node may have thousands.
#[derive(Debug, Default)]
struct Maps {
    rows: BTreeMap<PublicationId, PublicationRow>,
    ids: BTreeMap<PublicationRow, BTreeSet<PublicationId>>,
}

impl Announcements {
    pub(super) fn add(&self, id: PublicationId, row: PublicationRow) {
        let mut maps = self.lock();
        maps.rows.insert(id, row);
        maps.ids.entry(row).or_default().insert(id);
    }

    pub(super) fn remove(&self, id: &PublicationId) {
        let mut maps = self.lock();
        let Some(row) = maps.rows.remove(id) else { return };
        let is_last = maps.ids.get_mut(&row).is_some_and(|ids| ids.remove(id) && ids.is_empty());
        if is_last {
            maps.ids.remove(&row);
        }
    }

    /// Finds the database row of an announced publication.
    pub(super) fn find_row(&self, id: &PublicationId) -> Option<PublicationRow> {
        self.lock().rows.get(id).copied()
    }

    pub(super) fn list(&self, row: PublicationRow) -> Vec<PublicationId> {
        self.lock().ids.get(&row).into_iter().flatten().copied().collect()
    }

    fn lock(&self) -> MutexGuard<'_, Maps> {
        self.0.lock()
    }
}

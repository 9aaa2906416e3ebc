//! Revocations that wait for no batch.

use super::lessor::{Ending, Lessor};
use crate::formats::metadata::{
    lease::LeaseKey,
    revocation::{RevocationRow, Scope},
};

/// Revocations that go out at once.
pub(crate) struct UrgentRevocations {
    pub(super) lessor: Lessor,
    pub(super) rows: Vec<RevocationRow>,
    /// With an ending, the rows are for whole versions.
    pub(super) ending: Option<Ending>,
    pub(super) today: u32,
    /// Whether a keeper has a copy, even if the catalogue does not list it now.
    pub(crate) is_kept: bool,
    /// Whether a copy may have no row, so that only a post reaches its keeper.
    pub(crate) needs_post: bool,
}

impl UrgentRevocations {
    /// Returns the key whose waiting revocations they take along. Earlier versions must not stay listed until the batch.
    pub(crate) fn find_hastened_key(&self) -> Option<LeaseKey> {
        self.ending.map(|_| self.lessor.key)
    }

    /// Lists its rows, and those that replace the `hastened` ones.
    pub(crate) fn list_rows(&self, hastened: &[RevocationRow]) -> Vec<RevocationRow> {
        let sign_again = |row: &RevocationRow| {
            let ending = self.ending.filter(|_| row.scope() != Scope::Final).unwrap_or(Ending::Unpublished);
            self.lessor.sign_revocation(row.id.serial, ending, self.today)
        };
        self.rows.iter().cloned().chain(hastened.iter().map(sign_again)).collect()
    }
}

//! The leases of this node's publications, and the revocations that it knows.

use rusqlite::params;

use super::{Store, StoreError};
use crate::formats::metadata::{lease::LeaseId, revocation::RevocationRow};

/// Deletes all rows of one version. Each key begins with the version's id.
const DELETE_VERSION: &str = "DELETE FROM revocations WHERE lease BETWEEN ? AND ?";

fn find_key_range(id: LeaseId) -> [Vec<u8>; 2] {
    [id.to_bytes(), [&id.to_bytes()[..], &[u8::MAX; 32]].concat()]
}

impl Store {
    /// Saves rows that say something new. One for a whole version replaces all others of that version.
    pub(crate) fn add_revocations(&self, rows: &[RevocationRow]) -> Result<(), StoreError> {
        let sql = "INSERT OR REPLACE INTO revocations (lease, last_day, signed) VALUES (?, ?, ?)";
        self.write(|tx| {
            for row in rows {
                if row.is_for_whole_version() {
                    tx.execute(DELETE_VERSION, find_key_range(row.id))?;
                }
                tx.execute(sql, params![[&row.id.to_bytes()[..], &row.digest()].concat(), row.last_day, row.encode()])?;
            }
            Ok(())
        })
    }

    pub(crate) fn revocations(&self) -> Result<Vec<RevocationRow>, StoreError> {
        let saved: Vec<Vec<u8>> =
            self.read(|db| db.prepare("SELECT signed FROM revocations")?.query_map([], |row| row.get(0))?.collect())?;
        Ok(saved.iter().filter_map(|bytes| RevocationRow::decode_unverified(bytes)).collect())
    }

    /// The revocations that travel as posts: the hex digits and the state of each.
    pub(crate) fn list_posted_revocations(&self) -> Result<Vec<(String, String)>, StoreError> {
        let sql = "SELECT digits, state FROM posted_revocations";
        self.read(|db| db.prepare(sql)?.query_map([], |row| row.try_into())?.collect())
    }

    /// Saves some of those. One without a state is deleted.
    pub(crate) fn save_posted_revocations(&self, changes: &[(&str, Option<String>)]) -> Result<(), StoreError> {
        self.write(|tx| {
            for (digits, state) in changes {
                match state {
                    Some(state) => {
                        tx.execute("INSERT OR REPLACE INTO posted_revocations VALUES (?, ?)", params![digits, state])?
                    }
                    None => tx.execute("DELETE FROM posted_revocations WHERE digits = ?", [digits])?,
                };
            }
            Ok(())
        })
    }

    pub(crate) fn remove_revocations(&self, ids: &[LeaseId]) -> Result<(), StoreError> {
        self.write(|tx| ids.iter().try_for_each(|id| tx.execute(DELETE_VERSION, find_key_range(*id)).map(drop)))
    }
}

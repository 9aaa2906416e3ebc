//! The leases of this node's publications, and the revocations that it knows.

use rusqlite::params;

use super::{PublicationRow, Store, StoreError};
use crate::{
    cbor,
    metadata::{MAX_ENCODED, lease::Revocation},
};

impl Store {
    pub(crate) fn publication_lease(&self, row: PublicationRow) -> Result<Option<String>, StoreError> {
        self.read_value("SELECT lease FROM publications WHERE id = ?", [row])
    }

    /// Returns the leases of all publications that have one.
    pub(crate) fn publication_leases(&self) -> Result<Vec<(PublicationRow, String)>, StoreError> {
        self.read(|db| {
            db.prepare("SELECT id, lease FROM publications WHERE lease IS NOT NULL")?
                .query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?
                .collect()
        })
    }

    /// Replaces a lease. Returns false if it is no longer the one `before`.
    pub(crate) fn swap_publication_lease(
        &self,
        row: PublicationRow,
        before: Option<&str>,
        after: Option<&str>,
    ) -> Result<bool, StoreError> {
        self.execute("UPDATE publications SET lease = ? WHERE id = ? AND lease IS ?", params![after, row, before])
    }

    pub(crate) fn add_revocations(&self, revocations: &[Revocation]) -> Result<(), StoreError> {
        let sql = "INSERT OR REPLACE INTO revocations (lease, last_day, signed) VALUES (?, ?, ?)";
        self.write(|tx| {
            revocations
                .iter()
                .try_for_each(|it| tx.execute(sql, params![it.id.to_bytes(), it.last_day, it.encode()]).map(drop))
        })
    }

    pub(crate) fn revocations(&self) -> Result<Vec<Revocation>, StoreError> {
        let saved: Vec<Vec<u8>> =
            self.read(|db| db.prepare("SELECT signed FROM revocations")?.query_map([], |row| row.get(0))?.collect())?;
        Ok(saved.iter().filter_map(|bytes| cbor::decode(bytes, MAX_ENCODED).ok()).collect())
    }

    pub(crate) fn remove_expired_revocations(&self, today: u32) -> Result<(), StoreError> {
        self.execute("DELETE FROM revocations WHERE last_day < ?", [today]).map(drop)
    }
}

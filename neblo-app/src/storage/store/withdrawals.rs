//! Rows that this node no longer offers, and that a leader may still list. Only their keys are saved, so no name stays on the disk.

use rusqlite::params;

use super::{Publication, Store, StoreError};

/// Most saved withdrawals: five for each possible publication. The oldest goes first, and its row then expires by itself.
const MAX_WITHDRAWALS: i64 = 50_000;

/// A row to withdraw.
#[derive(Clone, Copy)]
pub(crate) struct Withdrawal {
    pub(crate) secret_key: [u8; 32],
    pub(crate) allow_weak: bool,
    /// The secret key of its publication.
    pub(crate) owner: [u8; 32],
}

/// Deletes the withdrawals that were saved in case a publication's new key would never be.
pub(super) fn adopt_key(db: &rusqlite::Connection, publication: &Publication) -> rusqlite::Result<()> {
    let sql = "DELETE FROM withdrawals
               WHERE owner = ?1 AND NOT EXISTS (SELECT 1 FROM publications WHERE id = ?2 AND secret_key = ?1)";
    db.prepare_cached(sql)?.execute(params![&publication.secret_key[..], publication.row]).map(drop)
}

impl Store {
    /// Saves the rows of a publication by their secret keys. They count once it is removed, lost, or announced under another key.
    pub(crate) fn add_withdrawals(&self, of: &Publication, secret_keys: &[[u8; 32]]) -> Result<(), StoreError> {
        self.write(|tx| {
            let sql =
                "INSERT OR REPLACE INTO withdrawals (secret_key, owner, expiry_day, allow_weak) VALUES (?, ?, ?, ?)";
            for key in secret_keys {
                tx.prepare_cached(sql)?.execute(params![&key[..], &of.secret_key[..], of.expiry_day, of.allow_weak])?;
            }
            let sql = "DELETE FROM withdrawals WHERE id <= (SELECT max(id) FROM withdrawals) - ?";
            tx.prepare_cached(sql)?.execute([MAX_WITHDRAWALS]).map(drop)
        })
    }

    /// Returns the rows to withdraw, and deletes those that have expired before `today`.
    pub(crate) fn withdrawals(&self, today: u32) -> Result<Vec<Withdrawal>, StoreError> {
        self.write(|tx| {
            tx.execute("DELETE FROM withdrawals WHERE expiry_day < ?", [today])?;
            tx.prepare(
                "SELECT secret_key, allow_weak, owner FROM withdrawals
                 WHERE owner NOT IN (SELECT secret_key FROM publications WHERE state <> 2)",
            )?
            .query_map([], |row| {
                Ok(Withdrawal { secret_key: row.get(0)?, allow_weak: row.get(1)?, owner: row.get(2)? })
            })?
            .collect()
        })
    }

    pub(crate) fn remove_withdrawals(&self, secret_keys: &[[u8; 32]]) -> Result<(), StoreError> {
        let sql = "DELETE FROM withdrawals WHERE secret_key = ?";
        self.write(|tx| secret_keys.iter().try_for_each(|key| tx.execute(sql, [&key[..]]).map(drop)))?;
        self.wipe()
    }
}

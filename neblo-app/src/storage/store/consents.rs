//! The consent to weak anonymity that commands have saved in rows.

use super::{Store, StoreError};

impl Store {
    /// Takes the consent from all rows.
    pub(crate) fn clear_consents(&self) -> Result<(), StoreError> {
        self.write(|tx| {
            tx.execute_batch(
                "UPDATE publications SET allow_weak = 0 WHERE allow_weak;
                 UPDATE downloads SET allow_weak = 0 WHERE allow_weak;
                 UPDATE withdrawals SET allow_weak = 0 WHERE allow_weak;",
            )
        })
    }

    /// Counts the downloads with a consent that run or follow a link.
    pub(crate) fn count_weak_downloads(&self) -> Result<usize, StoreError> {
        let sql = "SELECT count(*) FROM downloads WHERE allow_weak AND state = 0";
        self.read(|db| db.query_row(sql, [], |row| row.get::<_, u32>(0))).map(|count| count as usize)
    }
}

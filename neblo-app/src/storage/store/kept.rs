//! The copies that this node keeps for others, and those that its user has refused.

use neblo_durable::Durability;
use rusqlite::{Row, params};
use serde::{Deserialize, Serialize};

use super::{Store, StoreError};
use crate::{
    formats::metadata::{
        Metadata,
        kept_copy::{CopyState, KeptCopy, REPLACED_FOR_DAYS, Standing},
        lease::{Lease, LeaseId, LeaseKey},
    },
    storage::content::Root,
};

/// A publication that the user does not want to keep, in any version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RefusedCopy {
    pub(crate) key: LeaseKey,
    pub(crate) root: Root,
    pub(crate) name: String,
}

/// Reads a copy of release 0.2.2. `None` if its publisher's row is damaged.
fn read_released_copy(row: &Row<'_>) -> rusqlite::Result<Option<KeptCopy>> {
    let (payload, last_day): (Vec<u8>, u32) = (row.get("payload")?, row.get("last_day")?);
    let Ok(metadata) = Metadata::decode(&payload) else { return Ok(None) };
    let Some(lease) = Lease::read(&payload, &metadata) else { return Ok(None) };
    let (state, standing) = match row.get("state")? {
        1 => (CopyState::Whole, Standing::Current),
        2 => (CopyState::Damaged, Standing::Current),
        3 => (CopyState::Fetching, Standing::Replaced(last_day.saturating_sub(REPLACED_FOR_DAYS))),
        _ => (CopyState::Fetching, Standing::Current),
    };
    let admitted = row.get::<_, i64>("admitted")?.cast_unsigned();
    Ok(Some(KeptCopy {
        state,
        standing,
        space: row.get::<_, i64>("space")?.cast_unsigned(),
        active_day: row.get("checked_day")?,
        checked_day: row.get("checked_day")?,
        ..KeptCopy::new(metadata, Metadata::decode_since(&payload), lease, admitted)
    }))
}

impl Store {
    /// Returns the copies. It converts those of release 0.2.2 first.
    pub(crate) fn kept_copies(&self) -> Result<Vec<KeptCopy>, StoreError> {
        let released: Vec<_> =
            self.read(|db| db.prepare("SELECT * FROM kept_copies")?.query_map([], read_released_copy)?.collect())?;
        if !released.is_empty() {
            self.write(|tx| {
                released.iter().flatten().try_for_each(|copy| insert_copy(tx, copy))?;
                tx.execute("DELETE FROM kept_copies", [])
            })?;
        }
        let read = |row: &Row<'_>| Ok(KeptCopy::decode(&row.get::<_, Vec<u8>>(0)?));
        let saved: Vec<_> =
            self.read(|db| db.prepare("SELECT record FROM kept_records")?.query_map([], read)?.collect())?;
        Ok(saved.into_iter().flatten().collect())
    }

    pub(crate) fn save_kept_copies(&self, copies: &[KeptCopy], durability: Durability) -> Result<(), StoreError> {
        let insert = |db: &rusqlite::Connection| copies.iter().try_for_each(|copy| insert_copy(db, copy));
        if durability == Durability::Lazy { self.write_lazily(|tx| insert(tx)) } else { self.write(|tx| insert(tx)) }
    }

    /// Lets a copy outlast a power cut that was saved lazily. It writes the present row again, so it cannot undo a later change.
    pub(crate) fn sync_kept_copy(&self, id: LeaseId) -> Result<(), StoreError> {
        let sql = "INSERT OR REPLACE INTO kept_records SELECT lease, record FROM kept_records WHERE lease = ?";
        self.execute(sql, [id.to_bytes()]).map(drop)
    }

    pub(crate) fn remove_kept_copies(&self, ids: &[LeaseId]) -> Result<(), StoreError> {
        let sql = "DELETE FROM kept_records WHERE lease = ?";
        self.write(|tx| ids.iter().try_for_each(|id| tx.execute(sql, [id.to_bytes()]).map(drop)))?;
        self.wipe()
    }

    pub(crate) fn refused_copies(&self) -> Result<Vec<RefusedCopy>, StoreError> {
        let read = |row: &Row<'_>| Ok(RefusedCopy { key: row.get(0)?, root: row.get(1)?, name: row.get(2)? });
        self.read(|db| db.prepare("SELECT key, root, name FROM refused_copies")?.query_map([], read)?.collect())
    }

    pub(crate) fn set_refused(&self, copy: &RefusedCopy, is_refused: bool) -> Result<(), StoreError> {
        let RefusedCopy { key, root, name } = copy;
        self.write(|tx| match is_refused {
            true => tx.execute("INSERT OR REPLACE INTO refused_copies VALUES (?, ?, ?)", params![key, root, name]),
            false => tx.execute("DELETE FROM refused_copies WHERE key = ? OR root = ?", [key, root]),
        })
        .map(drop)
    }
}

fn insert_copy(db: &rusqlite::Connection, copy: &KeptCopy) -> rusqlite::Result<()> {
    let record = copy.encode().map_err(|error| rusqlite::Error::ToSqlConversionFailure(error.into()))?;
    db.prepare_cached("INSERT OR REPLACE INTO kept_records VALUES (?, ?)")?
        .execute([copy.id().to_bytes(), record])
        .map(drop)
}

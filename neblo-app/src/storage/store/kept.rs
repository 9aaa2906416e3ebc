//! The copies that this node keeps for others, and those that its user has refused.

use rusqlite::{Row, params};

use super::{Store, StoreError};
use crate::{
    content::Root,
    metadata::lease::{LeaseId, LeaseKey},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CopyState {
    /// It was never complete.
    Fetching = 0,
    Whole = 1,
    /// Some files are damaged or gone.
    Damaged = 2,
    /// Nobody may fetch it. Its files wait for the next version.
    Replaced = 3,
}

/// A copy of one version of a publication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeptCopy {
    pub(crate) id: LeaseId,
    pub(crate) root: Root,
    pub(crate) is_folder: bool,
    pub(crate) last_day: u32,
    /// Bytes that it takes on the disk when it is whole.
    pub(crate) space: u64,
    pub(crate) state: CopyState,
    /// When the keeper took its first version, in seconds since 1970.
    pub(crate) admitted: u64,
    /// The day on which its files were last checked, or some of them arrived.
    pub(crate) checked_day: u32,
}

/// A publication that the user does not want to keep, in any version.
#[derive(Clone, Debug)]
pub(crate) struct RefusedCopy {
    pub(crate) key: LeaseKey,
    pub(crate) root: Root,
    pub(crate) name: String,
}

const COLUMNS: &str = "key, serial, root, is_folder, last_day, space, state, admitted, checked_day";
const IS_MEANT: &str = "key = ?1 AND serial = ?2";

fn read_copy(row: &Row<'_>) -> rusqlite::Result<KeptCopy> {
    let states = [CopyState::Whole, CopyState::Damaged, CopyState::Replaced];
    let code: u8 = row.get(6)?;
    Ok(KeptCopy {
        id: LeaseId { key: row.get(0)?, serial: row.get::<_, i64>(1)?.cast_unsigned() },
        root: row.get(2)?,
        is_folder: row.get(3)?,
        last_day: row.get(4)?,
        space: row.get::<_, i64>(5)?.cast_unsigned(),
        state: states.into_iter().find(|state| *state as u8 == code).unwrap_or(CopyState::Fetching),
        admitted: row.get::<_, i64>(7)?.cast_unsigned(),
        checked_day: row.get(8)?,
    })
}

impl Store {
    pub(crate) fn kept_copies(&self) -> Result<Vec<KeptCopy>, StoreError> {
        self.read(|db| db.prepare(&format!("SELECT {COLUMNS} FROM kept_copies"))?.query_map([], read_copy)?.collect())
    }

    /// Returns the publisher's row of a copy.
    pub(crate) fn kept_payload(&self, id: LeaseId) -> Result<Option<Vec<u8>>, StoreError> {
        let sql = format!("SELECT payload FROM kept_copies WHERE {IS_MEANT}");
        self.read_value(&sql, params![id.key, id.serial.cast_signed()])
    }

    pub(crate) fn add_kept_copy(&self, copy: &KeptCopy, payload: &[u8]) -> Result<(), StoreError> {
        let KeptCopy { id, root, is_folder, last_day, space, state, admitted, checked_day } = *copy;
        let [serial, space, admitted] = [id.serial, space, admitted].map(u64::cast_signed);
        let sql =
            format!("INSERT OR REPLACE INTO kept_copies ({COLUMNS}, payload) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)");
        let values =
            params![id.key, serial, root, is_folder, last_day, space, state as u8, admitted, checked_day, payload];
        self.execute(&sql, values).map(drop)
    }

    /// Saves state, last day and day of the last check, and perhaps a row with a newer lease.
    pub(crate) fn update_kept_copy(&self, copy: &KeptCopy, payload: Option<&[u8]>) -> Result<(), StoreError> {
        let KeptCopy { id, state, last_day, checked_day, .. } = *copy;
        let sql = format!(
            "UPDATE kept_copies SET state = ?3, last_day = ?4, checked_day = ?5, payload = coalesce(?6, payload) WHERE {IS_MEANT}"
        );
        self.execute(&sql, params![id.key, id.serial.cast_signed(), state as u8, last_day, checked_day, payload])
            .map(drop)
    }

    pub(crate) fn remove_kept_copies(&self, ids: &[LeaseId]) -> Result<(), StoreError> {
        let sql = format!("DELETE FROM kept_copies WHERE {IS_MEANT}");
        self.write(|tx| {
            ids.iter().try_for_each(|id| tx.execute(&sql, params![id.key, id.serial.cast_signed()]).map(drop))
        })?;
        self.wipe()
    }

    pub(crate) fn refused_copies(&self) -> Result<Vec<RefusedCopy>, StoreError> {
        let read = |row: &Row<'_>| Ok(RefusedCopy { key: row.get(0)?, root: row.get(1)?, name: row.get(2)? });
        self.read(|db| db.prepare("SELECT key, root, name FROM refused_copies")?.query_map([], read)?.collect())
    }

    pub(crate) fn set_refused(&self, copy: &RefusedCopy, is_refused: bool) -> Result<(), StoreError> {
        match is_refused {
            true => self.execute(
                "INSERT OR REPLACE INTO refused_copies VALUES (?, ?, ?)",
                params![copy.key, copy.root, copy.name],
            ),
            false => self.execute("DELETE FROM refused_copies WHERE key = ? OR root = ?", [copy.key, copy.root]),
        }
        .map(drop)
    }
}

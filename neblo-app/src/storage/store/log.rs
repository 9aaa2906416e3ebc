//! Keeps the database's file and its write-ahead log together.
//!
//! SQLite applies any log that lies beside the file. After a user has restored only the file, that would mix two states. So each run
//! of a node gives the database a new id, which is SQLite's `application_id`, and each change repeats it in the log.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use rusqlite::{Connection, config::DbConfig, ffi};

use super::{Store, StoreError, open_connection};

const ID: &str = "application_id";
/// The place of the id in the file's header (<https://sqlite.org/fileformat.html>).
const ID_OFFSET: usize = 68;

impl Store {
    /// Gives the database a new id, so that no earlier backup fits the log of this run.
    pub(crate) fn begin_run(&self) -> Result<(), StoreError> {
        // Until the file has the new id too, the log must hold nothing else.
        let renew = |db: &Connection| fold_log(db).and_then(|()| db.pragma_update(None, ID, rand::random::<i32>()));
        match self.read(renew) {
            Ok(()) => self.read(fold_log),
            // A node also starts on a full disk, or beside a program that reads its database. File and log still agree.
            Err(StoreError::DiskFull { .. } | StoreError::Database { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Moves the log into the file, which is then whole by itself. So does each later change.
    pub(crate) fn end_run(&self) -> Result<(), StoreError> {
        self.read(|db| {
            db.pragma_update(None, "synchronous", "FULL")?;
            db.pragma_update(None, "wal_autocheckpoint", 1)?;
            fold_log(db)
        })
    }
}

fn fold_log(db: &Connection) -> rusqlite::Result<()> {
    let is_blocked = db.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))?;
    if is_blocked { Err(rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_BUSY), None)) } else { Ok(()) }
}

/// Puts the id into the log, as a part of the open transaction.
pub(super) fn repeat_id(db: &Connection) -> rusqlite::Result<()> {
    db.pragma_update(None, ID, read_id(db)?)
}

fn read_id(db: &Connection) -> rusqlite::Result<i32> {
    db.pragma_query_value(None, ID, |row| row.get(0))
}

/// Renames a log that belongs to another state of the database at `path`.
pub(super) fn set_foreign_log_aside(path: &Path) -> Result<(), StoreError> {
    let log = add_suffix(path, "-wal");
    if !log.metadata().is_ok_and(|log| log.len() > 0) {
        return Ok(());
    }
    // Opening the database reports what is wrong with a file that has no id.
    let Some(in_file) = read_id_of_file(path) else { return Ok(()) };
    let Ok(in_log) = read_id_through_log(path, true).or_else(|_| read_id_through_log(path, false)) else {
        return Ok(());
    };
    if in_log == in_file {
        return Ok(());
    }
    let suffix = format!("-wal.aside-{in_log:08x}");
    fs::rename(&log, add_suffix(path, &suffix))
        .and_then(|()| neblo_durable::sync_folder_of(path))
        .map_err(|source| StoreError::Open { path: path.to_owned(), source })?;
    let name = super::FILE_NAME;
    tracing::warn!(target: "neblo", "{name} was restored without its log, so the log that lay beside it is now {name}{suffix}");
    Ok(())
}

fn add_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn read_id_of_file(path: &Path) -> Option<i32> {
    let mut header = [0; ID_OFFSET + size_of::<i32>()];
    File::open(path).ok()?.read_exact(&mut header).ok()?;
    header.last_chunk().copied().map(i32::from_be_bytes)
}

/// It changes neither file nor log.
fn read_id_through_log(path: &Path, is_shared: bool) -> rusqlite::Result<i32> {
    let db = open_connection(path, is_shared)?;
    db.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    read_id(&db)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::store::FILE_NAME;

    const LOG: &str = "neblo.sqlite-wal";

    fn copy(from: &Path, to: &Path, name: &str) {
        fs::copy(from.join(name), to.join(name)).unwrap();
    }

    fn read_state(dir: &Path) -> Option<String> {
        Store::open(dir).unwrap().setting("state").unwrap()
    }

    #[test]
    fn after_the_end_of_a_run_the_file_is_whole_by_itself() {
        let [dir, backup] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let store = Store::open(dir.path()).unwrap();
        store.begin_run().unwrap();
        store.set_setting("state", "early").unwrap();
        store.end_run().unwrap();
        for state in ["early", "late"] {
            copy(dir.path(), backup.path(), FILE_NAME);
            assert_eq!(read_state(backup.path()).as_deref(), Some(state));
            store.set_setting("state", "late").unwrap();
        }
    }

    #[test]
    fn a_log_counts_only_beside_its_own_file() {
        let [dir, crashed, restored] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let store = Store::open(dir.path()).unwrap();
        store.begin_run().unwrap();
        store.set_setting("state", "old").unwrap();
        store.end_run().unwrap();
        copy(dir.path(), restored.path(), FILE_NAME);
        drop(store);

        let store = Store::open(dir.path()).unwrap();
        store.begin_run().unwrap();
        store.set_setting("state", "new").unwrap();
        copy(dir.path(), crashed.path(), FILE_NAME);
        copy(dir.path(), crashed.path(), LOG);
        assert_eq!(read_state(crashed.path()).as_deref(), Some("new"));

        copy(dir.path(), restored.path(), LOG);
        assert_eq!(read_state(restored.path()).as_deref(), Some("old"));
        let aside = format!("{LOG}.aside-{:08x}", store.read(read_id).unwrap());
        assert_eq!(fs::read(restored.path().join(aside)).unwrap(), fs::read(dir.path().join(LOG)).unwrap());
    }
}

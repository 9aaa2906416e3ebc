//! Keeps a node's values in an SQLite database.

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use neblo_protocol::address::OverlayAddr;
use rusqlite::{Connection, OptionalExtension, params};

use super::backend::{Backend, Change, Header};

/// Marks a database as that of a store. The bytes are "NBLS".
const APPLICATION_ID: i32 = 0x4e42_4c53;
const SCHEMA_VERSION: i32 = 1;
/// The headers have a table of their own, so that a comparison reads no values.
const SCHEMA: &str = "
    CREATE TABLE headers (address BLOB PRIMARY KEY, header BLOB NOT NULL) WITHOUT ROWID;
    CREATE TABLE bodies (address BLOB PRIMARY KEY, body BLOB NOT NULL);
";

/// Keeps values in one file on disk. Each write is synced, and removed values are overwritten. Its cache has 2 MB, however many values there are.
#[derive(Debug)]
pub struct SqliteBackend(Connection);

/// Names the file that an error concerns.
#[derive(Debug, thiserror::Error)]
#[error("{}: {source}", path.display())]
struct FileError {
    path: PathBuf,
    source: io::Error,
}

impl SqliteBackend {
    /// Opens a store's file, or creates it. It stays locked until the store has ended.
    ///
    /// # Errors
    ///
    /// The file cannot be opened, another store uses it, or it is no file of a store. It is not changed then.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref();
        let name_file = |source: io::Error| io::Error::new(source.kind(), FileError { path: path.to_owned(), source });
        let connection = Connection::open(path).map_err(io::Error::other).map_err(name_file)?;
        if !prepare(&connection).map_err(io::Error::other).map_err(name_file)? {
            let text = "this is no file of a store, or a later release has written it";
            return Err(name_file(io::Error::new(io::ErrorKind::InvalidData, text)));
        }
        Ok(Self(connection))
    }

    fn apply(&mut self, changes: Vec<Change>) -> rusqlite::Result<()> {
        let has_removal = changes.iter().any(|change| matches!(change, Change::Remove { .. }));
        let transaction = self.0.transaction()?;
        for change in changes {
            match change {
                Change::Insert { address, header, body } => {
                    let address = address.to_bytes();
                    transaction
                        .prepare_cached("REPLACE INTO headers VALUES (?, ?)")?
                        .execute(params![address, header])?;
                    transaction.prepare_cached("REPLACE INTO bodies VALUES (?, ?)")?.execute(params![address, body])?;
                }
                Change::Remove { address } => {
                    let address = address.to_bytes();
                    transaction.prepare_cached("DELETE FROM headers WHERE address = ?")?.execute([address])?;
                    transaction.prepare_cached("DELETE FROM bodies WHERE address = ?")?.execute([address])?;
                }
            }
        }
        transaction.commit()?;
        if has_removal {
            // The log still has the removed bytes. The changes are durable, also if this fails.
            let _log_stays = self.0.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()));
        }
        Ok(())
    }
}

/// Locks the database, and creates the tables in an empty one. Returns whether it belongs to a store.
fn prepare(connection: &Connection) -> rusqlite::Result<bool> {
    connection.execute_batch("PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = FULL; PRAGMA fullfsync = ON;")?;
    let read = |query: &str| connection.query_row(query, [], |row| row.get::<_, i32>(0));
    let format = (read("PRAGMA application_id")?, read("PRAGMA user_version")?);
    if format == (0, 0) && read("SELECT count(*) FROM sqlite_schema")? == 0 {
        let marks = format!("PRAGMA application_id = {APPLICATION_ID}; PRAGMA user_version = {SCHEMA_VERSION};");
        connection.execute_batch(&format!("PRAGMA auto_vacuum = FULL; BEGIN; {SCHEMA} {marks} COMMIT;"))?;
    } else if format != (APPLICATION_ID, SCHEMA_VERSION) {
        return Ok(false);
    }
    connection.execute_batch("PRAGMA secure_delete = ON; PRAGMA journal_mode = WAL; BEGIN EXCLUSIVE; COMMIT;")?;
    Ok(true)
}

impl Backend for SqliteBackend {
    fn list(&mut self, range: RangeInclusive<OverlayAddr>, limit: usize) -> io::Result<Vec<(OverlayAddr, Header)>> {
        let query = "SELECT address, header FROM headers WHERE address BETWEEN ? AND ? ORDER BY address LIMIT ?";
        let bounds =
            params![range.start().to_bytes(), range.end().to_bytes(), i64::try_from(limit).unwrap_or(i64::MAX)];
        let mut statement = self.0.prepare_cached(query).map_err(io::Error::other)?;
        let rows = statement.query_map(bounds, |row| Ok((OverlayAddr::from_bytes(row.get(0)?), row.get(1)?)));
        rows.and_then(Iterator::collect).map_err(io::Error::other)
    }

    fn read(&mut self, address: OverlayAddr) -> io::Result<Option<Vec<u8>>> {
        let query = "SELECT body FROM bodies WHERE address = ?";
        let mut statement = self.0.prepare_cached(query).map_err(io::Error::other)?;
        statement.query_row([address.to_bytes()], |row| row.get(0)).optional().map_err(io::Error::other)
    }

    fn write(&mut self, changes: Vec<Change>) -> io::Result<()> {
        self.apply(changes).map_err(io::Error::other)
    }

    fn is_durable(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No test can cut the power here, so this one reads the settings back.
    #[test]
    fn each_commit_is_synced() {
        let connection = Connection::open_in_memory().unwrap();
        connection.execute_batch("PRAGMA synchronous = OFF").unwrap();
        assert!(prepare(&connection).unwrap());
        for (pragma, expected) in [("synchronous", 2), ("fullfsync", 1)] {
            assert_eq!(connection.pragma_query_value(None, pragma, |row| row.get(0)), Ok(expected), "{pragma}");
        }
    }
}

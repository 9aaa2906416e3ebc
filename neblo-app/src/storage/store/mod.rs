//! The database of a node: one SQLite file in its data directory.
//!
//! Methods block on the disk for a short time. Async code uses [`Store::run`].

mod consents;
mod copies;
mod database;
mod downloads;
mod follows;
mod kept;
mod leases;
mod lock;
mod log;
mod publications;
mod schema;
mod settings;
mod sources;
mod withdrawals;

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use neblo_behaviour::Clock;
use neblo_platform::{
    file_id::{Id, identify, identify_open, read_creation_time},
    paths::{decode_path, encode_path},
    rights::create_private_options,
};
use parking_lot::Mutex;
use rusqlite::{Connection, ErrorCode, OptionalExtension, Params, types::FromSql};

use self::database::Database;
use super::own_files;
use crate::tasks;

pub(crate) use copies::PREVIEWS_ENDING;
pub(crate) use downloads::{Download, DownloadId, DownloadOptions, DownloadState, MAX_DOWNLOADS, NewDownload};
pub(crate) use follows::Follow;
pub(crate) use kept::RefusedCopy;
pub(crate) use lock::is_locked;
pub(crate) use lock::{DataDirLock, LockError};
pub(crate) use publications::Details;
pub(crate) use publications::{Entry, MAX_PUBLICATIONS, Publication, PublicationRow, PublicationState};
pub(crate) use sources::SharedPath;
pub(crate) use withdrawals::Withdrawal;

/// Name of the database in the data directory.
pub(crate) const FILE_NAME: &str = "neblo.sqlite";
/// Statements that stay prepared. That is room for all that run once for each publication or download.
const CACHED_STATEMENTS: usize = 64;

/// The reason why the database failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    /// The file is damaged.
    #[error(
        "the database {} is damaged ({what}); move all files {FILE_NAME}* away, and restore them from a backup. Without one, start again and publish your files again; you may also need a new code for your circle",
        path.display()
    )]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The damage that SQLite found.
        what: String,
    },
    /// The file was written by a later version.
    #[error(
        "the database {} was written by a later version of this program (schema {found}, known is {known}); update the program, or use another data directory",
        path.display()
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its schema.
        found: u32,
        /// The newest schema that this version knows.
        known: u32,
    },
    /// The system refuses to open or to change the file.
    #[error("the database {} cannot be written: {source}; {}", path.display(), own_files::advise(find_folder(path), source))]
    Open {
        /// The file.
        path: PathBuf,
        /// Error from the system.
        source: io::Error,
    },
    /// The disk is full.
    #[error("the disk with {} is full; free some space and try again", path.display())]
    DiskFull {
        /// The file.
        path: PathBuf,
    },
    /// A row has invalid values.
    #[error("the database {} holds an unreadable {what}; move all files {FILE_NAME}* away, and start again", path.display())]
    Row {
        /// The file.
        path: PathBuf,
        /// Kind of the row.
        what: &'static str,
    },
    /// Too many rows.
    #[error("{what} are limited to {max}; remove some first")]
    TooMany {
        /// Kind of the rows.
        what: &'static str,
        /// The limit.
        max: usize,
    },
    /// Any other error from SQLite.
    #[error("the database {} failed: {source}; try again, and restart the node if it fails again", path.display())]
    Database {
        /// The file.
        path: PathBuf,
        /// Error from SQLite.
        source: rusqlite::Error,
    },
    /// The node is stopping.
    #[error("the node is stopping")]
    Stopped,
}

/// The database. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Store {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    path: PathBuf,
    /// The file at this path when it was opened.
    file: Id,
    /// The same across restarts of the computer, until the file is copied or moved.
    mark: String,
    database: Database,
    clock: Clock,
    /// Why the disk has last refused a change.
    write_failure: Mutex<Option<String>>,
}

impl Store {
    #[cfg(test)]
    pub(crate) fn open(data_dir: &Path) -> Result<Self, StoreError> {
        Self::open_with_clock(data_dir, Clock::system())
    }

    /// Opens the database in a data directory, or creates it. Its rows get their dates from `clock`.
    pub(crate) fn open_with_clock(data_dir: &Path, clock: Clock) -> Result<Self, StoreError> {
        let path = data_dir.join(FILE_NAME);
        let file = create_private(&path).map_err(|source| StoreError::Open { path: path.clone(), source })?;
        log::set_foreign_log_aside(&path)?;
        let mut connection = connect(&path).map_err(|e| convert_error(&path, e))?;
        schema::prepare(&mut connection, &path)?;
        let mark = mark_file(&path, file);
        let (database, write_failure) = (Database::new(connection), Mutex::default());
        Ok(Self { shared: Arc::new(Shared { path, file, mark, database, clock, write_failure }) })
    }

    /// Runs `work` on a thread that may block.
    pub(crate) async fn run<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        F: FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
        T: Send + 'static,
    {
        let store = self.clone();
        tasks::spawn_blocking(move || work(&store)).await.unwrap_or(Err(StoreError::Stopped))
    }

    /// Path of the database.
    pub(crate) fn path(&self) -> &Path {
        &self.shared.path
    }

    /// Whether the open database is still the one in the data directory. The user may have deleted it, or restored an
    /// older one.
    pub(crate) fn is_in_place(&self) -> bool {
        is_in_place(&self.shared.path, self.shared.file)
    }

    /// The data directory.
    pub(crate) fn folder(&self) -> &Path {
        find_folder(&self.shared.path)
    }

    /// Tells why the disk has refused the last change, with the remedy. `None` once it takes data again. Blocks on the disk.
    pub(crate) fn find_write_failure(&self) -> Option<String> {
        let failure = self.shared.write_failure.lock().clone()?;
        if self.write(log::repeat_id).is_ok() {
            *self.shared.write_failure.lock() = None;
            return None;
        }
        Some(failure)
    }

    /// Identifies the file of the database. A restored backup has another mark, and so has a moved directory.
    pub(crate) fn mark(&self) -> &str {
        &self.shared.mark
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.shared.clock
    }

    /// Seconds since 1970.
    fn unix_now(&self) -> i64 {
        i64::try_from(self.clock().unix_seconds()).unwrap_or(i64::MAX)
    }

    /// Runs a query.
    fn read<T>(&self, work: impl FnOnce(&Connection) -> rusqlite::Result<T>) -> Result<T, StoreError> {
        let read = self.shared.database.read(work);
        read.inspect_err(|error| tracing::debug!(target: "neblo", %error, "a query of the database has failed"))
            .map_err(|e| self.convert_error(e))
    }

    /// Runs a transaction, and returns once it outlasts a power cut. Those of several threads share one sync.
    fn write<T>(&self, work: impl FnOnce(&Connection) -> rusqlite::Result<T>) -> Result<T, StoreError> {
        self.shared.database.write(work).map_err(|error| self.record_write_failure(error))
    }

    /// Runs a transaction that a power cut may undo. It is only for progress and caches.
    fn write_lazily<T>(&self, work: impl FnOnce(&Connection) -> rusqlite::Result<T>) -> Result<T, StoreError> {
        self.shared.database.write_lazily(work).map_err(|error| self.record_write_failure(error))
    }

    fn record_write_failure(&self, error: rusqlite::Error) -> StoreError {
        tracing::debug!(target: "neblo", %error, "a change of the database has failed");
        let error = self.convert_error(error);
        if matches!(error, StoreError::Open { .. } | StoreError::DiskFull { .. }) {
            *self.shared.write_failure.lock() = Some(error.to_string());
        }
        error
    }

    /// Removes deleted data from the write-ahead log, which would keep it for a long time. An empty log costs no sync.
    fn wipe(&self) -> Result<(), StoreError> {
        self.read(|db| db.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(())))
    }

    #[cfg(test)]
    pub(crate) fn count_steps(&self) -> Arc<std::sync::atomic::AtomicUsize> {
        self.shared.database.count_steps()
    }

    /// Runs one statement. Returns whether it has changed a row.
    fn execute(&self, sql: &str, params: impl Params) -> Result<bool, StoreError> {
        self.write(|tx| tx.prepare_cached(sql)?.execute(params)).map(|rows| rows > 0)
    }

    /// Reads one value. `None` if the row is missing or the value is `NULL`.
    fn read_value<T: FromSql>(&self, sql: &str, params: impl Params) -> Result<Option<T>, StoreError> {
        self.read(|db| db.prepare_cached(sql)?.query_row(params, |row| row.get(0)).optional()).map(Option::flatten)
    }

    fn convert_error(&self, error: rusqlite::Error) -> StoreError {
        convert_error(&self.shared.path, error)
    }

    /// Reads a setting in JSON. A damaged one is set aside under another name, and the log says what the node `forgets`.
    pub(crate) fn read_json_setting<T: serde::de::DeserializeOwned>(
        &self,
        name: &str,
        forgets: &str,
    ) -> Result<Option<T>, StoreError> {
        let Some(saved) = self.setting(name)? else { return Ok(None) };
        serde_json::from_str(&saved).map(Some).or_else(|_| {
            tracing::warn!(target: "neblo", "a saved setting is damaged, so the node has forgotten {forgets}");
            self.set_setting(&format!("damaged {name}"), &saved).map(|()| None)
        })
    }

    pub(crate) fn row_error(&self, what: &'static str) -> StoreError {
        StoreError::Row { path: self.shared.path.clone(), what }
    }
}

/// Opens the database with a write-ahead log.
fn connect(path: &Path) -> rusqlite::Result<Connection> {
    let open = |is_shared: bool| -> rusqlite::Result<Connection> {
        let connection = open_connection(path, is_shared)?;
        connection.pragma_update(None, "journal_mode", "WAL")?;
        // The first read opens the log.
        connection.query_row("PRAGMA user_version", [], |_| Ok(()))?;
        Ok(connection)
    };
    // On some network drives, processes cannot share the log's index. This one then keeps the database to itself.
    open(true).or_else(|_| open(false))
}

/// It reads nothing yet.
fn open_connection(path: &Path, is_shared: bool) -> rusqlite::Result<Connection> {
    let connection = Connection::open(path)?;
    connection.busy_timeout(Duration::from_secs(5))?;
    connection.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
    if !is_shared {
        connection.pragma_update(None, "locking_mode", "EXCLUSIVE")?;
    }
    Ok(connection)
}

fn find_folder(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

fn convert_error(path: &Path, error: rusqlite::Error) -> StoreError {
    let path = path.to_owned();
    match error.sqlite_error_code() {
        Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => {
            StoreError::Corrupt { path, what: error.to_string() }
        }
        Some(ErrorCode::DiskFull) => StoreError::DiskFull { path },
        // SQLite reports a full disk correctly only for some of its files.
        Some(ErrorCode::SystemIoFailure) if is_full(&path) => StoreError::DiskFull { path },
        Some(
            ErrorCode::SystemIoFailure | ErrorCode::CannotOpen | ErrorCode::ReadOnly | ErrorCode::PermissionDenied,
        ) => {
            let source = own_files::try_writing(find_folder(&path)).err().unwrap_or_else(|| io::Error::other(error));
            StoreError::Open { path, source }
        }
        _ => StoreError::Database { path, source: error },
    }
}

/// Whether the disk has less space than the smallest part of a database needs. Some file systems report no sizes.
fn is_full(path: &Path) -> bool {
    let dir = find_folder(path);
    let room = fs4::available_space(dir).and_then(|free| Ok((free, fs4::total_space(dir)?)));
    room.is_ok_and(|(free, total)| total > 0 && free < 64 << 10)
}

/// Derives a text that differs for a copy of a file, and for the same file in another place.
fn mark_file(path: &Path, (_, inode): Id) -> String {
    let created = read_creation_time(path).unwrap_or_default();
    let place = blake3::hash(&encode_path(&path.canonicalize().unwrap_or_default()));
    format!("{inode} {created} {:.16}", place.to_hex())
}

/// Creates the file readable only by its owner, because it holds the keys of publications.
fn create_private(path: &Path) -> io::Result<Id> {
    identify_open(&create_private_options().read(true).write(true).open(path)?)
}

/// Whether the open file `ours` is still the one at `path`. It counts as such if the system does not tell.
fn is_in_place(path: &Path, ours: Id) -> bool {
    match identify(path) {
        Ok(found) => found == ours,
        Err(error) => !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory),
    }
}

#[cfg(test)]
mod tests;

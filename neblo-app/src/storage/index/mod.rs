//! Searches in files and folders, in memory.
//!
//! | who searches | in |
//! |---|---|
//! | a user, in the catalogue | `listing` |
//! | another node, at this leader | [`Index`] |
//!
//! Both read every `entry` with one `matcher`. `leases` has the rows that concern keepers, and `revocations` what publishers have taken back.

mod entry;
mod leases;
mod listing;
mod matcher;
mod revocations;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::RwLock;
use rand::seq::IteratorRandom;
use tokio::sync::Semaphore;

pub(crate) use self::leases::{KeepingRow, LeasedRow, Leases};
use self::{
    entry::Entry,
    matcher::{Matcher, Strictness},
};
use crate::{
    formats::{
        metadata::Metadata,
        query::{Query, QueryError},
    },
    tasks,
};
pub(crate) use listing::{Finding, Listing, Order};
pub(crate) use revocations::Changes;

/// Searches that may wait. Further ones are refused.
const QUEUE: usize = 256;
/// Most rows in one answer.
pub const MAX_RESULTS: usize = 1000;

/// The reason why the index cannot answer. It reports only the first, the third and the fourth.
#[derive(Debug, thiserror::Error)]
pub enum IndexError {
    /// Too many searches are waiting.
    #[error("too many searches are waiting; ask again in a moment")]
    Busy,
    /// The search took too long.
    #[error("the search took more than 20 ms; make it more specific")]
    TooSlow,
    /// The query exceeds its limits.
    #[error(transparent)]
    Query(#[from] QueryError),
    /// The index has been closed.
    #[error("the index is closed; the node is stopping")]
    Closed,
    /// SQLite failed.
    #[error("the index failed: {0}; restart the node to rebuild it")]
    Database(#[from] rusqlite::Error),
    /// The thread did not start.
    #[error("the index could not be started: {0}")]
    Thread(std::io::Error),
    /// An old index file cannot be removed.
    #[error("the old index {} cannot be removed: {source}; remove it by hand", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Error from the system.
        source: std::io::Error,
    },
}

/// Place of the index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// In memory, with about 300 bytes for each publication.
    Memory,
    /// In memory too. The index is small enough, so it writes no file.
    File(PathBuf),
}

/// The rows of a leader. Clones share them.
#[derive(Debug, Clone)]
pub struct Index(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    rows: RwLock<BTreeMap<u64, Entry>>,
    queue: Semaphore,
    /// Searches run one at a time, so strangers keep at most one processor busy. Changes take their turn too.
    turn: tokio::sync::Mutex<()>,
}

impl Index {
    /// Starts an empty index.
    pub fn open(_: &Location) -> Result<Self, IndexError> {
        Ok(Self(Arc::new(Shared { rows: RwLock::default(), queue: Semaphore::new(QUEUE), turn: Default::default() })))
    }

    /// Adds a row, or replaces the row with this number.
    pub async fn add(&self, row: u64, metadata: Metadata) -> Result<(), IndexError> {
        self.change(|rows| drop(rows.insert(row, Entry::new(&metadata)))).await
    }

    /// Removes a row if it exists.
    pub async fn remove(&self, row: u64) -> Result<(), IndexError> {
        self.change(|rows| drop(rows.remove(&row))).await
    }

    /// Removes all rows.
    pub async fn clear(&self) -> Result<(), IndexError> {
        self.change(BTreeMap::clear).await
    }

    async fn change(&self, change: impl FnOnce(&mut BTreeMap<u64, Entry>)) -> Result<(), IndexError> {
        let _turn = self.0.turn.lock().await;
        change(&mut self.0.rows.write());
        Ok(())
    }

    /// Returns rows with whole words that match, at most `limit`.
    ///
    /// Equal searches find equal rows. Only rows of one root are drawn: anybody can announce a root, and nobody should hide its other
    /// publishers.
    pub async fn search(&self, query: Query, limit: usize) -> Result<Vec<u64>, IndexError> {
        query.check()?;
        // Searches come from the network, so they fail at once when the queue is full.
        let _place = self.0.queue.try_acquire().map_err(|_| IndexError::Busy)?;
        let _turn = self.0.turn.lock().await;
        let (shared, limit) = (self.0.clone(), limit.min(MAX_RESULTS));
        let searching = tasks::spawn_blocking(move || {
            let (rows, matcher) = (shared.rows.read(), Matcher::new(&query, Strictness::Words));
            let found = rows.iter().filter(|(_, entry)| matcher.matches(entry)).map(|(row, _)| *row);
            match query {
                Query::Root(_) => found.sample(&mut rand::rng(), limit),
                _ => found.take(limit).collect(),
            }
        });
        searching.await.map_err(|_| IndexError::Closed)
    }
}

#[cfg(test)]
mod tests;

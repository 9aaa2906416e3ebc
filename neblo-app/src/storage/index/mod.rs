//! Searches in files and folders, in memory.
//!
//! | who searches | in |
//! |---|---|
//! | a user, in the catalogue | `listing` |
//! | another node, at this leader | [`Index`] |
//!
//! Both check an `entry` with one `matcher`, and trigrams let the listing skip most entries. `leases` has the rows that concern
//! keepers, `revocations` what publishers have taken back, and `signed` the versions behind `neblo-follow:` links.

mod entry;
mod leases;
mod listing;
mod matcher;
mod revocations;
mod signed;

use std::collections::BTreeMap;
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
pub(crate) use signed::SignedRows;

/// Searches that may wait. Further ones are refused.
const QUEUE: usize = 256;
/// Most rows in one answer.
pub(crate) const MAX_RESULTS: usize = 1000;

/// The reason why the index cannot answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IndexError {
    /// Too many searches are waiting.
    #[error("too many searches are waiting; ask again in a moment")]
    Busy,
    /// The query exceeds its limits.
    #[error(transparent)]
    Query(#[from] QueryError),
    /// The index has been closed.
    #[error("the index is closed; the node is stopping")]
    Closed,
}

/// The rows of a leader. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Index(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    rows: RwLock<BTreeMap<u64, Entry>>,
    queue: Semaphore,
    /// Searches run one at a time, so strangers keep at most one processor busy. Changes take their turn too.
    turn: tokio::sync::Mutex<()>,
}

impl Index {
    /// Starts an empty index.
    pub(crate) fn new() -> Self {
        Self(Arc::new(Shared { rows: RwLock::default(), queue: Semaphore::new(QUEUE), turn: Default::default() }))
    }

    /// Adds a row, or replaces the row with this number.
    pub(crate) async fn add(&self, row: u64, metadata: Metadata) -> Result<(), IndexError> {
        self.change(|rows| drop(rows.insert(row, Entry::new(&metadata)))).await
    }

    /// Removes a row if it exists.
    pub(crate) async fn remove(&self, row: u64) -> Result<(), IndexError> {
        self.change(|rows| drop(rows.remove(&row))).await
    }

    /// Removes all rows.
    pub(crate) async fn clear(&self) -> Result<(), IndexError> {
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
    pub(crate) async fn search(&self, query: Query, limit: usize) -> Result<Vec<u64>, IndexError> {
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

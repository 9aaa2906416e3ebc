//! The leader's index: it records announcements and answers searches.

use std::sync::Arc;

use futures::StreamExt;
use neblo_behaviour::internal::{DirectoryEvent, ExactIndex, HandleExt};
use tokio::sync::Semaphore;

use super::Search;
use crate::{
    formats::{metadata::Metadata, query::Query},
    storage::index::Index,
    tasks,
};

/// Searches in progress at once. The index runs them one at a time.
const SEARCHES: usize = 32;

impl Search {
    /// Maintains the index and answers searches until the node stops.
    pub(in crate::node) async fn keep_directory(self, index: Index) {
        let room = Arc::new(Semaphore::new(SEARCHES));
        // Names that programs serve through the node's handle.
        let mut names = ExactIndex::default();
        let mut events = self.node.handle().directory();
        while let Some(event) = events.next().await {
            let done = match event {
                DirectoryEvent::RowAdded { row, payload } => match Metadata::decode(&payload) {
                    Ok(metadata) => index.add(row, metadata).await,
                    Err(_) => {
                        names.insert(row, &payload);
                        Ok(())
                    }
                },
                DirectoryEvent::RowRemoved { row } => {
                    names.remove(row);
                    index.remove(row).await
                }
                DirectoryEvent::RowsCleared => {
                    names = ExactIndex::default();
                    index.clear().await
                }
                DirectoryEvent::Asked { ask, query, limit } => {
                    let Ok(query) = Query::decode(&query) else {
                        self.node.handle().directory_answer(ask, names.find(&query, limit));
                        continue;
                    };
                    let Ok(permit) = room.clone().try_acquire_owned() else {
                        self.node.handle().directory_answer(ask, Vec::new());
                        continue;
                    };
                    let (search, index) = (self.clone(), index.clone());
                    tasks::spawn(async move {
                        let rows = index.search(query, usize::from(limit)).await;
                        let rows = rows.unwrap_or_else(|error| {
                            tracing::debug!(target: "neblo", %error, "a search was not answered");
                            Vec::new()
                        });
                        search.node.handle().directory_answer(ask, rows);
                        drop(permit);
                    });
                    Ok(())
                }
                _ => Ok(()),
            };
            if let Err(error) = done {
                tracing::warn!(target: "neblo", %error, "the index cannot be kept");
            }
        }
    }
}

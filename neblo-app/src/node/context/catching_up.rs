//! Tells whether the node has yet to learn what has happened in its absence.

use std::time::Instant;

use neblo_behaviour::internal::{CatalogueState, HandleExt, Snapshot};

use super::Context;

impl Context {
    /// Returns whether the catalogue looks whole, but may lack what was published in the node's absence.
    fn has_old_catalogue(&self, snapshot: &Snapshot) -> bool {
        let has_no_leader = self.is_in_circle() && snapshot.members.len() < 2;
        self.catalogue.state() == CatalogueState::Whole && (has_no_leader || snapshot.is_catching_up)
    }

    /// Waits while the catalogue may be old. Returns false if it still is at the deadline.
    pub(in crate::node) async fn wait_for_current_catalogue(&self, deadline: Instant) -> bool {
        let mut changes = self.catalogue.watch();
        // Only a new watcher is sure to know of a sleep that has just ended.
        let Ok(mut watcher) = self.handle().watch().await else { return true };
        let waiting = async {
            while self.has_old_catalogue(&watcher.get()) {
                tokio::select! {
                    biased;
                    changed = watcher.changed() => if changed.is_err() { return },
                    _ = changes.changed() => {}
                }
            }
        };
        self.clock().timeout_at(deadline, waiting).await.is_ok()
    }
}

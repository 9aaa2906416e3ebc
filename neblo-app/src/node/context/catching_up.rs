//! Tells whether the node has yet to learn what has happened in its absence.

use std::time::{Duration, Instant};

use futures::StreamExt;
use neblo_behaviour::State;
use neblo_behaviour::swarm::CatalogueState;

use super::Context;

/// Interval between checks whether it has caught up.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl Context {
    /// Returns whether the node has just woken, or still loads what it has missed.
    pub(in crate::node) async fn is_catching_up(&self) -> bool {
        self.handle().states().next().await == Some(State::CatchingUp)
    }

    /// Returns whether the catalogue looks whole, but may lack what was published in the node's absence.
    async fn has_old_catalogue(&self) -> bool {
        let Ok(details) = self.handle().details().await else { return false };
        let has_no_leader = self.is_in_circle() && details.members.len() < 2;
        self.catalogue.state() == CatalogueState::Whole
            && (has_no_leader || details.is_behind || self.is_catching_up().await)
    }

    /// Waits while the catalogue may be old. Returns false if it still is at the deadline.
    pub(in crate::node) async fn wait_for_current_catalogue(&self, deadline: Instant) -> bool {
        while self.has_old_catalogue().await {
            if self.clock().now() >= deadline {
                return false;
            }
            self.clock().sleep(CHECK_INTERVAL).await;
        }
        true
    }
}

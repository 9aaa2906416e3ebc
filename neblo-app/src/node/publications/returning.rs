//! Brings publications back after a start. Those that the circle no longer lists return one by one.

use futures::{StreamExt, stream};
use neblo_behaviour::protocol::interface::Announcement;
use tokio::time::{Instant, sleep_until};

use super::offers::MAX_CHECKS;
use crate::{
    node::publications::Publications,
    store::{Publication, PublicationRow},
};

impl Publications {
    /// Waits until earlier publications may return. Returns those that must wait longer, with their times.
    pub(super) async fn hold_back_lost_rows(&self, earlier: Vec<Publication>) -> Vec<(Instant, PublicationRow)> {
        let mut times = Vec::new();
        if !earlier.is_empty() {
            self.node.wait_after_start().await;
            let key = |secret| Announcement { secret, payload: Vec::new(), expiry_day: 0 }.key();
            times = self.node.draw_return_times(earlier.iter().map(|it| (it.row, key(it.secret_key))).collect()).await;
        }
        *self.offers.returning.lock() = times.iter().map(|(_, row)| *row).collect();
        times
    }

    /// Offers each of these publications at its time.
    pub(super) async fn return_rows(&self, times: Vec<(Instant, PublicationRow)>) {
        let return_row = |(at, row)| async move {
            sleep_until(at).await;
            self.offers.returning.lock().remove(&row);
            // If this fails, the next check of all publications offers it.
            if let Ok(Some(publication)) = self.node.store().run(move |store| store.publication(row)).await {
                self.maintain(publication).await;
            }
        };
        stream::iter(times).for_each_concurrent(MAX_CHECKS, return_row).await;
    }
}

//! After a start, earlier publications, downloads and exposed ports come back at random times.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Context;

/// They wait for the node to join, but no longer than this.
const JOINS_WITHIN: Duration = Duration::from_secs(10);
/// Rows that a circle has lost return within this time, each at its own moment (design D31).
const LOST_ROWS_RETURN_WITHIN: Duration = Duration::from_secs(120);

impl Context {
    /// Waits after the node's start. Its leader sees who joins, and must not see at once what they offer and fetch.
    pub(in crate::node) async fn wait_after_start(&self) {
        let handle = self.handle().clone().with_weak_anonymity(true).with_deadline(JOINS_WITHIN);
        if let Err(failure) = handle.ready().await {
            tracing::debug!(target: "neblo", %failure, "not ready yet");
        }
        let longest = Duration::from_secs(self.config().paths.return_within);
        sleep(rand::random_range(Duration::ZERO..=longest)).await;
    }

    /// Draws a time for each row that the circle no longer lists, because everybody sees when it returns. Rows are given with their public
    /// keys. The earliest comes first.
    pub(in crate::node) async fn draw_return_times<T>(&self, rows: Vec<(T, [u8; 32])>) -> Vec<(Instant, T)> {
        if !self.is_in_circle() || self.config().paths.return_within == 0 || self.allows_weak() == Some(true) {
            return Vec::new();
        }
        self.catalogue.wait_until_loaded(Instant::now() + JOINS_WITHIN).await;
        let listed = self.handle().catalogue().list().into_iter().map(|hit| hit.key).collect();
        spread_lost(rows, &listed, Instant::now())
    }
}

fn spread_lost<T>(rows: Vec<(T, [u8; 32])>, listed: &BTreeSet<[u8; 32]>, now: Instant) -> Vec<(Instant, T)> {
    let lost = rows.into_iter().filter(|(_, key)| !listed.contains(key));
    let draw = || now + rand::random_range(Duration::ZERO..LOST_ROWS_RETURN_WITHIN);
    let mut times: Vec<_> = lost.map(|(row, _)| (draw(), row)).collect();
    times.sort_unstable_by_key(|(at, _)| *at);
    times
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lost_rows_wait_and_each_has_its_own_time() {
        let (rows, now) = ((0..=200u8).map(|row| (row, [row; 32])).collect(), Instant::now());
        let times = spread_lost(rows, &BTreeSet::from([[0; 32]]), now);
        assert!(times.len() == 200 && times.iter().all(|(_, row)| *row != 0));
        let (first, last) = (times[0].0 - now, times[199].0 - now);
        assert!(last - first > LOST_ROWS_RETURN_WITHIN / 2 && last < LOST_ROWS_RETURN_WITHIN);
    }
}

//! Tells a kill for lack of memory from one by the user. The system only counts the former, for all programs together.

use std::convert::Infallible;
use std::time::Duration;

use neblo_platform::memory::count_oom_kills;

/// A kill counts as recent for one to two of these intervals. Linux gives its victim 2 s to end.
const COUNT_EVERY: Duration = Duration::from_secs(2);

/// The last two counts, the earlier one first.
#[derive(Debug)]
pub(super) struct OomKills([Option<u64>; 2]);

impl OomKills {
    pub(super) fn start() -> Self {
        Self([count_oom_kills(); 2])
    }

    pub(super) async fn keep_counting(&mut self) -> Infallible {
        while self.0[1].is_some() {
            tokio::time::sleep(COUNT_EVERY).await;
            self.0 = [self.0[1], count_oom_kills()];
        }
        std::future::pending().await
    }

    pub(super) fn has_recent(&self) -> bool {
        self.0[0].is_some_and(|before| count_oom_kills() > Some(before))
    }
}

//! The options of one store.

use std::sync::Arc;
use std::time::Duration;

use super::rule::Rule;

/// Seconds by which a writer's clock may be ahead.
pub(super) const CLOCK_TOLERANCE: u64 = 3_600;

#[derive(Clone)]
pub(super) struct Settings {
    pub(super) port: u16,
    pub(super) rule: Arc<dyn Rule>,
    pub(super) copies: u8,
    pub(super) quota: u64,
    pub(super) max_lifetime: Duration,
}

impl Settings {
    /// Returns the latest end of a value that is put now.
    pub(super) fn find_last_end(&self, now: u64) -> u64 {
        now.saturating_add(self.max_lifetime.as_secs()).saturating_add(CLOCK_TOLERANCE)
    }
}

//! The options of one store.

use std::sync::Arc;
use std::time::Duration;

use super::rule::Rule;

#[derive(Clone)]
pub(super) struct Settings {
    pub(super) port: u16,
    pub(super) rule: Arc<dyn Rule>,
    pub(super) copies: u8,
    pub(super) quota: u64,
    pub(super) max_lifetime: Duration,
}

//! Lets one task at a time work on a path. Other paths may be on other drives, which must not wait for this one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

/// Unused locks are dropped once for so many new ones. A hundred may be in use.
const SWEEP_EVERY: usize = 32;

#[derive(Debug, Default)]
pub(super) struct PathLocks(Mutex<BTreeMap<PathBuf, Arc<tokio::sync::Mutex<()>>>>);

impl PathLocks {
    pub(super) async fn lock(&self, path: &Path) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.0.lock();
            if locks.len().is_multiple_of(SWEEP_EVERY) {
                locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            }
            locks.entry(path.to_owned()).or_default().clone()
        };
        lock.lock_owned().await
    }
}

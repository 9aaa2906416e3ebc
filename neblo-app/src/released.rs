//! Methods and traits that only programs for releases 0.1 and 0.2 need. No other module uses them.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use crate::{
    content::{MemoryTarget, OrderedTarget, PartFile, Root},
    index::Index,
    node::{DataDir, Net},
    store::{DataDirLock, Entry, PublicationRow, Store, StoreError},
    transfer::{Fetcher, RateLimiter, Sources},
};

/// Programs pass these types into `catch_unwind`. The locks of `parking_lot` inside them would forbid that.
macro_rules! unwind_safe {
    ($($name:ty),*) => {$(
        impl UnwindSafe for $name {}
        impl RefUnwindSafe for $name {}
    )*};
}

unwind_safe!(DataDir, DataDirLock, Index, MemoryTarget, Net, OrderedTarget, PartFile, RateLimiter, Store);

impl<S: Sources> Fetcher<S> {
    /// The former name of [`set_no_progress_limit`](Self::set_no_progress_limit).
    #[deprecated(note = "use `set_no_progress_limit`")]
    pub fn set_patience(&mut self, limit: Duration) {
        self.set_no_progress_limit(limit);
    }
}

impl Store {
    /// The files of a collection with this content, sorted by name.
    #[deprecated(note = "use `next_entry_of`; a folder may have thousands of files with the same content")]
    pub fn entries_of(&self, row: PublicationRow, root: &Root) -> Result<Vec<Entry>, StoreError> {
        let mut entries: Vec<Entry> = Vec::new();
        while let Some(next) = self.next_entry_of(row, root, entries.last().map_or("", |last| &last.name))? {
            entries.push(next);
        }
        Ok(entries)
    }
}

//! Methods that only programs for releases 0.1 and 0.2 call. No other module uses them.

use std::time::Duration;

use crate::{
    content::Root,
    store::{Entry, PublicationRow, Store, StoreError},
    transfer::{Fetcher, Sources},
};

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

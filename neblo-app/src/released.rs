//! The edge to programs for earlier releases. It converts their frozen types, and has the methods and traits that only they need.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use crate::{
    model::{
        ExtendedGetRequest, ExtendedPublishRequest, GetOptions, GetRequest, PublishOptions, PublishRequest,
        SearchOptions, SearchRequest,
    },
    node::{DataDir, Net},
    problem::Problem,
    storage::{
        content::{MemoryTarget, OrderedTarget, PartFile, Root},
        index::Index,
        store::{DataDirLock, Entry, PublicationRow, Store, StoreError},
    },
    streams::{
        transfer::{Fetcher, RateLimiter, Sources},
        tunnel::Tunnel,
    },
};

/// Programs pass these types into `catch_unwind`. The locks of `parking_lot` inside them would forbid that.
macro_rules! unwind_safe {
    ($($name:ty),*) => {$(
        impl UnwindSafe for $name {}
        impl RefUnwindSafe for $name {}
    )*};
}

unwind_safe!(DataDir, DataDirLock, Index, MemoryTarget, Net, OrderedTarget, PartFile, RateLimiter, Store, Tunnel);

impl From<ExtendedGetRequest> for GetOptions {
    fn from(request: ExtendedGetRequest) -> Self {
        let ExtendedGetRequest { request, hidden, timeout_ms, waiting, stream } = request;
        let GetRequest { target, output, overwrite, allow_weak } = request;
        Self { target, output, overwrite, allow_weak, hidden, timeout_ms, waiting, stream, ..Self::default() }
    }
}

impl From<ExtendedPublishRequest> for PublishOptions {
    fn from(request: ExtendedPublishRequest) -> Self {
        let ExtendedPublishRequest { request, hidden, secrets, file } = request;
        let PublishRequest { path, name, tags, allow_weak } = request;
        Self { path, name, tags, allow_weak, hidden, secrets, file, ..Self::default() }
    }
}

impl From<SearchRequest> for SearchOptions {
    fn from(SearchRequest { query, limit, timeout_ms, allow_weak }: SearchRequest) -> Self {
        Self { query, limit, timeout_ms, allow_weak, ..Self::default() }
    }
}

impl From<StoreError> for Problem {
    fn from(error: StoreError) -> Self {
        Self::failed(error.to_string())
    }
}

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

//! Tells the streams to a publication that it has ended.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::{storage::store::PublicationRow, streams::transfer::Status};

/// The end of a publication, and the reason for its requesters.
pub(super) type Ending = watch::Receiver<Option<Status>>;

/// The publications that others are fetching.
#[derive(Debug, Default)]
pub(super) struct Endings(Mutex<BTreeMap<PublicationRow, watch::Sender<Option<Status>>>>);

impl Endings {
    /// Watches a publication for a new stream. Call this before you check that it exists, so that no end is missed.
    pub(super) fn watch(&self, row: PublicationRow) -> Ending {
        let mut watched = self.lock();
        watched.retain(|_, ending| !ending.is_closed());
        watched.entry(row).or_default().subscribe()
    }

    /// Ends all streams to a publication.
    pub(super) fn end(&self, row: PublicationRow, why: Status) {
        if let Some(ending) = self.lock().remove(&row) {
            ending.send_replace(Some(why));
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<PublicationRow, watch::Sender<Option<Status>>>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_end_reaches_all_streams_to_that_publication_alone() {
        let endings = Endings::default();
        let (mut first, mut second, other) = (endings.watch(1), endings.watch(1), endings.watch(2));
        endings.end(1, Status::NotOffered);
        for ending in [&mut first, &mut second] {
            assert_eq!(*ending.wait_for(Option::is_some).await.unwrap(), Some(Status::NotOffered));
        }
        // It may be published again.
        assert!(endings.watch(1).borrow().is_none() && other.borrow().is_none());
        drop((first, second, other));
        let _last = endings.watch(3);
        assert_eq!(endings.lock().len(), 1);
    }
}

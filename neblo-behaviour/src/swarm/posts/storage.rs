//! Passes the node's records to the program's storage, one request at a time.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::task::{Poll, Waker};

use crate::protocol::interface::PostRecord;
use crate::swarm::Handle;

/// The changes that wait for the storage. A later change of a record replaces the earlier one, so the room for posts limits them.
#[derive(Debug, Default)]
pub(crate) struct UnsavedPosts {
    pub(crate) has_storage: bool,
    records: BTreeMap<String, PostRecord>,
    /// The number of the node's last request, until the storage has it.
    number: Option<u64>,
    saver: Option<Waker>,
}

impl UnsavedPosts {
    pub(crate) fn add(&mut self, number: u64, records: Vec<PostRecord>) {
        self.records.extend(records.into_iter().map(|record| (record.name.clone(), record)));
        self.number = Some(number);
        self.saver.take().into_iter().for_each(Waker::wake);
    }

    /// Takes all changes, the deletions last. A crash then loses no post that moves from one record to another.
    fn poll_take(&mut self, waker: &Waker) -> Poll<(u64, Vec<PostRecord>)> {
        self.saver = Some(waker.clone());
        let Some(number) = self.number.take() else { return Poll::Pending };
        let mut records: Vec<_> = std::mem::take(&mut self.records).into_values().collect();
        records.sort_by_key(|record| record.bytes.is_none());
        Poll::Ready((number, records))
    }
}

/// Saves all changes until the node stops.
pub(crate) async fn keep_saving<F: Future<Output = io::Result<()>>>(
    handle: Handle,
    mut save: impl FnMut(Vec<PostRecord>) -> F,
) {
    let mut has_failed = false;
    loop {
        let (number, records) = poll_fn(|cx| handle.shared.unsaved_posts.lock().poll_take(cx.waker())).await;
        let saved = save(records).await;
        if let Some(error) = saved.as_ref().err().filter(|_| !has_failed) {
            tracing::warn!(target: "neblo", %error, "cannot save posts");
        }
        has_failed = saved.is_err();
        if handle.confirm_saved_posts(number, saved.is_ok()).await.is_err() {
            return;
        }
    }
}

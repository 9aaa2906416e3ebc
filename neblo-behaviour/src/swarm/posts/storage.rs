//! Passes the node's records to the program's storage, one request at a time.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::task::{Poll, Waker};

use futures::channel::oneshot;
use neblo_protocol::interface::PostRecord;

use crate::swarm::Handle;

/// The changes that wait for the storage. A later change of a record replaces the earlier one, so the room for posts limits them.
#[derive(Debug, Default)]
pub(crate) struct UnsavedPosts {
    pub(crate) has_storage: bool,
    records: BTreeMap<String, PostRecord>,
    /// The number of the node's last request, until the storage has it.
    number: Option<u64>,
    /// Each call under way may wait here. Dropping its sender lets it go on.
    waiting: Vec<oneshot::Sender<()>>,
    saver: Option<Waker>,
    is_closed: bool,
}

impl UnsavedPosts {
    pub(crate) fn add(&mut self, number: u64, records: Vec<PostRecord>) {
        self.records.extend(records.into_iter().map(|record| (record.name.clone(), record)));
        self.number = Some(number);
        self.saver.take().into_iter().for_each(Waker::wake);
    }

    /// Adds a record that the node does not know. The receiver ends when the storage has tried to save it.
    pub(crate) fn add_own(&mut self, record: PostRecord) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        if self.has_storage && !self.is_closed {
            self.waiting.retain(|sender| !sender.is_canceled());
            self.waiting.push(sender);
            self.add(self.number.unwrap_or(0), vec![record]);
        }
        receiver
    }

    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        self.waiting.clear();
    }

    /// Takes all changes, the deletions last. A crash then loses no post that moves from one record to another.
    fn poll_take(&mut self, waker: &Waker) -> Poll<(u64, Vec<PostRecord>, Vec<oneshot::Sender<()>>)> {
        self.saver = Some(waker.clone());
        let Some(number) = self.number.take() else { return Poll::Pending };
        let mut records: Vec<_> = std::mem::take(&mut self.records).into_values().collect();
        records.sort_by_key(|record| record.bytes.is_none());
        Poll::Ready((number, records, std::mem::take(&mut self.waiting)))
    }
}

/// Saves all changes until the node stops.
pub(crate) async fn keep_saving<F: Future<Output = io::Result<()>>>(
    handle: Handle,
    mut save: impl FnMut(Vec<PostRecord>) -> F,
) {
    let mut has_failed = false;
    loop {
        let (number, records, waiting) = poll_fn(|cx| handle.shared.unsaved_posts.lock().poll_take(cx.waker())).await;
        let saved = save(records).await;
        drop(waiting);
        if let Some(error) = saved.as_ref().err().filter(|_| !has_failed) {
            tracing::warn!(target: "neblo", %error, "cannot save posts");
        }
        has_failed = saved.is_err();
        if handle.confirm_saved_posts(number, saved.is_ok()).await.is_err() {
            return;
        }
    }
}

//! The contents of a download, in the order of their requests.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{Arc, OnceLock},
};

use tokio::sync::mpsc;

use super::{EarlyRequest, FetchOptions, Status, wire::Window};
use crate::storage::content::Sink;

/// Content with missing ranges.
pub(super) struct QueuedContent {
    pub(super) sink: Arc<dyn Sink>,
    pub(super) ranges: Vec<Range<u64>>,
    /// The reason why the publisher refused it.
    pub(super) refused: OnceLock<Status>,
    /// Its index among all contents.
    index: usize,
}

impl QueuedContent {
    /// Finds the missing ranges of a content. `None` if it is complete.
    fn of(sink: Arc<dyn Sink>, index: usize) -> Option<Arc<Self>> {
        let ranges = sink.missing();
        (!ranges.is_empty()).then(|| Arc::new(Self { sink, ranges, refused: OnceLock::new(), index }))
    }

    /// Whether it is complete or refused.
    pub(super) fn is_over(&self) -> bool {
        self.refused.get().is_some() || self.sink.missing().is_empty()
    }

    /// Returns the request that a new stream starts with. `None` if nothing is missing.
    pub(super) fn first_request(&self, options: &FetchOptions) -> Option<EarlyRequest> {
        let range = self.ranges.first()?;
        let end = range.start.saturating_add(options.first_window()).min(range.end);
        let (root, len, attributes) = (self.sink.root(), self.sink.len(), self.sink.wants_attributes());
        Some(EarlyRequest(Window { root, len, start: range.start, end, attributes, packed: false }))
    }
}

/// The contents of a download. Later ones are opened while earlier ones arrive.
pub(super) struct Queue {
    more: mpsc::Receiver<Vec<Option<Arc<dyn Sink>>>>,
    /// Number of contents received from `more`.
    count: usize,
    next: VecDeque<Arc<QueuedContent>>,
    /// Contents that may still lack data, although all of it was requested.
    requested: VecDeque<Arc<QueuedContent>>,
    /// Whether refused content is skipped. Otherwise it is requested from other publishers.
    skips_refused: bool,
    /// Indices of the skipped contents, with the reasons.
    pub(super) skipped: Vec<(usize, Status)>,
}

impl Queue {
    /// Creates a queue for groups of contents. It skips those that the publisher refuses.
    pub(super) fn new(more: mpsc::Receiver<Vec<Option<Arc<dyn Sink>>>>) -> Self {
        Self {
            more,
            count: 0,
            next: VecDeque::new(),
            requested: VecDeque::new(),
            skips_refused: true,
            skipped: Vec::new(),
        }
    }

    /// Creates a queue for one content.
    pub(super) fn single(sink: Arc<dyn Sink>) -> Self {
        let (_, more) = mpsc::channel(1);
        Self { next: QueuedContent::of(sink, 0).into_iter().collect(), skips_refused: false, ..Self::new(more) }
    }

    /// Returns the content to request next, once it is open. `None` after the last one.
    pub(super) async fn first(&mut self) -> Option<&QueuedContent> {
        while self.next.is_empty() {
            for sink in self.more.recv().await? {
                self.next.extend(sink.and_then(|sink| QueuedContent::of(sink, self.count)));
                self.count = self.count.saturating_add(1);
            }
        }
        self.next.front().map(Arc::as_ref)
    }

    /// Takes the content to request next. `None` after the last one.
    pub(super) async fn take(&mut self) -> Option<Arc<QueuedContent>> {
        self.first().await?;
        // Answers come in the order of the requests, so the first content completes first. The receiver keeps a reference until
        // the content is being saved.
        while self.requested.front().is_some_and(|first| Arc::strong_count(first) == 1 && first.is_over()) {
            let over = self.requested.pop_front()?;
            self.skipped.extend(over.refused.get().map(|status| (over.index, *status)));
        }
        let next = self.next.pop_front()?;
        self.requested.push_back(next.clone());
        Some(next)
    }

    /// Whether the publisher has refused any of the last contents.
    pub(super) fn has_refused(&self) -> bool {
        self.requested.iter().any(|content| content.refused.get().is_some())
    }

    /// Puts incomplete contents back at the front. Returns the reason if one was refused and cannot be skipped.
    pub(super) fn rewind(&mut self) -> Option<Status> {
        let (mut again, mut refused) = (VecDeque::new(), None);
        for content in std::mem::take(&mut self.requested) {
            match content.refused.get() {
                Some(status) if self.skips_refused => self.skipped.push((content.index, *status)),
                status => {
                    refused = refused.or(status.copied());
                    again.extend(QueuedContent::of(content.sink.clone(), content.index));
                }
            }
        }
        again.append(&mut self.next);
        self.next = again;
        refused
    }

    /// Returns all contents that are open.
    pub(super) fn list_open(&self) -> Vec<Arc<dyn Sink>> {
        self.requested.iter().chain(&self.next).map(|content| content.sink.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::content::MemoryTarget;

    fn target(len: u64) -> Option<Arc<dyn Sink>> {
        Some(Arc::new(MemoryTarget::new([7; 32], len, 9).unwrap()))
    }

    #[tokio::test]
    async fn a_content_stays_in_the_queue_until_it_is_being_saved() {
        let (sender, more) = mpsc::channel(1);
        sender.try_send((1..=3).map(target).collect()).unwrap();
        let mut queue = Queue::new(more);
        let first = queue.take().await.unwrap();
        first.refused.set(Status::NotOffered).unwrap();
        queue.take().await.unwrap();
        assert_eq!(queue.list_open().len(), 3);
        drop(first);
        queue.take().await.unwrap();
        assert_eq!(queue.list_open().len(), 2);
    }

    #[tokio::test]
    async fn a_refused_content_is_named_by_its_place_among_all() {
        let (sender, more) = mpsc::channel(3);
        for group in [vec![None, target(1)], vec![], vec![None, None, target(2), target(3)]] {
            sender.try_send(group).unwrap();
        }
        drop(sender);
        let mut queue = Queue::new(more);
        for refused in [false, true, true] {
            let content = queue.take().await.unwrap();
            if refused {
                content.refused.set(Status::NotOffered).unwrap();
            }
        }
        assert!(queue.take().await.is_none());
        assert_eq!(queue.rewind(), None);
        assert_eq!(queue.skipped, [4, 5].map(|index| (index, Status::NotOffered)));
        // The others are requested again.
        assert_eq!(queue.take().await.unwrap().sink.len(), 1);
    }
}

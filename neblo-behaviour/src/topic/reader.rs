//! Reads a topic as a stream.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::Stream;

use crate::swarm::posts::{Post, PostId};
use crate::swarm::shared::Shared;

/// A change of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TopicEvent {
    /// A post has appeared.
    Posted(Post),
    /// Its author has withdrawn a post. This stream may never have had it, but an earlier one may.
    Withdrawn(PostId),
}

/// The events of one topic. [`Topic::read`](super::Topic::read) returns it.
#[must_use = "a stream does nothing unless it is polled"]
pub struct Posts {
    shared: Arc<Shared>,
    number: u64,
    topic: Vec<u8>,
    /// The positions that come next, the first at the end.
    queued: Vec<u64>,
    /// The position up to which it has queued all.
    read: u64,
}

impl Posts {
    pub(super) fn new(shared: Arc<Shared>, topic: &[u8]) -> Self {
        Self { number: shared.next_number(), shared, topic: topic.to_vec(), queued: Vec::new(), read: 0 }
    }
}

impl Stream for Posts {
    type Item = TopicEvent;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<TopicEvent>> {
        let Self { shared, number, topic, queued, read } = &mut *self;
        let mut index = shared.posts.lock();
        loop {
            match queued.pop().map(|position| index.get(topic, position)) {
                Some(Some(post)) if post.entry.payload().is_some() => {
                    return Poll::Ready(Some(TopicEvent::Posted(post.clone())));
                }
                Some(Some(withdrawal)) => return Poll::Ready(Some(TopicEvent::Withdrawn(withdrawal.id))),
                // It was withdrawn meanwhile, or has expired.
                Some(None) => {}
                None if *read < index.last_position => {
                    (*queued, *read) = (index.list_after(topic, *read), index.last_position)
                }
                None if index.is_closed => return Poll::Ready(None),
                None => {
                    index.readers.insert(*number, cx.waker().clone());
                    return Poll::Pending;
                }
            }
        }
    }
}

impl Drop for Posts {
    fn drop(&mut self) {
        self.shared.posts.lock().readers.remove(&self.number);
    }
}

impl fmt::Debug for Posts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Posts").finish_non_exhaustive()
    }
}

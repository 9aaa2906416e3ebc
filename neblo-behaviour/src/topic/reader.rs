//! Reads a topic as a stream.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::Stream;

use super::Cursor;
use crate::swarm::posts::{Post, PostId, PostIndex};
use crate::swarm::shared::Shared;

/// A change of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TopicEvent {
    /// A post has appeared.
    Posted(Post),
    /// Its author has withdrawn a post. This stream may never have had it, but an earlier one may.
    Withdrawn(PostId),
    /// The stream has yielded all that the members online had when this node met them. It comes again after each time that the node was behind.
    ///
    /// Only [`Topic::read_from`](super::Topic::read_from) yields it.
    CaughtUp,
}

/// The events of one topic. [`Topic::read`](super::Topic::read) returns it.
#[must_use = "a stream does nothing unless it is polled"]
pub struct Posts {
    shared: Arc<Shared>,
    number: u64,
    topic: Vec<u8>,
    /// The positions that come next, the first at the end.
    queued: Vec<u64>,
    cursor: Cursor,
    /// Whether it has compared the cursor with the node's runs.
    has_begun: bool,
    /// Whether it has yielded `CaughtUp` since the node was behind. `None` if it never does.
    is_caught_up: Option<bool>,
}

impl Posts {
    pub(super) fn new(shared: Arc<Shared>, topic: &[u8], from: Option<Cursor>) -> Self {
        let hash = u64::from_be_bytes(blake3::hash(topic).as_bytes().first_chunk().copied().unwrap_or_default());
        let cursor = from.filter(|cursor| cursor.topic == hash).unwrap_or(Cursor { topic: hash, ..Cursor::default() });
        let (number, topic, is_caught_up) = (shared.next_number(), topic.to_vec(), from.map(|_| false));
        Self { shared, number, topic, queued: Vec::new(), cursor, has_begun: false, is_caught_up }
    }

    /// Returns the place behind the last event, for [`Topic::read_from`](super::Topic::read_from). Save it after you have handled that.
    pub fn cursor(&self) -> Cursor {
        self.cursor
    }

    fn take_event(&mut self, index: &PostIndex) -> Option<TopicEvent> {
        let (run, cursor) = (index.find_run()?, &mut self.cursor);
        if !std::mem::replace(&mut self.has_begun, true) {
            let end = index.find_end_of_run(cursor.run).min(index.last_position);
            *cursor = Cursor { run, done: cursor.done.min(end), until: cursor.until.min(end), ..*cursor };
            self.queued = index.list_between(&self.topic, cursor.done, cursor.until);
        }
        loop {
            match self.queued.pop().map(|position| index.get(&self.topic, position)) {
                Some(Some(post)) if (post.order, post.id.0) > cursor.last => {
                    cursor.last = (post.order, post.id.0);
                    let posted = post.entry.payload().map(|_| TopicEvent::Posted(post.clone()));
                    return posted.or(Some(TopicEvent::Withdrawn(post.id)));
                }
                // An earlier stream has had it, it was withdrawn meanwhile, or it has expired.
                Some(_) => {}
                None if cursor.until < index.last_position => {
                    *cursor = Cursor { done: cursor.until, until: index.last_position, last: (0, [0; 16]), ..*cursor };
                    self.queued = index.list_between(&self.topic, cursor.done, cursor.until);
                }
                None => break,
            }
        }
        let was_caught_up = std::mem::replace(self.is_caught_up.as_mut()?, index.is_caught_up);
        (index.is_caught_up && !was_caught_up).then_some(TopicEvent::CaughtUp)
    }
}

impl Stream for Posts {
    type Item = TopicEvent;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<TopicEvent>> {
        let shared = self.shared.clone();
        let mut index = shared.posts.lock();
        let event = self.take_event(&index);
        if event.is_some() || index.is_closed {
            return Poll::Ready(event);
        }
        index.readers.insert(self.number, cx.waker().clone());
        Poll::Pending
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

//! The node's posts by topic, for its readers. The protocol limits how many there are.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::task::Waker;

use super::post::{Post, PostId};
use crate::protocol::interface::{BatchSchedule, TopicEntry};

#[derive(Debug, Default)]
pub(crate) struct PostIndex {
    /// `None` in a network without topics.
    pub(crate) schedule: Option<BatchSchedule>,
    /// The time of the last batch that this holder has released, in seconds since 1970.
    pub(crate) last_batch: Option<u64>,
    /// The posts and withdrawals of each topic, by the order of their arrival.
    topics: BTreeMap<Vec<u8>, BTreeMap<u64, Post>>,
    positions: BTreeMap<PostId, u64>,
    pub(crate) last_position: u64,
    /// Waiting readers, by their numbers.
    pub(crate) readers: BTreeMap<u64, Waker>,
    pub(crate) is_closed: bool,
}

impl PostIndex {
    pub(crate) fn add(&mut self, entry: TopicEntry, order: u64) {
        self.last_position += 1;
        let (id, posts) = (PostId(entry.compute_id()), self.topics.entry(entry.topic().to_vec()).or_default());
        if let Some(replaced) = self.positions.insert(id, self.last_position) {
            posts.remove(&replaced);
        }
        posts.insert(self.last_position, Post { id, entry, order });
        self.wake_readers();
    }

    pub(crate) fn expire(&mut self, oldest_day: u32) {
        self.topics.retain(|_, posts| {
            posts.retain(|_, post| post.entry.day() >= oldest_day || self.positions.remove(&post.id).is_none());
            !posts.is_empty()
        });
    }

    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        self.wake_readers();
    }

    fn wake_readers(&mut self) {
        std::mem::take(&mut self.readers).into_values().for_each(Waker::wake);
    }

    pub(crate) fn get(&self, topic: &[u8], position: u64) -> Option<&Post> {
        self.topics.get(topic)?.get(&position)
    }

    /// Lists the positions of all that has arrived after this one. The post that has appeared first comes last.
    pub(crate) fn list_after(&self, topic: &[u8], position: u64) -> Vec<u64> {
        let later =
            self.topics.get(topic).into_iter().flat_map(|it| it.range((Bound::Excluded(position), Bound::Unbounded)));
        let mut later: Vec<_> = later.map(|(position, post)| (post.order, post.id, *position)).collect();
        later.sort_unstable();
        later.into_iter().rev().map(|(.., position)| position).collect()
    }
}

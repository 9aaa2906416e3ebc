//! The node's posts by topic, for its readers. The protocol limits how many there are.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::task::Waker;

use neblo_protocol::Config;
use neblo_protocol::interface::{BatchSchedule, TopicEntry};

use super::post::{Post, PostId};

#[derive(Debug, Default)]
pub(crate) struct PostIndex {
    /// `None` in a network without topics.
    pub(crate) schedule: Option<BatchSchedule>,
    /// Ties withdrawal tokens to this circle.
    pub(crate) circle_id: [u8; 32],
    /// The time of the last batch that this holder has released, in seconds since 1970.
    pub(crate) last_batch: Option<u64>,
    /// The posts and withdrawals of each topic, by the order of their arrival.
    topics: BTreeMap<Vec<u8>, BTreeMap<u64, Post>>,
    /// The topic and the position of each.
    places: BTreeMap<PostId, (Vec<u8>, u64)>,
    pub(crate) last_position: u64,
    pub(crate) next_position: u64,
    /// The node's runs with their first positions, the present one last.
    runs: Vec<(u64, u64)>,
    /// The node has yet to read its saved posts.
    pub(crate) is_restoring: bool,
    pub(crate) is_caught_up: bool,
    /// Waiting readers, by their numbers.
    pub(crate) readers: BTreeMap<u64, Waker>,
    pub(crate) is_closed: bool,
}

impl PostIndex {
    pub(crate) fn configure(&mut self, config: &Config) {
        self.schedule = config.has_topics().then_some(config.batch_schedule());
        if let Some(circle) = config.circle() {
            let name = blake3::derive_key("neblo 1 circle of a withdrawal token", config.network().as_bytes());
            self.circle_id = blake3::keyed_hash(&name, &circle.chain.founder).into();
        }
    }

    pub(crate) fn add(&mut self, entry: TopicEntry, order: u64) {
        let (id, topic) = (PostId(entry.compute_id()), entry.topic().to_vec());
        self.remove(id.0);
        self.last_position = self.next_position;
        self.places.insert(id, (topic.clone(), self.last_position));
        self.topics.entry(topic).or_default().insert(self.last_position, Post { id, entry, order });
        self.wake_readers();
    }

    pub(crate) fn remove(&mut self, id: [u8; 16]) {
        let Some((topic, position)) = self.places.remove(&PostId(id)) else { return };
        let Some(posts) = self.topics.get_mut(&topic) else { return };
        posts.remove(&position);
        if posts.is_empty() {
            self.topics.remove(&topic);
        }
    }

    pub(crate) fn set_runs(&mut self, runs: Vec<(u64, u64)>, is_restored: bool) {
        (self.runs, self.is_restoring) = (runs, self.is_restoring && !is_restored);
        self.wake_readers();
    }

    pub(crate) fn set_caught_up(&mut self, is_caught_up: bool) {
        self.is_caught_up = is_caught_up;
        self.wake_readers();
    }

    /// Returns the present run, once the saved posts are there.
    pub(crate) fn find_run(&self) -> Option<u64> {
        self.runs.last().filter(|_| !self.is_restoring).map(|(run, _)| *run)
    }

    /// Returns the last position that still means what it meant in a run. After a crash, the next run may reuse later ones.
    pub(crate) fn find_end_of_run(&self, run: u64) -> u64 {
        let Some(at) = self.runs.iter().rposition(|(other, _)| *other == run) else { return 0 };
        self.runs.get(at + 1).map_or(u64::MAX, |(_, first)| first.saturating_sub(1))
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

    /// Lists the positions of all that has arrived between two positions. The post that has appeared first comes last.
    pub(crate) fn list_between(&self, topic: &[u8], after: u64, until: u64) -> Vec<u64> {
        let range = (Bound::Excluded(after), Bound::Included(until.max(after)));
        let posts = self.topics.get(topic).into_iter().flat_map(|posts| posts.range(range));
        let mut posts: Vec<_> = posts.map(|(position, post)| (post.order, post.id, *position)).collect();
        posts.sort_unstable();
        posts.into_iter().rev().map(|(.., position)| position).collect()
    }
}

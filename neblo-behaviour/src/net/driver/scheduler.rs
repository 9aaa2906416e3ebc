//! Chooses the stream that sends next: small streams first, and large ones in turns.
//!
//! It is start-time fair queueing. Each stream has a *tag* that grows with its bytes, and the lowest tag is next. A stream that has sent
//! little lately gets a head start.

use std::collections::BTreeSet;

use crate::net::stream::MAX_CHUNK;

/// Bytes that a new or quiet stream sends before all busy ones. Most requests and pages fit.
const HEAD_START: i64 = 5 * MAX_CHUNK as i64;
/// A large stream gets a byte for each so many of all streams. So a flood of small ones cannot starve it.
const AGING: i64 = 16;

/// A stream's place in the order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tag(i64);

impl Tag {
    pub(super) const NEW: Self = Self(i64::MIN);
}

#[derive(Debug, Default)]
pub(super) struct Scheduler {
    /// Each stream that can send, once.
    queue: BTreeSet<(Tag, u32)>,
    /// The tag that large streams have reached.
    virtual_time: i64,
}

impl Scheduler {
    /// Lets a stream wait for its turn, unless it does so already.
    pub(super) fn add(&mut self, stream: u32, tag: &mut Tag) {
        if !self.queue.contains(&(*tag, stream)) {
            tag.0 = tag.0.max(self.virtual_time - HEAD_START);
            self.queue.insert((*tag, stream));
        }
    }

    pub(super) fn remove(&mut self, stream: u32, tag: Tag) {
        self.queue.remove(&(tag, stream));
    }

    /// Returns the next stream, and whether it is a small one.
    pub(super) fn peek(&self) -> Option<(u32, bool)> {
        self.queue.first().map(|(tag, stream)| (*stream, tag.0 + (MAX_CHUNK as i64) < self.virtual_time))
    }

    /// Ends a stream's turn, in which it has sent these bytes.
    pub(super) fn end_turn(&mut self, stream: u32, tag: &mut Tag, bytes: usize) {
        self.remove(stream, *tag);
        let is_small = tag.0 + (MAX_CHUNK as i64) < self.virtual_time;
        self.virtual_time = tag.0.max(self.virtual_time + if is_small { bytes as i64 / AGING } else { 0 });
        tag.0 += bytes as i64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets the next stream send a chunk, and wait again.
    fn send(scheduler: &mut Scheduler, tags: &mut [Tag]) -> (u32, bool) {
        let (stream, is_small) = scheduler.peek().unwrap();
        scheduler.end_turn(stream, &mut tags[stream as usize], MAX_CHUNK);
        scheduler.add(stream, &mut tags[stream as usize]);
        (stream, is_small)
    }

    #[test]
    fn large_streams_take_turns_and_a_new_one_goes_before_all() {
        let (scheduler, tags) = (&mut Scheduler::default(), &mut [Tag::NEW; 9]);
        (0..8).for_each(|stream| scheduler.add(stream, &mut tags[stream as usize]));
        let turns: Vec<_> = (0..96).map(|_| send(scheduler, tags)).collect();
        assert_eq!(turns[88..], (0..8).map(|stream| (stream, false)).collect::<Vec<_>>());
        scheduler.add(8, &mut tags[8]);
        assert_eq!([(); 4].map(|()| send(scheduler, tags)), [(8, true); 4]);
    }

    #[test]
    fn a_flood_of_small_streams_does_not_starve_a_large_one() {
        let (scheduler, tags) = (&mut Scheduler::default(), &mut [Tag::NEW]);
        scheduler.add(0, &mut tags[0]);
        let mut turns = 0;
        for small in 1..1_000 {
            let mut tag = Tag::NEW;
            scheduler.add(small, &mut tag);
            while scheduler.peek().unwrap().0 == 0 {
                send(scheduler, tags);
                turns += 1;
            }
            scheduler.end_turn(small, &mut tag, MAX_CHUNK);
        }
        assert!((50..80).contains(&turns), "{turns}");
    }
}

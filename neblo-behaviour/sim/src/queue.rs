//! The event queue, ordered by time and then by insertion.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use neblo_protocol::context::Time;
use neblo_protocol::interface::StreamHeader;
use neblo_protocol::node::{Frame, Input, Timer};

/// A stream reaches its next hop.
pub(super) struct StreamStep {
    pub(super) stream: u64,
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) header: StreamHeader,
}

/// A scheduled event.
pub(super) enum Due {
    Input(u32, Box<Input<u32>>),
    /// A timer of a host. It has no effect if the host has restarted since.
    Expired {
        host: u32,
        life: u32,
        timer: Timer<u32>,
    },
    /// The stale connection of `peer` to `of` has timed out.
    StaleTimeout {
        peer: u32,
        of: u32,
    },
    Frame {
        from: u32,
        to: u32,
        frame: Box<Frame<u32>>,
    },
    Dialled {
        from: u32,
        to: u32,
        frame: Option<Box<Frame<u32>>>,
    },
    /// Copies of a multicast message arrive.
    Multicast(u64),
    Stream(StreamStep),
}

/// A queue of events. The heap sorts small keys, and the events stay in slots, because moving whole events is expensive.
#[derive(Debug)]
pub struct Queue<D> {
    /// Time, insertion number and slot of each event.
    keys: BinaryHeap<Reverse<(Time, u64, u32)>>,
    slots: Vec<Option<D>>,
    free: Vec<u32>,
    inserted: u64,
}

impl<D> Default for Queue<D> {
    fn default() -> Self {
        Self { keys: BinaryHeap::new(), slots: Vec::new(), free: Vec::new(), inserted: 0 }
    }
}

impl<D> Queue<D> {
    /// Adds an event.
    pub fn push(&mut self, at: Time, due: D) {
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot as usize] = Some(due);
                slot
            }
            None => {
                self.slots.push(Some(due));
                (self.slots.len() - 1) as u32
            }
        };
        self.inserted += 1;
        self.keys.push(Reverse((at, self.inserted, slot)));
    }

    /// Removes the next event before `end`.
    pub fn pop(&mut self, end: Time) -> Option<(Time, D)> {
        let Reverse((at, ..)) = self.keys.peek()?;
        if *at >= end {
            return None;
        }
        let Reverse((at, _, slot)) = self.keys.pop()?;
        self.free.push(slot);
        self.slots[slot as usize].take().map(|due| (at, due))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_in_order_of_time_then_insertion() {
        let mut queue = Queue::default();
        for (at, due) in [(5, "c"), (3, "a"), (5, "d"), (3, "b"), (9, "f")] {
            queue.push(Time(at), due);
        }
        let next = |queue: &mut Queue<_>, end| queue.pop(Time(end)).map(|(_, due)| due);
        assert_eq!(next(&mut queue, 3), None);
        assert_eq!([next(&mut queue, 9), next(&mut queue, 9)], [Some("a"), Some("b")]);
        // This event takes a slot that is free again.
        queue.push(Time(5), "e");
        let rest: Vec<_> = std::iter::from_fn(|| next(&mut queue, 10)).collect();
        assert_eq!(rest, ["c", "d", "e", "f"]);
    }
}

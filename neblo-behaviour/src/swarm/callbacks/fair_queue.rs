//! A queue between the event loop and a port's handler, shared fairly among neighbours.

use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};

use libp2p_identity::PeerId;
use neblo_protocol::shares::Shares;
use parking_lot::{Condvar, Mutex};

use crate::swarm::clock::{Clock, Hold};

/// Items that wait in one lane: messages, requests, or traffic to forward.
///
/// In a full lane, a new item replaces the newest one of the neighbour with the most items. If its own sender has about as many, it is
/// dropped instead.
const MAX_QUEUED: usize = 64;
/// Lanes of a queue.
const LANES: usize = 3;

/// The peer that sent an item; `None` for this node.
pub(crate) type Neighbour = Option<PeerId>;

#[derive(Debug)]
struct Queued<T> {
    lane: usize,
    from: Neighbour,
    item: T,
}

/// How many items wait in a lane, and whose they are.
#[derive(Debug, Default)]
struct Lane {
    shares: Shares<Neighbour>,
    len: usize,
}

#[derive(Debug)]
struct State<T> {
    queue: VecDeque<Queued<T>>,
    lanes: [Lane; LANES],
    interrupted: bool,
    closed: bool,
    waker: Option<Waker>,
    /// Lasts while a thread has items or works on one.
    hold: Option<Hold>,
}

/// A bounded queue that one thread or one task reads.
#[derive(Debug)]
pub(crate) struct FairQueue<T> {
    state: Mutex<State<T>>,
    ready: Condvar,
    /// The clock to hold, if a thread reads the queue.
    clock: Option<Clock>,
}

/// The result of [`FairQueue::wait`].
pub(super) enum Next<T> {
    Item(T),
    /// No item. The reader should check for new handlers.
    Interrupted,
    Closed,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self::new(None)
    }
}

impl<T> State<T> {
    /// Removes the item at this place.
    fn remove(&mut self, at: usize) -> Option<T> {
        let Queued { lane, from, item } = self.queue.remove(at)?;
        if let Some(lane) = self.lanes.get_mut(lane) {
            lane.shares.remove(from);
            lane.len = lane.len.saturating_sub(1);
        }
        Some(item)
    }
}

impl<T> FairQueue<T> {
    /// Creates a queue that a thread reads. It holds `clock` while that thread is busy.
    pub(super) fn for_thread(clock: Clock) -> Self {
        Self::new(Some(clock))
    }

    fn new(clock: Option<Clock>) -> Self {
        let state = State {
            queue: VecDeque::new(),
            lanes: Default::default(),
            interrupted: false,
            closed: false,
            waker: None,
            hold: None,
        };
        Self { state: Mutex::new(state), ready: Condvar::new(), clock }
    }

    /// Appends an item. Returns an item that had to make room, possibly this one.
    pub(super) fn push(&self, lane: usize, from: Neighbour, item: T) -> Option<T> {
        let mut state = self.state.lock();
        if state.closed {
            return Some(item);
        }
        let Some(Lane { shares, len }) = state.lanes.get(lane) else { return Some(item) };
        let mut replaced = None;
        if *len >= MAX_QUEUED {
            let Some(loser) = shares.gives_way(from) else { return Some(item) };
            let newest = state.queue.iter().rposition(|queued| queued.lane == lane && queued.from == loser);
            replaced = newest.and_then(|at| state.remove(at));
        }
        if let Some(lane) = state.lanes.get_mut(lane) {
            lane.shares.add(from);
            lane.len += 1;
        }
        state.queue.push_back(Queued { lane, from, item });
        if state.hold.is_none() {
            state.hold = self.clock.as_ref().map(Clock::hold);
        }
        self.wake(&mut state);
        replaced
    }

    fn wake(&self, state: &mut State<T>) {
        self.ready.notify_one();
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
    }

    /// Makes the reader check for new handlers before the next item.
    pub(super) fn interrupt(&self) {
        let mut state = self.state.lock();
        state.interrupted = true;
        self.wake(&mut state);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Closes the queue and drops its items.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        let dropped = std::mem::take(&mut state.queue);
        self.wake(&mut state);
        drop(state);
        // Drop the items after unlocking, because dropping them may leave notes.
        drop(dropped);
    }

    /// Blocks this thread until the next item.
    pub(super) fn wait(&self) -> Next<T> {
        let mut state = self.state.lock();
        loop {
            if state.closed {
                state.hold = None;
                return Next::Closed;
            }
            if std::mem::take(&mut state.interrupted) {
                return Next::Interrupted;
            }
            if let Some(item) = state.remove(0) {
                return Next::Item(item);
            }
            state.hold = None;
            self.ready.wait(&mut state);
        }
    }

    /// Polls for the next item; `None` once the queue is closed.
    pub(crate) fn poll(&self, cx: &mut Context<'_>) -> Poll<Option<T>> {
        let mut state = self.state.lock();
        if let Some(item) = state.remove(0) {
            return Poll::Ready(Some(item));
        }
        if state.closed {
            return Poll::Ready(None);
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain(queue: &FairQueue<u32>) -> Vec<u32> {
        let mut cx = Context::from_waker(Waker::noop());
        std::iter::from_fn(|| match queue.poll(&mut cx) {
            Poll::Ready(item) => item,
            Poll::Pending => None,
        })
        .collect()
    }

    #[test]
    fn a_neighbour_that_floods_gives_way_and_lanes_do_not_crowd_each_other() {
        let queue = FairQueue::default();
        let (flooder, honest) = (Some(PeerId::random()), Some(PeerId::random()));
        for item in 0..MAX_QUEUED as u32 {
            assert_eq!(queue.push(0, flooder, item), None);
        }
        assert_eq!(queue.push(0, flooder, 1_000), Some(1_000));
        assert_eq!(queue.push(0, honest, 2_000), Some(MAX_QUEUED as u32 - 1));
        assert_eq!(queue.push(1, flooder, 3_000), None);
        assert_eq!(queue.push(9, flooder, 4_000), Some(4_000));
        let drained = drain(&queue);
        assert_eq!(drained.len(), MAX_QUEUED + 1);
        assert!(drained.contains(&2_000) && drained.contains(&3_000));
        assert_eq!(queue.push(0, flooder, 1), None);
        queue.close();
        assert_eq!(queue.push(0, flooder, 2), Some(2));
        assert!(drain(&queue).is_empty());
        assert!(matches!(queue.wait(), Next::Closed));
    }
}

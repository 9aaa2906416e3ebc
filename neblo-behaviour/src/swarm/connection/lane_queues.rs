//! A peer's outbound queues. The behaviour fills them, and one connection handler empties them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::task::AtomicWaker;
use parking_lot::Mutex;

use crate::protocol::codec::Pieces;
use crate::protocol::interface::Lane;

/// Limits of a lane.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cap {
    pub(crate) frames: usize,
    pub(crate) bytes: usize,
}

/// Urgent frames for a connected peer.
pub(crate) const URGENT: Cap = Cap { frames: 512, bytes: 4 << 20 };
/// Application frames for a connected peer.
pub(crate) const APP: Cap = Cap { frames: 512, bytes: 8 << 20 };
/// Frames in each lane for a peer that is being dialled.
pub(crate) const DIALLING: Cap = Cap { frames: 64, bytes: 1 << 20 };

/// Both lanes of a peer.
#[derive(Debug, Default)]
pub(crate) struct LaneQueues {
    urgent: Queue,
    app: Queue,
    /// Wakes the handler that empties the lanes.
    pub(crate) waker: AtomicWaker,
}

#[derive(Debug, Default)]
struct Queue {
    frames: Mutex<Frames>,
    /// Number of frames, kept apart because handlers check it far more often than there are frames.
    len: AtomicUsize,
}

#[derive(Debug, Default)]
struct Frames {
    queue: VecDeque<Pieces>,
    /// Total size of the frames.
    bytes: usize,
}

impl LaneQueues {
    pub(crate) fn new() -> Arc<Self> {
        Arc::default()
    }

    fn queue(&self, lane: Lane) -> &Queue {
        match lane {
            Lane::Urgent => &self.urgent,
            Lane::App => &self.app,
        }
    }

    /// Appends a frame. False if the lane has reached `cap`.
    pub(crate) fn push(&self, lane: Lane, frame: Pieces, cap: Cap) -> bool {
        let Queue { frames, len } = self.queue(lane);
        let Frames { queue, bytes } = &mut *frames.lock();
        if queue.len() >= cap.frames || *bytes + frame.len() > cap.bytes {
            return false;
        }
        *bytes += frame.len();
        queue.push_back(frame);
        len.store(queue.len(), Ordering::Release);
        self.waker.wake();
        true
    }

    pub(crate) fn pop(&self, lane: Lane) -> Option<Pieces> {
        if self.is_empty(lane) {
            return None;
        }
        let Queue { frames, len } = self.queue(lane);
        let Frames { queue, bytes } = &mut *frames.lock();
        let frame = queue.pop_front()?;
        *bytes -= frame.len();
        len.store(queue.len(), Ordering::Release);
        Some(frame)
    }

    pub(crate) fn is_empty(&self, lane: Lane) -> bool {
        self.queue(lane).len.load(Ordering::Acquire) == 0
    }

    /// Whether both lanes are empty.
    pub(crate) fn are_empty(&self) -> bool {
        self.is_empty(Lane::Urgent) && self.is_empty(Lane::App)
    }

    /// Returns the size of the frames in both lanes.
    pub(crate) fn count_bytes(&self) -> usize {
        self.urgent.frames.lock().bytes + self.app.frames.lock().bytes
    }

    pub(crate) fn clear(&self) {
        for queue in [&self.urgent, &self.app] {
            let mut frames = queue.frames.lock();
            *frames = Frames::default();
            queue.len.store(0, Ordering::Release);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_lane_refuses_frames() {
        let lanes = LaneQueues::new();
        let cap = Cap { frames: 2, bytes: 10 };
        let frame = |text: &str| Pieces::from(text.as_bytes().to_vec());
        assert!(lanes.push(Lane::App, frame("12345678"), cap));
        assert!(!lanes.push(Lane::App, frame("123"), cap));
        assert!(lanes.push(Lane::App, frame("1"), cap));
        assert!(!lanes.push(Lane::App, frame(""), cap));
        assert!(lanes.push(Lane::Urgent, frame(""), cap));
        assert_eq!(lanes.pop(Lane::App), Some(frame("12345678")));
        assert!(lanes.push(Lane::App, frame("123456789"), cap));
        lanes.clear();
        assert!(lanes.are_empty());
    }
}

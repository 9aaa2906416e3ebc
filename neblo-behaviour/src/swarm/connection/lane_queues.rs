//! A peer's outbound queues. The behaviour fills them, and one connection handler empties them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::task::AtomicWaker;
use neblo_protocol::codec::Pieces;
use neblo_protocol::interface::Lane;
use parking_lot::Mutex;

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

impl Cap {
    /// Returns the larger limit for frames that must not be lost. No flood of other frames can then end a link.
    pub(crate) fn with_reserve(self) -> Self {
        Self { frames: self.frames * 8, bytes: self.bytes + self.bytes / 4 }
    }
}

/// An encoded frame.
#[derive(Debug, PartialEq)]
pub(crate) struct QueuedFrame {
    pub(crate) bytes: Pieces,
    /// Whether both ends of the link count it. They count all but probes.
    pub(crate) is_counted: bool,
}

/// Both lanes of a link, for as long as one connection carries them.
#[derive(Debug, Default)]
pub struct LaneQueues {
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
    queue: VecDeque<QueuedFrame>,
    /// Total size of the frames.
    bytes: usize,
    /// Counted frames that a handler has taken.
    taken: u64,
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
    pub(crate) fn push(&self, lane: Lane, frame: QueuedFrame, cap: Cap) -> bool {
        let Queue { frames, len } = self.queue(lane);
        let Frames { queue, bytes, .. } = &mut *frames.lock();
        if queue.len() >= cap.frames || *bytes + frame.bytes.len() > cap.bytes {
            return false;
        }
        *bytes += frame.bytes.len();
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
        let Frames { queue, bytes, taken } = &mut *frames.lock();
        let frame = queue.pop_front()?;
        *bytes -= frame.bytes.len();
        *taken += u64::from(frame.is_counted);
        len.store(queue.len(), Ordering::Release);
        Some(frame.bytes)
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

    /// Moves the waiting frames to new queues, for another connection. Also returns how many counted frames these queues have given out.
    pub(crate) fn split_off(&self) -> (Arc<Self>, u64) {
        let (urgent, taken_urgent) = self.urgent.split_off();
        let (app, taken_app) = self.app.split_off();
        (Arc::new(Self { urgent, app, waker: AtomicWaker::new() }), taken_urgent + taken_app)
    }
}

impl Queue {
    fn split_off(&self) -> (Self, u64) {
        let mut frames = self.frames.lock();
        let Frames { queue, bytes, taken } = std::mem::take(&mut *frames);
        self.len.store(0, Ordering::Release);
        let len = AtomicUsize::new(queue.len());
        (Self { frames: Mutex::new(Frames { queue, bytes, taken: 0 }), len }, taken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(text: &str) -> QueuedFrame {
        QueuedFrame { bytes: Pieces::from(text.as_bytes().to_vec()), is_counted: text != "probe" }
    }

    #[test]
    fn a_full_lane_refuses_frames() {
        let lanes = LaneQueues::new();
        let cap = Cap { frames: 2, bytes: 10 };
        assert!(lanes.push(Lane::App, frame("12345678"), cap));
        assert!(!lanes.push(Lane::App, frame("123"), cap));
        assert!(lanes.push(Lane::App, frame("1"), cap));
        assert!(!lanes.push(Lane::App, frame(""), cap));
        assert!(lanes.push(Lane::Urgent, frame(""), cap));
        assert_eq!(lanes.pop(Lane::App), Some(frame("12345678").bytes));
        assert!(lanes.push(Lane::App, frame("123456789"), cap));
        assert!(lanes.push(Lane::App, frame("1"), cap.with_reserve()));
    }

    #[test]
    fn a_move_keeps_the_waiting_frames_and_counts_the_others_without_probes() {
        let lanes = LaneQueues::new();
        for (lane, text) in [(Lane::Urgent, "one"), (Lane::Urgent, "probe"), (Lane::App, "two"), (Lane::App, "three")] {
            assert!(lanes.push(lane, frame(text), URGENT));
        }
        for lane in [Lane::Urgent, Lane::Urgent, Lane::App] {
            lanes.pop(lane).unwrap();
        }
        let (moved, taken) = lanes.split_off();
        assert_eq!(taken, 2);
        assert!(lanes.are_empty());
        assert_eq!(moved.pop(Lane::App), Some(frame("three").bytes));
    }
}

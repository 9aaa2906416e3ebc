//! A link: this node's session with one peer, over whichever connections there are (design D46).
//!
//! Each end numbers its links, and names its number in each `Hello`. A higher number says that the sender has ended the last link. Both
//! ends count their frames, so a link outlives a connection unless a frame was lost with it.

use std::sync::Arc;
use std::time::Duration;

use neblo_protocol::context::Time;
use neblo_protocol::node::Hello;

use crate::swarm::connection::lane_queues::LaneQueues;

/// How long a link waits for a missing frame that may be on another connection. Each one that arrives starts the time again.
const MISSING_ARRIVES_WITHIN: Duration = Duration::from_secs(5);

/// Numbers the links of one node. The numbers follow the clock, because a counter would tell each peer how many other links there were.
#[derive(Debug)]
pub(super) struct LinkNumbers {
    /// Hides since when the node runs.
    offset: u64,
    last: u64,
}

impl LinkNumbers {
    pub(super) fn new(random: u64) -> Self {
        Self { offset: random >> 1, last: 0 }
    }

    /// Creates a link that has not begun.
    pub(super) fn create_link(&mut self, now: Time) -> Link {
        self.last = self.offset.saturating_add(now.0).max(self.last + 1);
        Link::new(self.last)
    }
}

/// The meaning of a `Hello` for the present link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HelloKind {
    /// It belongs to this link.
    Current,
    /// It belongs to a link that one end has ended.
    Stale,
    /// The peer has ended this link, and begins the next.
    Next,
}

/// The peer's side of a link, from its first `Hello`.
#[derive(Debug)]
struct Remote {
    number: u64,
    /// The frames that it had sent before its newest lanes.
    newest_start: u64,
    /// Those that have arrived on its newest lanes.
    on_newest: u64,
    /// Those of its earlier lanes that have not arrived.
    missing: u64,
    missing_since: Time,
}

#[derive(Debug)]
pub(super) struct Link {
    number: u64,
    pub(super) lanes: Arc<LaneQueues>,
    /// Counted frames that earlier connections have taken.
    sent: u64,
    remote: Option<Remote>,
    /// When this node sent its first `Hello`, while that has no answer.
    pub(super) greeted_at: Option<Time>,
    /// Whether a connection was direct when the node last heard of them.
    pub(super) was_direct: Option<bool>,
    /// Whether the transport had a keep-alive when the node last heard of it.
    pub(super) had_keep_alive: bool,
    /// Whether the peer has heard that the application here uses its connection.
    pub(super) is_claimed: bool,
}

impl Link {
    fn new(number: u64) -> Self {
        let lanes = LaneQueues::new();
        Self {
            number,
            lanes,
            sent: 0,
            remote: None,
            greeted_at: None,
            was_direct: None,
            had_keep_alive: true,
            is_claimed: false,
        }
    }

    /// Returns whether the peer has said `Hello`. The node knows only such links.
    pub(super) fn is_established(&self) -> bool {
        self.remote.is_some()
    }

    /// Writes the link's numbers into a `Hello`.
    pub(super) fn fill_in(&self, hello: &mut Hello) {
        hello.link = Some(self.number);
        hello.peer_link = self.remote.as_ref().map(|remote| remote.number);
        hello.sent = Some(self.sent).filter(|sent| *sent > 0);
    }

    /// Takes the waiting frames from the present connection. Returns its queues, which are empty then.
    pub(super) fn leave_connection(&mut self) -> Arc<LaneQueues> {
        let (lanes, taken) = self.lanes.split_off();
        self.sent += taken;
        std::mem::replace(&mut self.lanes, lanes)
    }

    /// Classifies a `Hello` by its two numbers: the one of its sender, and the one that it names for this end.
    pub(super) fn classify(&self, number: u64, named: Option<u64>) -> HelloKind {
        let known = self.remote.as_ref().map_or(number, |remote| remote.number);
        if named.is_some_and(|named| named != self.number) || number < known {
            HelloKind::Stale
        } else if number > known {
            HelloKind::Next
        } else {
            HelloKind::Current
        }
    }

    /// Takes a `Hello` of this link. `start` is the number of frames that came before its lane.
    pub(super) fn accept(&mut self, now: Time, number: u64, start: u64) {
        self.greeted_at = None;
        let first = Remote { number, newest_start: 0, on_newest: 0, missing: 0, missing_since: now };
        let remote = self.remote.get_or_insert(first);
        if start > remote.newest_start {
            let of_former_lanes = start - remote.newest_start;
            remote.missing = remote.missing.saturating_add(of_former_lanes.saturating_sub(remote.on_newest));
            remote.missing_since = now;
            remote.newest_start = start;
            remote.on_newest = 0;
        }
    }

    /// Counts a frame of the lane with this start.
    pub(super) fn count_frame(&mut self, now: Time, start: u64) {
        let Some(remote) = &mut self.remote else { return };
        if start == remote.newest_start {
            remote.on_newest += 1;
        } else {
            remote.missing = remote.missing.saturating_sub(1);
            remote.missing_since = now;
        }
    }

    /// Returns whether a frame has not arrived that the peer has sent over an earlier connection.
    pub(super) fn misses_frames(&self) -> bool {
        self.remote.as_ref().is_some_and(|remote| remote.missing > 0)
    }

    /// Returns whether a missing frame is overdue. `grace` extends the time.
    pub(super) fn has_lost_frames(&self, now: Time, grace: Duration) -> bool {
        let is_overdue = |remote: &Remote| now.since(remote.missing_since) > MISSING_ARRIVES_WITHIN + grace;
        self.misses_frames() && self.remote.as_ref().is_some_and(is_overdue)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_higher_number_begins_the_next_link() {
        let mut link = Link::new(100);
        assert_eq!(link.classify(7, Some(99)), HelloKind::Stale);
        assert_eq!(link.classify(7, None), HelloKind::Current);
        link.accept(Time(0), 7, 0);
        for (number, ours, kind) in [
            (7, Some(100), HelloKind::Current),
            (6, None, HelloKind::Stale),
            (8, Some(99), HelloKind::Stale),
            (8, None, HelloKind::Next),
        ] {
            assert_eq!(link.classify(number, ours), kind, "{number} {ours:?}");
        }
    }

    #[test]
    fn frames_of_a_former_connection_may_come_late_but_must_come() {
        let at = |seconds| Time(0) + Duration::from_secs(seconds);
        let mut link = Link::new(100);
        let [former, newest] = [0, 3];
        link.accept(at(0), 7, former);
        link.count_frame(at(0), former);
        link.accept(at(1), 7, newest);
        link.count_frame(at(1), newest);
        link.count_frame(at(4), former);
        assert!(link.misses_frames() && !link.has_lost_frames(at(9), Duration::ZERO));
        assert!(link.has_lost_frames(at(10), Duration::ZERO));
        link.count_frame(at(10), former);
        link.accept(at(11), 7, 4);
        assert!(!link.misses_frames());
    }
}

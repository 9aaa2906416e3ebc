//! The limits that a call can reach, and the numbers that both ends of a limit must know.

use std::time::Duration;

use crate::rate::Limit as Rate;

/// Posts that a leader or holder takes for one topic, from all authors together. The topic's withdrawals have as many again.
pub const ENTRIES_PER_TOPIC: Rate = Rate { per_second: 20, burst: 200 };
/// The same for all topics together.
pub(crate) const ENTRIES: Rate = Rate { per_second: 100, burst: 1_000 };
/// Most posts of one topic that a node has under way, and most withdrawals.
pub const MAX_CALLS_PER_TOPIC: usize = 64;
/// The same for all topics together.
pub const MAX_TOPIC_CALLS: usize = 256;
/// Lookups over one path. Tuned by hand: a person searches now and then. A program that looks for a publisher searches a few times a second.
pub const LOOKUPS_PER_PATH: Rate = Rate { per_second: 5, burst: 50 };
/// Streams of one asker to one publication. So it cannot use its whole rate against one publisher.
pub const STREAMS_PER_ROW: Rate = Rate { per_second: 10, burst: 64 };
/// Most requests of the program that wait for their response. Each copy counts.
pub const MAX_PROGRAM_REQUESTS: usize = 960;

/// Pause after a limit that frees itself all the time.
pub(super) const SHORT_PAUSE: Duration = Duration::from_secs(1);
/// Pause after a limit that only other members can free.
pub(super) const LONG_PAUSE: Duration = Duration::from_secs(60);

/// A limit of NEBLO that a call has reached. [`Failure::LimitReached`](super::Failure::LimitReached) carries it.
///
/// Up to 10,000 calls of one kind wait their turn, as long as one of those ahead succeeds within the deadline. A call's own deadline
/// begins with its turn. Each rate allows a burst of several seconds.
///
/// | calls | at once | a second |
/// |---|---|---|
/// | posts of one topic, and of all | 64, and 256 | 20, and 50 |
/// | messages and requests | 960 | |
/// | dials of one listener, and of all | | 10, and 250. Without the catalogue, 5 for all |
/// | searches at leaders | | 5 |
/// | gossip messages of one topic, and of all | 16, and 256 | |
/// | calls of a store, of which 100,000 can wait | 64, or fewer with large values | |
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Limit {
    /// As many calls of one kind are under way as the node runs at once.
    #[error("this node runs at most {max} {what} at once")]
    Calls {
        /// Their kind, for people.
        what: &'static str,
        /// The limit.
        max: usize,
    },
    /// As many calls of one kind wait their turn as the node lets wait.
    #[error("at most {max} {what} can wait their turn")]
    Waiting {
        /// Their kind, for people.
        what: &'static str,
        /// The limit.
        max: usize,
    },
    /// The node has as many things of one kind as it can have. Waiting does not help.
    #[error("this node can have at most {max} {what}")]
    Held {
        /// Their kind, for people.
        what: &'static str,
        /// The limit.
        max: usize,
    },
    /// The members together post faster than the leader or holder takes it.
    #[error("a topic takes at most {} posts a second, and a circle {}", ENTRIES_PER_TOPIC.per_second, ENTRIES.per_second)]
    PostRate,
    /// Today's posts have used up their room.
    #[error("today's room for posts is used up: all topics share 4 MiB a day, and each has 128 KiB at least")]
    PostsPerDay {
        /// The time until midnight in UTC.
        retry_after: Duration,
    },
    /// The holder has no room until its next batch, or its disk has failed.
    #[error("the holder has no room: it takes 2 MiB of posts and 2,048 recalls for each batch, unless its disk fails")]
    PostsPerBatch {
        /// The time until the next batch.
        retry_after: Duration,
    },
    /// This node asks leaders too often, or all members together do.
    #[error("leaders answer at most {} searches a second from one node, and fewer if many ask", LOOKUPS_PER_PATH.per_second)]
    SearchRate,
    /// This node dials one listener too often.
    #[error("a node dials one listener at most {} times a second", STREAMS_PER_ROW.per_second)]
    DialRate,
    /// The leader has no room for another publication.
    #[error("the leader is full: it lists at most 200,000 publications in 256 MiB, and half of that for one path")]
    LeaderRows,
    /// All exits of a gossip topic have refused the message for now.
    #[error("each exit of the topic is at its limit of messages a second, or is off")]
    ExitRate,
}

impl Limit {
    /// Returns whether it frees itself, so that the same call can succeed later.
    pub fn is_retryable(&self) -> bool {
        self.retry_after().is_some()
    }

    /// Returns `None` if the program must give something up first.
    pub(super) fn retry_after(self) -> Option<Duration> {
        match self {
            Self::Held { .. } => None,
            Self::PostsPerDay { retry_after } | Self::PostsPerBatch { retry_after } => Some(retry_after),
            Self::LeaderRows => Some(LONG_PAUSE),
            Self::Calls { .. }
            | Self::Waiting { .. }
            | Self::PostRate
            | Self::SearchRate
            | Self::DialRate
            | Self::ExitRate => Some(SHORT_PAUSE),
        }
    }

    /// Says when to try again.
    pub(super) fn advise(self) -> String {
        match self.retry_after() {
            Some(wait) => format!("try again in {}", describe_wait(wait)),
            None => "try again after you have dropped one".to_owned(),
        }
    }
}

/// Describes a wait for people. It rounds up, so that nobody comes too early.
pub fn describe_wait(wait: Duration) -> String {
    match wait.as_secs() {
        ..=1 => "a second".to_owned(),
        seconds @ ..120 => format!("{seconds} seconds"),
        seconds @ ..7_200 => format!("{} minutes", seconds.div_ceil(60)),
        seconds => format!("{} hours", seconds.div_ceil(3_600)),
    }
}

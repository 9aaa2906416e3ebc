//! The queues of one node, each with the limits that its calls would otherwise reach.

use neblo_protocol::interface::{
    ENTRIES_PER_TOPIC, LOOKUPS_PER_PATH, Limit, MAX_CALLS_PER_TOPIC, MAX_PROGRAM_REQUESTS, MAX_TOPIC_CALLS,
    STREAMS_PER_ROW,
};
use neblo_protocol::rate::Limit as Rate;

use super::Clock;
use super::queue::{Queue, Rules, Share};

/// Most calls of one kind that wait. So many posts of one topic take eight minutes.
const MAX_WAITING: usize = 10_000;
/// Each post opens a path. This is half of what a relay opens for one neighbour, so that the node's other paths still open.
const POST_PATHS: Rate = Rate { per_second: 50, burst: 250 };
/// Half of the streams that a leader prepares for one last relay, which other members may share.
const ALL_DIALS: Rate = Rate { per_second: 250, burst: 500 };
/// Messages of one gossip topic that compete for its exits. With more, some would lose every round until their deadline.
const GOSSIP_PER_TOPIC: usize = 16;
const MAX_GOSSIP: usize = 256;

const POSTS: Rules = Rules {
    what: "posts and withdrawals",
    max_waiting: MAX_WAITING,
    limit: Limit::Calls { what: "posts of one topic", max: MAX_CALLS_PER_TOPIC },
    each_key: Some(Share { places: MAX_CALLS_PER_TOPIC, rate: Some(ENTRIES_PER_TOPIC) }),
    all_keys: Some(Share { places: MAX_TOPIC_CALLS, rate: Some(POST_PATHS) }),
};

const REQUESTS: Rules = Rules {
    what: "messages and requests",
    max_waiting: MAX_WAITING,
    limit: Limit::Calls { what: "messages and requests", max: MAX_PROGRAM_REQUESTS },
    each_key: None,
    all_keys: Some(Share { places: MAX_PROGRAM_REQUESTS, rate: None }),
};

const LOOKUPS: Rules = Rules {
    what: "searches",
    max_waiting: MAX_WAITING,
    limit: Limit::SearchRate,
    each_key: None,
    all_keys: Some(Share { places: 1, rate: Some(LOOKUPS_PER_PATH) }),
};

const DIALS: Rules = Rules {
    what: "dials",
    max_waiting: MAX_WAITING,
    limit: Limit::DialRate,
    each_key: Some(Share { places: 1, rate: Some(STREAMS_PER_ROW) }),
    all_keys: Some(Share { places: 1, rate: Some(ALL_DIALS) }),
};

const GOSSIP: Rules = Rules {
    what: "gossip messages",
    max_waiting: MAX_WAITING,
    limit: Limit::Calls { what: "gossip messages of one topic", max: GOSSIP_PER_TOPIC },
    each_key: Some(Share { places: GOSSIP_PER_TOPIC, rate: None }),
    all_keys: Some(Share { places: MAX_GOSSIP, rate: None }),
};

#[derive(Debug)]
pub(crate) struct Queues {
    pub(crate) posts: Queue,
    pub(crate) requests: Queue,
    pub(crate) lookups: Queue,
    pub(crate) dials: Queue,
    /// Without the catalogue, each dial needs a lookup. It waits for that here, before its deadline begins.
    pub(crate) dials_with_lookup: Queue,
    pub(crate) gossip: Queue,
}

impl Queues {
    pub(super) fn new(clock: &Clock) -> Self {
        Self {
            posts: Queue::new(POSTS, clock.clone()),
            requests: Queue::new(REQUESTS, clock.clone()),
            lookups: Queue::new(LOOKUPS, clock.clone()),
            dials: Queue::new(DIALS, clock.clone()),
            dials_with_lookup: Queue::new(Rules { what: DIALS.what, ..LOOKUPS }, clock.clone()),
            gossip: Queue::new(GOSSIP, clock.clone()),
        }
    }
}

//! Hourly results of a run with whole nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use neblo_protocol::leader_rpc::{LeaderReply, LeaderRequest};
use neblo_protocol::node::Frame;
use neblo_protocol::path::{Down, PathMessage, Up};

use crate::StandInKeys;
use crate::paths::{UPKEEP, kind as paper_kind};

/// Kinds of messages, in the order of [`Hour::messages`]. A multicast message counts once for each leader that gets it.
pub const KINDS: [&str; 13] = [
    "link probes",
    "ring",
    "ring lookups and registry",
    "subgroups",
    "path setups and breaks",
    "sealed: upkeep of paths",
    "sealed: requests and announcements",
    "streams of paths",
    "paper: upkeep",
    "paper: requests",
    "leader to leader",
    "multicast",
    "other",
];

/// Index of link probes.
pub(super) const LINKS: usize = 0;
/// Index of the multicast, which has no frame of its own.
pub(super) const MULTICAST: usize = 11;

pub(super) fn kind(frame: &Frame<u32>) -> usize {
    match frame {
        Frame::Link(_) => LINKS,
        Frame::Ring(_) => 1,
        Frame::Messaging(_) => 2,
        Frame::Subgroup(_) => 3,
        Frame::Path(
            PathMessage::Open(_) | PathMessage::Opened(_) | PathMessage::Broken(_) | PathMessage::Mended(_),
        ) => 4,
        Frame::Path(PathMessage::Up(Up { sealed, .. }) | PathMessage::Down(Down { sealed, .. })) => {
            if is_upkeep(sealed) { 5 } else { 6 }
        }
        Frame::Path(PathMessage::Expect(_) | PathMessage::Expecting(_) | PathMessage::Bind(_)) => 7,
        Frame::Paper(message) if UPKEEP.contains(&paper_kind(message)) => 8,
        Frame::Paper(_) => 9,
        Frame::Directory(_) | Frame::CompareHeads(_) => 10,
        _ => 12,
    }
}

/// Whether a sealed message maintains paths or registrations: repair values and renewals. The simulator's fake seals allow reading it.
fn is_upkeep(sealed: &[u8]) -> bool {
    match StandInKeys::read_request(sealed) {
        Some(request) => {
            matches!(request, LeaderRequest::Vouch(_) | LeaderRequest::Resume(_) | LeaderRequest::Renew(_))
        }
        None => matches!(StandInKeys::read_reply(sealed), Some(LeaderReply::Renewed(_))),
    }
}

/// Numbers of frames and bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Frames.
    pub frames: u64,
    /// Their encoded length, if bytes are counted.
    pub bytes: u64,
}

impl Traffic {
    pub(super) fn add(&mut self, bytes: u64) {
        self.frames += 1;
        self.bytes += bytes;
    }
}

/// Traffic of all peers in one role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Traffic that they sent.
    pub sent: Traffic,
    /// Traffic that they received.
    pub received: Traffic,
    /// Total minutes that peers spent in this role.
    pub minutes: u64,
}

/// Results of one hour.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hour {
    /// Requests, retries included.
    pub requests: u64,
    /// Successful requests.
    pub delivered: u64,
    /// Requests that failed because the owner was offline.
    pub owner_away: u64,
    /// Requests that failed before a leader had acknowledged the content in the owner's current stay.
    pub not_published: u64,
    /// Requests that failed during the requester's first minute.
    pub asker_new: u64,
    /// Requests that failed although owner and requester were online and settled.
    pub failed: u64,
    /// Reasons for those failures.
    pub reasons: BTreeMap<String, u64>,
    /// Hops of all downloads.
    pub hops: u64,
    /// Messages sent, by [`KINDS`].
    pub messages: [u64; KINDS.len()],
    /// Their bytes, if they are counted.
    pub bytes: [u64; KINDS.len()],
    /// Traffic of members, then of leaders.
    pub load: [Load; 2],
    /// Traffic of the busiest leader.
    pub busiest: Traffic,
    /// How long each path stayed broken after a peer on it left: after a relay, then after a leader.
    pub restored: [Vec<Duration>; 2],
    /// Broken paths whose owner left or no longer needed them.
    pub abandoned: u64,
    /// Time from joining until all contents were acknowledged, for each peer with contents.
    pub published: Vec<Duration>,
    /// Peers that arrived.
    pub joined: u64,
    /// Peers that left.
    pub left: u64,
    /// Peers online at the end of the hour.
    pub present: u64,
    /// Leaders at the end of the hour.
    pub leaders: u64,
    /// Total number of paths that peers relayed at the end of the hour.
    pub relayed: u64,
    /// Events of the simulation.
    pub events: u64,
}

impl Hour {
    /// All failed requests.
    pub fn all_failed(&self) -> u64 {
        self.failed + self.owner_away + self.not_published + self.asker_new
    }

    /// Requests that failed although the owner was online.
    pub fn failed_owner_present(&self) -> u64 {
        self.failed + self.not_published + self.asker_new
    }
}

//! Hourly results of a run.

use neblo_protocol::paper::PaperMessage;

/// Kinds of messages, in the order of [`Hour::messages`].
pub const KINDS: [&str; 12] = [
    "publish",
    "lookup",
    "lookup-response",
    "download-request",
    "ping",
    "ping answer",
    "failure",
    "totalPing",
    "totalPing answer",
    "path-failed",
    "replace",
    "table",
];

/// Kinds that maintain paths: pings, failure notifications, totalPings, the leaders' broadcast, replacements and copies of tables.
pub const UPKEEP: std::ops::Range<usize> = 4..12;

pub(crate) fn kind(message: &PaperMessage<u32>) -> usize {
    match message {
        PaperMessage::Publish(_) => 0,
        PaperMessage::Lookup(_) => 1,
        PaperMessage::LookupResponse(_) => 2,
        PaperMessage::DownloadRequest(_) | PaperMessage::RequestCrosses(_) | PaperMessage::RequestDown(_) => 3,
        PaperMessage::Ping(ping) => 4 + usize::from(ping.answer),
        PaperMessage::Failure(_) => 6,
        PaperMessage::TotalPing(ping) => 7 + usize::from(ping.answer),
        PaperMessage::PathFailed(_) => 9,
        PaperMessage::Replace(_) => 10,
        PaperMessage::Table(_) => 11,
    }
}

/// Results of one hour.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hour {
    /// Requests, retries included.
    pub requests: u64,
    /// Successful requests.
    pub delivered: u64,
    /// Requests that no leader answered although the owner was online.
    pub unanswered: u64,
    /// Requests that no leader answered while the owner was offline.
    pub unanswered_owner_away: u64,
    /// Requests whose download never arrived although the owner was online.
    pub undelivered: u64,
    /// Requests whose download never arrived while the owner was offline.
    pub undelivered_owner_away: u64,
    /// Hops of all downloads.
    pub hops: u64,
    /// Expired timers of §3.1.
    pub timeouts: u64,
    /// Messages sent, by [`KINDS`].
    pub messages: [u64; KINDS.len()],
    /// Their bytes, if counted.
    pub bytes: [u64; KINDS.len()],
    /// Copies of lookups that the multicast carried to other leaders.
    pub multicast: u64,
    /// Peers that arrived.
    pub joined: u64,
    /// Peers that left, without telling anyone.
    pub left: u64,
    /// Peers online at the end of the hour.
    pub present: u64,
    /// Total number of paths that peers relayed at the end of the hour.
    pub relayed: u64,
}

impl Hour {
    /// All failed requests.
    pub fn failed(&self) -> u64 {
        self.failed_owner_present() + self.unanswered_owner_away + self.undelivered_owner_away
    }

    /// Requests that failed although the owner was online.
    pub fn failed_owner_present(&self) -> u64 {
        self.unanswered + self.undelivered
    }

    /// Messages that maintain paths.
    pub fn upkeep(&self) -> u64 {
        self.messages[UPKEEP].iter().sum()
    }
}

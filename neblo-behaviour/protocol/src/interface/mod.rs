//! Types that programs and the parts of the protocol share: commands, events, and what they carry.

mod answer;
mod catalogue;
mod cause;
mod command;
mod consent;
mod copies;
mod details;
mod event;
mod handlers;
mod limit;
mod peers;
mod publication;
mod retries;
mod stream;
mod topics;

pub use answer::{Answer, Failure};
pub use catalogue::{CatalogueState, ShelfRow};
pub use cause::Cause;
pub use command::{Command, ExitCall, Search};
#[doc(hidden)]
pub use consent::{Company, Consent};
pub use copies::{MAX_COPIES, originals, placement};
pub(crate) use copies::{lost_copy, shift_range};
pub use details::Details;
pub use event::{Event, Purpose, Status};
pub use handlers::{
    FIRST_USER_PORT, HandlerKind, Migration, Ownership, Passage, Passing, RangeWork, Recipients, Regeneration, Role,
};
pub(crate) use limit::ENTRIES;
pub use limit::Limit;
#[doc(hidden)]
pub use limit::{
    ENTRIES_PER_TOPIC, LOOKUPS_PER_PATH, MAX_CALLS_PER_TOPIC, MAX_PROGRAM_REQUESTS, MAX_TOPIC_CALLS, STREAMS_PER_ROW,
    describe_wait,
};
pub use peers::{Need, Obstacle};
pub use publication::{Announcement, Hit, PublicationId, in_turn, key_query, publication_id};
pub(crate) use publication::{day_at, read_key_query};
#[doc(hidden)]
pub use retries::{DEFAULT_DEADLINE, Retries};
pub(crate) use stream::OWN_STREAMS;
pub use stream::{Refusal, StreamHeader, StreamLoad};
pub use topics::{BatchSchedule, MAX_POST, MAX_TOPIC, POST_LIFETIME_DAYS, PostRecord, Submitted, TopicEntry};
pub(crate) use topics::{Custody, Entry, HolderTag, MAX_HOLDERS, MIDNIGHT_TOLERANCE, Post, Withdrawal};

/// Largest payload of a message to an overlay address, in bytes.
pub const MAX_PAYLOAD: usize = 64 * 1024;

/// Largest frame in bytes. It holds a payload with its envelope, or a full member list.
pub const MAX_FRAME: usize = 160 * 1024;

/// Largest publication payload and largest query, in bytes. Each must fit one sealed record of 16 KiB.
pub const MAX_PUBLICATION: usize = 8 * 1024;

/// Identifies a command and its answer. The caller picks one that no pending command has.
pub type Token = u64;

/// One of two ways for frames to a peer. Urgent frames never wait for those of applications.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Ring, subgroups, paths and probes.
    Urgent,
    /// Application messages to overlay addresses, the catalogue, and bursts that time a line.
    App,
}

/// Where a message in transit came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreviousHop<P> {
    /// The neighbour that sent it.
    pub peer: P,
    /// How many predecessors back the message may still go. `None` unless that neighbour expects the target here or before this peer.
    pub past: Option<u8>,
}

/// Whether to forward a multicast message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Valid: forward it.
    Accept,
    /// Invalid: drop it and penalise the sender.
    Reject,
    /// Drop it without a penalty.
    Ignore,
}

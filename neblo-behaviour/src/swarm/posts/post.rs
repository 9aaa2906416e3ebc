//! A post, as its readers get it.

use std::fmt;
use std::time::{Duration, SystemTime};

use neblo_protocol::interface::{POST_LIFETIME_DAYS, TopicEntry};

const SECONDS_PER_DAY: u64 = 86_400;

/// Names a post. It is the same at all members, and says nothing about the author.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PostId(pub(crate) [u8; 16]);

impl PostId {
    /// Creates an id from its saved bytes.
    pub fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Returns its bytes, to save it.
    pub fn to_bytes(self) -> [u8; 16] {
        self.0
    }
}

/// Writes 32 hex digits.
impl fmt::Display for PostId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for PostId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PostId({self})")
    }
}

/// A post. Clones share its payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Post {
    pub(crate) id: PostId,
    pub(crate) entry: TopicEntry,
    pub(crate) order: u64,
}

impl Post {
    /// Returns its id.
    pub fn id(&self) -> PostId {
        self.id
    }

    /// Returns its bytes. Any member may have written them.
    pub fn payload(&self) -> &[u8] {
        self.entry.payload().unwrap_or_default()
    }

    /// Returns when it appeared. All posts of a batch have one time. A member can forge it within the post's lifetime.
    pub fn appeared_at(&self) -> SystemTime {
        to_system_time(self.order / 1_000).clamp(find_start(self.entry.day()), self.expires_at())
    }

    /// Returns when members delete it.
    pub fn expires_at(&self) -> SystemTime {
        find_expiry(self.entry.find_first_day(self.order))
    }
}

pub(crate) fn to_system_time(unix: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(unix)).unwrap_or(SystemTime::UNIX_EPOCH)
}

pub(crate) fn to_day(unix: u64) -> u32 {
    u32::try_from(unix / SECONDS_PER_DAY).unwrap_or(u32::MAX)
}

fn find_start(day: u32) -> SystemTime {
    to_system_time(u64::from(day) * SECONDS_PER_DAY)
}

/// Returns when the posts of a day are deleted.
pub(crate) fn find_expiry(day: u32) -> SystemTime {
    find_start(day.saturating_add(POST_LIFETIME_DAYS + 1)).max(find_start(day))
}

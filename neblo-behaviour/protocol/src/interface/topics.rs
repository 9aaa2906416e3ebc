//! Posts, and the times at which batches of them appear (design D41).

use std::time::Duration;

use super::day_at;
use crate::codec::{Blob, List, WireError, choice, from_bytes, record, to_bytes};
use crate::hashing::{finish, hasher};

/// Largest payload of a post, in bytes.
pub const MAX_POST: usize = 8 * 1024;
/// Longest name of a topic, in bytes.
pub const MAX_TOPIC: usize = 64;
/// Days for which a post stays after the day on which it appears. All posts have the same, so it links none of them.
pub const POST_LIFETIME_DAYS: u32 = 30;

/// Most holders that a leader names, and most that get one post.
pub(crate) const MAX_HOLDERS: usize = 16;
/// Seconds by which clocks may differ around midnight.
pub(crate) const MIDNIGHT_TOLERANCE: u64 = 3_600;

const DAY: u64 = 86_400;

/// The start of the hash of a holder's id.
pub(crate) type HolderTag = [u8; 8];

record! {
    /// A post.
    pub struct Post {
        1 => topic: Blob<MAX_TOPIC>,
        /// The day on which it is due, counted from 1970.
        2 => day: u32,
        /// The hash of the secret that withdraws it.
        3 => lock: [u8; 32],
        4 => payload: Blob<MAX_POST>,
    }
}

record! {
    @secret
    /// Takes the place of a post. It has the same id only if its secret is right, so anybody can check it without the post.
    pub struct Withdrawal {
        1 => topic: Blob<MAX_TOPIC>,
        2 => day: u32,
        3 => secret: [u8; 32],
        /// The hash of the payload.
        4 => digest: [u8; 32],
        /// Only tokens have it, except those that users hold from release 0.2.3.
        5 => custody: Option<Box<Custody>>,
    }
}

record! {
    /// The holders that may have a post until its batch. A post that has appeared at once has none.
    pub struct Custody {
        1 => batch: u64,
        2 => holders: List<HolderTag, MAX_HOLDERS>,
        /// Covers the rest of the token, and its circle. Tokens that users hold from release 0.2.4 have none.
        3 => checksum: Option<[u8; 8]>,
    }
}

choice! {
    /// An entry of a topic.
    pub enum Entry {
        0 => Post(Post),
        1 => Withdrawal(Withdrawal),
    }
}

fn hash_secret(secret: &[u8; 32]) -> [u8; 32] {
    finish(hasher!("neblo 1 post lock").update(secret))
}

fn hash_payload(payload: &[u8]) -> [u8; 32] {
    finish(hasher!("neblo 1 post payload").update(payload))
}

impl Entry {
    pub(crate) fn compute_id(&self) -> [u8; 16] {
        let (lock, digest) = (self.compute_lock(), self.compute_digest());
        let mut hasher = hasher!("neblo 1 post id");
        finish(hasher.update(&lock).update(&digest).update(&self.day().to_be_bytes()).update(self.topic()))
    }

    pub(crate) fn compute_lock(&self) -> [u8; 32] {
        match self {
            Self::Post(post) => post.lock,
            Self::Withdrawal(withdrawal) => hash_secret(&withdrawal.secret),
        }
    }

    fn compute_digest(&self) -> [u8; 32] {
        match self {
            Self::Post(post) => hash_payload(&post.payload),
            Self::Withdrawal(withdrawal) => withdrawal.digest,
        }
    }

    pub(crate) fn create_withdrawal(&self, secret: [u8; 32]) -> Self {
        let (Self::Post(Post { topic, day, .. }) | Self::Withdrawal(Withdrawal { topic, day, .. })) = self.clone();
        Self::Withdrawal(Withdrawal { topic, day, secret, digest: self.compute_digest(), custody: None })
    }

    pub(crate) fn secret(&self) -> Option<[u8; 32]> {
        if let Self::Withdrawal(withdrawal) = self { Some(withdrawal.secret) } else { None }
    }

    pub(crate) fn take_custody(&mut self) -> Option<Custody> {
        if let Self::Withdrawal(withdrawal) = self { withdrawal.custody.take().map(|it| *it) } else { None }
    }

    pub(crate) fn find_first_day(&self, order: u64) -> u32 {
        self.day().max(day_at((order / 1_000).saturating_sub(MIDNIGHT_TOLERANCE)))
    }

    pub(crate) fn topic(&self) -> &[u8] {
        let (Self::Post(Post { topic, .. }) | Self::Withdrawal(Withdrawal { topic, .. })) = self;
        topic
    }

    pub(crate) fn day(&self) -> u32 {
        let (Self::Post(Post { day, .. }) | Self::Withdrawal(Withdrawal { day, .. })) = self;
        *day
    }

    pub(crate) fn payload(&self) -> Option<&[u8]> {
        if let Self::Post(post) = self { Some(&post.payload) } else { None }
    }

    pub(crate) fn is_withdrawal(&self) -> bool {
        matches!(self, Self::Withdrawal(_))
    }
}

/// A post, or the withdrawal of one. Clones share the payload.
#[derive(Clone, PartialEq, Eq)]
pub struct TopicEntry(pub(crate) Entry);

impl TopicEntry {
    /// Creates a post and its withdrawal. Returns `None` if the topic or the payload is too long.
    ///
    /// The post appears on `day`, counted from 1970. Draw a new `secret` for each post.
    pub fn create(topic: &[u8], payload: &[u8], day: u32, secret: [u8; 32]) -> Option<(Self, Self)> {
        if topic.len() > MAX_TOPIC || payload.len() > MAX_POST {
            return None;
        }
        let topic = Blob::new(topic.to_vec())?;
        let post = Entry::Post(Post { topic, day, lock: hash_secret(&secret), payload: Blob::new(payload.to_vec())? });
        let withdrawal = post.create_withdrawal(secret);
        Some((Self(post), Self(withdrawal)))
    }

    /// Computes the id that a post and its withdrawal share.
    pub fn compute_id(&self) -> [u8; 16] {
        self.0.compute_id()
    }

    /// Returns the name of its topic.
    pub fn topic(&self) -> &[u8] {
        self.0.topic()
    }

    /// Returns the day on which the post appears, counted from 1970.
    pub fn day(&self) -> u32 {
        self.0.day()
    }

    /// Returns the day from which its lifetime counts, if it has appeared with this `order`. A late post has a whole lifetime too.
    pub fn find_first_day(&self, order: u64) -> u32 {
        self.0.find_first_day(order)
    }

    /// Returns false if this withdrawal says that its post has appeared at once.
    pub fn may_be_held(&self) -> bool {
        self.0.clone().take_custody().is_none_or(|custody| !custody.holders.is_empty())
    }

    /// Adds a checksum to a [completed](Submitted::complete_withdrawal) withdrawal. `circle` must be the same at all members.
    #[must_use]
    pub fn with_checksum(mut self, circle: &[u8; 32]) -> Self {
        self.replace_checksum(None);
        let checksum = finish(hasher!("neblo 1 withdrawal token").update(circle).update(&self.to_bytes()));
        self.replace_checksum(Some(checksum));
        self
    }

    /// Returns whether its checksum is right, or `None` if it has none. Submit none with a wrong one, because the node relies on it.
    pub fn verify_checksum(&self, circle: &[u8; 32]) -> Option<bool> {
        self.clone().replace_checksum(None).map(|_| self.clone().with_checksum(circle) == *self)
    }

    fn replace_checksum(&mut self, checksum: Option<[u8; 8]>) -> Option<[u8; 8]> {
        let Entry::Withdrawal(Withdrawal { custody: Some(custody), .. }) = &mut self.0 else { return None };
        std::mem::replace(&mut custody.checksum, checksum)
    }

    /// Returns the payload, or `None` for a withdrawal.
    pub fn payload(&self) -> Option<&[u8]> {
        self.0.payload()
    }

    /// Encodes the entry.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_bytes(&self.0)
    }

    /// Decodes an entry that fills `bytes` exactly.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        from_bytes(bytes).map(Self)
    }
}

/// Shows no secret.
impl std::fmt::Debug for TopicEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TopicEntry").field("day", &self.day()).finish_non_exhaustive()
    }
}

/// Says who has taken an entry.
#[derive(Clone, Debug)]
pub struct Submitted {
    pub(crate) custody: Custody,
    pub(crate) has_second_copy: bool,
}

impl Submitted {
    /// Returns the time of its batch, in seconds since 1970, if a holder has taken it.
    pub fn batch(&self) -> Option<u64> {
        (self.custody.batch > 0).then_some(self.custody.batch)
    }

    /// Returns false if this node is its holder, so that no other computer has it.
    pub fn has_second_copy(&self) -> bool {
        self.has_second_copy
    }

    /// Adds the post's holders to its withdrawal. Any member can then make sure that it reaches them.
    pub fn complete_withdrawal(&self, mut withdrawal: TopicEntry) -> TopicEntry {
        if let Entry::Withdrawal(withdrawal) = &mut withdrawal.0 {
            withdrawal.custody = Some(Box::new(self.custody.clone()));
        }
        withdrawal
    }
}

/// A change in the storage of posts.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PostRecord {
    /// Its name: at most 40 lower-case letters, digits and hyphens.
    pub name: String,
    /// Its new content, or `None` to delete it.
    pub bytes: Option<Vec<u8>>,
    /// Whether it may be the only copy. It must then survive a crash before the storage reports success.
    pub needs_sync: bool,
}

impl PostRecord {
    /// Creates a record that is no only copy. A node skips those that it has not written, so a binding can save its own beside them.
    pub fn new(name: String, bytes: Option<Vec<u8>>) -> Self {
        Self { name, bytes, needs_sync: false }
    }
}

/// The times at which batches appear. The default is every third day, at 04:00 UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchSchedule {
    /// In seconds.
    pub(crate) period: u32,
    /// Seconds from 1970 to the first batch.
    pub(crate) offset: u32,
}

impl Default for BatchSchedule {
    fn default() -> Self {
        Self::new(Duration::from_secs(3 * DAY), Duration::from_secs(4 * 3_600))
    }
}

impl BatchSchedule {
    /// Longest period, in days. A withdrawal may name a post that appears so much later.
    pub(crate) const MAX_PERIOD_DAYS: u32 = 7;

    /// Creates a schedule with one batch in each `period`, which lasts from a second to a week. With whole days, `offset` is the time of
    /// day in UTC.
    pub fn new(period: Duration, offset: Duration) -> Self {
        let period = period.as_secs().clamp(1, u64::from(Self::MAX_PERIOD_DAYS) * DAY);
        Self { period: period as u32, offset: (offset.as_secs() % period) as u32 }
    }

    /// Returns the time between two batches.
    pub fn period(self) -> Duration {
        Duration::from_secs(self.period.into())
    }

    /// Returns the time of the last batch up to `unix`. Both are in seconds since 1970.
    pub fn find_last(self, unix: u64) -> u64 {
        unix - unix.saturating_sub(self.offset.into()) % u64::from(self.period)
    }

    /// Returns the time of the first batch after `unix`.
    pub fn find_next(self, unix: u64) -> u64 {
        self.find_last(unix).saturating_add(self.period.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_secret_withdraws_a_post() {
        let create = |secret| TopicEntry::create(b"board", b"hello", 20_000, [secret; 32]).unwrap();
        let ((post, withdrawal), (_, forged)) = (create(1), create(2));
        assert_eq!(post.compute_id(), withdrawal.compute_id());
        assert_ne!(post.compute_id(), forged.compute_id());
        assert_eq!((post.payload(), withdrawal.payload()), (Some(&b"hello"[..]), None));
        assert!(TopicEntry::create(b"board", &[0; MAX_POST + 1], 20_000, [1; 32]).is_none());
    }

    #[test]
    fn batches_appear_every_third_morning() {
        let (schedule, batch) = (BatchSchedule::default(), 20_001 * DAY + 4 * 3_600);
        assert_eq!([batch - 1, batch].map(|unix| schedule.find_next(unix)), [batch, batch + 3 * DAY]);
        assert_eq!([batch, batch + 3 * DAY - 1].map(|unix| schedule.find_last(unix)), [batch; 2]);
        assert_eq!((schedule.find_last(0), schedule.find_next(u64::MAX)), (0, u64::MAX));
    }
}

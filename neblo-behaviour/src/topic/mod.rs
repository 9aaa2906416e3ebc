//! Topics: post to everybody in a circle, without your name or address on the post.
//!
//! ```
//! use futures::StreamExt;
//! use neblo_behaviour::topic::TopicEvent;
//!
//! # neblo_testing::run(async |net| -> Result<(), neblo_behaviour::Failure> {
//! # let members = net.start_circle(4).await;
//! # let (author, reader) = (members[1].handle(), members[2].handle());
//! let receipt = author.topic("board")?.post(b"Picnic on Sunday").await?;
//!
//! let mut posts = reader.topic("board")?.read();
//! let Some(TopicEvent::Posted(post)) = posts.next().await else { panic!() };
//! assert_eq!(post.payload(), b"Picnic on Sunday");
//!
//! author.topic("board")?.withdraw(receipt.token()).await?;
//! assert_eq!(posts.next().await, Some(TopicEvent::Withdrawn(post.id())));
//! # Ok(()) }).unwrap();
//! ```
//!
//! - **Every member gets every post,** whether its program reads the topic or not. So any member can read any topic. Encrypt what is
//!   only for some.
//! - **Each post takes a path of its own.** Only your first relay can tell that two posts have one author.
//! - **Every member sees who is online when a post appears,** and one of those wrote it. [`Topic::post_later`] hands the post to a
//!   *holder* instead. It appears with all others of its batch, by default every third day at 04:00 UTC. Let a computer that is always on
//!   call [`Handle::hold_posts`].
//! - **Posts do not count people.** One member can vote three times, and an author whose key you ban returns with another.
//! - **An open network has no topics,** because strangers could fill them.
//!
#![doc = include_str!("CONTRACT.md")]

mod cursor;
mod reader;
mod receipt;

use std::time::{Instant, SystemTime};

use neblo_protocol::interface::{Failure, Limit, Retries, TopicEntry};

pub use self::cursor::{Cursor, InvalidCursor};
pub use self::reader::{Posts, TopicEvent};
pub use self::receipt::{InvalidToken, Receipt, WithdrawalToken};
use crate::swarm::Handle;
use crate::swarm::posts::{Draft, to_day, to_system_time};
pub use crate::swarm::posts::{Post, PostId};
pub use neblo_protocol::interface::{BatchSchedule, MAX_POST, MAX_TOPIC, POST_LIFETIME_DAYS, PostRecord};

const TOO_LONG: Failure = Failure::Invalid("a post has at most 8 KiB");

/// # Topics
///
/// A post reaches every member of a circle. The module [`topic`](crate::topic) has an example, and the limits.
impl Handle {
    /// Returns the topic with this name. It needs no setup, and the call sends nothing.
    ///
    /// # Errors
    ///
    /// - [`NoCircle`](Failure::NoCircle): the network is open.
    /// - [`Invalid`](Failure::Invalid): the name has more than 64 bytes.
    pub fn topic(&self, name: &str) -> Result<Topic, Failure> {
        let schedule = self.shared.posts.lock().schedule.ok_or(Failure::NoCircle)?;
        if name.len() > MAX_TOPIC {
            return Err(Failure::Invalid("the name of a topic has at most 64 bytes"));
        }
        Ok(Topic::new(self.clone(), name.to_owned(), schedule))
    }
}

/// A named topic of a circle. [`Handle::topic`] returns it, with that handle's deadline and its consent to weak anonymity.
#[derive(Clone, Debug)]
pub struct Topic {
    handle: Handle,
    name: String,
    schedule: BatchSchedule,
    program: Option<[u8; 32]>,
}

impl Topic {
    pub(crate) fn new(handle: Handle, name: String, schedule: BatchSchedule) -> Self {
        Self { handle, name, schedule, program: None }
    }

    /// Returns the topic for one of several programs that share this node. It continues only the failed posts with the same `id`.
    #[must_use]
    pub fn for_program(self, id: [u8; 32]) -> Self {
        Self { program: Some(id), ..self }
    }

    /// Reads the topic: first what this node has, in the order of its appearance, and then what comes.
    ///
    /// A stream yields each post once. Reading sends nothing, and a slow reader loses nothing. The stream ends with the node.
    pub fn read(&self) -> Posts {
        Posts::new(self.handle.shared.clone(), self.name.as_bytes(), None)
    }

    /// Reads on from the [cursor](Posts::cursor) of an earlier stream, also after a restart. It also yields [`TopicEvent::CaughtUp`].
    pub fn read_from(&self, cursor: Cursor) -> Posts {
        Posts::new(self.handle.shared.clone(), self.name.as_bytes(), Some(cursor))
    }

    /// Posts to the topic, and returns once the leader and another member have the post. All members that are online get it at once.
    ///
    /// After a failure, the post may still appear. Call again with the same payload: it does not double, and you get its receipt.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): the payload has more than [`MAX_POST`] bytes.
    /// - [`LimitReached`](Failure::LimitReached): the topic's room is used up, or the call has got no [turn](crate::Limit).
    /// - [`ClocksDiffer`](Failure::ClocksDiffer): the leader has another date.
    /// - All failures of [`Handle::ready`], at the deadline.
    pub async fn post(&self, payload: impl AsRef<[u8]>) -> Result<Receipt, Failure> {
        self.send_post(payload.as_ref(), false).await
    }

    /// Hands a post to a holder, and returns once that and this node have saved it. It appears with the next batch, and never sooner.
    ///
    /// It needs four people online now, or your consent to weak anonymity. **The holder sees who is online at this moment.**
    ///
    /// # Errors
    ///
    /// - [`NoHolder`](Failure::NoHolder): no member that is online [holds posts](Handle::hold_posts).
    /// - [`NotSaved`](Failure::NotSaved): this node's storage has failed.
    /// - [`ServerIsFirstRelay`](Failure::ServerIsFirstRelay): so few are online that the holder would learn whose post it is.
    /// - The others of [`post`](Self::post).
    pub async fn post_later(&self, payload: impl AsRef<[u8]>) -> Result<Receipt, Failure> {
        self.send_post(payload.as_ref(), true).await
    }

    /// Withdraws a post at once, also one that has not appeared yet. Any member that has the token can do so.
    ///
    /// Everybody sees who is online now, and one of them is probably the author. A member keeps what it has copied.
    ///
    /// # Errors
    ///
    /// - [`Unconfirmed`](Failure::Unconfirmed): a holder that may have the post is away. The node goes on trying.
    /// - [`Invalid`](Failure::Invalid): the token is mistyped, or is for another topic or circle. Nothing was sent.
    /// - [`UnknownPost`](Failure::UnknownPost): the token has no checksum, and nobody who is online knows its post.
    /// - Those of [`post`](Self::post).
    pub async fn withdraw(&self, token: &WithdrawalToken) -> Result<(), Failure> {
        self.send_withdrawal(token, false).await.map(drop)
    }

    /// Withdraws a post with the next batch, and returns the time of that. A post that still waits for its batch never appears.
    ///
    /// # Errors
    ///
    /// Those of [`withdraw`](Self::withdraw) and of [`post_later`](Self::post_later).
    pub async fn withdraw_later(&self, token: &WithdrawalToken) -> Result<SystemTime, Failure> {
        self.send_withdrawal(token, true).await.map(to_system_time)
    }

    async fn send_post(&self, payload: &[u8], is_for_batch: bool) -> Result<Receipt, Failure> {
        if payload.len() > MAX_POST {
            return Err(TOO_LONG);
        }
        let mut content = self.program.as_ref().map_or_else(blake3::Hasher::new, blake3::Hasher::new_keyed);
        content.update(&[is_for_batch.into(), self.name.len() as u8]).update(self.name.as_bytes()).update(payload);
        let today = to_day(self.handle.read_network_time());
        let mut draft = Draft::take(self.handle.shared.clone(), content.finalize().into(), today);
        let began = self.handle.clock().now();
        let receipt = loop {
            let attempts = self.keep_posting(&mut draft, payload, is_for_batch);
            if let Some(receipt) = self.run_in_turn(false, began, attempts).await? {
                break receipt;
            }
        };
        draft.finish(self.handle.clock()).await;
        Ok(receipt)
    }

    async fn keep_posting(&self, draft: &mut Draft, payload: &[u8], is_for_batch: bool) -> Result<Receipt, Failure> {
        let mut retries = Retries::default();
        let circle_id = self.handle.shared.posts.lock().circle_id;
        loop {
            let time = self.choose_time(is_for_batch);
            let (secret, day) = draft.prepare(self.handle.clock(), to_day(time)).await;
            let (post, withdrawal) = TopicEntry::create(self.name.as_bytes(), payload, day, secret).ok_or(TOO_LONG)?;
            let was_unclear = std::mem::replace(&mut draft.may_have_arrived, true);
            let failure = match self.handle.send_entry(post.clone(), is_for_batch.then_some(time)).await {
                Ok(submitted) => {
                    return Ok(Receipt::new(withdrawal, submitted.batch().unwrap_or(time), &submitted, &circle_id));
                }
                Err(failure) => failure,
            };
            draft.may_have_arrived = retries.may_have_arrived(&post, time, &failure, was_unclear);
            retries.record(failure)?;
            self.handle.clock().sleep(Retries::PAUSE).await;
        }
    }

    async fn send_withdrawal(&self, token: &WithdrawalToken, is_for_batch: bool) -> Result<u64, Failure> {
        let entry = token.entry();
        if entry.topic() != self.name.as_bytes() {
            return Err(Failure::Invalid("the token is for another topic"));
        }
        let is_intact = entry.verify_checksum(&self.handle.shared.posts.lock().circle_id);
        if is_intact == Some(false) {
            return Err(Failure::Invalid("the token is mistyped, or is for another circle"));
        }
        let began = self.handle.clock().now();
        loop {
            if let Some(time) = self.run_in_turn(true, began, self.keep_withdrawing(entry, is_for_batch)).await? {
                return Ok(time);
            }
        }
    }

    async fn keep_withdrawing(&self, entry: &TopicEntry, is_for_batch: bool) -> Result<u64, Failure> {
        let mut retries = Retries::default();
        loop {
            let time = self.choose_time(is_for_batch);
            match self.handle.send_entry(entry.clone(), is_for_batch.then_some(time)).await {
                Ok(submitted) => return Ok(submitted.batch().unwrap_or(time)),
                Err(failure) => retries.record(failure)?,
            }
            self.handle.clock().sleep(Retries::PAUSE).await;
        }
    }

    /// Returns when an entry of this moment appears, in seconds since 1970.
    fn choose_time(&self, is_for_batch: bool) -> u64 {
        let now = self.handle.read_network_time();
        if is_for_batch { self.schedule.find_next(now) } else { now }
    }

    /// Waits for a turn, and then makes the attempts until the deadline.
    ///
    /// Returns `None` if the call needs another turn, because other authors have used up the rate.
    async fn run_in_turn<T>(
        &self,
        is_withdrawal: bool,
        began: Instant,
        attempts: impl Future<Output = Result<T, Failure>>,
    ) -> Result<Option<T>, Failure> {
        let queue = &self.handle.shared.queues.posts;
        let deadline = self.handle.deadline;
        // A topic's withdrawals have a rate of their own.
        let key = [&[u8::from(is_withdrawal)][..], self.name.as_bytes()].concat();
        let _turn = match queue.take_turn(&key, 1, deadline).await {
            Ok(turn) => turn,
            Err(refusal @ Failure::LimitReached(Limit::Waiting { .. })) => return Err(refusal),
            Err(refusal) => return Err(self.explain_timeout(refusal).await),
        };
        let Ok(result) = self.handle.clock().timeout(deadline, attempts).await else {
            return Err(self.explain_timeout(Failure::TimedOut).await);
        };
        match result {
            Err(refusal @ Failure::LimitReached(Limit::PostRate | Limit::Calls { .. })) => {
                self.handle.clock().sleep(Retries::PAUSE).await;
                if queue.find_time_left(began, deadline).is_zero() { Err(refusal) } else { Ok(None) }
            }
            Ok(_) | Err(Failure::LimitReached(_)) => {
                queue.note_progress();
                result.map(Some)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Returns what the node lacks, or else `failure`.
    async fn explain_timeout(&self, failure: Failure) -> Failure {
        match self.handle.explain_timeout(self.handle.allows_weak()).await {
            Failure::TimedOut => failure,
            missing => missing,
        }
    }
}

//! Topics: post to everybody in a circle, and nobody learns who posts or reads.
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
//! - **A post has at most 8 KiB, and stays for 30 days.** It outlasts its author's visit and a change of leader. `neblo-host` saves
//!   posts across restarts. With your own swarm, call [`Handle::attach_post_storage`].
//! - **A circle has room for 4 MiB of posts a day,** and takes 20 posts a second. Each counts with 160 bytes more than its topic and
//!   payload. A flood can use up the day, but pushes out no post.
//! - **An open network has no topics,** because strangers could fill them.
//!
//! # Posting later
//!
//! Every member sees who is online when a post appears. [`Topic::post_later`] hides you among all who were here since the last batch.
//! It hands the post to a *holder*, and you may go offline. The post appears with all others of its batch, by default every third day
//! at 04:00 UTC.
//!
//! Let a computer that is always on call [`Handle::hold_posts`]. A holder that is off at the time of a batch waits for the next one.
//! **The holder still sees the moment of each handover.** Relays and leader do not, because all members send cover traffic.

mod reader;
mod receipt;

use std::time::{Duration, SystemTime};

use rand::RngExt;

pub use self::reader::{Posts, TopicEvent};
pub use self::receipt::{InvalidToken, Receipt, WithdrawalToken};
pub use crate::protocol::interface::{BatchSchedule, MAX_POST, MAX_TOPIC, POST_LIFETIME_DAYS, PostRecord};
use crate::protocol::interface::{Failure, TopicEntry};
use crate::swarm::Handle;
pub use crate::swarm::posts::{Post, PostId};
use crate::swarm::posts::{SECONDS_PER_DAY, to_system_time};

/// Pause before another attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Attempts after a refusal that may not last: a new leader has yet to hear of its holders, or a batch has just passed.
const MAX_REFUSED_ATTEMPTS: u32 = 6;

fn to_day(unix: u64) -> u32 {
    u32::try_from(unix / SECONDS_PER_DAY).unwrap_or(u32::MAX)
}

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
}

impl Topic {
    pub(crate) fn new(handle: Handle, name: String, schedule: BatchSchedule) -> Self {
        Self { handle, name, schedule }
    }

    /// Reads the topic: first what this node has, in the order of its appearance, and then what comes.
    ///
    /// A stream yields each post once. A later stream starts over, so remember the [ids](Post::id) that you have handled. Reading sends
    /// nothing, and a slow reader loses nothing. The stream ends with the node.
    pub fn read(&self) -> Posts {
        Posts::new(self.handle.shared.clone(), self.name.as_bytes())
    }

    /// Posts to the topic, and returns once the leader has the post. All members that are online get it at once.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): the payload has more than [`MAX_POST`] bytes.
    /// - [`NoRoom`](Failure::NoRoom): the circle's room for today is used up.
    /// - [`Overloaded`](Failure::Overloaded): the circle gets too many posts a second, or 64 of this node's are under way.
    /// - [`OldLeader`](Failure::OldLeader), [`ClocksDiffer`](Failure::ClocksDiffer): the leader cannot take it.
    /// - All failures of [`Handle::ready`], at the deadline. The post may still appear after [`TimedOut`](Failure::TimedOut).
    pub async fn post(&self, payload: impl AsRef<[u8]>) -> Result<Receipt, Failure> {
        self.send_post(payload.as_ref(), false).await
    }

    /// Hands a post to a holder, and returns once that has saved it. It appears with the next batch, and never sooner.
    ///
    /// # Errors
    ///
    /// - [`NoHolder`](Failure::NoHolder): no member that is online [holds posts](Handle::hold_posts).
    /// - [`NoRoom`](Failure::NoRoom): the holder has 2 MiB of posts already, or cannot save this one.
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
    /// [`Invalid`](Failure::Invalid) if the token is for another topic, and those of [`post`](Self::post).
    pub async fn withdraw(&self, token: &WithdrawalToken) -> Result<(), Failure> {
        self.send_withdrawal(token, false).await.map(drop)
    }

    /// Withdraws a post with the next batch, and returns the time of that.
    ///
    /// # Errors
    ///
    /// [`Invalid`](Failure::Invalid) if the token is for another topic, and those of [`post_later`](Self::post_later).
    pub async fn withdraw_later(&self, token: &WithdrawalToken) -> Result<SystemTime, Failure> {
        self.send_withdrawal(token, true).await.map(to_system_time)
    }

    async fn send_post(&self, payload: &[u8], is_for_batch: bool) -> Result<Receipt, Failure> {
        // All attempts have one secret, so that a lost receipt does not double the post.
        let secret = self.handle.shared.rng.lock().random();
        let create = |time| TopicEntry::create(self.name.as_bytes(), payload, to_day(time), secret);
        let too_long = Failure::Invalid("a post has at most 8 KiB");
        let time = self.send(is_for_batch, |time| create(time).map(|(post, _)| post).ok_or(too_long.clone())).await?;
        create(time).map(|(_, withdrawal)| Receipt::new(withdrawal, time)).ok_or(too_long)
    }

    async fn send_withdrawal(&self, token: &WithdrawalToken, is_for_batch: bool) -> Result<u64, Failure> {
        let (entry, now) = (token.entry(), self.handle.read_network_time());
        if entry.topic() != self.name.as_bytes() {
            return Err(Failure::Invalid("the token is for another topic"));
        }
        if entry.day().saturating_add(POST_LIFETIME_DAYS) < to_day(now) {
            return Ok(now);
        }
        self.send(is_for_batch, |_| Ok(entry.clone())).await
    }

    /// Hands over the entry that `create` makes for the time of its appearance. Returns that time, in seconds since 1970.
    async fn send(
        &self,
        is_for_batch: bool,
        create: impl Fn(u64) -> Result<TopicEntry, Failure>,
    ) -> Result<u64, Failure> {
        let handle = &self.handle;
        let choose_time = || {
            let now = handle.read_network_time();
            if is_for_batch { self.schedule.find_next(now) } else { now }
        };
        let attempts = async {
            let (mut time, mut refused) = (choose_time(), 0);
            loop {
                match handle.send_entry(create(time)?, is_for_batch.then_some(time)).await {
                    Err(Failure::NoPath | Failure::TimedOut | Failure::TooWeak { .. }) => {}
                    Err(Failure::NoHolder | Failure::ClocksDiffer | Failure::ServerIsFirstRelay)
                        if refused < MAX_REFUSED_ATTEMPTS =>
                    {
                        (time, refused) = (choose_time(), refused + 1);
                    }
                    sent => return sent.map(|()| time),
                }
                handle.clock().sleep(RETRY_PAUSE).await;
            }
        };
        match handle.clock().timeout(handle.deadline, attempts).await {
            Ok(sent) => sent,
            Err(_) => Err(handle.explain_timeout(handle.allow_weak).await),
        }
    }
}

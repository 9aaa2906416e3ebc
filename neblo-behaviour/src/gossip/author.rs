//! Sends a message to one exit after another, until it comes back.

use std::fmt;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::channel::oneshot;
use futures::future::{Either, select};
use futures::{AsyncReadExt, AsyncWriteExt};
use neblo_protocol::interface::{Announcement, Failure, Hit};
use parking_lot::Mutex;

use super::{ACCEPTED, Options};
use crate::swarm::{AnonymousStream, Finder, Handle};

/// Most calls that wait at once. Further ones fail as overloaded.
const MAX_WAITING: usize = 256;
/// Exits to ask each leader for, if the catalogue lacks some.
const EXITS_PER_LEADER: u16 = 64;
const LOOKUP_WINDOW: Duration = Duration::from_secs(3);
/// Time for an exit to accept a message, and for the message to come back after that.
const ACCEPT_WITHIN: Duration = Duration::from_secs(5);
const RETURN_WITHIN: Duration = Duration::from_secs(6);
/// Pause after a failed attempt.
const RETRY_AFTER: Duration = Duration::from_millis(250);
/// Pause before exits are tried again that have all failed. Their rates allow another message by then.
const START_OVER_AFTER: Duration = Duration::from_secs(2);

/// Messages on their way, each with the way to say that it has come back.
type Waiting = Vec<(blake3::Hash, oneshot::Sender<()>)>;

/// Publishes messages through exits. Clones are cheap.
#[derive(Clone)]
pub struct Author {
    handle: Handle,
    /// The payload of all exits' publications.
    name: Vec<u8>,
    /// The key of this node's own exit.
    own_key: [u8; 32],
    max_message_len: usize,
    waiting: Arc<Mutex<Waiting>>,
}

/// The confirmation of [`Author::publish`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Published {
    /// Number of exits that were sent the message.
    pub exits: u32,
    /// When it was last sent, by the node's clock. `None` if somebody else has published the same bytes before that.
    pub sent_at: Option<Instant>,
}

/// The state of one call.
struct Attempts {
    published: Published,
    /// Why the message has not come back so far.
    failure: Option<Failure>,
}

impl fmt::Debug for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Author").finish_non_exhaustive()
    }
}

impl Author {
    pub(super) fn new(neblo: &Handle, own_exit: &Announcement, options: Options) -> Self {
        // The node keeps the catalogue from now on. A lookup would tell all leaders that a message is about to come.
        drop(neblo.catalogue());
        Self {
            handle: neblo.clone(),
            name: own_exit.payload.clone(),
            own_key: own_exit.key(),
            max_message_len: options.max_message_len,
            waiting: Arc::default(),
        }
    }

    /// Publishes a message through a random exit. Returns once this node has [seen](Self::record_seen) it in the topic.
    ///
    /// If that exit fails or drops the message, it tries another, until the handle's [deadline](Handle::with_deadline). It never uses
    /// this node's own exit. **After a failure, do not publish the message yourself.** It may still appear.
    ///
    /// # Errors
    ///
    /// - [`NotPublished`](Failure::NotPublished): exits have got the message, and it has not come back. It may be invalid, or a duplicate.
    /// - [`NotFound`](Failure::NotFound): no other member is an exit.
    /// - [`Invalid`](Failure::Invalid): the message is empty or too long.
    /// - [`Overloaded`](Failure::Overloaded): 256 calls wait.
    /// - All failures of [`ready`](Handle::ready) and [`connect`](Handle::connect), if no exit could be reached.
    pub async fn publish(&self, message: impl Into<Vec<u8>>) -> Result<Published, Failure> {
        let message = message.into();
        if message.is_empty() || message.len() > self.max_message_len {
            return Err(Failure::Invalid("the message is empty, or longer than the options allow"));
        }
        let returning = self.expect_return(&message)?;
        let mut attempts = Attempts { published: Published { exits: 0, sent_at: None }, failure: None };
        let publishing = async {
            match select(returning, pin!(self.keep_sending(&message, &mut attempts))).await {
                Either::Left(_) => Ok(()),
                Either::Right((failure, _)) => Err(failure),
            }
        };
        match self.handle.clock().timeout(self.handle.deadline(), publishing).await {
            Ok(result) => result.map(|()| attempts.published),
            Err(_) if attempts.published.exits > 0 => Err(Failure::NotPublished),
            Err(_) => match attempts.failure {
                Some(failure) => Err(failure),
                None => Err(self.handle.explain_timeout(self.handle.allows_weak()).await),
            },
        }
    }

    /// Records a message of the topic. Call it for each that gossipsub delivers, and for each that this node has published as an exit.
    pub fn record_seen(&self, message: &[u8]) {
        let hash = blake3::hash(message);
        for (_, returned) in self.waiting.lock().extract_if(.., |(awaited, _)| *awaited == hash) {
            let _cancelled = returned.send(());
        }
    }

    fn expect_return(&self, message: &[u8]) -> Result<oneshot::Receiver<()>, Failure> {
        let (returned, returning) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        waiting.retain(|(_, returned)| !returned.is_canceled());
        if waiting.len() >= MAX_WAITING {
            return Err(Failure::Overloaded);
        }
        waiting.push((blake3::hash(message), returned));
        Ok(returning)
    }

    fn find_exits(&self) -> Finder {
        let (name, listed_name, own_key) = (self.name.clone(), self.name.clone(), self.own_key);
        let is_other_exit = move |hit: &Hit| hit.payload == name && hit.key != own_key;
        let finder = self.handle.find(self.name.clone(), EXITS_PER_LEADER, is_other_exit);
        finder.with_catalogue(move |row| row.payload == listed_name)
    }

    /// Returns only a failure that will last.
    async fn keep_sending(&self, message: &[u8], attempts: &mut Attempts) -> Failure {
        if let Err(failure) = self.handle.ready().await {
            return failure;
        }
        let (clock, mut finder) = (self.handle.clock(), self.find_exits());
        loop {
            let pause = match connect(&mut finder).await {
                Ok(stream) => {
                    finder.exclude_last();
                    attempts.published.exits += 1;
                    attempts.published.sent_at = Some(clock.now());
                    let sent = clock.timeout(ACCEPT_WITHIN, send(stream, message)).await;
                    tracing::debug!(?sent, "has sent a message to an exit");
                    if matches!(sent, Ok(Ok(()))) { RETURN_WITHIN } else { RETRY_AFTER }
                }
                Err(failure @ (Failure::Closed | Failure::NotPolled)) => return failure,
                Err(Failure::NotFound) => {
                    attempts.failure.get_or_insert(Failure::NotFound);
                    finder = self.find_exits();
                    START_OVER_AFTER
                }
                Err(failure) => {
                    attempts.failure = Some(failure);
                    RETRY_AFTER
                }
            };
            clock.sleep(pause).await;
        }
    }
}

/// Opens a stream to the next exit. Fails as [`NotFound`](Failure::NotFound) if none is left.
async fn connect(finder: &mut Finder) -> Result<AnonymousStream, Failure> {
    if !finder.has_next() {
        finder.look_up(LOOKUP_WINDOW).await?;
        finder.collect().await;
    }
    let (_, opened) = finder.connect(&[]).await.ok_or(Failure::NotFound)?;
    opened.map(|(stream, _)| stream)
}

async fn send(mut stream: AnonymousStream, message: &[u8]) -> io::Result<()> {
    stream.write_all(message).await?;
    stream.close().await?;
    let mut answer = [0];
    stream.read_exact(&mut answer).await?;
    if answer == [ACCEPTED] { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
}

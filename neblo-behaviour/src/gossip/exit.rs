//! Takes the messages of anonymous authors, for the program to publish.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{AsyncReadExt, AsyncWriteExt, Stream, StreamExt};
use neblo_protocol::interface::{Announcement, Failure};
use neblo_protocol::rate::{Bucket, Limit};
use parking_lot::Mutex;
use rand::RngExt;

use super::{ACCEPTED, Options};
use crate::swarm::{Handle, IncomingStream, Offer};

/// Messages that an exit reads or holds at once. Up to 32 further streams wait.
const MAX_HANDLED: usize = 64;
/// Time for an author to send her message.
const RECEIVE_WITHIN: Duration = Duration::from_secs(10);
/// Longest random wait before a message is published. It protects anonymity: a first relay cannot tell which of the streams in that time has
/// carried the message.
const MAX_WAIT: Duration = Duration::from_secs(2);

/// The messages that others want this node to publish. **Validate each first,** as you would one from a neighbour.
///
/// Poll it all the time. Dropping it withdraws the exit. It ends when the node shuts down.
#[must_use = "dropping an exit withdraws it"]
pub struct Exit {
    messages: BoxStream<'static, Vec<u8>>,
    _offer: Offer,
}

impl fmt::Debug for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exit").finish_non_exhaustive()
    }
}

impl Exit {
    pub(super) fn new(neblo: &Handle, announcement: Announcement, options: Options) -> Result<Self, Failure> {
        let limit = Limit { per_second: options.messages_per_second.into(), burst: options.burst.into() };
        let rate = Mutex::new(Bucket::new(limit, neblo.shared.now()));
        let intake = Arc::new(Intake { handle: neblo.clone(), max_len: options.max_message_len, limit, rate });
        let taking = neblo.incoming_to(&announcement)?.map(move |stream| intake.clone().take(stream));
        let messages = taking.buffer_unordered(MAX_HANDLED).filter_map(std::future::ready).fuse().boxed();
        Ok(Self { messages, _offer: neblo.offer(announcement) })
    }
}

impl Stream for Exit {
    type Item = Vec<u8>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Vec<u8>>> {
        self.messages.poll_next_unpin(cx)
    }
}

struct Intake {
    handle: Handle,
    max_len: usize,
    limit: Limit,
    rate: Mutex<Bucket>,
}

impl Intake {
    async fn take(self: Arc<Self>, stream: IncomingStream) -> Option<Vec<u8>> {
        let clock = self.handle.clock();
        let received = clock.timeout(RECEIVE_WITHIN, self.receive(stream)).await;
        let received = received.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let message = received.inspect_err(|error| tracing::debug!(%error, "an exit has taken no message")).ok()?;
        let wait = self.handle.shared.rng.lock().random_range(Duration::ZERO..MAX_WAIT);
        clock.sleep(wait).await;
        Some(message)
    }

    async fn receive(&self, stream: IncomingStream) -> io::Result<Vec<u8>> {
        let mut stream = stream.accept().await?;
        let mut message = Vec::new();
        (&mut stream).take((self.max_len as u64).saturating_add(1)).read_to_end(&mut message).await?;
        // An author leaves a stream unused if that to another exit has opened sooner.
        if message.is_empty() || message.len() > self.max_len {
            return Err(io::Error::other("the message is empty or too long"));
        }
        if !self.rate.lock().take(self.handle.shared.now(), self.limit, 1) {
            return Err(io::Error::other("the message is over the rate"));
        }
        stream.write_all(&[ACCEPTED]).await?;
        stream.flush().await?;
        Ok(message)
    }
}

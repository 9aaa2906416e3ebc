//! Streams that others open to this node's publications, and the listeners that accept them.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::channel::mpsc;
use futures::{Stream, StreamExt};
use neblo_protocol::interface::{Failure, Limit, PublicationId, Refusal};
use parking_lot::Mutex;

use crate::swarm::stream::session::{self, Ticket};
use crate::swarm::stream::{AnonymousStream, OwnStream};

/// Streams that wait for one listener. Further ones are refused.
const MAX_INCOMING: usize = 32;
/// Most publications with listeners. A node announces no more.
const MAX_LISTENERS: usize = 100_000;

/// A stream that somebody opens to one of this node's publications. [`Incoming`] yields it.
///
/// Accept or refuse it within 10 s. If you drop it, the other side learns only that the stream ended.
pub struct IncomingStream {
    /// The publication that the stream is for.
    pub publication: PublicationId,
    secret: [u8; 32],
    /// The ticket that the requester's side has named.
    ticket: Option<Ticket>,
    stream: OwnStream,
}

impl std::fmt::Debug for IncomingStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IncomingStream").finish_non_exhaustive()
    }
}

impl IncomingStream {
    pub(crate) fn new(publication: PublicationId, secret: [u8; 32], ticket: Option<Ticket>, stream: OwnStream) -> Self {
        Self { publication, secret, ticket, stream }
    }

    /// Accepts the stream and returns it. Fails after 20 s at the latest.
    ///
    /// # Errors
    ///
    /// The other side disconnected, was too slow, or does not know the publication's key.
    pub async fn accept(self) -> io::Result<AnonymousStream> {
        self.respond(false).await.map(|(stream, _)| stream)
    }

    /// Accepts the stream like [`accept`](Self::accept), and also returns its early data. It is empty
    /// if the other side sent none.
    ///
    /// Treat it as the first bytes of the stream: `Cursor::new(early).chain(&mut stream)` reads both, with the `Cursor` of `futures::io`.
    ///
    /// # Errors
    ///
    /// The same as for [`accept`](Self::accept).
    pub async fn accept_early(self) -> io::Result<(AnonymousStream, Vec<u8>)> {
        self.respond(true).await
    }

    async fn respond(self, accepts_early: bool) -> io::Result<(AnonymousStream, Vec<u8>)> {
        let Self { publication, secret, ticket, mut stream } = self;
        stream.grant().await?;
        let (session, early) =
            session::respond(stream.clock(), stream, publication, &secret, ticket, accepts_early).await?;
        Ok((AnonymousStream::new(session), early))
    }

    /// Refuses the stream. The other side learns that the publication was withdrawn.
    pub async fn refuse(self) {
        self.stream.refuse(Refusal::Withdrawn).await;
    }

    /// Returns the stream without its publication.
    pub(crate) fn into_stream(self) -> OwnStream {
        self.stream
    }
}

/// The streams that others open to this node's publications.
///
/// `Handle::incoming` and `Handle::incoming_to` return it. It ends when another
/// listener replaces it, or when the node shuts down.
#[derive(Debug)]
pub struct Incoming {
    streams: mpsc::Receiver<IncomingStream>,
    /// Set for a listener to one publication.
    _guard: Option<ListenerGuard>,
}

impl Stream for Incoming {
    type Item = IncomingStream;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<IncomingStream>> {
        self.streams.poll_next_unpin(cx)
    }
}

/// The place of a listener to one publication. Dropping this lets others listen.
#[derive(Debug)]
struct ListenerGuard {
    queues: Arc<IncomingQueues>,
    publication: PublicationId,
}

impl Drop for ListenerGuard {
    fn drop(&mut self) {
        self.queues.0.lock().by_publication.remove(&self.publication);
    }
}

/// The incoming streams of each listener.
#[derive(Debug, Default)]
pub(crate) struct IncomingQueues(Mutex<Listeners>);

#[derive(Debug, Default)]
struct Listeners {
    by_publication: BTreeMap<PublicationId, mpsc::Sender<IncomingStream>>,
    /// Gets the streams to all other publications.
    for_others: Option<mpsc::Sender<IncomingStream>>,
    /// The node has shut down, so new listeners end at once.
    closed: bool,
}

impl IncomingQueues {
    pub(super) fn listen(&self) -> Incoming {
        let (queue, streams) = mpsc::channel(MAX_INCOMING);
        let mut listeners = self.0.lock();
        if !listeners.closed {
            listeners.for_others = Some(queue);
        }
        Incoming { streams, _guard: None }
    }

    /// Listens to one publication. It can have only one listener.
    pub(super) fn listen_to(self: &Arc<Self>, publication: PublicationId) -> Result<Incoming, Failure> {
        let (queue, streams) = mpsc::channel(MAX_INCOMING);
        let mut listeners = self.0.lock();
        if listeners.closed {
            return Err(Failure::Closed);
        }
        if listeners.by_publication.contains_key(&publication) {
            return Err(Failure::Invalid(
                "this node has a listener for this publication already; close that one first",
            ));
        }
        if listeners.by_publication.len() >= MAX_LISTENERS {
            return Err(Limit::Held { what: "listeners", max: MAX_LISTENERS }.into());
        }
        listeners.by_publication.insert(publication, queue);
        Ok(Incoming { streams, _guard: Some(ListenerGuard { queues: self.clone(), publication }) })
    }

    /// Passes a stream to its listener. Returns it with a reason if nobody can take it.
    pub(crate) fn push(&self, stream: IncomingStream) -> Result<(), Box<(OwnStream, Refusal)>> {
        let mut listeners = self.0.lock();
        let Listeners { by_publication, for_others, .. } = &mut *listeners;
        let Some(sender) = by_publication.get_mut(&stream.publication).or(for_others.as_mut()) else {
            return Err(Box::new((stream.into_stream(), Refusal::Withdrawn)));
        };
        sender.try_send(stream).map_err(|error| {
            let reason = if error.is_full() { Refusal::Full } else { Refusal::Withdrawn };
            Box::new((error.into_inner().into_stream(), reason))
        })
    }

    /// Ends all listeners, also future ones.
    pub(crate) fn close(&self) {
        let old = std::mem::replace(&mut *self.0.lock(), Listeners { closed: true, ..Listeners::default() });
        drop(old);
    }
}

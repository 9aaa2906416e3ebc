//! The streams of messages and requests that arrive at this node.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::Stream;

use crate::swarm::callbacks::{Ask, Delivery, Job, JobQueue, Responder};
use crate::swarm::shared::Shared;

/// The jobs of one slot. Dropping this frees the slot.
pub(super) struct Jobs {
    /// Number of its registration.
    pub(super) id: u64,
    pub(super) queue: JobQueue,
    pub(super) shared: Arc<Shared>,
}

impl fmt::Debug for Jobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl Drop for Jobs {
    fn drop(&mut self) {
        self.queue.close();
        self.shared.note(|notes| notes.unregistered.push(self.id));
    }
}

/// A stream of the messages (UD) that arrive at a port. It ends when its port is cleared, or when the node shuts down.
#[derive(Debug)]
pub struct Messages(pub(super) Jobs);

impl Stream for Messages {
    type Item = Delivery;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Delivery>> {
        self.0.queue.poll(cx).map(|job| if let (_, Job::Message(delivery)) = job? { Some(delivery) } else { None })
    }
}

/// A stream of the requests (REQ) that arrive at a port, each with its [`Responder`]. It ends when its port is cleared, or
/// when the node shuts down.
#[derive(Debug)]
pub struct Requests(pub(super) Jobs);

impl Stream for Requests {
    type Item = (Ask, Responder);

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0
            .queue
            .poll(cx)
            .map(|job| if let (_, Job::Request(ask, responder)) = job? { Some((ask, responder)) } else { None })
    }
}

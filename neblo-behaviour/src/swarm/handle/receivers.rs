//! The stream of the requests that arrive at this node.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::Stream;

use crate::swarm::callbacks::{Ask, Job, JobQueue, Responder};
use crate::swarm::shared::Shared;

/// A stream of the requests (REQ) that arrive at a port, each with its [`Responder`]. It ends when its port is cleared, or when the node
/// shuts down. Dropping it frees the port.
pub struct Requests {
    /// Number of its registration.
    pub(super) id: u64,
    pub(super) queue: JobQueue,
    pub(super) shared: Arc<Shared>,
}

impl fmt::Debug for Requests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Requests").finish_non_exhaustive()
    }
}

impl Drop for Requests {
    fn drop(&mut self) {
        self.queue.close();
        self.shared.note(|notes| notes.unregistered.push(self.id));
    }
}

impl Stream for Requests {
    type Item = (Ask, Responder);

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.queue
            .poll(cx)
            .map(|job| if let (_, Job::Request(ask, responder)) = job? { Some((ask, responder)) } else { None })
    }
}

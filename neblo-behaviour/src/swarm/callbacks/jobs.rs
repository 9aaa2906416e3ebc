//! The work that waits for a handler. Each job gives the node a safe answer if it is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::{Failure, Passage, Passing};

use crate::swarm::shared::Shared;

pub(crate) enum Job {
    Message(Delivery),
    Request(Ask, Responder),
    Transit(PendingTransit),
}

impl Job {
    /// Returns its lane in a queue, so that one kind of traffic does not crowd out another.
    pub(super) fn lane(&self) -> usize {
        match self {
            Self::Message(_) => 0,
            Self::Request(..) => 1,
            Self::Transit(_) => 2,
        }
    }

    /// Ends a job for which its queue has no room.
    pub(super) fn fail_overloaded(self) {
        match self {
            Self::Message(_) => {}
            Self::Request(_, mut responder) => responder.answer(Err(Failure::Overloaded)),
            Self::Transit(mut pending) => pending.answer(Err(Failure::Overloaded)),
        }
    }
}

/// A message (UD) that arrived at this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// Its port.
    pub port: u16,
    /// The address it was sent to. Copies keep the original address.
    pub to: OverlayAddr,
    /// Number of the copy; 0 is the primary.
    pub copy: u8,
    /// Its payload.
    pub payload: Vec<u8>,
}

/// A request (REQ) that arrived at this node. Answer it with its [`Responder`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ask {
    /// Its port.
    pub port: u16,
    /// The address it was sent to. Copies keep the original address.
    pub to: OverlayAddr,
    /// Number of the copy; 0 is the primary.
    pub copy: u8,
    /// Its payload.
    pub payload: Vec<u8>,
}

/// Answers one request. You may keep it and answer later, from any task. Dropping it refuses the request.
#[derive(Debug)]
pub struct Responder {
    ask: Option<u64>,
    arrival: Arrival,
    shared: Arc<Shared>,
}

/// The facts about a request at the time it arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    /// The place of the requested copy on the ring.
    pub(crate) place: OverlayAddr,
    /// Whether this node owned that place, with all its data.
    pub(crate) was_owned: bool,
}

impl Responder {
    pub(super) fn new(ask: u64, arrival: Arrival, shared: Arc<Shared>) -> Self {
        Self { ask: Some(ask), arrival, shared }
    }

    /// Sends the response, at most 64 KiB, or refuses the request with `None`. The node drops a response that comes too late.
    ///
    /// On a node with a range handler, call it after reading or writing the address's data. The requester gets
    /// ["not yet"](Self::respond_not_yet) instead if the address has moved to another node meanwhile. In place of a refusal, it also gets
    /// that while the address's data is moving.
    pub fn respond(mut self, payload: Option<Vec<u8>>) {
        self.answer(payload.ok_or(Failure::Refused));
    }

    /// Answers "not yet". The requester's node asks again, and fails with [`NotYet`](Failure::NotYet) only when its time is over.
    pub fn respond_not_yet(mut self) {
        self.answer(Err(Failure::NotYet));
    }

    /// Another name for [`respond`](Self::respond).
    pub fn respond_as_owner(self, payload: Option<Vec<u8>>) {
        self.respond(payload);
    }

    fn answer(&mut self, payload: Result<Vec<u8>, Failure>) {
        if let Some(ask) = self.ask.take() {
            self.shared.note(|notes| notes.responses.push((ask, self.arrival, payload)));
        }
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        self.answer(Err(Failure::Refused));
    }
}

/// A message, request or response that this node forwards.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transit {
    /// Whether it is a message, a request or a response.
    pub kind: Passing,
    /// Its port.
    pub port: u16,
    /// The address it was sent to, before translation for a copy. For a response, the address of its request.
    pub to: OverlayAddr,
    /// Number of the copy; 0 is the primary.
    pub copy: u8,
    /// Its payload.
    pub payload: Vec<u8>,
}

/// Traffic that waits for a forwarder's decision. Dropping it forwards it unchanged.
pub(crate) struct PendingTransit {
    /// Number of the decision that the node waits for. `None` once it has the answer.
    pub(super) pass: Option<u64>,
    pub(crate) transit: Transit,
    pub(super) shared: Arc<Shared>,
}

impl PendingTransit {
    pub(crate) fn answer(&mut self, passage: Result<Passage, Failure>) {
        if let Some(pass) = self.pass.take() {
            self.shared.note(|notes| notes.passages.push((pass, passage)));
        }
    }
}

impl Drop for PendingTransit {
    fn drop(&mut self) {
        let payload = std::mem::take(&mut self.transit.payload);
        self.answer(Ok(Passage::Forward(payload)));
    }
}

/// Work on a range, shared by all its handlers. Dropping it reports it as done, or as failed.
#[derive(Debug)]
pub(super) struct PendingRange {
    work: u64,
    has_failed: AtomicBool,
    shared: Arc<Shared>,
}

impl PendingRange {
    pub(super) fn new(work: u64, shared: Arc<Shared>) -> Arc<Self> {
        Arc::new(Self { work, has_failed: AtomicBool::new(false), shared })
    }

    pub(super) fn fail(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }
}

impl Drop for PendingRange {
    fn drop(&mut self) {
        let (work, has_failed) = (self.work, *self.has_failed.get_mut());
        self.shared.note(|notes| notes.work_done.push((work, has_failed)));
    }
}

//! Carries jobs from the behaviour to one connection handler.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::task::AtomicWaker;
use neblo_protocol::context::Time;
use neblo_protocol::interface::Refusal;
use parking_lot::Mutex;

use super::events::ReaderId;
use super::lane_queues::LaneQueues;
use crate::swarm::stream::{StreamActivity, StreamRequest, Substream};

/// Jobs that may wait in a mailbox. Further ones for streams are refused. The others come only with a new link or substream.
const MAX_JOBS: usize = 64;

/// A job for one connection.
#[derive(Debug)]
pub(crate) enum Job {
    /// Write the frames of these queues on new substreams, each after this `Hello`.
    Attach(Arc<LaneQueues>, Bytes),
    /// Close this substream of the remote, because it belongs to no present link.
    CloseReader(ReaderId),
    /// Close our substreams for frames, and all streams.
    EndLink,
    /// Stop keeping the connection open until it carries a frame again.
    LetGo,
    /// Open a stream.
    Open(Box<StreamRequest>),
    /// Refuse a stream that the remote requested.
    Refuse(Substream, Refusal),
    /// Ask the remote, which is a circuit relay, for its limits.
    AskRelay,
}

/// How long NEBLO keeps a connection alive. A stream always does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum KeepAlive {
    Never,
    /// For a while after each frame, because the peer may hold it.
    #[default]
    WhileUsed,
    Always,
}

/// Carries jobs from the behaviour to one connection handler.
#[derive(Debug, Default)]
pub struct Mailbox {
    jobs: Mutex<Jobs>,
    pub(super) waker: AtomicWaker,
    keep_alive: Mutex<KeepAlive>,
    /// No behaviour has a stream on the connection, beside NEBLO's lanes.
    is_idle: AtomicBool,
    /// The behaviour is handling a batch of frames.
    has_batch: AtomicBool,
    /// The handler waits until it can send the next batch.
    has_next_batch: AtomicBool,
    /// When streams last showed that the connection is alive.
    pub(crate) activity: Arc<StreamActivity>,
}

#[derive(Debug, Default)]
struct Jobs {
    waiting: VecDeque<Job>,
    /// The handler has ended and takes no more jobs.
    closed: bool,
}

impl Mailbox {
    /// Queues a job. Returns it with the reason if the mailbox is full or the connection closed.
    pub(crate) fn push(&self, job: Job) -> Result<(), Box<(Job, Refusal)>> {
        let mut jobs = self.jobs.lock();
        if jobs.closed {
            return Err(Box::new((job, Refusal::Unreachable)));
        }
        if jobs.waiting.len() >= MAX_JOBS && matches!(job, Job::Open(_) | Job::Refuse(..)) {
            return Err(Box::new((job, Refusal::Full)));
        }
        jobs.waiting.push_back(job);
        self.waker.wake();
        Ok(())
    }

    /// Queues a job that needs no answer. A closed connection has nothing left to do.
    pub(crate) fn order(&self, job: Job) {
        let _is_closed = self.push(job);
    }

    /// Takes all queued jobs.
    pub(super) fn take(&self) -> VecDeque<Job> {
        std::mem::take(&mut self.jobs.lock().waiting)
    }

    /// Drops the queued jobs and accepts no more.
    pub(super) fn close(&self) {
        let left = std::mem::replace(&mut *self.jobs.lock(), Jobs { waiting: VecDeque::new(), closed: true });
        drop(left);
    }

    /// Whether streams use the connection.
    pub(crate) fn has_streams(&self) -> bool {
        // The mailbox and the handler hold one reference each. Every further one belongs to a stream.
        Arc::strong_count(&self.activity) > 2
    }

    /// Whether the swarm has found no stream of any behaviour on the connection, when it last polled that.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_idle.load(Ordering::Relaxed)
    }

    pub(super) fn set_idle(&self, is_idle: bool) {
        self.is_idle.store(is_idle, Ordering::Relaxed);
    }

    /// When a stream last showed that the connection is alive.
    pub(crate) fn last_activity(&self) -> Option<Time> {
        self.activity.last_heard()
    }

    /// Starts a batch of frames. While the behaviour handles the last one, this returns `None`, and the handler is woken afterwards.
    pub(super) fn start_batch(self: &Arc<Self>) -> Option<BatchGuard> {
        if self.has_batch.load(Ordering::SeqCst) {
            self.has_next_batch.store(true, Ordering::SeqCst);
            // The behaviour may have finished before it saw this flag. Then nobody would wake the handler.
            if self.has_batch.load(Ordering::SeqCst) {
                return None;
            }
        }
        self.has_batch.store(true, Ordering::SeqCst);
        Some(BatchGuard(self.clone()))
    }

    pub(crate) fn set_keep_alive(&self, keep_alive: KeepAlive) {
        *self.keep_alive.lock() = keep_alive;
        self.waker.wake();
    }

    pub(super) fn keep_alive(&self) -> KeepAlive {
        *self.keep_alive.lock()
    }
}

/// A batch that the behaviour is handling. Dropping this lets the handler send the next one.
#[derive(Debug)]
pub struct BatchGuard(Arc<Mailbox>);

impl Drop for BatchGuard {
    fn drop(&mut self) {
        self.0.has_batch.store(false, Ordering::SeqCst);
        // Wake the handler only if a batch is waiting, which is rare.
        if self.0.has_next_batch.swap(false, Ordering::SeqCst) {
            self.0.waker.wake();
        }
    }
}

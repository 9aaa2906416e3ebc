//! Limits the streams of a link that nobody reads.
//!
//! A paused stream fills its window at the next peer. Many of them would exhaust that peer's memory, or the link's own window, and an
//! anonymous reader could so break a link between two others.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures::FutureExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::swarm::clock::{Clock, Sleep};

/// Most paused streams in one direction of a link. A further one is cut.
pub(crate) const MAX_PAUSED: usize = 32;
/// Time for which a write must block until its stream counts as paused. On a slow line, each of many streams waits some seconds for its turn.
const PAUSED_AFTER: Duration = Duration::from_secs(10);

/// The places for the paused streams of one link.
#[derive(Debug)]
pub(super) struct Pauses(Arc<Semaphore>);

impl Default for Pauses {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_PAUSED)))
    }
}

impl Pauses {
    pub(super) fn watch(&self) -> PauseWatch {
        PauseWatch { places: self.0.clone(), place: None, blocked_since: None, timer: None }
    }
}

/// Watches the writes of one stream.
#[derive(Debug)]
pub(super) struct PauseWatch {
    places: Arc<Semaphore>,
    place: Option<OwnedSemaphorePermit>,
    blocked_since: Option<Instant>,
    /// It goes on while writes succeed, because a fast stream blocks thousands of times in a second.
    timer: Option<Sleep>,
}

impl PauseWatch {
    pub(super) fn record_progress(&mut self) {
        (self.place, self.blocked_since) = (None, None);
    }

    /// Records that a write blocks. Ready if the stream has to be cut.
    pub(super) fn poll_blocked(&mut self, clock: &Clock, cx: &mut Context<'_>) -> Poll<io::Error> {
        let since = *self.blocked_since.get_or_insert_with(|| clock.now());
        while self.place.is_none() {
            let timer = self.timer.get_or_insert_with(|| clock.sleep(PAUSED_AFTER));
            ready!(timer.poll_unpin(cx));
            match PAUSED_AFTER.checked_sub(clock.elapsed(since)).filter(|left| !left.is_zero()) {
                Some(left) => timer.reset(left),
                None => match self.places.clone().try_acquire_owned() {
                    Ok(place) => self.place = Some(place),
                    Err(_) => {
                        return Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, "too many streams are paused"));
                    }
                },
            }
        }
        Poll::Pending
    }
}

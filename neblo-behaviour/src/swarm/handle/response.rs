//! The response to a request of this node.

use std::time::Duration;

use futures::channel::oneshot;
use neblo_protocol::interface::{Answer, Failure};

use super::commands::CancelGuard;
use crate::swarm::callbacks::UnansweredRequest;

/// A request that waits for its response (`RES_wait` and `RES_test` in the paper). Dropping it cancels the request.
///
/// [`Handle::request`](super::Handle::request) returns it.
#[derive(Debug)]
pub struct ResponseHandle {
    answer: oneshot::Receiver<Result<Answer, Failure>>,
    guard: CancelGuard,
    /// A polled swarm answers within this time.
    within: Duration,
    /// Set if a range closure has sent it.
    pub(super) unanswered: Option<UnansweredRequest>,
}

impl ResponseHandle {
    pub(super) fn new(
        answer: oneshot::Receiver<Result<Answer, Failure>>,
        guard: CancelGuard,
        within: Duration,
    ) -> Self {
        Self { answer, guard, within, unanswered: None }
    }

    /// Waits for the response and returns it.
    ///
    /// # Errors
    ///
    /// The reason why there is no response. It comes within the time-out of the request, or a minute later as
    /// [`NotPolled`](Failure::NotPolled) if no task polls the swarm.
    pub async fn wait(mut self) -> Result<Vec<u8>, Failure> {
        let Ok(answer) = self.guard.clock().timeout(self.within, &mut self.answer).await else {
            return Err(Failure::NotPolled);
        };
        self.guard.disarm();
        self.to_response(answer.unwrap_or(Err(Failure::Closed)))
    }

    /// Returns the response or the failure if it has arrived, and `None` otherwise. Later calls return [`Closed`](Failure::Closed).
    pub fn test(&mut self) -> Option<Result<Vec<u8>, Failure>> {
        let answer = match self.answer.try_recv() {
            Ok(None) => return None,
            Ok(Some(answer)) => answer,
            Err(_) => Err(Failure::Closed),
        };
        self.guard.disarm();
        Some(self.to_response(answer))
    }

    fn to_response(&self, answer: Result<Answer, Failure>) -> Result<Vec<u8>, Failure> {
        if let (Some(request), Ok(_) | Err(Failure::Refused)) = (&self.unanswered, &answer) {
            request.record_answer();
        }
        match answer? {
            Answer::Response(payload) => Ok(payload),
            _ => Err(Failure::Closed),
        }
    }
}

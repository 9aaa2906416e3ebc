//! Keeps a listener from answering while too few people are online (design D18).

use futures::StreamExt;
use futures::future::{Either, select};
use tokio::sync::watch;

use crate::protocol::interface::Failure;
use crate::swarm::{State, States};

/// How a listener pauses while fewer than four people are online, because a caller could then identify it.
///
/// Nothing pauses if the user has agreed to [weak anonymity](crate::Handle::with_weak_anonymity). To callers, a paused listener looks like
/// one that is off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Pause {
    /// It takes no new caller. Open connections go on. Until the last one ends, any caller can notice that the listener is online.
    NewCallers,
    /// Open connections pause too. They go on when enough people return within their [resume timeout](crate::Handle::with_resume_timeout).
    AllTraffic,
}

/// The choices of a listener's program.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Policy {
    pub(super) pause: Option<Pause>,
    pub(super) allow_weak: bool,
}

/// Follows the node's state for one listener.
#[derive(Debug)]
pub(super) struct PauseWatch {
    states: States,
    policy: watch::Receiver<Policy>,
    /// The people who are online, while they are too few.
    too_few: Option<usize>,
}

impl PauseWatch {
    pub(super) fn new(states: States, policy: watch::Receiver<Policy>) -> Self {
        Self { states, policy, too_few: None }
    }

    /// Waits for a change of the state, or a notification of the policy. Returns what must pause now, and why.
    ///
    /// The outer `None` says that the node or the listener's port has gone.
    pub(super) async fn next(&mut self) -> Option<Option<(Pause, Failure)>> {
        let had_enough = self.too_few.is_none();
        match select(self.states.next(), Box::pin(self.policy.changed())).await {
            Either::Left((state, _)) => self.too_few = count_too_few(state?, self.too_few),
            Either::Right((changed, _)) => changed.ok()?,
        }
        let Policy { pause, allow_weak } = *self.policy.borrow_and_update();
        let too_few = self.too_few.filter(|_| !allow_weak);
        if too_few.is_some_and(|people| people > 1) && had_enough && pause.is_none() {
            tracing::warn!(target: "neblo", "fewer than four people are online, so a caller can tell that this node serves; its listener could pause");
        }
        Some(pause.zip(too_few.map(|members| Failure::TooWeak { members })))
    }
}

fn count_too_few(state: State, before: Option<usize>) -> Option<usize> {
    match state {
        State::Ready { .. } => None,
        State::TooFewPeople { people, .. } => Some(people),
        State::CircleFull | State::CodeRefused | State::Removed => Some(1),
        // These say nothing about the people.
        State::Joining | State::CatchingUp => before,
    }
}

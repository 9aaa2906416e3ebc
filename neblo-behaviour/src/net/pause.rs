//! Keeps a listener from answering, and a caller from calling, while too few people are online (design D18).

use std::pin::pin;

use futures::future::{Either, select};
use futures::{FutureExt, StreamExt};
use neblo_protocol::client::AnonymitySet;
use neblo_protocol::interface::Failure;
use tokio::sync::watch;

use crate::swarm::{Handle, State, States};

/// How a listener or [caller](crate::Handle::with_dial_pause) pauses while fewer than four people are online, because the other end could then identify it.
///
/// Nothing pauses if the user has agreed to [weak anonymity](crate::Handle::with_weak_anonymity). To callers, a paused listener looks like
/// one that is off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Pause {
    /// A listener takes no new caller. Open connections go on. Until the last one ends, any caller can notice that the listener is online.
    ///
    /// A caller opens no new stream. Its open streams go on.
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
            tracing::warn!(target: "neblo", "fewer than four are online, so a caller can tell that this node serves; its listener could pause");
        }
        Some(pause.zip(too_few.map(|members| Failure::TooWeak { members })))
    }
}

/// Tells a dialled connection when it must pause. It holds the people who are online, while they are too few.
#[derive(Clone, Debug)]
pub(super) struct CallerGate(watch::Receiver<Option<usize>>);

impl CallerGate {
    /// Follows the node's state until all clones are dropped. Returns `None` if this handle's connections never pause.
    pub(super) fn start(handle: &Handle) -> Option<Self> {
        if handle.dial_pause.is_none() || handle.allow_weak {
            return None;
        }
        let (sender, receiver) = watch::channel(None);
        let mut states = handle.states();
        let following = async move {
            while let Either::Left((Some(state), _)) = select(states.next(), pin!(sender.closed())).await {
                sender.send_modify(|too_few| *too_few = count_too_few(state, *too_few));
            }
        };
        handle.shared.spawn(following.boxed());
        Some(Self(receiver))
    }

    pub(super) fn find_reason(&self) -> Option<Failure> {
        self.0.borrow().map(|members| Failure::TooWeak { members })
    }

    /// Returns false if the node has stopped before.
    pub(super) async fn wait_until_open(&self) -> bool {
        self.0.clone().wait_for(Option::is_none).await.is_ok()
    }

    /// Returns false if the node has stopped before.
    pub(super) async fn wait_until_paused(&self) -> bool {
        self.0.clone().wait_for(Option::is_some).await.is_ok()
    }
}

fn count_too_few(state: State, before: Option<usize>) -> Option<usize> {
    match state {
        State::Ready { .. } => None,
        State::TooFewPeople { people, .. } => Some(people),
        State::TooFewRelays { relays, .. } => Some((relays + AnonymitySet::NON_CARRIERS).min(AnonymitySet::LEAST - 1)),
        State::CircleFull | State::CodeRefused | State::Removed | State::Misconfigured { .. } => Some(1),
        // These say nothing about the people.
        State::Joining | State::CatchingUp => before,
    }
}

//! Tells a program how its node is doing.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::stream::{BoxStream, unfold};
use futures::{Stream, StreamExt};
use tokio::sync::watch;

use super::Handle;
use super::ready::find_missing;
use crate::protocol::interface::{Details, Failure, Obstacle, Status};

/// Time after a sleep for which a node counts as behind. By then it has noticed that the others have gone on without it.
const BEHIND_AFTER_SLEEP: Duration = Duration::from_secs(5);
/// Interval of checks while a node catches up, because no event tells the end of that.
const CATCH_UP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How a node is doing. [`Handle::states`] yields it. As text, it says what is missing, and what helps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// The node is finding members or building its paths. It briefly returns to this state when a relay or leader leaves.
    Joining,
    /// Too few are online to hide it. With [weak anonymity](Handle::with_weak_anonymity), it is alone.
    #[non_exhaustive]
    TooFewPeople {
        /// People who are online, with this node's user. All computers behind one of the founder's codes count as one.
        people: usize,
        /// Their computers.
        computers: usize,
        /// An open network cannot tell people apart, so it counts nodes.
        is_circle: bool,
    },
    /// It loads what it has missed, for example in its sleep. Its posts and its catalogue may be old.
    CatchingUp,
    /// It can listen, dial and post.
    #[non_exhaustive]
    Ready {
        /// People who are online, with this node's user. In an open network, each computer of its subgroup counts.
        people: usize,
    },
    /// As many computers are online as the circle has room for. The node goes on trying.
    CircleFull,
    /// Its code was closed or taken back before it came. It needs a new one.
    CodeRefused,
    /// It was a member, and its code was taken back. It needs a new one.
    Removed,
    /// Enough are online, but it can connect to too few of them to hide. It goes on trying.
    #[non_exhaustive]
    TooFewRelays {
        /// Members that it can use as relays.
        relays: usize,
        /// The reason why it cannot use the others.
        obstacle: Obstacle,
    },
    /// It cannot work in this swarm.
    #[non_exhaustive]
    Misconfigured {
        /// The change that the program must make.
        reason: &'static str,
    },
}

impl State {
    fn derive(status: &Status, details: &Details, allow_weak: bool, has_just_woken: bool) -> Self {
        let people = details.people.unwrap_or(status.members.max(status.anonymity_set)).max(1);
        match find_missing(status, details, allow_weak) {
            Some(Failure::Removed) => Self::Removed,
            Some(Failure::CodeRefused) => Self::CodeRefused,
            Some(Failure::CircleFull) => Self::CircleFull,
            Some(Failure::Invalid(reason)) => Self::Misconfigured { reason },
            _ if has_just_woken => Self::CatchingUp,
            Some(Failure::TooFewRelays { relays, obstacle, .. }) => Self::TooFewRelays { relays, obstacle },
            Some(Failure::TooWeak { .. } | Failure::TooFew { .. } | Failure::LeadsAlone) if status.members > 0 => {
                Self::TooFewPeople { people, computers: status.members, is_circle: details.people.is_some() }
            }
            Some(_) => Self::Joining,
            None if details.is_behind => Self::CatchingUp,
            None => Self::Ready { people },
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Joining => f.write_str("joining: it looks for members who are online, and for paths through them"),
            Self::TooFewPeople { people, is_circle: false, .. } => {
                write!(f, "too few nodes: {people} online, and hiding takes 4")
            }
            Self::TooFewPeople { computers: 1, .. } => f.write_str("too few people: nobody else is online"),
            Self::TooFewPeople { people, computers, .. } if computers > people => write!(
                f,
                "too few people: {computers} computers are online, but they count as {people} of the 4 people needed, because all \
                 behind one of the founder's codes count as one; only the founder's invitations add people"
            ),
            Self::TooFewPeople { people, .. } => write!(f, "too few people: {people} are online, and hiding takes 4"),
            Self::CatchingUp => f.write_str("catching up"),
            Self::Ready { people } => write!(f, "ready, with {people} online"),
            Self::CircleFull => Failure::CircleFull.fmt(f),
            Self::CodeRefused => Failure::CodeRefused.fmt(f),
            Self::Removed => Failure::Removed.fmt(f),
            Self::TooFewRelays { relays, obstacle } => {
                write!(f, "too few relays to hide among ({relays} can be used): {obstacle}")
            }
            Self::Misconfigured { reason } => write!(f, "misconfigured: {reason}"),
        }
    }
}

impl Handle {
    /// Returns the node's [`State`] now, and then each change. A slow reader gets only the latest. The stream ends with the node.
    ///
    /// ```
    /// use futures::StreamExt;
    /// use neblo_behaviour::State;
    ///
    /// # neblo_testing::run(async |net| {
    /// # let members = net.start_circle(4).await;
    /// # let neblo = members[1].handle();
    /// let mut states = neblo.states();
    /// while let Some(state) = states.next().await {
    ///     println!("{state}");
    ///     if let State::Ready { people, .. } = state {
    ///         assert_eq!(people, 4);
    ///         break;
    ///     }
    /// }
    /// # });
    /// ```
    ///
    /// A member that vanishes without a word counts until the leader notices that, which takes some seconds.
    pub fn states(&self) -> States {
        let changes = self.shared.state_changes.subscribe();
        let next = async |(handle, mut changes, last): (Self, watch::Receiver<Option<Instant>>, Option<State>)| loop {
            let woke_at = *changes.borrow_and_update();
            match handle.read_state(woke_at).await {
                // The node may have noticed its sleep while it answered.
                Ok(_) if *changes.borrow() != woke_at => {}
                Ok(state) if Some(state) != last => return Some((state, (handle, changes, Some(state)))),
                Err(Failure::Closed) => return None,
                Ok(State::CatchingUp) | Err(_) => handle.clock().sleep(CATCH_UP_CHECK_INTERVAL).await,
                Ok(_) => changes.changed().await.ok()?,
            }
        };
        States(unfold((self.clone(), changes, None), next).fuse().boxed().into())
    }

    async fn read_state(&self, woke_at: Option<Instant>) -> Result<State, Failure> {
        Ok(self.derive_state(&self.status().await?, &self.details().await?, woke_at))
    }

    /// Returns the state that follows from these facts. `woke_at` is the end of the machine's last sleep.
    pub(in crate::swarm) fn derive_state(&self, status: &Status, details: &Details, woke_at: Option<Instant>) -> State {
        let has_just_woken = woke_at.is_some_and(|at| self.clock().elapsed(at) < BEHIND_AFTER_SLEEP);
        State::derive(status, details, self.allow_weak, has_just_woken)
    }
}

/// A stream of [`State`]s. [`Handle::states`] returns it.
#[must_use = "a stream does nothing unless it is polled"]
pub struct States(
    /// The lock only makes it `Sync`.
    parking_lot::Mutex<BoxStream<'static, State>>,
);

impl Stream for States {
    type Item = State;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<State>> {
        self.0.get_mut().poll_next_unpin(cx)
    }
}

impl fmt::Debug for States {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("States").finish_non_exhaustive()
    }
}

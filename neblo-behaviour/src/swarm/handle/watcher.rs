//! The node's state as one value that tasks can wait on. The behaviour publishes it while anybody watches.

use std::fmt;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::select;
use futures::stream::{BoxStream, unfold};
use futures::{SinkExt, Stream, StreamExt};
use libp2p_identity::PeerId;
use neblo_protocol::interface::{Company, Details, Failure, Purpose, Status};
use tokio::sync::{Notify, watch};

use super::ready::{count_too_few, find_missing};
use super::{Handle, Request, State};
use crate::swarm::crowd::{Crowd, Trust};

/// A node at one moment. [`Watcher::get`] returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot {
    /// Whether it is ready, or what it lacks.
    pub state: State,
    /// The members of its subgroups, with itself. The list is empty for some seconds after a sleep, because it is stale then.
    pub members: Vec<PeerId>,
    /// Whether it has just woken, or still loads what it has missed. This also holds while too few are online.
    pub is_catching_up: bool,
    /// How long the machine has slept since the node's start. Each sleep adds at least 20 s.
    pub time_asleep: Duration,
}

/// The machine's sleeps so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sleeps {
    pub(crate) total: Duration,
    pub(crate) has_just_woken: bool,
}

/// The value that the behaviour publishes. Any difference wakes the watchers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Facts {
    snapshot: Snapshot,
    missing: Option<Failure>,
    /// The state and the missing thing for a handle that accepts weak anonymity.
    weak_state: State,
    weak_missing: Option<Failure>,
    pub(crate) crowd: Crowd,
    successors: usize,
    is_ready: bool,
    paths_ready: Vec<Purpose>,
    /// Counts the leaders' answers to offers.
    offer_answers: u64,
    holders: Vec<Vec<u8>>,
    clock_ahead: i64,
}

impl Facts {
    pub(crate) fn new(
        status: Status,
        details: &Details,
        sleeps: Sleeps,
        offer_answers: u64,
        clock_ahead: i64,
        too_few_before: Option<usize>,
    ) -> Self {
        let members = if sleeps.has_just_woken { &[] } else { details.members.as_slice() };
        let snapshot = Snapshot {
            state: State::derive(&status, details, false, sleeps.has_just_woken),
            members: members.iter().filter_map(|member| PeerId::from_bytes(member).ok()).collect(),
            is_catching_up: sleeps.has_just_woken || details.is_behind,
            time_asleep: sleeps.total,
        };
        Self {
            snapshot,
            missing: find_missing(&status, details, false),
            weak_state: State::derive(&status, details, true, sleeps.has_just_woken),
            weak_missing: find_missing(&status, details, true),
            crowd: Crowd {
                too_few: count_too_few(&status, details, too_few_before),
                has_consent: details.allows_weak,
                company: details.company.clone(),
            },
            successors: status.successors,
            is_ready: status.ready,
            paths_ready: status.paths_ready,
            offer_answers,
            holders: details.holders.clone(),
            clock_ahead,
        }
    }

    /// Returns the state for a handle that does not accept weak anonymity.
    pub(crate) fn state(&self) -> State {
        self.snapshot.state
    }
}

/// Reads a node's [`Snapshot`], and waits for changes. `Handle::watch` returns it. Each clone notices changes by itself.
#[derive(Clone, Debug)]
pub struct Watcher {
    facts: watch::Receiver<Facts>,
    wake_order: Arc<Notify>,
    trust: Trust,
}

impl Watcher {
    /// Returns the latest snapshot.
    pub fn get(&self) -> Snapshot {
        let facts = self.facts.borrow();
        let state = if self.trust.holds(&facts.crowd.company) { facts.weak_state } else { facts.snapshot.state };
        Snapshot { state, ..facts.snapshot.clone() }
    }

    /// Waits for a change since the last wait. The node's paths, its number of successors, the states of its
    /// [offers](super::Offer::state), the holders of posts and the network's clock count too.
    ///
    /// # Errors
    ///
    /// [`Closed`](Failure::Closed): the node has stopped.
    pub async fn changed(&mut self) -> Result<(), Failure> {
        let in_order = async {
            loop {
                self.wake_order.notified().await;
            }
        };
        let (changed, _) = select(pin!(self.facts.changed()), pin!(in_order)).await.factor_first();
        changed.map_err(|_| Failure::Closed)
    }

    /// Returns the first snapshot that meets a condition, beginning with the present one.
    ///
    /// # Errors
    ///
    /// [`Closed`](Failure::Closed): the node has stopped.
    pub async fn wait_for(&mut self, mut condition: impl FnMut(&Snapshot) -> bool) -> Result<Snapshot, Failure> {
        loop {
            let snapshot = self.get();
            if condition(&snapshot) {
                return Ok(snapshot);
            }
            self.changed().await?;
        }
    }

    /// Returns the other members, whom a consent may name.
    pub fn company(&self) -> Arc<Company> {
        self.inspect_crowd(|crowd| crowd.company.clone())
    }

    /// Returns whether too few are online to hide the node, whatever its user has agreed to.
    pub fn has_too_few(&self) -> bool {
        self.inspect_crowd(|crowd| crowd.too_few.is_some())
    }

    pub(crate) fn inspect_crowd<T>(&self, inspect: impl FnOnce(&Crowd) -> T) -> T {
        inspect(&self.facts.borrow().crowd)
    }

    /// Returns [`TooFewRelays`](Failure::TooFewRelays), if obstacles keep the node from too many of those who are online.
    pub(crate) fn find_relay_shortage(&self) -> Option<Failure> {
        self.facts.borrow().missing.clone().filter(|missing| matches!(missing, Failure::TooFewRelays { .. }))
    }

    /// Returns what the node still needs to offer and use services.
    pub(super) fn find_missing(&self) -> Option<Failure> {
        let facts = self.facts.borrow();
        if self.trust.holds(&facts.crowd.company) { facts.weak_missing.clone() } else { facts.missing.clone() }
    }
}

impl Handle {
    /// Returns a [`Watcher`] for the node's members, readiness and sleeps. A task that waits on it does not wake while nothing changes.
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed) and [`NotPolled`](Failure::NotPolled).
    pub(crate) async fn watch(&self) -> Result<Watcher, Failure> {
        let (reply, answer) = oneshot::channel();
        self.submit(Request::Watch(reply)).await?;
        Ok(self.create_watcher(self.wait_briefly(answer).await?))
    }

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
        let next = async |(handle, watcher, last): (Self, Option<Watcher>, Option<State>)| {
            let mut watcher = match watcher {
                Some(watcher) => watcher,
                None => handle.watch_once_polled().await?,
            };
            let state = watcher.wait_for(|snapshot| Some(snapshot.state) != last).await.ok()?.state;
            Some((state, (handle, Some(watcher), Some(state))))
        };
        States(unfold((self.clone(), None, None), next).fuse().boxed().into())
    }

    /// Does the same as [`watch`](Self::watch), without a time limit. Returns `None` if the node has stopped.
    pub(crate) async fn watch_once_polled(&self) -> Option<Watcher> {
        let (reply, answer) = oneshot::channel();
        self.commands.clone().send(Request::Watch(reply)).await.ok()?;
        Some(self.create_watcher(answer.await.ok()?.ok()?))
    }

    fn create_watcher(&self, facts: watch::Receiver<Facts>) -> Watcher {
        Watcher { facts, wake_order: self.shared.wake_order.clone(), trust: self.trust.clone() }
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

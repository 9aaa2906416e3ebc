//! Follows the node's state, and the listeners of a name.

use std::collections::BTreeSet;
use std::fmt;

use serde::Deserialize;

use crate::error::Error;
use crate::http::{decode, read_field};
use crate::subscription::Subscription;

/// The kind of a [`State`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum StateKind {
    /// The node is off.
    NotRunning,
    /// It is finding members or building its paths.
    Joining,
    /// Too few are online to hide it.
    TooFewPeople,
    /// It loads what it has missed.
    CatchingUp,
    /// It can listen, dial and post.
    Ready,
    /// As many computers are online as the circle has room for.
    CircleFull,
    /// Its code was closed or taken back before it came.
    CodeRefused,
    /// It was removed from its circle.
    Removed,
    /// A state of a later release.
    #[serde(other)]
    Other,
}

/// How the node is doing. As text, it says what is missing, and what helps.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct State {
    /// Its kind.
    #[serde(rename = "event")]
    pub kind: StateKind,
    /// The people who are online, if the state counts them.
    pub people: Option<usize>,
    /// Their computers, if the people are too few.
    pub computers: Option<usize>,
    message: String,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The node's states. [`Node::states`](crate::Node::states) returns it.
#[derive(Debug)]
pub struct States(pub(crate) Subscription);

impl States {
    /// Waits for the next state. Dropping the future loses none.
    pub async fn next(&mut self) -> Result<State, Error> {
        match self.0.next().await? {
            Some(event) => decode(event),
            None => Ok(State {
                kind: StateKind::NotRunning,
                people: None,
                computers: None,
                message: Error::stopped().to_string(),
            }),
        }
    }
}

/// A change among the listeners of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ListenerEvent {
    /// The catalogue lists a listener with this address.
    Added(String),
    /// It does not any more, or the node has stopped. In that case, the address is added again after the restart.
    Removed(String),
}

/// The listeners of a name. [`Node::watch_listeners`](crate::Node::watch_listeners) returns it.
#[derive(Debug)]
pub struct Listeners {
    events: Subscription,
    listed: BTreeSet<String>,
    /// Those that were listed when the node stopped.
    lost: BTreeSet<String>,
}

impl Listeners {
    pub(crate) fn new(events: Subscription) -> Self {
        Self { events, listed: BTreeSet::new(), lost: BTreeSet::new() }
    }

    /// Waits for the next change. Dropping the future loses none.
    pub async fn next(&mut self) -> Result<ListenerEvent, Error> {
        loop {
            if let Some(address) = self.lost.pop_first() {
                return Ok(ListenerEvent::Removed(address));
            }
            match self.events.next().await? {
                None => self.lost.append(&mut self.listed),
                Some(event) if event["event"] == "added" => {
                    let address: String = read_field(&event, "address")?;
                    self.listed.insert(address.clone());
                    return Ok(ListenerEvent::Added(address));
                }
                Some(event) if event["event"] == "removed" => {
                    let address = read_field(&event, "address")?;
                    self.listed.remove(&address);
                    return Ok(ListenerEvent::Removed(address));
                }
                Some(_) => {}
            }
        }
    }
}

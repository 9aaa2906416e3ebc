//! [`Handle`]: a program's access to its node.
//!
//! | a program | in |
//! |---|---|
//! | joins and leaves a network | `membership`, `ready`, `known_peers` |
//! | listens for connections, and dials | `crate::net` |
//! | posts to a circle, and reads its posts | `crate::topic`, `posts` |
//! | serves a name or link, and opens others | `service`, `service_link`, `open` |
//! | publishes in its gossipsub | `crate::gossip`, `exits` |
//! | finds a publisher that answers | `finder`, `race` |
//! | sends messages, and answers them | `questions`, `messages`, `response`, `receivers`, `handlers` |
//! | announces, searches and connects | `publications`, `offer`, `lookup`, `incoming` |
//! | serves without hiding | `visibility` |
//! | lists all publications | `catalogue` |
//! | keeps an index, in case its node leads | `directory`, `exact_index` |
//! | reads the node's state | `watcher`, `state`, `status` |
//! | takes back invitations to its circle | `circle` |
//!
//! `commands` carries all calls to the behaviour.
//!
//! rustdoc lists the methods in the order of these modules. It is the order in which somebody learns them. The modules `net` and `topic`
//! add their own.

// The empty lines keep rustfmt from sorting.
mod membership;

mod ready;

mod state;
mod watcher;

mod posts;

mod service;

mod open;

mod questions;

mod messages;

mod handlers;

mod publications;

mod offer;

mod visibility;

mod catalogue;

mod lookup;

mod finder;

mod status;

mod circle;

mod commands;
mod directory;
mod exact_index;
mod exits;
mod incoming;
mod known_peers;
mod race;
mod receivers;
mod response;
mod service_link;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc;
use libp2p_identity::PeerId;
use neblo_protocol::interface::DEFAULT_DEADLINE;

pub use self::catalogue::Catalogue;
pub use self::directory::{Directory, DirectoryEvent};
pub use self::exact_index::ExactIndex;
pub use self::finder::{Finder, Found};
pub use self::incoming::{Incoming, IncomingStream};
pub use self::lookup::Lookup;
pub use self::offer::Offer;
pub use self::race::Race;
pub use self::receivers::{Messages, Requests};
pub use self::response::ResponseHandle;
pub use self::service::Service;
pub use self::state::State;
pub use self::watcher::{Snapshot, States, Watcher};

pub(crate) use self::commands::{MAX_COMMANDS, Pending, Request};
pub(crate) use self::directory::DirectoryQueue;
pub(crate) use self::exits::ExitEvent;
pub(crate) use self::incoming::IncomingQueues;
pub(crate) use self::membership::{FAREWELL_TIMEOUT, group_by_peer};
pub(crate) use self::service::NO_EXPIRY;
pub(crate) use self::service_link::check_name;
pub(crate) use self::watcher::{Facts, Sleeps};

use super::callbacks::Unanswered;
use super::crowd::{PauseRule, Trust};
use super::shared::Shared;

/// Time limit for joining a network. Tuned by hand: a small ring admits one node at a time, and waits 40 s for one that is silent.
const JOINED_WITHIN: Duration = Duration::from_secs(600);
/// Pause before a retry.
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// A program's access to its node.
///
/// [`Behaviour::handle`](super::Behaviour::handle) returns it. Any task may use it, and clones are cheap. Another task must poll the swarm,
/// because the node works only then. If none does, each call fails within two minutes, most of them as
/// [`NotPolled`](crate::Failure::NotPolled).
///
/// Each job has one way. The other methods are advanced.
///
/// | to | call |
/// |---|---|
/// | join a network, and leave it | [`subscribe`](Self::subscribe), [`shutdown`](Self::shutdown) |
/// | accept connections, or open one | [`listen`](Self::listen), [`dial`](Self::dial) |
/// | find the other instances of your program | [`watch_listeners`](Self::watch_listeners) |
/// | post to a whole circle, and read | [`topic`](Self::topic) |
/// | publish for a search of your own, and find | [`offer`](Self::offer), [`catalogue`](Self::catalogue) |
/// | ask the owner of an overlay address, and answer | [`ask`](Self::ask), [`answer`](Self::answer) |
/// | publish in your own gossipsub, anonymously | [`gossip::Behaviour`](crate::gossip::Behaviour) |
/// | keep values on the ring | [`Store`](crate::store::Store) |
/// | go on among fewer than four people, whom the user trusts | [`allow_weak_anonymity`](Self::allow_weak_anonymity) |
/// | follow the node's state | [`states`](Self::states), or [`watch`](Self::watch) for members and sleeps too |
///
/// Dropping a future or a stream from this page cancels its work. When the behaviour is gone, all calls return
/// [`Failure::Closed`](crate::Failure::Closed).
#[derive(Clone)]
pub struct Handle {
    commands: mpsc::Sender<Request>,
    pub(crate) shared: Arc<Shared>,
    directory: Arc<DirectoryQueue>,
    incoming: Arc<IncomingQueues>,
    /// The node's identity.
    pub(crate) peer_id: PeerId,
    /// The keys of services derive from this seed.
    pub(crate) service_seed: [u8; 32],
    /// Among whom its calls accept fewer than four people.
    pub(crate) trust: Trust,
    /// Whether a search may send its query to the leaders if the catalogue is partial.
    asks_leaders: bool,
    /// Whether publications and streams do without hiding this node.
    pub(crate) is_open: bool,
    /// Time limit of calls that wait for the network.
    pub(crate) deadline: Duration,
    /// Time for which a connection waits for another path, if the program has chosen one.
    pub(crate) resume_timeout: Option<Duration>,
    /// How the connections that it dials pause among few.
    pub(crate) dial_pause: PauseRule,
    /// Time after which a swarm without an answer counts as not polled.
    pub(crate) polled_within: Duration,
    /// Time limit for joining a network.
    pub(crate) joined_within: Duration,
    /// The requests without an answer, if this is the handle of a range closure.
    pub(crate) unanswered: Option<Unanswered>,
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").finish_non_exhaustive()
    }
}

impl Handle {
    pub(crate) fn new(
        commands: mpsc::Sender<Request>,
        shared: Arc<Shared>,
        directory: Arc<DirectoryQueue>,
        incoming: Arc<IncomingQueues>,
        peer_id: PeerId,
        service_seed: [u8; 32],
    ) -> Self {
        Self {
            commands,
            shared,
            directory,
            incoming,
            peer_id,
            service_seed,
            trust: Trust::Nobody,
            asks_leaders: false,
            is_open: false,
            deadline: DEFAULT_DEADLINE,
            resume_timeout: None,
            dial_pause: PauseRule::default(),
            polled_within: DEFAULT_DEADLINE,
            joined_within: JOINED_WITHIN,
            unanswered: None,
        }
    }
}

//! [`Handle`]: a program's access to its node.
//!
//! | a program | in |
//! |---|---|
//! | joins and leaves a network | `membership`, `ready`, `known_peers` |
//! | publishes, searches, listens and dials | `crate::net` |
//! | posts to a circle, and reads its posts | `crate::topic`, `posts` |
//! | names its listeners, and reaches those of others | `payload`, `open` |
//! | publishes in its gossipsub | `crate::gossip`, `exits` |
//! | finds a publisher that answers | `finder`, `race` |
//! | sends messages, and answers them | `questions`, `messages`, `response`, `receivers`, `handlers` |
//! | announces rows, searches them and connects | `publications`, `offer`, `lookup`, `incoming` |
//! | serves without hiding | `visibility` |
//! | lists all rows | `catalogue` |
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
mod payload;
mod race;
mod receivers;
mod response;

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
pub use self::payload::MAX_DESCRIPTION;
pub use self::race::Race;
pub use self::receivers::Requests;
pub use self::response::ResponseHandle;
pub use self::state::State;
pub use self::watcher::{Snapshot, States, Watcher};

pub(crate) use self::commands::{MAX_COMMANDS, Pending, Request};
pub(crate) use self::directory::DirectoryQueue;
pub(crate) use self::exits::ExitEvent;
pub(crate) use self::incoming::IncomingQueues;
pub(crate) use self::membership::{FAREWELL_TIMEOUT, group_by_peer};
pub(crate) use self::offer::NO_EXPIRY;
pub(crate) use self::payload::{Namespace, check_name, find_description};
pub(crate) use self::watcher::{Facts, Sleeps};

use super::callbacks::Unanswered;
use super::crowd::{PauseRule, Trust};
use super::shared::Shared;

/// Time limit for joining a network. Tuned by hand: a small ring admits one node at a time, and waits 40 s for one that is silent.
pub(crate) const JOINED_WITHIN: Duration = Duration::from_secs(600);
/// Pause before a retry.
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// A program's access to its node.
///
/// [`Behaviour::handle`](super::Behaviour::handle) returns it. Any task may use it, and clones are cheap. Another task must poll the swarm,
/// because the node works only then. If none does, each call fails within two minutes, most of them as
/// [`NotPolled`](crate::Failure::NotPolled).
///
/// | to | call |
/// |---|---|
/// | join a network, and leave it | [`subscribe`](Self::subscribe), [`rejoin`](Self::rejoin), [`add_known_peers`](Self::add_known_peers), [`shutdown`](Self::shutdown), [`leave`](Self::leave) |
/// | publish, search and download | [`offer`](Self::offer), [`search`](Self::search), [`catalogue`](Self::catalogue), [`dial`](Self::dial) |
/// | serve under a name, and find those who do | [`listen`](Self::listen), [`listen_with`](Self::listen_with), [`watch_listeners`](Self::watch_listeners) |
/// | post to a whole circle | [`topic`](Self::topic), [`hold_posts`](Self::hold_posts), [`attach_post_storage`](Self::attach_post_storage) |
/// | ask the owner of an address on the ring | [`ask`](Self::ask), [`ask_copies`](Self::ask_copies), [`answer`](Self::answer) |
/// | send on the ring, without waiting for an answer | [`send`](Self::send), [`request`](Self::request) |
/// | handle that traffic on a thread | [`set_message_receiver`](Self::set_message_receiver), [`set_request_receiver`](Self::set_request_receiver), [`set_message_forwarder`](Self::set_message_forwarder), [`set_request_forwarder`](Self::set_request_forwarder), [`set_response_forwarder`](Self::set_response_forwarder), [`clear_handlers`](Self::clear_handlers) |
/// | keep your own data on the ring | [`handle_ranges`](Self::handle_ranges), [`set_migration_handler`](Self::set_migration_handler), [`set_regeneration_handler`](Self::set_regeneration_handler), [`address`](Self::address), [`owns`](Self::owns) |
/// | follow the node | [`states`](Self::states), [`ready`](Self::ready), [`status`](Self::status), [`details`](Self::details), [`relayed_bytes`](Self::relayed_bytes), [`clock`](Self::clock) |
/// | go on among fewer than four people | [`allow_weak_anonymity`](Self::allow_weak_anonymity), [`refuse_weak_anonymity`](Self::refuse_weak_anonymity) |
/// | change the calls of one handle | [`with_deadline`](Self::with_deadline), [`with_resume_timeout`](Self::with_resume_timeout), [`with_dial_pause`](Self::with_dial_pause), [`with_asking_leaders`](Self::with_asking_leaders), [`with_weak_anonymity`](Self::with_weak_anonymity), [`without_anonymity`](Self::without_anonymity) |
///
/// The [`Store`](crate::store::Store), [`gossip::Behaviour`](crate::gossip::Behaviour) and the module [`circle`](super::circle) take a
/// handle too.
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

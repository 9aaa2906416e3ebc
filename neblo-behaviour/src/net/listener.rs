//! Accepts connections.

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{BoxStream, SelectAll, unfold};
use neblo_protocol::interface::{Announcement, Failure};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::connection::Connection;
use super::port::Port;
use super::stream::Stream;
use super::{address::Address, pause::Policy};
use crate::swarm::Offer;
use crate::swarm::{
    Handle,
    crowd::{Pause, PauseRule},
};

/// The default limit on connections. Relays have room for all, even if each crosses one link five times.
const MAX_CONNECTIONS: u16 = 200;
/// Time after which [`Listener::accept_stream`] closes a connection without streams. Callers close theirs sooner.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// Options for [`Handle::listen_with`].
#[derive(Clone)]
pub struct ListenOptions {
    pub(crate) is_unlisted: bool,
    pub(crate) seed: Option<[u8; 32]>,
    pub(super) description: Option<String>,
    max_connections: u16,
    pause: PauseRule,
    pub(super) returns_at_once: bool,
}

impl Default for ListenOptions {
    fn default() -> Self {
        Self {
            is_unlisted: false,
            seed: None,
            description: None,
            max_connections: MAX_CONNECTIONS,
            pause: PauseRule::default(),
            returns_at_once: false,
        }
    }
}

impl fmt::Debug for ListenOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ListenOptions").field("is_unlisted", &self.is_unlisted).finish_non_exhaustive()
    }
}

impl ListenOptions {
    /// Returns the options of a listener that starts at once, however few are online. So a service can start at boot.
    ///
    /// It has its address, and waits for four people. [`Listener::ready`] tells you when others can dial.
    pub fn at_once() -> Self {
        Self { returns_at_once: true, ..Self::default() }
    }

    /// Returns the same as [`at_once`](Self::at_once), with a [pause](Pause) that no consent lifts.
    pub fn waiting(pause: Pause) -> Self {
        Self::at_once().with_pause_rule(PauseRule::Chosen(pause))
    }

    #[must_use]
    pub(crate) fn with_pause_rule(self, pause: PauseRule) -> Self {
        Self { pause, ..self }
    }

    /// Hides the name, and lets only those connect who have the address. Members still see that some service is online.
    #[must_use]
    pub fn unlisted(self) -> Self {
        Self { is_unlisted: true, ..self }
    }

    /// Makes the listener a publication, as [`Handle::offer`] does. A [search](Handle::search) then finds it by this description, and
    /// [`Handle::watch_listeners`] does not list it. It cannot also be [unlisted](Self::unlisted).
    #[must_use]
    pub fn with_description(self, description: impl Into<String>) -> Self {
        Self { description: Some(description.into()), ..self }
    }

    /// Derives the address from the name and this secret, and not from the node's identity.
    ///
    /// With a saved secret, the address moves to another node. With a random one, it is new.
    #[must_use]
    pub fn with_secret(self, secret: [u8; 32]) -> Self {
        Self { seed: Some(secret), ..self }
    }

    /// Sets the most connections at once. Default: 200. The least is one. Further callers are refused at once.
    ///
    /// Hosts relay 200 connections in any network. Other relays may be full sooner: see
    /// [`Config::with_max_streams_per_neighbour`](crate::Config::with_max_streams_per_neighbour).
    #[must_use]
    pub fn with_max_connections(self, max_connections: u16) -> Self {
        Self { max_connections: max_connections.max(1), ..self }
    }
}

/// Accepts anonymous connections. [`Handle::listen`] and [`Handle::offer`] return it.
///
/// Dropping it refuses new callers. Its connections go on. A circle lists its name for another week or two, so that the catalogue does not
/// show who has just restarted. [`withdraw`](Self::withdraw) removes it at once. **A member who keeps dialling sees when it
/// goes off,** and sees who has left then.
///
/// To serve in the open, listen through a handle [without anonymity](Handle::without_anonymity).
pub struct Listener {
    port: Arc<Port>,
    backlog: mpsc::Receiver<Connection>,
    /// The streams of the connections that `accept_stream` has taken. The lock only makes the listener `Sync`.
    streams: Mutex<SelectAll<BoxStream<'static, Stream>>>,
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listener").finish_non_exhaustive()
    }
}

impl Listener {
    pub(crate) fn bind(
        handle: &Handle,
        announcement: &Announcement,
        address: Address,
        options: ListenOptions,
    ) -> Result<Self, Failure> {
        let (sender, backlog) = mpsc::channel(options.max_connections.into());
        let port = Port::bind(handle, announcement, address, sender, Policy::new(handle, options.pause))?;
        Ok(Self { port, backlog, streams: Mutex::default() })
    }

    /// Listens for `neblo connect`. The caller offers the publication.
    ///
    /// # Errors
    ///
    /// [`Invalid`](Failure::Invalid): this node serves that already.
    pub(crate) fn for_exposed_port(
        handle: &Handle,
        announcement: &Announcement,
        address: Address,
        pause: PauseRule,
    ) -> Result<Self, Failure> {
        Self::bind(handle, announcement, address, ListenOptions::default().with_pause_rule(pause))
    }

    /// Returns a function that gives an exposed port another pause, and the consent of another handle.
    pub(crate) fn control_pause(&self) -> impl Fn(&Handle, PauseRule) + Send + Sync + use<> {
        let port = Arc::downgrade(&self.port);
        move |handle, pause| port.upgrade().iter().for_each(|port| port.set_policy(Policy::new(handle, pause)))
    }

    /// Returns a function that tells whether an exposed port pauses now.
    pub(crate) fn observe_pause(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let port = Arc::downgrade(&self.port);
        move || port.upgrade().is_some_and(|port| port.is_paused())
    }

    pub(crate) fn keep_offer(&self, offer: Offer) {
        self.port.keep_offer(offer);
    }

    /// Returns the address that callers [dial](Handle::dial).
    pub fn address(&self) -> &Address {
        self.port.address()
    }

    /// Waits until others can dial it, for example after a start [at once](ListenOptions::at_once). It has no deadline. [`Handle::states`] says what is missing.
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed).
    pub async fn ready(&self) -> Result<(), Failure> {
        self.port.wait_until_reachable().await
    }

    /// Stops listening, and returns once the leader has removed the name or the publication. All members see that moment.
    ///
    /// Open connections go on, but find no new path when theirs breaks. To remove what an earlier run has left, offer it again first.
    ///
    /// # Errors
    ///
    /// - [`StillListed`](Failure::StillListed): no leader has confirmed it before the handle's deadline. The node goes on trying while it
    ///   runs, and [`shutdown`](Handle::shutdown) waits for that.
    /// - All failures of [`Handle::ready`], if the listener [pauses](Pause) until the deadline. A withdrawal among so few would name
    ///   this node. So the node removes the row when the pause ends, if it still runs then.
    pub async fn withdraw(self) -> Result<(), Failure> {
        let Self { port, backlog, streams } = self;
        drop((backlog, streams));
        port.withdraw().await
    }

    /// Returns the number of its connections, with those that wait for a path or for `accept`.
    pub fn count_connections(&self) -> usize {
        self.port.count_connections()
    }

    /// Waits for the next connection. Dropping the future loses none.
    ///
    /// A caller may connect and stay silent, so [set an idle timeout](Connection::set_idle_timeout).
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed).
    pub async fn accept(&mut self) -> Result<Connection, Failure> {
        self.backlog.recv().await.ok_or(Failure::Closed)
    }

    /// Waits for the next stream of any caller, as a server does for a TCP socket. Use it in place of [`accept`](Self::accept).
    ///
    /// Callers take turns, so one with many streams delays no other. A connection closes after five minutes without a stream.
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed).
    pub async fn accept_stream(&mut self) -> Result<Stream, Failure> {
        let streams = self.streams.get_mut();
        poll_fn(|cx| {
            while let Poll::Ready(connection) = self.backlog.poll_recv(cx) {
                let connection = connection.ok_or(Failure::Closed)?;
                connection.set_idle_timeout(IDLE_TIMEOUT);
                let accept = async |connection: Connection| Some((connection.accept_stream().await.ok()?, connection));
                streams.push(unfold(connection, accept).boxed());
            }
            match streams.poll_next_unpin(cx) {
                Poll::Ready(Some(stream)) => Poll::Ready(Ok(stream)),
                // The next connection wakes this task.
                _ => Poll::Pending,
            }
        })
        .await
    }
}

//! The listener's end: it greets anonymous streams, and passes each to a new connection or to the one that it resumes.

mod withdrawal;

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::{Duration, Instant};

use futures::channel::oneshot;
use futures::stream::FuturesUnordered;
use futures::{AsyncWriteExt, FutureExt, StreamExt};
use neblo_protocol::interface::{Announcement, Failure, PublicationId};
use parking_lot::Mutex;
use rand::RngExt;
use tokio::sync::{mpsc, watch};
use void::Void;
use yamux::Mode;

use super::address::Address;
use super::connection::Connection;
use super::control::Control;
use super::greeting::{Message, Password, ResumeToken, check_password, read_token, send_token};
use super::pause::{PauseWatch, Policy};
use super::resumable::StreamSupply;
use super::start::start_resumable;
use crate::swarm::{AnonymousStream, Handle};
use crate::swarm::{Incoming, IncomingStream, Offer};
use crate::swarm::{
    crowd::Pause,
    open_connections::{Close, CloseOrder},
};

/// Time limit for a greeting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// With this many greetings at once, further ones get less time. Anybody can open streams and stay silent.
const MANY_GREETINGS: usize = 16;
/// Time limit for a greeting while so many wait. A greeting takes one round trip.
const BUSY_GREETING_TIMEOUT: Duration = Duration::from_secs(4);
/// Most greetings at once. Up to 32 more streams wait, and further ones are refused as full.
const MAX_GREETINGS: usize = 128;
/// Time for which a connection without a path keeps its slot in a full listener. A caller that is still there returns sooner.
const RESUME_GRACE: Duration = Duration::from_secs(30);
/// Time for a caller to confirm that it has got its token. A cancelled dial never does. It allows for one new path.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(15);

/// Serves one publication. It outlives its listener while it has connections, because those resume through it.
pub(super) struct Port {
    handle: Handle,
    address: Address,
    announcement: Announcement,
    id: PublicationId,
    /// It also notifies the task that pauses when a connection begins or ends.
    policy: watch::Sender<Policy>,
    paused: watch::Sender<Option<Pause>>,
    incoming: Mutex<Incoming>,
    state: Mutex<State>,
    /// Ends the task that greets.
    _running: oneshot::Sender<Void>,
}

#[derive(Default)]
struct State {
    /// Leads to the listener. Its capacity is the limit on connections.
    backlog: Option<mpsc::Sender<Connection>>,
    offer: Option<Offer>,
    slots: BTreeMap<ResumeToken, Slot>,
}

/// The slot of one connection.
struct Slot {
    opened: Instant,
    /// `None` until the connection runs.
    control: Option<Arc<Control>>,
    supply: Option<StreamSupply<AnonymousStream>>,
    cut_since: Option<Instant>,
    /// The connection, until its caller has confirmed it. Only then does the listener get it.
    unconfirmed: Option<Connection>,
}

impl State {
    /// Frees the slot of a connection that has long been without a path, or that was cut before its caller confirmed it.
    ///
    /// Nobody can tell callers apart. If one keeps opening connections and cutting them, it loses its own, and not those of others.
    fn evict(&mut self, now: Instant) {
        let is_stale = |slot: &Slot| slot.cut_since.is_some_and(|since| now.duration_since(since) >= RESUME_GRACE);
        let is_idle = |slot: &Slot| slot.control.as_ref().is_some_and(|control| control.count_streams() == 0);
        let is_cancelled =
            |slot: &Slot| slot.unconfirmed.is_some() && slot.supply.as_ref().is_some_and(StreamSupply::is_cut);
        let stale = self.slots.iter().filter(|(_, slot)| is_stale(slot) || is_cancelled(slot));
        let victim = stale.max_by_key(|(_, slot)| (is_cancelled(slot), is_idle(slot), slot.opened));
        let victim = victim.map(|(token, _)| token.clone());
        if let Some(control) = victim.and_then(|token| self.slots.remove(&token)?.control) {
            control.close(CloseOrder::Abort);
        }
    }

    /// Returns whether another connection has a slot, and later a place in the backlog. One that has ended may still wait there.
    fn has_room(&self, backlog: &mpsc::Sender<Connection>) -> bool {
        let coming = self.slots.values().filter(|slot| slot.control.is_none() || slot.unconfirmed.is_some()).count();
        self.slots.len() < backlog.max_capacity() && coming < backlog.capacity()
    }
}

impl fmt::Debug for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Port").finish_non_exhaustive()
    }
}

impl Port {
    /// Returns the port of a publication, and lets it send new connections to `backlog`.
    pub(super) fn bind(
        handle: &Handle,
        announcement: &Announcement,
        address: Address,
        backlog: mpsc::Sender<Connection>,
        policy: Policy,
    ) -> Result<Arc<Self>, Failure> {
        let (mut ports, id) = (handle.shared.ports.lock(), announcement.id());
        let port = match ports.get(&id).and_then(|port| port.upgrade()?.downcast::<Self>().ok()) {
            Some(port) => port,
            None => {
                let (incoming, (running, stopped)) = (handle.incoming_to(announcement)?.into(), oneshot::channel());
                let port = Arc::new(Self {
                    handle: handle.clone(),
                    address,
                    announcement: announcement.clone(),
                    id,
                    policy: watch::Sender::new(policy.clone()),
                    paused: watch::Sender::default(),
                    incoming,
                    state: Mutex::default(),
                    _running: running,
                });
                handle.set_has_listener(id, true);
                let pausing = follow_pauses(Arc::downgrade(&port), handle.clone(), port.policy.subscribe());
                handle.shared.spawn(greet_callers(BacklogGuard(Arc::downgrade(&port)), stopped).boxed());
                handle.shared.spawn(pausing.boxed());
                ports.insert(id, Arc::<Self>::downgrade(&port));
                port
            }
        };
        // Dropping a port takes this lock.
        drop(ports);
        let mut state = port.state.lock();
        if state.backlog.as_ref().is_some_and(|backlog| !backlog.is_closed()) {
            return Err(Failure::Invalid("this node has a listener of this name already; close that one first"));
        }
        state.backlog = Some(backlog);
        drop(state);
        port.set_policy(policy);
        Ok(port)
    }

    pub(super) fn set_policy(&self, policy: Policy) {
        self.policy.send_replace(policy);
    }

    /// Waits until a leader has the publication, and nothing pauses.
    pub(super) async fn wait_until_reachable(&self) -> Result<(), Failure> {
        let mut paused = self.paused.subscribe();
        loop {
            self.handle.wait_until_offered(self.id).await?;
            if paused.borrow_and_update().is_none() {
                return Ok(());
            }
            // The port owns the sender.
            let _is_open = paused.changed().await;
        }
    }

    /// Pauses or goes on. Returns the streams to cut.
    fn apply_pause(&self, pause: Option<(Pause, Failure)>) -> Vec<StreamSupply<AnonymousStream>> {
        let (state, (pause, reason)) = (self.state.lock(), pause.unzip());
        let cuts = pause == Some(Pause::AllTraffic);
        self.paused.send_if_modified(|paused| std::mem::replace(paused, pause) != pause);
        // Open connections resume through the publication.
        self.handle.suspend_offer(&self.announcement, self.id, reason.filter(|_| cuts || state.slots.is_empty()));
        state.slots.values().filter(|_| cuts).filter_map(|slot| slot.supply.clone()).collect()
    }

    pub(super) fn is_paused(&self) -> bool {
        self.paused.borrow().is_some()
    }

    fn pauses_all_traffic(&self) -> bool {
        *self.paused.borrow() == Some(Pause::AllTraffic)
    }

    pub(super) fn address(&self) -> &Address {
        &self.address
    }

    pub(super) fn keep_offer(&self, offer: Offer) {
        offer.linger();
        self.state.lock().offer = Some(offer);
    }

    pub(super) fn count_connections(&self) -> usize {
        self.state.lock().slots.len()
    }

    /// Takes a slot for a new connection, or returns the refusal.
    fn reserve(self: &Arc<Self>) -> Result<Reservation, Message> {
        let (state, now) = (&mut *self.state.lock(), self.handle.clock().now());
        let refuses = self.handle.shared.connections.is_closing() || self.is_paused();
        let backlog = state.backlog.clone().filter(|it| !it.is_closed() && !refuses).ok_or_else(Message::default)?;
        if !state.has_room(&backlog) {
            state.evict(now);
        }
        if !state.has_room(&backlog) {
            return Err(Message { token: None, is_full: true });
        }
        let token = ResumeToken(self.handle.shared.rng.lock().random());
        state.slots.insert(
            token.clone(),
            Slot { opened: now, control: None, supply: None, cut_since: None, unconfirmed: None },
        );
        Ok(Reservation { port: self.clone(), token })
    }

    fn change_place(&self, token: &ResumeToken, change: impl FnOnce(&mut Slot)) {
        self.state.lock().slots.get_mut(token).map(change);
    }

    /// Begins a connection, or refuses it.
    async fn admit(self: Arc<Self>, mut stream: AnonymousStream) -> io::Result<()> {
        let reservation = match self.reserve() {
            Ok(reserved) => reserved,
            Err(refusal) => {
                drop(self);
                refusal.send(&mut stream).await?;
                return stream.close().await;
            }
        };
        let (token, key) = (reservation.token.clone(), self.address.key());
        send_token(&mut stream, Some(&token)).await?;
        let connection = start_resumable(&self.handle, key, Mode::Server, stream, |supply| {
            self.change_place(&token, |slot| slot.supply = Some(supply.clone()));
            reservation.hold(supply).boxed()
        });
        self.change_place(&token, |slot| {
            (slot.control, slot.unconfirmed) = (Some(connection.control.clone()), Some(connection))
        });
        // A pause may have begun during the greeting.
        self.policy.send_modify(|_| {});
        Ok(())
    }

    fn pass_to_listener(&self, token: &ResumeToken) {
        let State { slots, backlog, .. } = &mut *self.state.lock();
        if let (Some(connection), Some(backlog)) =
            (slots.get_mut(token).and_then(|slot| slot.unconfirmed.take()), backlog)
        {
            // Without a listener, the connection closes, and refuses its streams.
            let _listener_gone = backlog.try_send(connection);
        }
    }
}

/// Holds a slot until it is dropped.
struct Reservation {
    port: Arc<Port>,
    token: ResumeToken,
}

impl Reservation {
    /// Holds the slot until the connection ends.
    async fn hold(self, mut supply: StreamSupply<AnonymousStream>) {
        let clock = self.port.handle.clock();
        if clock.timeout(CONFIRM_TIMEOUT, supply.wait_until_confirmed()).await != Ok(true) {
            return;
        }
        self.port.pass_to_listener(&self.token);
        while supply.wait_for_cut().await {
            self.port.change_place(&self.token, |slot| slot.cut_since = Some(clock.now()));
            supply.wait_until_open().await;
            self.port.change_place(&self.token, |slot| slot.cut_since = None);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        // A short connection can end in the same turn in which it is confirmed.
        let has_streams = |slot: &Slot| slot.unconfirmed.as_ref().is_some_and(|it| it.count_streams() > 0);
        if self.port.state.lock().slots.get(&self.token).is_some_and(has_streams) {
            self.port.pass_to_listener(&self.token);
        }
        self.port.state.lock().slots.remove(&self.token);
        self.port.policy.send_modify(|_| {});
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        drop(self.state.get_mut().offer.take());
        self.handle.suspend_offer(&self.announcement, self.id, None);
        self.handle.set_has_listener(self.id, false);
        self.handle.shared.ports.lock().remove(&self.id);
    }
}

/// Lets a port pause while too few are online, until it is dropped or the node shuts down.
async fn follow_pauses(port: Weak<Port>, handle: Handle, policy: watch::Receiver<Policy>) {
    let Some(watcher) = handle.watch_once_polled().await else { return };
    let mut pauses = PauseWatch::new(&handle, watcher, policy);
    loop {
        let pause = pauses.decide();
        for supply in port.upgrade().map(|port| port.apply_pause(pause)).unwrap_or_default() {
            supply.cut().await;
        }
        if !pauses.wait_for_change().await {
            return;
        }
    }
}

/// Greets the streams to a port until that is dropped, or the node shuts down.
async fn greet_callers(guard: BacklogGuard, mut stopped: oneshot::Receiver<Void>) {
    let (port, mut greetings) = (&guard.0, FuturesUnordered::new());
    poll_fn(|cx| {
        loop {
            while let Poll::Ready(Some(_failed_or_done)) = greetings.poll_next_unpin(cx) {}
            let (Poll::Pending, Some(open)) = (stopped.poll_unpin(cx), port.upgrade()) else { return Poll::Ready(()) };
            if greetings.len() >= MAX_GREETINGS {
                return Poll::Pending;
            }
            let Some(stream) = std::task::ready!(open.incoming.lock().poll_next_unpin(cx)) else {
                return Poll::Ready(());
            };
            let limit = if greetings.len() < MANY_GREETINGS { GREETING_TIMEOUT } else { BUSY_GREETING_TIMEOUT };
            greetings.push(open.handle.clock().timeout(limit, greet(port.clone(), open.address.password(), stream)));
        }
    })
    .await;
}

/// Tells the listener when the node drops the task that greets.
struct BacklogGuard(Weak<Port>);

impl Drop for BacklogGuard {
    fn drop(&mut self) {
        if let Some(port) = self.0.upgrade() {
            port.state.lock().backlog = None;
        }
    }
}

/// Checks that the caller has the address, and does what it asks for. A stranger's stream does not keep the port alive.
async fn greet(port: Weak<Port>, password: Password, stream: IncomingStream) -> io::Result<()> {
    let (mut stream, early) = stream.accept_early().await?;
    if !check_password(&mut stream, &password).await? {
        tracing::debug!(target: "neblo", "a caller does not know the password");
        return Ok(());
    }
    if early.is_empty() {
        tracing::debug!(target: "neblo", "a caller has opened a plain stream, and no connection");
        return Ok(());
    }
    let token = read_token(&mut stream).await?;
    let Some(port) = port.upgrade().filter(|port| !port.pauses_all_traffic()) else { return Ok(()) };
    let Some(token) = token else { return port.admit(stream).await };
    let supply = port.state.lock().slots.get(&token).and_then(|slot| slot.supply.clone());
    drop(port);
    match supply {
        Some(supply) => supply.replace(stream).await,
        // An orderly end tells the caller that the connection is over.
        None => stream.close().await?,
    }
    Ok(())
}

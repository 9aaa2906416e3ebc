//! Finds the other swarms of a program on [`Transport`](super::Transport). It takes the place of libp2p's mDNS, and has the same events.
//!
//! ```no_run
//! use libp2p::SwarmBuilder;
//! use neblo_behaviour::net::{Transport, discovery};
//!
//! # fn example(neblo: neblo_behaviour::Handle) -> Result<(), Box<dyn std::error::Error>> {
//! let mut swarm = SwarmBuilder::with_new_identity()
//!     .with_tokio()
//!     .with_other_transport(|key| Transport::new(&neblo, key))?
//!     .with_behaviour(|key| Ok(discovery::Behaviour::new(&neblo, "chat", key.public().to_peer_id())?))?
//!     .build();
//! swarm.listen_on("/unix/chat.neblo".parse()?)?;
//! # Ok(())
//! # }
//! ```
//!
//! # What it tells
//!
//! - Every member can read the name, count the instances, and connect to your swarm.
//! - An instance has the same listener after each restart. So members can link its runs, also if each has another peer id.
//! - It greets all others when it starts. They see who has come online at that moment, so **create it some random time after the node.**
//!
//! Without this behaviour, only those find a swarm to whom you give its address.

mod exchange;
mod table;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesUnordered, unfold};
use futures::{FutureExt, StreamExt};
use libp2p_core::{Endpoint, Multiaddr, transport::PortUse};
use libp2p_identity::PeerId;
use libp2p_swarm::behaviour::{ConnectionClosed, DialFailure, ExpiredListenAddr, NewListenAddr};
use libp2p_swarm::{ConnectionDenied, ConnectionId, DialError, FromSwarm, NetworkBehaviour, ToSwarm, dummy};

use self::exchange::{Instance, MAX_ADDRESSES};
use self::table::Table;
use super::{Address, ListenOptions, Listener, ListenerEvent, Listeners, Stream};
use crate::Failure;
use crate::swarm::clock::Sleep;
use crate::swarm::crowd::{Pause, PauseRule};
use crate::swarm::{Handle, State, States};

/// Most exchanges at once in each direction. Further ones wait.
const MAX_EXCHANGES: usize = 32;
/// Time limit of an exchange, with its dial. Many listed instances are off, and each holds a place for so long.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// A change among the swarms that are online.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A swarm has answered with these addresses. As with mDNS, only a connection proves its peer id.
    Discovered(Vec<(PeerId, Multiaddr)>),
    /// These addresses are no longer valid. Discovery checks them after a failed dial or a broken connection, and every half hour.
    Expired(Vec<(PeerId, Multiaddr)>),
}

/// Finds the swarms that use the same name, and lets them find this one.
///
/// It gives their addresses to the swarm's dials. It confirms this swarm's own addresses as external, so Kademlia serves by itself. It
/// [pauses](Pause) while fewer than four people are online.
pub struct Behaviour {
    handle: Handle,
    own: Instance,
    table: Table,
    listeners: Listeners,
    states: States,
    is_ready: bool,
    /// Whether instances may have started unnoticed, because this node was out of reach.
    was_away: bool,
    callers: BoxStream<'static, Stream>,
    answers: FuturesUnordered<BoxFuture<'static, Option<Instance>>>,
    questions: FuturesUnordered<BoxFuture<'static, (Address, Option<Instance>)>>,
    timer: Option<(Instant, Sleep)>,
    /// It takes no further answer until the swarm has read these.
    events: VecDeque<ToSwarm<Event, Infallible>>,
}

impl fmt::Debug for Behaviour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Behaviour").finish_non_exhaustive()
    }
}

impl Behaviour {
    /// Creates it for the swarm with this peer id. All instances of a program use the same `name`.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): the name is too long, or another swarm of this node uses it.
    /// - [`NoCatalogue`](Failure::NoCatalogue): the network has the paper's paths.
    pub fn new(neblo: &Handle, name: &str, peer: PeerId) -> Result<Self, Failure> {
        let name = format!("libp2p/{name}");
        let options = ListenOptions::default().with_pause_rule(PauseRule::UnlessTrusted(Pause::AllTraffic));
        let listener = neblo.listen_at_once(&name, options)?;
        let own = Instance { listener: listener.address().clone(), peer, addresses: Vec::new() };
        let accept = async |mut listener: Listener| Some((listener.accept_stream().await.ok()?, listener));
        Ok(Self {
            handle: neblo.clone().with_resume_timeout(EXCHANGE_TIMEOUT),
            own,
            table: Table::default(),
            listeners: neblo.watch_listeners(&name)?,
            states: neblo.states(),
            is_ready: false,
            was_away: false,
            callers: unfold(listener, accept).fuse().boxed(),
            answers: FuturesUnordered::new(),
            questions: FuturesUnordered::new(),
            timer: None,
            events: VecDeque::new(),
        })
    }

    fn report(&mut self, events: Vec<Event>) {
        for event in events {
            if let Event::Discovered(found) = &event {
                let tell = |(peer_id, address)| ToSwarm::NewExternalAddrOfPeer { peer_id, address };
                self.events.extend(found.iter().cloned().map(tell));
            }
            self.events.push_back(ToSwarm::GenerateEvent(event));
        }
    }

    /// Reads what has changed in the node and in its catalogue.
    fn read_changes(&mut self, cx: &mut Context<'_>, now: Instant) {
        while let Poll::Ready(Some(state)) = self.states.poll_next_unpin(cx) {
            self.is_ready = matches!(state, State::Ready { .. });
            self.was_away |= !self.is_ready && state != State::Joining;
            if self.is_ready && std::mem::take(&mut self.was_away) {
                self.table.refresh(now, |_, _| true);
            }
        }
        while let Poll::Ready(Some(event)) = self.listeners.poll_next_unpin(cx) {
            match event {
                ListenerEvent::Added(listener) if listener == self.own.listener => {}
                ListenerEvent::Added(listener) => self.table.add(listener, now),
                ListenerEvent::Removed(listener) => {
                    let events = self.table.remove(&listener);
                    self.report(events);
                }
            }
        }
    }

    /// Answers callers. Anybody can claim another's listener, so their news only cause a question.
    fn answer_callers(&mut self, cx: &mut Context<'_>, now: Instant) {
        loop {
            if let Poll::Ready(Some(caller)) = self.answers.poll_next_unpin(cx) {
                let Some(caller) = caller else { continue };
                self.table.refresh(now, |listener, known| *listener == caller.listener && known != Some(&caller));
            } else if self.answers.len() < MAX_EXCHANGES
                && let Poll::Ready(Some(stream)) = self.callers.poll_next_unpin(cx)
            {
                let exchange = self.handle.clock().timeout(EXCHANGE_TIMEOUT, self.own.clone().exchange(stream));
                self.answers.push(exchange.map(|caller| caller.ok()?.ok()).boxed());
            } else {
                return;
            }
        }
    }

    /// Asks the instances that are due, and records their answers.
    fn ask_instances(&mut self, cx: &mut Context<'_>, now: Instant) {
        loop {
            if let Poll::Ready(Some((listener, answer))) = self.questions.poll_next_unpin(cx) {
                let events = self.table.record_answer(&listener, answer.filter(|it| it.peer != self.own.peer), now);
                self.report(events);
                continue;
            }
            let may_ask = self.is_ready && self.questions.len() < MAX_EXCHANGES;
            let Some((due, listener)) = self.table.find_next().filter(|_| may_ask) else { return };
            self.timer.take_if(|(until, _)| *until != due);
            let (_, timer) = self.timer.get_or_insert_with(|| (due, self.handle.clock().sleep_until(due)));
            if due > now && timer.poll_unpin(cx).is_pending() {
                return;
            }
            self.table.record_question(&listener, now);
            let question = self.own.clone().ask(self.handle.clone(), listener.clone());
            let answer = self.handle.clock().timeout(EXCHANGE_TIMEOUT, question);
            self.questions.push(answer.map(|answer| (listener, answer.ok().and_then(Result::ok))).boxed());
        }
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<Self::ConnectionHandler, ConnectionDenied> {
        Ok(dummy::ConnectionHandler)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: Option<PeerId>,
        _: &[Multiaddr],
        _: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        let instances = self.table.list().filter(|instance| Some(instance.peer) == peer);
        Ok(instances.flat_map(|instance| &instance.addresses).map(Address::to_multiaddr).collect())
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<Self::ConnectionHandler, ConnectionDenied> {
        Ok(dummy::ConnectionHandler)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        let now = self.handle.clock().now();
        match event {
            FromSwarm::NewListenAddr(NewListenAddr { addr, .. }) if self.own.addresses.len() < MAX_ADDRESSES => {
                let Ok(address) = Address::try_from(addr) else { return };
                self.own.addresses.push(address);
                self.events.push_back(ToSwarm::ExternalAddrConfirmed(addr.clone()));
                self.table.refresh(now, |_, _| true);
            }
            FromSwarm::ExpiredListenAddr(ExpiredListenAddr { addr, .. }) if Address::try_from(addr).is_ok() => {
                self.own.addresses.retain(|address| address.to_multiaddr() != *addr);
                self.events.push_back(ToSwarm::ExternalAddrExpired(addr.clone()));
            }
            FromSwarm::DialFailure(DialFailure { peer_id: Some(peer), error: DialError::Transport(_), .. })
            | FromSwarm::ConnectionClosed(ConnectionClosed {
                peer_id: peer,
                remaining_established: 0,
                cause: Some(libp2p_swarm::ConnectionError::IO(_)),
                ..
            }) => self.table.refresh(now, |_, known| known.is_some_and(|known| known.peer == peer)),
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: Infallible) {
        match event {}
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Event, Infallible>> {
        if self.events.is_empty() {
            let now = self.handle.clock().now();
            self.read_changes(cx, now);
            self.answer_callers(cx, now);
            self.ask_instances(cx, now);
        }
        self.events.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}

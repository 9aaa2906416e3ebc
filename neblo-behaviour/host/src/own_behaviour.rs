//! A program's behaviour in the swarm of a host.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use futures::Stream;
use libp2p::core::{Endpoint, transport::PortUse};
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId};
use parking_lot::Mutex;

use crate::behaviour::{Behaviour, BehaviourEvent};
use crate::first_connections::FirstConnections;
use crate::swarm::HasHost;

/// Most events that wait for the program.
const MAX_EVENTS: usize = 64;

/// Your behaviour in the swarm of a host, and the stream of its events. The stream ends when the host stops.
///
/// While 64 events wait, the swarm does not poll your behaviour. If you drop this value, it runs on, and its events are discarded.
pub struct OwnBehaviour<B: NetworkBehaviour>(Arc<Mutex<Shared<B>>>);

struct Shared<B: NetworkBehaviour> {
    behaviour: B,
    first_connections: FirstConnections,
    events: VecDeque<B::ToSwarm>,
    swarm: Waker,
    program: Waker,
    /// Whether the swarm or the program has dropped its side.
    is_closed: bool,
}

impl<B: NetworkBehaviour> OwnBehaviour<B> {
    /// Returns the program's side and the swarm's.
    pub(crate) fn new(behaviour: B) -> (Self, InSwarm<B>) {
        let (swarm, program) = (Waker::noop().clone(), Waker::noop().clone());
        let first_connections = FirstConnections::default();
        let shared = Shared { behaviour, first_connections, events: VecDeque::new(), swarm, program, is_closed: false };
        let shared = Arc::new(Mutex::new(shared));
        (Self(shared.clone()), InSwarm(shared))
    }

    /// Calls your behaviour. The swarm waits meanwhile.
    pub fn with<T>(&self, call: impl FnOnce(&mut B) -> T) -> T {
        let mut shared = self.0.lock();
        shared.swarm.wake_by_ref();
        call(&mut shared.behaviour)
    }
}

impl<B: NetworkBehaviour> fmt::Debug for OwnBehaviour<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnBehaviour").finish_non_exhaustive()
    }
}

impl<B: NetworkBehaviour> Stream for OwnBehaviour<B> {
    type Item = B::ToSwarm;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<B::ToSwarm>> {
        let mut shared = self.0.lock();
        if shared.events.len() == MAX_EVENTS {
            shared.swarm.wake_by_ref();
        }
        shared.program.clone_from(cx.waker());
        match shared.events.pop_front() {
            None if !shared.is_closed => Poll::Pending,
            event => Poll::Ready(event),
        }
    }
}

impl<B: NetworkBehaviour> Drop for OwnBehaviour<B> {
    fn drop(&mut self) {
        let mut shared = self.0.lock();
        (shared.is_closed, shared.events) = (true, VecDeque::new());
        shared.swarm.wake_by_ref();
    }
}

/// The swarm's side of an [`OwnBehaviour`].
pub(crate) struct InSwarm<B: NetworkBehaviour>(Arc<Mutex<Shared<B>>>);

impl<B: NetworkBehaviour> Drop for InSwarm<B> {
    fn drop(&mut self) {
        let mut shared = self.0.lock();
        shared.is_closed = true;
        shared.program.wake_by_ref();
    }
}

impl<B: NetworkBehaviour> NetworkBehaviour for InSwarm<B> {
    type ConnectionHandler = B::ConnectionHandler;
    type ToSwarm = Infallible;

    fn handle_pending_inbound_connection(
        &mut self,
        connection: ConnectionId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        self.0.lock().behaviour.handle_pending_inbound_connection(connection, local, remote)
    }

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.0.lock().behaviour.handle_established_inbound_connection(connection, peer, local, remote)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: Option<PeerId>,
        addresses: &[Multiaddr],
        role: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        self.0.lock().behaviour.handle_pending_outbound_connection(connection, peer, addresses, role)
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.0.lock().behaviour.handle_established_outbound_connection(connection, peer, address, role, port_use)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        let Shared { behaviour, first_connections, .. } = &mut *self.0.lock();
        behaviour.on_swarm_event(event);
        if let Some(replacement) = first_connections.on_swarm_event(event) {
            behaviour.on_swarm_event(replacement);
        }
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, event: THandlerOutEvent<Self>) {
        self.0.lock().behaviour.on_connection_handler_event(peer, connection, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Infallible, THandlerInEvent<Self>>> {
        let mut shared = self.0.lock();
        shared.swarm.clone_from(cx.waker());
        while shared.events.len() < MAX_EVENTS {
            match ready!(shared.behaviour.poll(cx)) {
                ToSwarm::GenerateEvent(_) if shared.is_closed => {}
                ToSwarm::GenerateEvent(event) => {
                    shared.events.push_back(event);
                    shared.program.wake_by_ref();
                }
                action => return Poll::Ready(action.map_out(|_| unreachable!("it is no event"))),
            }
        }
        Poll::Pending
    }
}

/// The host's behaviour together with a program's.
#[derive(NetworkBehaviour)]
#[behaviour(to_swarm = "BehaviourEvent")]
pub(crate) struct Both<O> {
    pub(crate) host: Behaviour,
    pub(crate) own: O,
}

impl From<Infallible> for BehaviourEvent {
    fn from(never: Infallible) -> Self {
        match never {}
    }
}

impl<B: NetworkBehaviour + Send> HasHost for Both<InSwarm<B>> {
    fn host(&self) -> &Behaviour {
        &self.host
    }

    fn host_mut(&mut self) -> &mut Behaviour {
        &mut self.host
    }
}

//! The swarm's side of the behaviour. It turns the swarm's events into inputs of the node, and polls everything else.

use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt;
use libp2p_core::{Endpoint, Multiaddr, transport::PortUse};
use libp2p_identity::PeerId;
use libp2p_swarm::behaviour::{ConnectionClosed, ConnectionEstablished, DialFailure};
use libp2p_swarm::derive_prelude::Either;
use libp2p_swarm::{
    ConnectionDenied, ConnectionHandler, ConnectionHandlerSelect, ConnectionId, FromSwarm, NetworkBehaviour,
    NotifyHandler, THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use neblo_protocol::Timer;
use neblo_protocol::context::Time;
use neblo_protocol::node::Input;

use super::Behaviour;
use super::deadlines::CHECK_EVERY;
use super::peer::Connection;
use super::sleep_detector::choose_check_interval;
use crate::swarm::connection::{Handler, ToBehaviour};
use crate::swarm::counters::count;
use crate::swarm::event::Event;
use crate::swarm::multicast::{Gate, GateIn, Multicast, MulticastRequest};

/// Inputs that the node handles before it yields.
const INPUTS_PER_TURN: usize = 1024;
/// Commands that the behaviour reads from handles at once. The limit keeps them from starving the network.
const COMMANDS_PER_TURN: usize = 32;

type HandlerIn = Either<std::convert::Infallible, GateIn>;

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = ConnectionHandlerSelect<Handler, Gate>;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<Self::ConnectionHandler, ConnectionDenied> {
        Ok(self.create_handler())
    }

    fn handle_pending_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: Option<PeerId>,
        _: &[Multiaddr],
        _: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        if let Some(peer) = peer {
            self.record_dial(peer);
        }
        Ok(Vec::new())
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<Self::ConnectionHandler, ConnectionDenied> {
        Ok(self.create_handler())
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        self.observe_swarm(&event);
        match event {
            FromSwarm::ConnectionEstablished(ConnectionEstablished { peer_id, connection_id, endpoint, .. }) => {
                self.on_connected(peer_id, connection_id, Connection::new(endpoint, self.timers.now()));
                self.addresses.record_peer(endpoint.get_remote_address());
                if let Some(multicast) = &mut self.multicast {
                    multicast.on_connected(peer_id, connection_id, endpoint);
                }
            }
            FromSwarm::ConnectionClosed(ConnectionClosed { peer_id, connection_id, .. }) => {
                if let Some(multicast) = &mut self.multicast {
                    multicast.on_disconnected(peer_id, connection_id);
                }
                self.on_disconnected(peer_id, connection_id);
            }
            FromSwarm::DialFailure(DialFailure { peer_id: Some(peer), error, connection_id }) => {
                self.on_dial_failed(peer, connection_id, error);
            }
            event => self.addresses.on_swarm_event(&event),
        }
        self.drive();
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, event: THandlerOutEvent<Self>) {
        match event {
            Either::Left(event) => self.on_handler_event(peer, connection, event),
            Either::Right(event) => {
                if let Some(multicast) = &mut self.multicast {
                    multicast.on_gate_event(peer, connection, event);
                }
            }
        }
        self.drive();
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Event, THandlerInEvent<Self>>> {
        if let Some(opts) = self.guest.setup.take_marker_dial() {
            return Poll::Ready(ToSwarm::Dial { opts });
        }
        if let Some(slept) = self.sleep.check(&self.shared.clock) {
            self.on_woken(slept);
        }
        loop {
            if let Some(event) = self.events.pop_front() {
                return Poll::Ready(event);
            }
            let mut more = self.read_requests(cx);
            let now = self.timers.now();
            self.review_manners(now);
            if let Some(addresses) = self.addresses.take_change() {
                self.inputs.push_back(Input::Addresses(addresses));
                self.watch_circuit_relays();
            }
            more |= self.poll_multicast(cx);
            self.queue_expired_timers(now);
            if self.timers.take_due_check(now) {
                self.check_deadlines();
            }
            more |= !self.drive();
            self.publish_facts(cx);
            if !self.events.is_empty() {
                continue;
            }
            self.tasks.poll(cx);
            if more {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            if let Some(timer) = self.pop_needless_timer() {
                self.inputs.push_back(Input::Expired(timer));
                continue;
            }
            #[cfg(feature = "metrics")]
            self.copy_node_counters();
            let look_every = choose_check_interval(&self.shared.clock);
            let has_deadlines =
                !self.with_deadlines.is_empty() || self.streams.has_undecided() || self.guest.has_deadline(now);
            let is_connected = !self.peers.is_empty();
            self.sleep.set_watching(is_connected);
            if !has_deadlines {
                // This poll has looked at the clocks, and saves a wakeup.
                self.timers.skip_check_within(look_every - CHECK_EVERY);
            }
            let every = has_deadlines.then_some(CHECK_EVERY).or(is_connected.then_some(look_every));
            if self.timers.poll(cx, every).is_pending() {
                return Poll::Pending;
            }
        }
    }
}

impl Behaviour {
    /// Lets the node handle its inputs. False if some are left for the next turn.
    fn drive(&mut self) -> bool {
        for _ in 0..INPUTS_PER_TURN {
            let next = self.inputs.pop_front().or_else(|| self.unreachable.pop_first().map(Input::Unreachable));
            let Some(input) = next else { break };
            self.handle_input(input);
        }
        if self.inputs.is_empty() {
            self.batches.clear();
        }
        let requests = self.multicast.as_mut().map(Multicast::take_requests);
        for request in requests.unwrap_or_default() {
            self.on_multicast_request(request);
        }
        self.inputs.is_empty() && self.unreachable.is_empty()
    }

    /// Lets the node handle one input, and carries out its outputs.
    fn handle_input(&mut self, input: Input<PeerId>) {
        self.record_report(&input);
        #[cfg(test)]
        if let Some(inputs) = &mut self.recorded_inputs {
            inputs.push(input);
            return;
        }
        self.watchers.is_stale = true;
        let mut outputs = std::mem::take(&mut self.outputs);
        let now = self.timers.now();
        let unix = self.read_network_time(now);
        self.node.process(now, unix, &mut self.rng, input, &mut outputs);
        self.send_position();
        for output in outputs.drain(..) {
            self.execute(output);
        }
        self.outputs = outputs;
    }

    /// Returns the network's time, and tells the handles how far it is ahead.
    fn read_network_time(&mut self, now: Time) -> u64 {
        let unix = self.time.unix(now, self.shared.clock.unix_seconds(), &self.held);
        self.shared.clock_ahead.store(self.time.ahead(), Ordering::Relaxed);
        unix
    }

    /// Turns expired timers into inputs of the node.
    fn queue_expired_timers(&mut self, now: Time) {
        if let Some(late) = self.timers.measure_lateness(now) {
            // Before all inputs that arrived while the process was suspended.
            self.inputs.push_front(Input::Late(late));
        }
        while let Some(timer) = self.timers.pop_expired(now) {
            if let Timer::Link(link) = &timer {
                let peer = link.peer();
                if let Some(at) = self.last_stream_activity(peer) {
                    self.inputs.push_back(Input::Heard { from: peer, at });
                }
                self.report_stream_load(peer, now);
                // A closed connection is no stall.
                let is_connected = self.peers.get(&peer).is_some_and(|state| state.is_connected());
                if let Some(after) =
                    self.unsteady.postpone(now, peer, is_connected && self.node.links().is_missing(peer))
                {
                    self.timers.arm(after, timer);
                    continue;
                }
            }
            self.inputs.push_back(Input::Expired(timer));
        }
    }

    /// Takes the next timer if it is not worth a wakeup. The time-out of a probe that has its answer is such a one.
    fn pop_needless_timer(&mut self) -> Option<Timer<PeerId>> {
        let links = self.node.links();
        self.timers.pop_next_if(|timer, due| matches!(timer, Timer::Link(link) if links.is_timer_needless(*link, due)))
    }

    /// Carries out a request of the leaders' multicast.
    fn on_multicast_request(&mut self, request: MulticastRequest) {
        match request {
            MulticastRequest::Notify(peer_id, connection, event) => self.events.push_back(ToSwarm::NotifyHandler {
                peer_id,
                handler: NotifyHandler::One(connection),
                event: HandlerIn::Right(event),
            }),
            MulticastRequest::Message { message, from, bytes } => {
                self.inputs.push_back(Input::Multicast { message, from, bytes });
            }
        }
    }

    fn create_handler(&self) -> ConnectionHandlerSelect<Handler, Gate> {
        let handler = Handler::new(self.names.clone(), self.shared.clone(), self.idle_timeouts);
        handler.select(Gate::new(self.shared.clock.clone()))
    }

    fn on_woken(&mut self, slept: Duration) {
        tracing::info!("the machine slept for {} s, or its clock was set: connecting again", slept.as_secs());
        self.sleeps = self.sleeps.saturating_add(1);
        self.watchers.record_sleep(slept, &self.shared.clock);
        self.read_network_time(self.timers.now());
        self.end_links_after_sleep();
    }

    fn on_handler_event(&mut self, peer: PeerId, connection: ConnectionId, event: ToBehaviour) {
        if self.closing.contains_key(&connection) {
            return;
        }
        match event {
            ToBehaviour::Ready(mailbox) => self.on_handler_ready(peer, connection, mailbox),
            ToBehaviour::Foreign => self.on_foreign(peer, connection),
            ToBehaviour::ProtocolNamed => self.on_protocol_named(peer, connection),
            ToBehaviour::RelayAnswer(has_limits) => self.on_relay_answer(peer, has_limits),
            ToBehaviour::LaneReset(lanes) => self.on_lane_reset(peer, connection, &lanes),
            ToBehaviour::Frames(frames, guard) => {
                self.on_frames(peer, connection, frames);
                self.batches.push(guard);
            }
            ToBehaviour::Violation(violation) => {
                count(&self.shared.counters.violations);
                tracing::debug!(?violation, "a peer broke the protocol");
                self.bar_connection(peer, connection);
            }
            ToBehaviour::InboundStream(request) => {
                let (header, stream) = *request;
                self.on_stream_request(peer, connection, header, stream);
            }
        }
    }

    /// Handles a peer's report that another node runs with our identity.
    pub(super) fn on_duplicate_reported(&mut self, from: PeerId) {
        let connected = self.peers.values().filter(|state| state.is_connected()).count();
        if self.duplicate_ids.record_report(self.timers.now(), from, connected) {
            tracing::debug!("another node runs with this identity");
            self.events.push_back(ToSwarm::GenerateEvent(Event::Twin));
        }
    }

    /// Reads the notes that handles and streams have left, then commands. True if there may be more.
    fn read_requests(&mut self, cx: &mut Context<'_>) -> bool {
        self.shared.waker.register(cx.waker());
        self.read_notes(cx);
        for _ in 0..COMMANDS_PER_TURN {
            match self.commands.poll_next_unpin(cx) {
                Poll::Ready(Some(request)) => self.on_request(request),
                Poll::Ready(None) | Poll::Pending => return false,
            }
        }
        true
    }

    /// Handles events of the leaders' multicast. True if there may be more.
    fn poll_multicast(&mut self, cx: &mut Context<'_>) -> bool {
        for _ in 0..COMMANDS_PER_TURN {
            let Some(multicast) = &mut self.multicast else { return false };
            let Poll::Ready(request) = multicast.poll(cx, &self.shared) else { return false };
            self.on_multicast_request(request);
        }
        true
    }
}

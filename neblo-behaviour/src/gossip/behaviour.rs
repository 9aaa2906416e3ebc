//! Wraps the program's gossipsub, so that an exit can hand it messages and an author sees hers return.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::StreamExt;
use futures::channel::mpsc;
use libp2p_core::transport::PortUse;
use libp2p_core::{Endpoint, Multiaddr};
use libp2p_gossipsub::{Config, Event, MessageAcceptance, MessageAuthenticity, MessageId, RawMessage};
use libp2p_identity::PeerId;
use libp2p_swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use neblo_protocol::interface::Failure;

use super::author::{Common, digest};
use super::exit::{Admitted, Exit};
use super::settings::Settings;
use super::wire::{self, Verdict};
use super::{Author, Options};
use crate::swarm::Handle;
use crate::swarm::handle::ExitEvent;

type Gossipsub = libp2p_gossipsub::Behaviour;
/// What a connection reports to gossipsub.
type Report = THandlerOutEvent<Gossipsub>;

/// A gossipsub behaviour that can also publish anonymously, and is an exit for the topics that it subscribes to.
///
/// It has the methods and the events of `gossipsub::Behaviour`. Its own `publish` hides nothing: use the [`author`](Self::author).
///
/// The message of an anonymous author arrives at the exit as an ordinary event. Its `propagation_source` is a peer that does not exist. If
/// your network signs, the author signs each message with a new key, so no exit signs for her.
pub struct Behaviour {
    gossipsub: Gossipsub,
    common: Arc<Common>,
    exit: Exit,
    exit_events: mpsc::Receiver<ExitEvent>,
    /// The report of an empty frame. gossipsub does not export its parts, so the first report of any connection supplies them.
    empty_report: Option<Report>,
    /// The message that gossipsub has just got from the exit. No event follows if it is a duplicate.
    admitted: Option<Admitted>,
}

impl fmt::Debug for Behaviour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Behaviour").finish_non_exhaustive()
    }
}

impl Behaviour {
    /// Creates gossipsub with your settings. You may call it before the node joins a network.
    ///
    /// # Errors
    ///
    /// [`Invalid`](Failure::Invalid): a setting is not safe, and the text names it. Or the node has such a behaviour already.
    pub fn new(neblo: &Handle, authenticity: MessageAuthenticity, config: Config) -> Result<Self, Failure> {
        Self::with_options(neblo, authenticity, config, Options::default())
    }

    /// Does the same as [`new`](Self::new), with other limits for the exit.
    ///
    /// # Errors
    ///
    /// The same as for [`new`](Self::new).
    pub fn with_options(
        neblo: &Handle,
        authenticity: MessageAuthenticity,
        config: Config,
        options: Options,
    ) -> Result<Self, Failure> {
        let settings = Settings::new(&authenticity, config.clone())?;
        let gossipsub = Gossipsub::new(authenticity, config).map_err(Failure::Invalid)?;
        let (exit, exit_events) = Exit::start(neblo, options)?;
        // The node keeps the catalogue from now on. A lookup would tell all leaders that a message is about to come.
        drop(neblo.follow_rows());
        let common = Arc::new(Common::new(neblo.clone(), settings));
        Ok(Self { gossipsub, common, exit, exit_events, empty_report: None, admitted: None })
    }

    /// Returns the author, which publishes anonymously from any task.
    pub fn author(&self) -> Author {
        Author::new(self.common.clone())
    }

    /// Does the same as in gossipsub, and tells an anonymous author the result. So call it on this type, and not on the one inside.
    pub fn report_message_validation_result(
        &mut self,
        message_id: &MessageId,
        propagation_source: &PeerId,
        acceptance: MessageAcceptance,
    ) -> bool {
        let is_accepted = matches!(acceptance, MessageAcceptance::Accept);
        let is_cached = self.gossipsub.report_message_validation_result(message_id, propagation_source, acceptance);
        match self.exit.take_validated(propagation_source) {
            Some(message) if !is_accepted => self.exit.reject(&message),
            Some(message) if is_cached => self.confirm(&message),
            Some(message) => self.exit.answer(message.flight, Verdict::Unavailable),
            None => {}
        }
        is_cached
    }

    fn confirm(&self, message: &Admitted) {
        self.common.record_seen(|| message.digest);
        self.exit.answer(message.flight, Verdict::Accepted);
    }

    /// Hands an author's message to gossipsub, as if a neighbour had sent it.
    fn admit(&mut self, flight: u64, payload: &[u8]) -> Result<(), Verdict> {
        if !self.exit.take_message() {
            return Err(Verdict::Unavailable);
        }
        let settings = &self.common.settings;
        let message = wire::decode(payload, settings.is_signed).filter(|message| settings.fits(message));
        let message = message.ok_or(Verdict::Invalid)?;
        if self.gossipsub.mesh_peers(&message.topic).next().is_none() {
            return Err(Verdict::Unavailable);
        }
        let digest = digest(&message.topic, message.source, &message.data);
        let report = self.empty_report.as_ref().and_then(|empty| create_report(empty, vec![message]));
        let source = PeerId::random();
        self.gossipsub.on_connection_handler_event(
            source,
            ConnectionId::new_unchecked(0),
            report.ok_or(Verdict::Unavailable)?,
        );
        self.admitted = Some(Admitted { source, flight, digest });
        Ok(())
    }

    fn observe(&mut self, event: &Event) {
        let Event::Message { propagation_source, message, .. } = event else { return };
        match self.admitted.take_if(|admitted| admitted.source == *propagation_source) {
            Some(admitted) if self.common.settings.validates_messages() => self.exit.await_validation(admitted),
            Some(admitted) => self.confirm(&admitted),
            None => self.common.record_seen(|| digest(&message.topic, message.source, &message.data)),
        }
    }

    /// Follows the program's subscriptions.
    fn update_topics(&mut self) {
        let mut topics = self.common.topics.lock();
        if self.gossipsub.topics().count() != topics.len()
            || self.gossipsub.topics().any(|topic| !topics.contains(topic))
        {
            *topics = self.gossipsub.topics().cloned().collect();
            self.exit.announce(&topics);
        }
    }
}

/// Creates the report of a frame that has only these messages, from the report of any frame.
fn create_report(other: &Report, messages: Vec<RawMessage>) -> Option<Report> {
    let Report::Message { rpc, .. } = other else { return None };
    let mut rpc = rpc.clone();
    rpc.messages = messages;
    rpc.subscriptions = Vec::new();
    rpc.control_msgs = Vec::new();
    Some(Report::Message { rpc, invalid_messages: Vec::new() })
}

impl Deref for Behaviour {
    type Target = Gossipsub;

    fn deref(&self) -> &Gossipsub {
        &self.gossipsub
    }
}

impl DerefMut for Behaviour {
    fn deref_mut(&mut self) -> &mut Gossipsub {
        &mut self.gossipsub
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = THandler<Gossipsub>;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.gossipsub.handle_established_inbound_connection(connection, peer, local, remote)
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.gossipsub.handle_established_outbound_connection(connection, peer, address, role, port_use)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        self.gossipsub.on_swarm_event(event);
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, report: THandlerOutEvent<Self>) {
        if self.empty_report.is_none() {
            self.empty_report = create_report(&report, Vec::new());
        }
        self.gossipsub.on_connection_handler_event(peer, connection, report);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Event, THandlerInEvent<Self>>> {
        loop {
            if let Poll::Ready(output) = self.gossipsub.poll(cx) {
                if let ToSwarm::GenerateEvent(event) = &output {
                    self.observe(event);
                }
                return Poll::Ready(output);
            }
            if let Some(repeat) = self.admitted.take() {
                self.exit.answer_repeat(&repeat);
            }
            self.update_topics();
            match self.exit_events.poll_next_unpin(cx) {
                Poll::Ready(Some(ExitEvent::Contact(contact))) => {
                    self.exit.set_contact(contact, &self.common.topics.lock())
                }
                Poll::Ready(Some(ExitEvent::Called { flight, payload })) => {
                    if let Err(verdict) = self.admit(flight, &payload) {
                        self.exit.answer(flight, verdict);
                    }
                }
                Poll::Ready(None) | Poll::Pending => return Poll::Pending,
            }
        }
    }
}

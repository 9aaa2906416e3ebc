//! Opens, accepts and refuses streams as the node decides.

use std::collections::HashMap;

use libp2p_identity::PeerId;
use libp2p_swarm::ConnectionId;
use neblo_protocol::Config;
use neblo_protocol::context::{Contact, Time};
use neblo_protocol::interface::{Obstacle, PublicationId, Refusal, StreamHeader, Token};
use neblo_protocol::node::Input;

use super::Behaviour;
use crate::swarm::connection::Job;
use crate::swarm::counters::count;
use crate::swarm::handle::{IncomingStream, Pending};
use crate::swarm::stream::header::ANSWER_TIMEOUT;
use crate::swarm::stream::{EndGuard, OwnStream, StreamPurpose, StreamRequest, Substream};

/// Streams that may wait for a connection to one peer.
const MAX_WAITING: usize = 32;

/// A stream that a neighbour requests. The node has not decided on it yet.
struct InboundStream {
    stream: Substream,
    from: PeerId,
    connection: ConnectionId,
    ticket: [u8; 16],
    since: Time,
}

/// The streams that neighbours have requested.
pub(super) struct Streams {
    undecided: HashMap<u64, InboundStream>,
    /// The neighbour that requested each stream, until the stream ends or is refused.
    requesters: HashMap<u64, PeerId>,
    next: u64,
    max: usize,
    max_per_neighbour: usize,
}

impl Streams {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            undecided: HashMap::new(),
            requesters: HashMap::new(),
            next: 0,
            max: config.max_streams(),
            max_per_neighbour: config.max_streams_per_neighbour(),
        }
    }

    fn has_room(&self, neighbour: PeerId) -> bool {
        let of_neighbour = self.requesters.values().filter(|peer| **peer == neighbour).count();
        self.requesters.len() < self.max && of_neighbour < self.max_per_neighbour
    }

    pub(super) fn has_undecided(&self) -> bool {
        !self.undecided.is_empty()
    }
}

impl Behaviour {
    /// Lets the node decide on a stream that a neighbour requests.
    pub(super) fn on_stream_request(
        &mut self,
        from: PeerId,
        connection: ConnectionId,
        header: StreamHeader,
        stream: Substream,
    ) {
        count(&self.shared.counters.streams_asked);
        if self.guest.is_banned(&from) {
            return self.refuse(from, connection, stream, Refusal::Unreachable);
        }
        if !self.streams.has_room(from) {
            return self.refuse(from, connection, stream, Refusal::Full);
        }
        // The node numbers its own streams from 2^63 on.
        let id = self.streams.next;
        self.streams.next += 1;
        let since = self.timers.now();
        self.streams.undecided.insert(id, InboundStream { stream, from, connection, ticket: header.ticket, since });
        self.streams.requesters.insert(id, from);
        self.inputs.push_back(Input::StreamAsked { stream: id, from, header });
    }

    /// Sends a refusal to a peer.
    fn refuse(&mut self, peer: PeerId, connection: ConnectionId, stream: Substream, reason: Refusal) {
        // A closed connection has ended the stream already.
        if let Some(mailbox) = self.mailbox(peer, connection) {
            let _ = mailbox.push(Job::Refuse(stream, reason));
        }
    }

    /// Refuses a stream on which the node has decided.
    pub(super) fn refuse_stream(&mut self, id: u64, reason: Refusal) {
        self.streams.requesters.remove(&id);
        if let Some(InboundStream { stream, from, connection, .. }) = self.streams.undecided.remove(&id) {
            self.refuse(from, connection, stream, reason);
        }
    }

    pub(in crate::swarm) fn create_end_guard(&self, id: u64) -> EndGuard {
        EndGuard::new(id, self.shared.clone())
    }

    /// Relays a stream: requests it from the next peer.
    pub(super) fn relay_stream(&mut self, id: u64, next: &Contact<PeerId>, header: StreamHeader) {
        let Some(inbound) = self.streams.undecided.remove(&id) else { return };
        let request =
            StreamRequest { header, purpose: StreamPurpose::Relay(inbound.stream), guard: self.create_end_guard(id) };
        self.request_stream(next, request);
    }

    /// Passes a stream to the program that offers its publication.
    pub(super) fn accept_stream(&mut self, id: u64, publication: PublicationId, secret: [u8; 32]) {
        let Some(InboundStream { stream, from, connection, ticket, .. }) = self.streams.undecided.remove(&id) else {
            return;
        };
        let stream = OwnStream::inbound(stream, self.create_end_guard(id));
        // As its own last relay, this node has exchanged the requester's ticket for the publisher's.
        let ticket = self.node.arrived_ticket(id).unwrap_or(ticket);
        let stream = IncomingStream::new(publication, secret, Some(ticket), stream);
        if let Err(unwanted) = self.incoming.push(stream) {
            let (stream, reason) = *unwanted;
            self.refuse(from, connection, stream.into_substream(), reason);
        }
    }

    /// Requests a stream for a `Connect` command. This cancels the command's earlier attempt.
    pub(super) fn open_stream(&mut self, token: Token, id: u64, next: &Contact<PeerId>, header: StreamHeader) {
        // If the caller has stopped waiting, the guard reports the end.
        let guard = self.create_end_guard(id);
        let Some(Pending::Connect(connect)) = self.pending.get_mut(&token) else { return };
        connect.ticket = self.node.publisher_ticket(token);
        match connect.start_attempt(token, id, self.shared.clone(), self.answer_within) {
            Ok(attempt) => {
                let request = StreamRequest { header, purpose: StreamPurpose::Connect(attempt), guard };
                self.request_stream(next, request);
            }
            Err(_) => self.inputs.push_back(Input::StreamRefused { token, reason: Refusal::Protocol }),
        }
    }

    /// Opens a stream to deliver a publication (paths paper). Once granted, it goes to the application as if the requester had opened it.
    pub(super) fn deliver_stream(
        &mut self,
        id: u64,
        next: &Contact<PeerId>,
        header: StreamHeader,
        publication: PublicationId,
        secret: [u8; 32],
    ) {
        let incoming = self.incoming.clone();
        let purpose = StreamPurpose::Deliver(Box::new(move |stream| {
            // Without a listener, or with too many streams waiting, dropping the stream ends it. The requester notices.
            let _ = incoming.push(IncomingStream::new(publication, secret, None, stream));
        }));
        let request = StreamRequest { header, purpose, guard: self.create_end_guard(id) };
        self.request_stream(next, request);
    }

    /// Hands a stream that a peer opened to the command that waits for it (paths paper).
    pub(super) fn receive_stream(&mut self, id: u64, token: Token) {
        let Some(inbound) = self.streams.undecided.remove(&id) else { return };
        match self.pending.remove(&token) {
            Some(Pending::Connect(connect)) => {
                connect.send_inbound(OwnStream::inbound(inbound.stream, self.create_end_guard(id)));
            }
            // The caller has stopped waiting. The guard reports the end.
            _ => drop(self.create_end_guard(id)),
        }
    }

    /// Opens a stream to a peer and dials it first if necessary.
    pub(in crate::swarm) fn request_stream(&mut self, contact: &Contact<PeerId>, request: StreamRequest) {
        self.expect_stream_traffic(contact.peer);
        let has_no_way = self.find_obstacle(&contact.peer) == Some(Obstacle::LimitedCircuit);
        if !has_no_way && self.ensure_connected(contact) {
            self.route_stream_request(contact.peer, request);
        } else {
            self.fail_request(request, Refusal::Unreachable);
        }
    }

    /// Passes the request to a connection, or lets it wait for a direct one.
    fn route_stream_request(&mut self, peer: PeerId, request: StreamRequest) {
        let now = self.timers.now();
        let Some(state) = self.peers.get_mut(&peer) else { return self.fail_request(request, Refusal::Unreachable) };
        let connection = state.choose_stream_connection();
        let deadline = if connection.is_some() { state.direct_by } else { now + ANSWER_TIMEOUT };
        let takes_circuit = now >= state.direct_by;
        let connection = connection.filter(|id| takes_circuit || !state.is_circuit(*id));
        if let Some(mailbox) = connection.and_then(|id| state.mailbox(id)) {
            if let Err(unwanted) = mailbox.push(Job::Open(Box::new(request)))
                && let (Job::Open(request), reason) = *unwanted
            {
                self.fail_request(*request, reason);
            }
        } else if state.waiting.len() < MAX_WAITING {
            state.waiting.push((deadline, request));
            self.with_deadlines.insert(peer);
        } else {
            self.fail_request(request, Refusal::Full);
        }
    }

    /// Routes the streams that wait for a connection to a peer, if one can carry them now.
    pub(super) fn route_waiting(&mut self, peer: PeerId) {
        let Some(state) = self.peers.get_mut(&peer).filter(|state| state.choose_stream_connection().is_some()) else {
            return;
        };
        for (_, request) in std::mem::take(&mut state.waiting) {
            self.route_stream_request(peer, request);
        }
    }

    /// Lets the streams that have waited long enough take a relayed connection. Without one, they fail.
    pub(super) fn check_waiting_streams(&mut self, peer: PeerId, now: Time) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let has_connection = state.choose_stream_connection().is_some();
        let late: Vec<_> = state.waiting.extract_if(.., |(deadline, _)| *deadline <= now).collect();
        for (_, request) in late {
            if has_connection {
                self.route_stream_request(peer, request);
            } else {
                self.fail_request(request, Refusal::Unreachable);
            }
        }
    }

    /// Tells the requester of a stream that it failed. The request's guard reports the end.
    pub(super) fn fail_request(&mut self, request: StreamRequest, reason: Refusal) {
        match request.purpose {
            StreamPurpose::Connect(attempt) => attempt.report_refusal(reason),
            StreamPurpose::Deliver(_) => {}
            StreamPurpose::Relay(stream) => {
                let from = self.streams.requesters.get(&request.guard.stream()).copied();
                // Any connection to the neighbour can carry the refusal.
                let connection = from.and_then(|from| self.any_connection(from));
                if let (Some(from), Some(connection)) = (from, connection) {
                    self.refuse(from, connection, stream, reason);
                }
            }
        }
    }

    /// Reports that a command's stream was refused. The node decides whether to try another.
    pub(super) fn on_stream_refused(&mut self, token: Token, stream: u64, reason: Refusal) {
        if let Some(Pending::Connect(connect)) = self.pending.get(&token)
            && connect.is_waiting_for(stream)
        {
            self.inputs.push_back(Input::StreamRefused { token, reason });
        }
    }

    /// Tells the node that a stream has ended, and how many bytes it carried.
    pub(super) fn on_stream_ended(&mut self, id: u64, bytes: u64) {
        self.streams.requesters.remove(&id);
        self.inputs.push_back(Input::StreamEnded { stream: id, bytes });
    }

    /// Refuses streams that the node has not decided on in time.
    pub(super) fn refuse_late_requests(&mut self, now: Time) {
        let is_late = |inbound: &InboundStream| now.since(inbound.since) >= self.answer_within;
        let late = self.streams.undecided.iter().filter(|(_, inbound)| is_late(inbound)).map(|(id, _)| *id);
        for id in late.collect::<Vec<_>>() {
            self.refuse_stream(id, Refusal::Unreachable);
            self.inputs.push_back(Input::StreamEnded { stream: id, bytes: 0 });
        }
    }
}

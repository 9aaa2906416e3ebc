//! Streams. The simulation covers their route, but not their bytes.

use super::Simulation;
use super::queue::{Due, StreamStep};
use neblo_protocol::interface::{Answer, PublicationId, Refusal, StreamHeader, Token};
use neblo_protocol::node::{Input, Output};

/// A stream from a requester to a publisher.
#[derive(Clone, Debug)]
pub struct SimStream {
    /// The command that requested it. In the paper's mechanism it is known once the stream arrives.
    pub token: Token,
    /// Hosts on its route so far, starting with the requester. In the paper's mechanism the publisher opens the stream and comes first.
    pub hops: Vec<u32>,
    /// Its ticket on each link so far.
    pub tickets: Vec<[u8; 16]>,
    /// The publication, once the publisher has accepted the stream.
    pub accepted: Option<PublicationId>,
    /// Whether it has ended.
    pub ended: bool,
    /// Its id at each hop.
    hop_ids: Vec<u64>,
}

impl SimStream {
    pub(super) fn has_link(&self, a: u32, b: u32) -> bool {
        self.hops.windows(2).any(|pair| pair == [a, b] || pair == [b, a])
    }
}

impl Simulation {
    pub(super) fn stream_output(&mut self, peer: u32, output: Output<u32>) {
        match output {
            Output::StreamOpen { token, stream, next, header } => {
                self.replace_requests(peer, token);
                let (hops, hop_ids) = (vec![peer], vec![stream]);
                let opened = SimStream { token, hops, tickets: Vec::new(), accepted: None, ended: false, hop_ids };
                self.open_stream(opened, next.peer, header);
            }
            Output::StreamDeliver { stream, next, header, publication, .. } => {
                let (hops, hop_ids) = (vec![peer], vec![stream]);
                let opened = SimStream {
                    token: 0,
                    hops,
                    tickets: Vec::new(),
                    accepted: Some(publication),
                    ended: false,
                    hop_ids,
                };
                self.open_stream(opened, next.peer, header);
            }
            Output::StreamReceived { token, stream } => {
                let stream = self.streams_by_hop_id.get(&stream);
                if let Some(found) = stream.and_then(|stream| self.streams.get_mut(stream)) {
                    found.token = token;
                }
                self.answers.entry((peer, token)).or_default().push(Answer::Ok);
            }
            Output::StreamGranted { stream, next, header } => {
                if let Some(stream) = self.streams_by_hop_id.get(&stream).copied() {
                    self.send_on(stream, peer, next.peer, header);
                }
            }
            Output::StreamAccepted { stream, publication, .. } => {
                let stream = self.streams_by_hop_id.get(&stream);
                if let Some(found) = stream.and_then(|stream| self.streams.get_mut(stream)) {
                    found.accepted = Some(publication);
                    let (requester, token) = (found.hops[0], found.token);
                    self.answers.entry((requester, token)).or_default().push(Answer::Ok);
                }
            }
            Output::StreamRefused { stream, reason } => {
                if let Some(stream) = self.streams_by_hop_id.get(&stream).copied() {
                    self.refuse(stream, reason);
                }
            }
            _ => {}
        }
    }

    fn open_stream(&mut self, opened: SimStream, next: u32, header: StreamHeader) {
        let (stream, opener) = (self.next_number(), opened.hops[0]);
        self.streams.insert(stream, opened);
        self.send_on(stream, opener, next, header);
    }

    /// Ends the earlier requests of a command. As in a real swarm, the requester does not hear of a refusal.
    fn replace_requests(&mut self, requester: u32, token: Token) {
        let mut earlier = Vec::new();
        for (id, stream) in &mut self.streams {
            if stream.token == token && stream.hops[0] == requester && stream.accepted.is_none() && !stream.ended {
                stream.ended = true;
                earlier.push(*id);
            }
        }
        self.end_streams(&earlier);
    }

    /// Sends a stream's request to its next hop.
    fn send_on(&mut self, stream: u64, from: u32, to: u32, header: StreamHeader) {
        let after = self.latency(from, to);
        self.queue.push(self.now + after, Due::Stream(StreamStep { stream, from, to, header }));
    }

    pub(super) fn on_stream_step(&mut self, step: StreamStep) {
        let is_reachable = self.hosts.get(step.to as usize).is_some_and(|host| host.alive && !host.frozen);
        if !is_reachable {
            return self.refuse(step.stream, Refusal::Unreachable);
        }
        let Some(stream) = self.streams.get_mut(&step.stream).filter(|stream| !stream.ended) else { return };
        // As in a real swarm, each hop has its own id for the stream. One host may be on the route twice.
        self.last_number += 1;
        let hop_id = self.last_number;
        stream.hops.push(step.to);
        stream.tickets.push(step.header.ticket);
        stream.hop_ids.push(hop_id);
        self.streams_by_hop_id.insert(hop_id, step.stream);
        self.input(step.to, Input::StreamAsked { stream: hop_id, from: step.from, header: step.header });
    }

    fn refuse(&mut self, stream: u64, reason: Refusal) {
        let Some(found) = self.streams.get_mut(&stream).filter(|stream| !stream.ended) else { return };
        found.ended = true;
        if found.accepted.is_none() {
            let (requester, token) = (found.hops[0], found.token);
            let input = Input::StreamRefused { token, reason };
            self.queue.push(self.now, Due::Input(requester, Box::new(input)));
        }
        self.end_streams(&[stream]);
    }

    /// Ends a stream at all hosts on its route.
    pub fn end_stream(&mut self, stream: u64) {
        self.end_streams(&[stream]);
    }

    /// Removes ended streams.
    pub fn forget_ended_streams(&mut self) {
        self.streams.retain(|_, stream| !stream.ended);
        self.streams_by_hop_id.retain(|_, stream| self.streams.contains_key(stream));
    }

    /// Ends the open streams for which `is_broken` is true.
    pub(super) fn break_streams(&mut self, is_broken: impl Fn(&SimStream) -> bool) {
        let open = self.streams.iter().filter(|(_, stream)| !stream.ended);
        let broken: Vec<u64> = open.filter(|(_, stream)| is_broken(stream)).map(|(id, _)| *id).collect();
        self.end_streams(&broken);
    }

    fn end_streams(&mut self, streams: &[u64]) {
        for stream in streams {
            let Some(stream) = self.streams.get_mut(stream) else { continue };
            if stream.accepted.is_none() && !stream.ended {
                let input = Input::StreamRefused { token: stream.token, reason: Refusal::Unreachable };
                self.queue.push(self.now, Due::Input(stream.hops[0], Box::new(input)));
            }
            stream.ended = true;
            for (hop, hop_id) in stream.hops.iter().zip(&stream.hop_ids) {
                let input = Input::StreamEnded { stream: *hop_id, bytes: 0 };
                self.queue.push(self.now, Due::Input(*hop, Box::new(input)));
            }
        }
    }
}

//! Streams to this publisher. A leader announces the ticket of each, and the stream itself names it too. Either may arrive first.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Client, ClientCtx, ClientEvent, ClientTimer};
use crate::context::{Peer, Time};
use crate::interface::{PublicationId, Refusal};
use crate::leader_rpc::Incoming;

/// How long a ticket waits for its stream.
const TICKET_LASTS: Duration = Duration::from_secs(60);
/// How long a stream waits for its ticket.
const STREAM_WAITS_FOR: Duration = Duration::from_secs(5);
/// Most tickets that wait for their streams. The oldest makes way, because an honest stream follows its ticket within a second.
const MAX_EXPECTED: usize = 4_096;
/// Most streams that wait for their tickets.
const MAX_WAITING: usize = 16;

/// Tickets that wait for their stream, and streams that wait for their ticket.
#[derive(Debug, Default)]
pub(super) struct IncomingStreams {
    /// Streams that a leader has announced, by ticket.
    expected: BTreeMap<[u8; 16], ExpectedStream>,
    waiting: Vec<WaitingStream>,
}

#[derive(Debug)]
struct ExpectedStream {
    publication: PublicationId,
    until: Time,
}

#[derive(Debug)]
struct WaitingStream {
    stream: u64,
    ticket: [u8; 16],
    until: Time,
}

impl<P: Peer> Client<P> {
    /// Expects a stream that a leader has announced.
    pub(super) fn on_incoming(&mut self, ctx: &mut ClientCtx<'_, P>, incoming: &Incoming) {
        let Some(id) = self.publications.find(&incoming.registration) else { return };
        let IncomingStreams { expected, waiting } = &mut self.incoming_streams;
        expected.retain(|_, expected| expected.until > ctx.now);
        if expected.len() >= MAX_EXPECTED {
            let oldest = expected.iter().min_by_key(|(_, expected)| expected.until).map(|(ticket, _)| *ticket);
            oldest.and_then(|ticket| expected.remove(&ticket));
        }
        expected.insert(incoming.ticket, ExpectedStream { publication: id, until: ctx.now + TICKET_LASTS });
        if let Some(at) = waiting.iter().position(|waiting| waiting.ticket == incoming.ticket) {
            let waiting = waiting.remove(at);
            self.on_stream(ctx, waiting.stream, waiting.ticket);
        }
    }

    /// Handles a stream that has arrived. The client accepts it if a leader has announced its ticket.
    pub fn on_stream(&mut self, ctx: &mut ClientCtx<'_, P>, stream: u64, ticket: [u8; 16]) {
        let IncomingStreams { expected, waiting } = &mut self.incoming_streams;
        let Some(ExpectedStream { publication, .. }) = expected.remove(&ticket) else {
            if waiting.len() >= MAX_WAITING {
                return refuse_stream(ctx, stream, Refusal::Full);
            }
            waiting.push(WaitingStream { stream, ticket, until: ctx.now + STREAM_WAITS_FOR });
            return ctx.arm(STREAM_WAITS_FOR, ClientTimer::RefuseStreams);
        };
        match self.publications.get(publication) {
            Some(found) => {
                let secret = found.secret.0;
                ctx.emit(ClientEvent::AcceptStream { stream, publication, secret });
            }
            None => refuse_stream(ctx, stream, Refusal::Withdrawn),
        }
    }

    /// Refuses the streams whose ticket has not come in time.
    pub(super) fn refuse_streams(&mut self, ctx: &mut ClientCtx<'_, P>) {
        let now = ctx.now;
        for late in self.incoming_streams.waiting.extract_if(.., |waiting| waiting.until <= now) {
            refuse_stream(ctx, late.stream, Refusal::Unknown);
        }
    }
}

fn refuse_stream<P: Peer>(ctx: &mut ClientCtx<'_, P>, stream: u64, reason: Refusal) {
    ctx.on_paths(|paths, ctx| paths.refuse_stream(ctx, stream, reason));
}

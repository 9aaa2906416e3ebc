//! Requests a stream from the next peer, and carries it.

use std::future::poll_fn;
use std::sync::Arc;

use neblo_protocol::interface::{Refusal, StreamHeader};

use super::connect::ConnectAttempt;
use super::header::{ANSWER_TIMEOUT, forward, refuse, request};
use super::own_stream::{EndGuard, OwnStream};
use super::splice::Splice;
use super::substream::Substream;
use crate::swarm::counters::count;
use crate::swarm::shared::Shared;

/// A stream that this node requests on a connection.
#[derive(Debug)]
pub(crate) struct StreamRequest {
    pub(crate) header: StreamHeader,
    pub(crate) purpose: StreamPurpose,
    pub(crate) guard: EndGuard,
}

/// Why this node requests a stream.
pub(crate) enum StreamPurpose {
    /// To relay this stream of a neighbour.
    Relay(Substream),
    /// For a program that called `Handle::connect`.
    Connect(ConnectAttempt),
    /// To deliver a publication.
    Deliver(Box<dyn FnOnce(OwnStream) + Send>),
}

impl std::fmt::Debug for StreamPurpose {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Relay(_) => "Relay",
            Self::Connect(_) => "Connect",
            Self::Deliver(_) => "Deliver",
        })
    }
}

impl StreamRequest {
    /// Requests the stream on an open substream, then carries it until it ends.
    pub(crate) async fn run(self, mut down: Substream, shared: Arc<Shared>) {
        let Self { header, mut purpose, guard } = self;
        let requested = match &mut purpose {
            // The next peer's answer passes like any other byte. So the requester's first bytes travel with the headers.
            StreamPurpose::Relay(_) => forward(&mut down, &header).await,
            StreamPurpose::Deliver(_) => request(&mut down, &header, &[], ANSWER_TIMEOUT).await,
            StreamPurpose::Connect(attempt) => attempt.request(&mut down, &header).await,
        };
        match (requested, purpose) {
            (Ok(()), StreamPurpose::Relay(up)) => {
                let mut splice = Splice::new(up, down, shared);
                poll_fn(|cx| splice.poll(cx, &guard.carried)).await;
            }
            (Ok(()), StreamPurpose::Connect(attempt)) => attempt.send_stream(OwnStream::outbound(down, guard)),
            (Ok(()), StreamPurpose::Deliver(deliver)) => deliver(OwnStream::outbound(down, guard)),
            (Err(reason), purpose) => {
                count(&shared.counters.streams_refused);
                Self { header, purpose, guard }.fail(reason).await;
            }
        }
    }

    /// Reports the failure to the peer or the program that needs the stream.
    pub(crate) async fn fail(self, reason: Refusal) {
        match self.purpose {
            StreamPurpose::Relay(up) => refuse(up, reason).await,
            StreamPurpose::Connect(attempt) => attempt.report_refusal(reason),
            StreamPurpose::Deliver(_) => {}
        }
    }
}

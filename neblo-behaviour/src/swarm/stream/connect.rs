//! A call of `Handle::connect`, and its attempts to open a stream.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::AsyncWriteExt;
use futures::channel::oneshot;
use futures::future::{Either, select};
use neblo_protocol::interface::{Failure, PublicationId, Refusal, StreamHeader, Token};
use void::Void;

use super::AnonymousStream;
use super::header;
use super::own_stream::OwnStream;
use super::session::{Initiator, Ticket};
use super::substream::Substream;
use crate::swarm::shared::Shared;

/// A call of `Handle::connect` that waits for a stream.
#[derive(Debug)]
pub(crate) struct ConnectCall {
    pub(crate) publication: PublicationId,
    /// The publication's key.
    pub(crate) key: [u8; 32],
    /// The stream's ticket at the publisher, if the requester knows it.
    pub(crate) ticket: Option<Ticket>,
    /// The program's first bytes.
    pub(crate) early: Vec<u8>,
    pub(crate) reply: oneshot::Sender<Result<OpenStream, Failure>>,
    pub(crate) attempt: Option<CurrentAttempt>,
}

/// The call's side of its current attempt. Dropping this cancels the attempt.
#[derive(Debug)]
pub(crate) struct CurrentAttempt {
    stream: u64,
    _cancel: oneshot::Sender<Void>,
}

impl ConnectCall {
    /// Starts a handshake. Each stream needs a new one, so that relays cannot link two attempts.
    fn start_handshake(&self) -> io::Result<Initiator> {
        Initiator::new(self.publication, &self.key, self.ticket, &self.early)
    }

    /// Starts an attempt, and cancels the one before.
    pub(crate) fn start_attempt(
        &mut self,
        token: Token,
        stream: u64,
        shared: Arc<Shared>,
        answer_within: Duration,
    ) -> io::Result<ConnectAttempt> {
        let handshake = Some(self.start_handshake()?);
        let (cancel, cancelled) = oneshot::channel();
        self.attempt = Some(CurrentAttempt { stream, _cancel: cancel });
        Ok(ConnectAttempt { token, stream, handshake, cancelled, shared, answer_within })
    }

    /// Returns whether the current attempt opens this stream.
    pub(crate) fn is_waiting_for(&self, stream: u64) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.stream == stream)
    }

    /// Hands over a stream that the publisher has opened (paths paper).
    pub(crate) fn send_inbound(self, stream: OwnStream) {
        if let Ok(handshake) = self.start_handshake() {
            let _ = self.reply.send(Ok(OpenStream { stream, handshake, is_first_sent: false }));
        }
    }
}

/// An open stream whose handshake is not complete.
#[derive(Debug)]
pub(crate) struct OpenStream {
    stream: OwnStream,
    handshake: Initiator,
    /// The first message of the handshake has left with the request for the stream.
    is_first_sent: bool,
}

impl OpenStream {
    /// Completes the handshake. Also returns whether the publisher has accepted the early data.
    pub(crate) async fn finish(self) -> io::Result<(AnonymousStream, bool)> {
        let Self { mut stream, handshake, is_first_sent } = self;
        if !is_first_sent {
            stream.grant().await?;
            stream.write_all(handshake.first_message()).await?;
            stream.flush().await?;
        }
        let (session, is_accepted) = handshake.finish(stream.clock(), stream).await?;
        Ok((AnonymousStream::new(session), is_accepted))
    }
}

/// An attempt to open a stream for a call of `Handle::connect`. It reports its result to the behaviour.
pub(crate) struct ConnectAttempt {
    token: Token,
    stream: u64,
    /// `None` once the behaviour knows the result.
    handshake: Option<Initiator>,
    /// Resolves when the call has ended, or has started another attempt.
    cancelled: oneshot::Receiver<Void>,
    shared: Arc<Shared>,
    /// Time for the peer's answer.
    answer_within: Duration,
}

impl ConnectAttempt {
    /// Requests the stream, and sends the first message of the handshake without waiting for the answer.
    pub(super) async fn request(&mut self, down: &mut Substream, header: &StreamHeader) -> Result<(), Refusal> {
        let first = self.handshake.as_ref().ok_or(Refusal::Unreachable)?.first_message();
        let requested = pin!(header::request(down, header, first, self.answer_within));
        match select(&mut self.cancelled, requested).await {
            Either::Left(_) => Err(Refusal::Unreachable),
            Either::Right((answer, _)) => answer,
        }
    }

    pub(super) fn send_stream(mut self, stream: OwnStream) {
        if let Some(handshake) = self.handshake.take() {
            let mut opened = Some((self.token, OpenStream { stream, handshake, is_first_sent: true }));
            // If the behaviour has ended, the stream is dropped only after the lock, because dropping it leaves a note too.
            self.shared.note(|notes| notes.opened.extend(opened.take()));
        }
    }

    pub(crate) fn report_refusal(mut self, reason: Refusal) {
        self.note_refusal(reason);
    }

    fn note_refusal(&mut self, reason: Refusal) {
        if self.handshake.take().is_some() {
            let refused = (self.token, self.stream, reason);
            self.shared.note(|notes| notes.refused.push(refused));
        }
    }
}

impl Drop for ConnectAttempt {
    fn drop(&mut self) {
        self.note_refusal(Refusal::Unreachable);
    }
}

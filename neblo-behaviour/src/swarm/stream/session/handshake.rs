//! `Noise_NK_25519_ChaChaPoly_BLAKE2s`: the requester knows the publication's key, and the publisher learns nothing about the requester.
//!
//! The first message may carry *early data*: the first bytes of the program, sent a round trip sooner.
//!
//! It also names the stream's ticket at the publisher, which no relay of the requester knows. Otherwise, a first relay could repeat the
//! message to many publications, and the one that answers would be what its member downloads.

use std::io;

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use neblo_protocol::interface::PublicationId;
use snow::{Builder, HandshakeState};

use super::{HANDSHAKE_TIMEOUT, Session, VERSION};
use crate::swarm::clock::Clock;

const PATTERN: &str = "Noise_NK_25519_ChaChaPoly_BLAKE2s";

/// Longest handshake message that a peer reads.
const MAX_MESSAGE: usize = 96;
/// The payload of the first message: a part of the ticket, the length of the early data, the data, and zeroes. It always has this size,
/// so relays cannot tell whether there is any data.
const PAYLOAD: usize = 48;
/// Bytes of the ticket in the payload. They are zero if the requester does not know it.
const TICKET_PART: usize = 8;
/// Largest early data of `Handle::connect_early`, in bytes.
pub const MAX_EARLY_DATA: usize = PAYLOAD - TICKET_PART - 1;

/// A stream's name at the publisher.
pub(crate) type Ticket = [u8; 16];

fn create_builder<'a>(prologue: &'a [u8]) -> io::Result<Builder<'a>> {
    let params = PATTERN.parse().map_err(invalid)?;
    Builder::new(params).prologue(prologue).map_err(invalid)
}

fn prologue(publication: PublicationId) -> Vec<u8> {
    let mut bytes = b"neblo 1".to_vec();
    bytes.push(VERSION);
    bytes.extend_from_slice(&publication.0);
    bytes
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// The requester's side of a handshake, which has created its first message.
pub(crate) struct Initiator {
    noise: Box<HandshakeState>,
    first: Vec<u8>,
}

impl Initiator {
    /// Begins a handshake. `key` is the publication's X25519 key, and `early` has at most [`MAX_EARLY_DATA`] bytes.
    pub(crate) fn new(
        publication: PublicationId,
        key: &[u8; 32],
        ticket: Option<Ticket>,
        early: &[u8],
    ) -> io::Result<Self> {
        let prologue = prologue(publication);
        let builder = create_builder(&prologue)?.remote_public_key(key).map_err(invalid)?;
        let mut noise = builder.build_initiator().map_err(invalid)?;
        let first = create_message(&mut noise, &create_payload(ticket, early)?)?;
        Ok(Self { noise: Box::new(noise), first })
    }

    /// The bytes to send first.
    pub(crate) fn first_message(&self) -> &[u8] {
        &self.first
    }

    /// Reads the publisher's answer. Returns the session, and whether the publisher has accepted the early data.
    pub(crate) async fn finish<S: AsyncRead + Unpin>(self, clock: Clock, mut io: S) -> io::Result<(Session<S>, bool)> {
        let mut noise = *self.noise;
        limit_time(clock.clone(), async move {
            let answer = read_message(&mut io, &mut noise).await?;
            let session = Session::new(clock, io, noise.into_transport_mode().map_err(invalid)?);
            Ok((session, answer.first() == Some(&1)))
        })
        .await
    }
}

impl std::fmt::Debug for Initiator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Initiator").finish_non_exhaustive()
    }
}

/// Runs the publisher's side. `secret` is the publication's secret key. Returns the session and the early data.
///
/// With a `ticket`, it fails if the message belongs to another stream.
///
/// `accepts` says whether the program reads early data. If it does not, the requester sends the data again.
pub(crate) async fn respond<S>(
    clock: Clock,
    io: S,
    publication: PublicationId,
    secret: &[u8; 32],
    ticket: Option<Ticket>,
    accepts: bool,
) -> io::Result<(Session<S>, Vec<u8>)>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let prologue = prologue(publication);
    let noise =
        create_builder(&prologue)?.local_private_key(secret).map_err(invalid)?.build_responder().map_err(invalid)?;
    limit_time(clock.clone(), async move {
        let (mut io, mut noise) = (io, noise);
        let payload = read_message(&mut io, &mut noise).await?;
        let (named, early) = parse_payload(&payload);
        if named != [0; TICKET_PART] && ticket.is_some_and(|ticket| !ticket.starts_with(&named)) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the handshake belongs to another stream"));
        }
        let early = if accepts { early.to_vec() } else { Vec::new() };
        let answer = create_message(&mut noise, &[u8::from(!early.is_empty())])?;
        io.write_all(&answer).await?;
        io.flush().await?;
        Ok((Session::new(clock, io, noise.into_transport_mode().map_err(invalid)?), early))
    })
    .await
}

fn create_payload(ticket: Option<Ticket>, early: &[u8]) -> io::Result<Vec<u8>> {
    if early.len() > MAX_EARLY_DATA {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the early data is too long"));
    }
    let ticket = ticket.unwrap_or_default();
    let mut payload = [&ticket[..TICKET_PART], &[early.len() as u8], early].concat();
    payload.resize(PAYLOAD, 0);
    Ok(payload)
}

/// Returns the ticket's part and the early data. An empty payload has neither.
fn parse_payload(payload: &[u8]) -> ([u8; TICKET_PART], &[u8]) {
    let Some((ticket, rest)) = payload.split_first_chunk::<TICKET_PART>() else { return ([0; TICKET_PART], &[]) };
    let early = rest.split_first().and_then(|(len, data)| data.get(..usize::from(*len)));
    (*ticket, early.unwrap_or_default())
}

async fn limit_time<T>(clock: Clock, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| Err(io::Error::new(io::ErrorKind::TimedOut, "no answer to the handshake in time"));
    clock.timeout(HANDSHAKE_TIMEOUT, work).await.unwrap_or_else(late)
}

/// Creates a handshake message, with its length in front (2 bytes, big-endian).
fn create_message(noise: &mut HandshakeState, payload: &[u8]) -> io::Result<Vec<u8>> {
    let mut message = vec![0; 2 + MAX_MESSAGE];
    let len = noise.write_message(payload, &mut message[2..]).map_err(invalid)?;
    message[..2].copy_from_slice(&(len as u16).to_be_bytes());
    message.truncate(2 + len);
    Ok(message)
}

/// Reads a handshake message and returns its payload.
async fn read_message<S: AsyncRead + Unpin>(io: &mut S, noise: &mut HandshakeState) -> io::Result<Vec<u8>> {
    let mut len = [0; 2];
    io.read_exact(&mut len).await?;
    let len = usize::from(u16::from_be_bytes(len));
    let mut message = [0; MAX_MESSAGE];
    let Some(message) = message.get_mut(..len) else {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a handshake message is too long"));
    };
    io.read_exact(message).await?;
    let mut payload = vec![0; MAX_MESSAGE];
    let len = noise.read_message(message, &mut payload).map_err(invalid)?;
    payload.truncate(len);
    Ok(payload)
}

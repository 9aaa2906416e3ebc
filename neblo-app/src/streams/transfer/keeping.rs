//! Streams between publishers and keepers. Their early data says what they are for. A transfer follows.

use std::time::Duration;

use futures::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use neblo_behaviour::Clock;

use super::{WireError, wire};
use crate::metadata::lease::Lease;

/// The early data of a keeper that fetches a copy. Other requesters come first. It is no valid CBOR.
pub(crate) const FOR_A_COPY: &[u8] = b"\xffk";
/// The early data of a publisher that brings a keeper its lease.
pub(crate) const WITH_A_LEASE: &[u8] = b"\xffl";
/// Time for a lease or its answer.
const MESSAGE_WITHIN: Duration = Duration::from_secs(10);

async fn read_in_time<S: AsyncRead + Unpin, T: serde::de::DeserializeOwned>(
    stream: &mut S,
    clock: &Clock,
) -> Result<T, WireError> {
    let read = clock.timeout(MESSAGE_WITHIN, wire::read(stream)).await;
    let read = read.map_err(|_| std::io::Error::from(std::io::ErrorKind::TimedOut))??;
    Ok(read.ok_or(std::io::Error::from(std::io::ErrorKind::UnexpectedEof))?)
}

/// Sends a lease to a keeper. Returns whether that has accepted it.
pub(crate) async fn send_lease<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    clock: &Clock,
    lease: &Lease,
) -> Result<bool, WireError> {
    wire::write(stream, lease).await?;
    stream.flush().await?;
    read_in_time(stream, clock).await
}

/// Receives an untrusted lease, and answers whether `accept` does.
pub(crate) async fn receive_lease<S: AsyncRead + AsyncWrite + Unpin, F: Future<Output = bool>>(
    stream: &mut S,
    clock: &Clock,
    accept: impl FnOnce(Lease) -> F,
) -> Result<(), WireError> {
    let is_accepted = accept(read_in_time(stream, clock).await?).await;
    wire::write(stream, &is_accepted).await?;
    Ok(stream.flush().await?)
}

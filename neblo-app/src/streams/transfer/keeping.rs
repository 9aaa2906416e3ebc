//! Streams between publishers and keepers. Their early data says what they are for. A transfer follows.

use std::time::Duration;

use futures::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use neblo_behaviour::Clock;
use serde::{Deserialize, Serialize};

use super::{WireError, wire};
use crate::formats::{
    cbor,
    metadata::{
        MAX_ENCODED,
        lease::{Lease, LeaseId},
    },
};

/// The early data of a keeper that fetches a copy. Other requesters come first. It is no valid CBOR.
pub(crate) const FOR_A_COPY: &[u8] = b"\xffk";
/// The early data of a publisher that brings a keeper its lease.
pub(crate) const WITH_A_LEASE: &[u8] = b"\xffl";
/// The early data of a publisher that hands a keeper something for a batch.
pub(crate) const FOR_A_BATCH: &[u8] = b"\xffb";
/// The early data of somebody who asks a keeper for a copy that may still grow.
pub(crate) const FOR_A_GROWING_COPY: &[u8] = b"\xffg";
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

/// Asks a keeper for its copy of a version. Returns the bytes that it still lacks, or `None` if it does not serve it. A transfer follows.
pub(crate) async fn ask_for_copy<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    clock: &Clock,
    id: LeaseId,
) -> Result<Option<u64>, WireError> {
    wire::write(stream, &id).await?;
    stream.flush().await?;
    read_in_time(stream, clock).await
}

/// Receives such a request.
pub(crate) async fn receive_copy_request<S: AsyncRead + Unpin>(
    stream: &mut S,
    clock: &Clock,
) -> Result<LeaseId, WireError> {
    read_in_time(stream, clock).await
}

pub(crate) async fn answer_copy_request<S: AsyncWrite + Unpin>(
    stream: &mut S,
    lacking: Option<u64>,
) -> Result<(), WireError> {
    wire::write(stream, &lacking).await?;
    Ok(if lacking.is_some() { stream.flush().await } else { stream.close().await }?)
}

/// A keeper's answer to a row that a publisher hands over for a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DepositAnswer {
    /// A transfer follows, in which the keeper is the requester.
    Send,
    /// It has a whole copy under this lease. Unless that is listed, it appears at this time, in seconds since 1970.
    Held {
        batch: Option<u64>,
    },
    NoRoom,
    Refused,
}

#[derive(Deserialize)]
struct WithBatch {
    batch: u64,
}

/// Adds the time before which a deposit must not appear, in seconds since 1970.
pub(crate) fn add_batch(row: &[u8], batch: u64) -> Option<Vec<u8>> {
    cbor::add_key(row, "batch", &batch, MAX_ENCODED).ok()
}

/// Reads that time, if the row has one.
pub(crate) fn read_batch(row: &[u8]) -> Option<u64> {
    cbor::decode(row, MAX_ENCODED).ok().map(|WithBatch { batch }| batch)
}

/// Sends a keeper a row with its lease, or a revocation. The row's length comes first, because it may be longer than a message.
pub(crate) async fn send_deposit<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    clock: &Clock,
    row: &[u8],
) -> Result<DepositAnswer, WireError> {
    wire::write(stream, &row.len()).await?;
    stream.write_all(row).await?;
    stream.flush().await?;
    read_in_time(stream, clock).await
}

/// Receives an untrusted row.
pub(crate) async fn receive_deposit<S: AsyncRead + Unpin>(stream: &mut S, clock: &Clock) -> Result<Vec<u8>, WireError> {
    let len: usize = read_in_time(stream, clock).await?;
    if len > MAX_ENCODED {
        return Err(WireError::Protocol("a row is longer than 8 KiB"));
    }
    let mut row = vec![0; len];
    let read = clock.timeout(MESSAGE_WITHIN, stream.read_exact(&mut row)).await;
    read.map_err(|_| std::io::Error::from(std::io::ErrorKind::TimedOut))??;
    Ok(row)
}

pub(crate) async fn answer_deposit<S: AsyncWrite + Unpin>(
    stream: &mut S,
    answer: DepositAnswer,
) -> Result<(), WireError> {
    wire::write(stream, &answer).await?;
    Ok(stream.flush().await?)
}

#[cfg(test)]
mod tests {
    use futures::{executor::block_on, io::Cursor};
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    fn fuzz(run: Run) {
        let (mut deposit, mut answer, clock) = (Cursor::new(Vec::new()), Vec::new(), Clock::system());
        block_on(send_deposit(&mut deposit, &clock, b"a row")).unwrap_err();
        block_on(answer_deposit(&mut answer, DepositAnswer::Held { batch: Some(7) })).unwrap();
        run.fuzz("deposits", &[deposit.into_inner(), answer], |bytes| {
            let row = block_on(receive_deposit(&mut &bytes[..], &clock));
            assert!(row.iter().all(|row| bytes.len() > row.len()));
            row.is_ok() || block_on(read_in_time::<_, DepositAnswer>(&mut &bytes[..], &clock)).is_ok()
        });
    }

    fuzz_tests!(fuzz);
}

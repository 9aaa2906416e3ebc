//! The first bytes of a stream. The requesting peer sends a header, and the other one answers with a status byte.

#[cfg(test)]
mod fuzz;

use std::io;
use std::time::Duration;

use futures::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use neblo_protocol::interface::{Refusal, StreamHeader};

use super::substream::Substream;

/// How long a peer may take to send its header or answer ours.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for sending a refusal.
const REFUSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The status byte of a granted stream. Any other one is the code of a [`Refusal`].
const GRANTED: u8 = 0;

/// Requests a stream from a peer, and waits for its answer. `first` are the stream's first bytes. They need not wait for the answer.
pub(super) async fn request(
    stream: &mut Substream,
    header: &StreamHeader,
    first: &[u8],
    within: Duration,
) -> Result<(), Refusal> {
    let clock = stream.clock();
    let exchange = async {
        send(stream, header, first).await?;
        let mut status = [0; 1];
        stream.read_exact(&mut status).await?;
        Ok::<_, io::Error>(status[0])
    };
    match clock.timeout(within, exchange).await {
        Ok(Ok(GRANTED)) => Ok(()),
        Ok(Ok(code)) => Err(Refusal::from_code(code)),
        Ok(Err(_)) | Err(_) => Err(Refusal::Unreachable),
    }
}

/// Requests a stream for a neighbour, who waits for the answer itself.
pub(super) async fn forward(stream: &mut Substream, header: &StreamHeader) -> Result<(), Refusal> {
    let sent = stream.clock().timeout(ANSWER_TIMEOUT, send(stream, header, &[])).await;
    sent.ok().and_then(Result::ok).ok_or(Refusal::Unreachable)
}

/// Writes the header after its length, then the stream's first bytes.
async fn send(stream: &mut Substream, header: &StreamHeader, first: &[u8]) -> io::Result<()> {
    let header = header.to_bytes();
    let mut prefix = unsigned_varint::encode::usize_buffer();
    let mut message = unsigned_varint::encode::usize(header.len(), &mut prefix).to_vec();
    message.extend_from_slice(&header);
    message.extend_from_slice(first);
    stream.write_all(&message).await?;
    stream.flush().await
}

/// Why a peer's request for a stream was not complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeaderError {
    /// The substream ended or timed out first.
    Cut,
    /// The header is invalid, so the peer broke the protocol.
    Malformed,
}

/// Reads the header of a stream that a peer requests.
pub(crate) async fn read_header(mut stream: Substream) -> Result<(StreamHeader, Substream), HeaderError> {
    let header = stream.clock().timeout(ANSWER_TIMEOUT, parse(&mut stream)).await.unwrap_or(Err(HeaderError::Cut))?;
    Ok((header, stream))
}

async fn parse(stream: &mut (impl AsyncRead + Unpin)) -> Result<StreamHeader, HeaderError> {
    let cut = |_| HeaderError::Cut;
    let malformed = HeaderError::Malformed;
    let mut prefix = [0; 2];
    stream.read_exact(&mut prefix[..1]).await.map_err(cut)?;
    if prefix[0] & 0x80 != 0 {
        stream.read_exact(&mut prefix[1..]).await.map_err(cut)?;
    }
    let (len, _) = unsigned_varint::decode::usize(&prefix).map_err(|_| malformed)?;
    let mut header = [0; StreamHeader::MAX_LEN];
    let header = header.get_mut(..len).ok_or(malformed)?;
    stream.read_exact(header).await.map_err(cut)?;
    StreamHeader::from_bytes(header).map_err(|_| malformed)
}

/// Grants a stream to the peer that requested it.
pub(super) async fn grant(stream: &mut Substream) -> io::Result<()> {
    let clock = stream.clock();
    let granted = async {
        stream.write_all(&[GRANTED]).await?;
        stream.flush().await
    };
    clock.timeout(ANSWER_TIMEOUT, granted).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Refuses a stream to the peer that requested it.
pub(crate) async fn refuse(mut stream: Substream, reason: Refusal) {
    let clock = stream.clock();
    let refused = async {
        stream.write_all(&[reason.code()]).await?;
        stream.close().await
    };
    let _ = clock.timeout(REFUSE_TIMEOUT, refused).await;
}

//! Asks a circuit relay for the limits of its circuits.
//!
//! libp2p's relay client reports them only to the program, and no behaviour sees the events of another. So NEBLO renews the swarm's
//! reservation once, and reads the answer. The messages are those of libp2p's specification "Circuit Relay v2".

use std::io;
use std::time::Duration;

use asynchronous_codec::Framed;
use futures::{AsyncRead, AsyncWrite, SinkExt, StreamExt};
use libp2p_swarm::StreamProtocol;
use prost::Message;

pub(super) const HOP_PROTOCOL: StreamProtocol = StreamProtocol::new("/libp2p/circuit/relay/0.2.0/hop");
/// The type of a request for a reservation, and the status of its success.
const RESERVE: i32 = 0;
const OK: i32 = 100;
/// The longest answer, as in libp2p's relay client.
const MAX_ANSWER: usize = 4_096;
/// A circuit that allows less than either has limits. `neblo-host` gives a circuit these bytes if its user limits relayed traffic.
const LEAST_BYTES: u64 = 4 << 20;
const LEAST_DURATION: Duration = Duration::from_secs(3_600);

#[derive(Message)]
struct HopMessage {
    #[prost(int32, required, tag = "1")]
    kind: i32,
    #[prost(message, optional, tag = "4")]
    limit: Option<CircuitLimit>,
    #[prost(int32, optional, tag = "5")]
    status: Option<i32>,
}

/// Zero means no limit.
#[derive(Message)]
struct CircuitLimit {
    #[prost(uint32, tag = "1")]
    seconds: u32,
    #[prost(uint64, tag = "2")]
    bytes: u64,
}

/// Returns whether the relay at the other end limits its circuits too much for streams.
pub(super) async fn ask_for_limits(stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<bool> {
    let mut messages = Framed::new(stream, prost_codec::Codec::<HopMessage>::new(MAX_ANSWER));
    messages.send(HopMessage { kind: RESERVE, limit: None, status: None }).await?;
    let answer = messages.next().await.ok_or(io::ErrorKind::UnexpectedEof)??;
    if answer.status != Some(OK) {
        return Err(io::Error::other(format!("the relay refuses with the status {:?}", answer.status)));
    }
    let CircuitLimit { seconds, bytes } = answer.limit.unwrap_or_default();
    Ok((1..LEAST_BYTES).contains(&bytes) || (1..LEAST_DURATION.as_secs()).contains(&seconds.into()))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::AsyncWriteExt;
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;

    /// Some relays of js-libp2p leave the stream open after their answer.
    #[tokio::test]
    async fn the_answer_counts_although_the_relay_leaves_its_stream_open() {
        let default_limit = CircuitLimit { seconds: 120, bytes: 1 << 17 };
        for (limit, has_limits) in [(None, false), (Some(default_limit), true)] {
            let (near, mut relay) = tokio::io::duplex(MAX_ANSWER);
            let answer = HopMessage { kind: 2, limit, status: Some(OK) };
            relay.write_all(&answer.encode_length_delimited_to_vec()).await.unwrap();
            let asked = ask_for_limits(near.compat()).now_or_never().expect("it waits for nothing more");
            assert_eq!(asked.unwrap(), has_limits);
        }
    }
}

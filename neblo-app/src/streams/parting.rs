//! The protocol with which a removed member hands its revocations to the circle. It has no paths any more, so it connects directly.
//!
//! A request is one encoded revocation, and ends with its stream. The response is one byte: 1 if the member now passes it on.

use std::io;

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::StreamProtocol;
use libp2p_request_response::{self as request_response, ProtocolSupport};

const PROTOCOL: StreamProtocol = StreamProtocol::new("/neblo/parting/1");
/// Most bytes of a request. The revocation of a whole version has about 280.
const MAX_REQUEST: u64 = 512;
/// Most requests that one connection carries at once. It refuses further ones.
pub(crate) const MAX_REQUESTS: usize = 16;

pub(crate) type Behaviour = request_response::Behaviour<Codec>;

pub(crate) fn create_behaviour() -> Behaviour {
    let config = request_response::Config::default().with_max_concurrent_streams(MAX_REQUESTS);
    Behaviour::with_codec(Codec, [(PROTOCOL, ProtocolSupport::Full)], config)
}

#[derive(Clone, Debug)]
pub(crate) struct Codec;

impl request_response::Codec for Codec {
    type Protocol = StreamProtocol;
    type Request = Vec<u8>;
    type Response = bool;

    async fn read_request<T>(&mut self, _: &StreamProtocol, stream: &mut T) -> io::Result<Vec<u8>>
    where
        T: AsyncRead + Unpin + Send,
    {
        let mut request = Vec::new();
        stream.take(MAX_REQUEST).read_to_end(&mut request).await.map(|_| request)
    }

    async fn read_response<T>(&mut self, _: &StreamProtocol, stream: &mut T) -> io::Result<bool>
    where
        T: AsyncRead + Unpin + Send,
    {
        let mut response = [0];
        stream.read_exact(&mut response).await.map(|()| response == [1])
    }

    async fn write_request<T>(&mut self, _: &StreamProtocol, stream: &mut T, request: Vec<u8>) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        stream.write_all(&request).await
    }

    async fn write_response<T>(&mut self, _: &StreamProtocol, stream: &mut T, is_taken: bool) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        stream.write_all(&[u8::from(is_taken)]).await
    }
}

#[cfg(test)]
mod tests {
    use libp2p_request_response::Codec as _;

    use super::*;

    #[tokio::test]
    async fn only_the_beginning_of_a_long_request_is_read() {
        for (sent, read) in [(280, 280), (100_000, 512)] {
            let request = Codec.read_request(&PROTOCOL, &mut futures::io::repeat(1).take(sent)).await.unwrap();
            assert_eq!(request.len(), read);
        }
    }
}

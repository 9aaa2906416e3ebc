//! The exchange in which two instances tell each other their swarms. Each side writes one message, and closes its direction.

use std::io::{self, ErrorKind};

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p_core::Multiaddr;
use libp2p_identity::PeerId;
use serde::{Deserialize, Serialize};

use crate::net::{Address, Stream};
use crate::swarm::Handle;

/// Most addresses of one swarm that are told.
pub(super) const MAX_ADDRESSES: usize = 4;
/// Longest message in bytes. One with all addresses has about 500.
const MAX_MESSAGE: usize = 1024;

/// The peer id and addresses that an instance advertises.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Instance {
    /// The listener at which it answers this exchange.
    pub(super) listener: Address,
    pub(super) peer: PeerId,
    /// The addresses of its swarm. They are never IP addresses.
    pub(super) addresses: Vec<Address>,
}

#[derive(Serialize, Deserialize)]
struct Message {
    #[serde(rename = "l")]
    listener: String,
    #[serde(rename = "p", with = "serde_bytes")]
    peer: Vec<u8>,
    #[serde(rename = "a")]
    addresses: Vec<String>,
}

impl Instance {
    pub(super) fn list_addresses(&self) -> Vec<(PeerId, Multiaddr)> {
        self.addresses.iter().map(|address| (self.peer, address.to_multiaddr())).collect()
    }

    fn encode(&self) -> Vec<u8> {
        let addresses = self.addresses.iter().map(Address::to_string).collect();
        let message = Message { listener: self.listener.to_string(), peer: self.peer.to_bytes(), addresses };
        // Writing into memory does not fail.
        cbor4ii::serde::to_vec(Vec::new(), &message).unwrap_or_default()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let Message { listener, peer, addresses } = cbor4ii::serde::from_slice(bytes).ok()?;
        let addresses = addresses.iter().take(MAX_ADDRESSES).map(|text| text.parse().ok()).collect::<Option<_>>()?;
        Some(Self { listener: listener.parse().ok()?, peer: PeerId::from_bytes(&peer).ok()?, addresses })
    }

    /// Tells the other end of a stream about this instance, and returns what that says.
    pub(super) async fn exchange(self, mut stream: Stream) -> io::Result<Self> {
        stream.write_all(&self.encode()).await?;
        stream.close().await?;
        let mut bytes = Vec::new();
        stream.take(MAX_MESSAGE as u64).read_to_end(&mut bytes).await?;
        Self::decode(&bytes).ok_or(ErrorKind::InvalidData.into())
    }

    /// Asks the instance at a listener. Only that one can answer there.
    pub(super) async fn ask(self, handle: Handle, listener: Address) -> io::Result<Self> {
        let connection = handle.dial(&listener).await?;
        Ok(Self { listener, ..self.exchange(connection.open_stream().await?).await? })
    }
}

#[cfg(test)]
mod tests {
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    fn fuzz(run: Run) {
        let peer = libp2p_identity::Keypair::ed25519_from_bytes([7; 32]).unwrap().public().to_peer_id();
        let addresses = vec![Address::new([8; 32], Some([9; 16])); MAX_ADDRESSES];
        let sample = Instance { listener: Address::new([7; 32], None), peer, addresses }.encode();
        assert!(sample.len() <= MAX_MESSAGE);
        run.fuzz("discovery", &[sample], |bytes| {
            Instance::decode(bytes)
                .inspect(|it| assert_eq!(Instance::decode(&it.encode()).as_ref(), Some(it)))
                .is_some()
        });
    }

    fuzz_tests!(fuzz);
}

//! The ids of peers.

use std::fmt;
use std::hash::Hash;

/// The id of a peer: `PeerId` with libp2p, `u32` in the simulator.
pub trait Peer: Copy + Ord + Hash + fmt::Debug + Send + Sync + 'static {
    /// Encodes the peer for frames, in at most 64 bytes.
    fn to_bytes(&self) -> Vec<u8>;
    /// Decodes a peer. Returns `None` for malformed bytes.
    fn from_bytes(bytes: &[u8]) -> Option<Self>;
}

impl Peer for libp2p_identity::PeerId {
    fn to_bytes(&self) -> Vec<u8> {
        (*self).to_bytes()
    }
    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Self::from_bytes(bytes).ok()
    }
}

impl Peer for u32 {
    fn to_bytes(&self) -> Vec<u8> {
        // Use the length of an Ed25519 `PeerId`, so that the simulator's frames have real sizes.
        let mut bytes = vec![0; 38];
        if let Some(first) = bytes.first_chunk_mut() {
            *first = self.to_le_bytes();
        }
        bytes
    }
    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.first_chunk().map(|first| Self::from_le_bytes(*first))
    }
}

//! Streams between peers: the header that requests one, and the reasons to refuse it.

use crate::codec::{Blob, WireError, from_bytes, record, to_bytes};

/// Streams that a node opens itself have larger numbers than this one. The others got theirs from the swarm.
pub(crate) const OWN_STREAMS: u64 = 1 << 63;

record! {
    /// The first message on a stream. It tells the receiver where the stream goes.
    pub struct StreamHeader {
        /// The path's id on this link. `None` where the stream crosses from one path's last relay to the other's.
        1 => link: Option<u64>,
        /// The leaders' ticket for this stream.
        2 => ticket: [u8; 16],
        /// Noise pattern and version. 1 means `Noise_NK_25519_ChaChaPoly_BLAKE2s`.
        3 => version: u8,
        /// The [`Download`](crate::paper::Download) message, under the paper's policy. It replaces link and ticket.
        4 => download: Option<Blob<1536>>,
        /// Whether the requester's leader has not answered yet. Then the requester's last relay holds the stream.
        5 => early: bool,
    }
}

impl StreamHeader {
    /// Longest encoded form in bytes.
    pub const MAX_LEN: usize = 2_048;

    /// Encodes the header.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_bytes(self)
    }

    /// Decodes a header that fills `bytes` exactly.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        from_bytes(bytes)
    }
}

/// How much the streams with one neighbour carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum StreamLoad {
    /// Nothing. The node probes the link like one without streams.
    Quiet,
    /// Too little to fill a line.
    Light,
    /// So much that the node also watches its line.
    Heavy,
}

/// Why a peer refused a stream. It is one byte on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The peer does not know this path or ticket. It may have expired.
    #[error("no such path or ticket")]
    Unknown,
    /// A relay is at its limit of streams, or the service at its limit of callers.
    #[error("the service or a relay is at its limit, by default 200 callers or 2,048 streams: try again in a second")]
    Full,
    /// The relay cannot reach the next peer.
    #[error("the next relay could not be reached")]
    Unreachable,
    /// The publisher does not offer the publication, or no longer does.
    #[error("the publisher no longer offers it")]
    Withdrawn,
    /// The peer broke the protocol.
    #[error("the peer broke the protocol")]
    Protocol,
}

impl Refusal {
    /// Returns whether another stream can succeed later.
    pub fn is_retryable(&self) -> bool {
        *self != Self::Protocol
    }
    /// Returns the refusal's byte on the wire. 0 means granted.
    pub fn code(self) -> u8 {
        match self {
            Self::Unknown => 1,
            Self::Full => 2,
            Self::Unreachable => 3,
            Self::Withdrawn => 4,
            Self::Protocol => 5,
        }
    }
    /// Decodes a refusal. Unknown bytes count as `Protocol`.
    pub fn from_code(code: u8) -> Self {
        match code {
            1 => Self::Unknown,
            2 => Self::Full,
            3 => Self::Unreachable,
            4 => Self::Withdrawn,
            _ => Self::Protocol,
        }
    }
}

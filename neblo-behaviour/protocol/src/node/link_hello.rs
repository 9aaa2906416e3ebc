//! The `Hello` with the numbers of its link (design D46).

use std::sync::Arc;

use crate::codec::{WireError, choice, from_bytes, record, to_bytes};
use crate::context::Addresses;

record! {
    /// A [`Hello`](super::Hello) with the keys that the released record cannot hold. The libp2p binding handles it, never the node.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct LinkHello {
        1 => versions: u64,
        2 => features: u64,
        3 => incarnation: u64,
        4 => max_frame: u32,
        5 => addresses: Option<Arc<Addresses>>,
        6 => clock: Option<u64>,
        /// The sender's number for this link. It grows with each link of an incarnation. Releases before 0.2.6 send none.
        7 => link: Option<u64>,
        /// The receiver's number for this link, if the sender knows it.
        8 => peer_link: Option<u64>,
        /// Frames that the sender has written for this link before it moved to this connection. Probes do not count.
        9 => sent: Option<u64>,
        /// The last eight bytes of the receiver's peer id, as the connection has proved it. A receiver with another key learns that so.
        10 => receiver: Option<[u8; 8]>,
    }
}

choice! {
    /// The only frame that may begin a lane.
    enum FirstFrame {
        0 => Hello(LinkHello),
    }
}

impl LinkHello {
    /// In [`features`](Self::features): this connection is a circuit with limits, so it should carry no streams.
    pub const LIMITED_CIRCUIT: u64 = 1 << 1;

    /// Encodes it as a frame.
    pub fn to_frame(&self) -> Vec<u8> {
        to_bytes(&FirstFrame::Hello(self.clone()))
    }

    /// Decodes a frame. Every other kind of frame gives [`WireError::UnknownKind`].
    pub fn from_frame(bytes: &[u8]) -> Result<Self, WireError> {
        let FirstFrame::Hello(hello) = from_bytes(bytes)?;
        Ok(hello)
    }
}

//! Events from a connection handler to the behaviour.

use std::sync::Arc;

use libp2p_identity::PeerId;

use super::mailbox::{BatchGuard, Mailbox};
use crate::protocol::WireError;
use crate::protocol::interface::StreamHeader;
use crate::protocol::node::{Frame, Hello};
use crate::swarm::stream::Substream;

/// How a peer broke the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// It sent a frame that is too long or has no valid length.
    Framing,
    /// It sent a frame that cannot be decoded.
    Malformed(WireError),
    /// Its first frame was not a Hello, or a later one was.
    Hello,
    /// It reopened a lane too often.
    Reopened,
    /// It sent an invalid stream header.
    Header,
}

/// A frame that has arrived.
#[derive(Debug)]
pub enum AnyFrame {
    Released(Box<Frame<PeerId>>),
    /// The bytes of a frame that [`Frame`] cannot hold.
    Private(Vec<u8>),
}

/// An event from the handler to the behaviour.
#[derive(Debug)]
pub enum ToBehaviour {
    /// The connection is open. Its jobs go into this mailbox.
    Ready(Arc<Mailbox>),
    /// The remote speaks NEBLO on our network.
    Hello(Hello),
    /// The remote does not speak NEBLO on our network, or has stopped.
    Foreign,
    /// A lane failed too often although the remote speaks NEBLO.
    Broken,
    /// Frames, in order of arrival within each lane.
    Frames(Vec<AnyFrame>, BatchGuard),
    /// The remote broke the protocol.
    Violation(Violation),
    /// The remote requests a stream.
    InboundStream(Box<(StreamHeader, Substream)>),
}

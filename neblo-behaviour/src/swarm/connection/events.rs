//! Events from a connection handler to the behaviour.

use std::sync::Arc;

use libp2p_identity::PeerId;
use neblo_protocol::WireError;
use neblo_protocol::interface::{Lane, StreamHeader};
use neblo_protocol::node::Frame;

use super::lane_queues::LaneQueues;
use super::mailbox::{BatchGuard, Mailbox};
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

/// Identifies a substream of the remote among those of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReaderId {
    pub(crate) lane: Lane,
    pub(crate) number: u64,
}

/// A frame that has arrived, with its substream. The first one of a substream is a `Hello`, and no later one is.
#[derive(Debug)]
pub struct InboundFrame {
    pub(crate) reader: ReaderId,
    /// `None` for a kind that this node does not know. The link only counts it.
    pub(crate) frame: Option<Box<Frame<PeerId>>>,
}

/// An event from the handler to the behaviour.
#[derive(Debug)]
pub enum ToBehaviour {
    /// The connection is open. Its jobs go into this mailbox.
    Ready(Arc<Mailbox>),
    /// The remote does not speak NEBLO on our network.
    Foreign,
    /// The remote has named the protocol of our network, for example with identify.
    ProtocolNamed,
    /// Whether the remote limits the circuits that it relays. `None` if it has not said.
    RelayAnswer(Option<bool>),
    /// A substream for these queues has ended, although the connection is still open. The remote has ended its link.
    LaneReset(Arc<LaneQueues>),
    /// Frames, in order of arrival within each lane.
    Frames(Vec<InboundFrame>, BatchGuard),
    /// The remote broke the protocol.
    Violation(Violation),
    /// The remote requests a stream.
    InboundStream(Box<(StreamHeader, Substream)>),
}

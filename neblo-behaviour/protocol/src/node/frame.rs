//! Frames: the messages between two nodes.

use std::sync::Arc;

use bytes::Bytes;

use crate::catalogue::CompareHeads;
use crate::catalogue_rpc::CatalogueMessage;
use crate::circle::{ClosingMessage, SizeLimit};
use crate::codec::{
    Blob, List, Pieces, WireError, choice, encoded_len, from_bytes, from_shared, record, to_bytes, to_pieces,
};
use crate::connectivity::ConnectivityReport;
use crate::context::{Addresses, Peer};
use crate::directory::DirectoryMessage;
use crate::flight::FlightMessage;
use crate::interface::Lane;
use crate::link::LinkMessage;
use crate::messaging::MessagingMessage;
use crate::paper::PaperMessage;
use crate::path::{DetourMessage, PathMessage};
use crate::ring::RingMessage;
use crate::subgroup::SubgroupMessage;
use crate::topics::TopicMessage;

record! {
    /// The first frame on every lane.
    #[derive(Default)]
    pub struct Hello {
        /// Protocol versions of the sender, as a bit set (bit 1 = version 1).
        1 => versions: u64,
        /// Features and notices, as a bit set. The constants of this type name the bits.
        2 => features: u64,
        /// A random number that identifies this run of the node.
        3 => incarnation: u64,
        /// The largest frame that the sender accepts, in bytes.
        4 => max_frame: u32,
        /// Direct addresses of the sender. It includes them only on a circuit.
        5 => addresses: Option<Arc<Addresses>>,
        /// Seconds since 1970, by the sender's clock.
        6 => clock: Option<u64>,
        /// The sender's number for this link (design D46). It grows with each link of an incarnation.
        7 => link: Option<u64>,
        /// The receiver's number for this link, if the sender knows it.
        8 => peer_link: Option<u64>,
        /// Frames that the sender has written for this link before it moved to this connection. Probes do not count.
        9 => sent: Option<u64>,
        /// The last eight bytes of the receiver's peer id, as the connection has proved it. A receiver with another key learns that so.
        10 => receiver: Option<[u8; 8]>,
        /// The sender's public IPv4 hosts and IPv6 networks. It includes them only on a circuit, so that housemates recognise each other.
        11 => homes: List<Blob<8>, 4>,
    }
}

impl Hello {
    /// Version 1 in [`versions`](Self::versions).
    pub const VERSION_1: u64 = 1 << 1;
    /// In [`features`](Self::features): another node runs with the identity of the receiver.
    pub const TWIN: u64 = 1;
    /// In [`features`](Self::features): this connection is a circuit with limits, so it should carry no streams.
    pub const LIMITED_CIRCUIT: u64 = 1 << 1;
    /// In [`features`](Self::features): the sender gives a ticket another value on each link, also in an open network.
    pub const LINK_TICKETS: u64 = 1 << 2;
    /// In [`features`](Self::features): the sender carries flights.
    pub const FLIGHTS: u64 = 1 << 3;
}

choice! {
    /// A message to another node.
    pub enum Frame<P> {
        /// The first frame on every lane. The libp2p binding handles it, never the node.
        0 => Hello(Hello),
        /// Probes of a link.
        1 => Link(LinkMessage),
        /// Ring maintenance.
        2 => Ring(RingMessage<P>),
        /// Messages to overlay addresses.
        3 => Messaging(MessagingMessage),
        /// Subgroups.
        4 => Subgroup(SubgroupMessage<P>),
        /// Paths.
        5 => Path(PathMessage<P>),
        /// Messages between leaders.
        6 => Directory(DirectoryMessage<P>),
        /// Paths under the paper's policy.
        7 => Paper(PaperMessage<P>),
        /// Checks of direct connections.
        8 => Connectivity(ConnectivityReport),
        /// Closed codes of a circle.
        9 => Closing(ClosingMessage),
        /// Posts of a circle.
        10 => Topics(TopicMessage),
        /// The founder's limit on the members of a circle.
        11 => SizeLimit(SizeLimit),
        /// The sender serves without hiding.
        12 => OpenServer(OpenServer),
        /// Ways between last relays that cannot reach each other.
        13 => Detour(DetourMessage<P>),
        /// A leader compares its catalogue with a new neighbour.
        14 => CompareHeads(CompareHeads),
        /// The connection may soon close.
        15 => Parting(Parting),
        /// A member reaches only its leader.
        16 => Stranded(Stranded),
        /// The connection should stay.
        17 => ClaimConnection(ClaimConnection),
        /// Hidden messages on their way to the ring.
        18 => Flight(FlightMessage<P>),
    }
}

record! {
    /// Asks the receiver to take no first relay from the sender, who would see both ends of a stream to its own service.
    pub struct OpenServer {}
}

record! {
    /// The sender has no room for this connection, and keeps it alive no more (design D49).
    pub struct Parting {}
}

record! {
    /// The sender's application uses this connection too. The receiver must not close it, although it may have dialled it.
    pub struct ClaimConnection {}
}

record! {
    /// Tells the leader whether obstacles keep the sender from all other members. It can then relay for nobody.
    pub struct Stranded {
        /// 1: swarms refuse the connections. 2: only circuits with limits lead there. Without a known value, it is not stranded.
        1 => obstacle: Option<u8>,
    }
}

impl<P: Peer> Frame<P> {
    /// Encodes the frame.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_bytes(self)
    }

    /// Decodes a frame that fills `bytes` exactly. Callers should ignore and count [`WireError::UnknownKind`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        from_bytes(bytes)
    }

    /// Returns the length of the encoded frame.
    pub fn encoded_len(&self) -> usize {
        encoded_len(self)
    }

    /// Encodes the frame without copying its payload, for the libp2p binding.
    #[doc(hidden)]
    pub fn to_pieces(&self) -> Pieces {
        to_pieces(self)
    }

    /// Decodes like [`from_bytes`](Self::from_bytes), but shares `bytes` for a large payload, for the libp2p binding.
    #[doc(hidden)]
    pub fn from_shared(bytes: &Bytes) -> Result<Self, WireError> {
        from_shared(bytes)
    }

    /// Returns the lane that carries the frame.
    pub fn lane(&self) -> Lane {
        match self {
            Self::Flight(FlightMessage::Advert(_)) => Lane::Urgent,
            Self::Messaging(_)
            | Self::Flight(_)
            | Self::Topics(_)
            | Self::CompareHeads(_)
            | Self::Directory(DirectoryMessage::Catalogue(_))
            | Self::Subgroup(SubgroupMessage::Line(_)) => Lane::App,
            _ => Lane::Urgent,
        }
    }

    /// Returns whether a full lane may drop the frame, for the libp2p binding.
    ///
    /// Strangers can cause any number of these frames, and their senders retry. The loss of any other frame ends its link.
    #[doc(hidden)]
    pub fn is_best_effort(&self) -> bool {
        match self {
            Self::Link(_) | Self::Messaging(_) | Self::Paper(_) => true,
            Self::Flight(message) => !matches!(message, FlightMessage::Advert(_)),
            Self::Subgroup(message) => matches!(message, SubgroupMessage::Line(_)),
            Self::Path(message) => !matches!(
                message,
                PathMessage::Open(_) | PathMessage::Opened(_) | PathMessage::Broken(_) | PathMessage::Mended(_)
            ),
            Self::Directory(DirectoryMessage::Catalogue(message)) => matches!(message, CatalogueMessage::Page(_)),
            Self::Directory(message) => !matches!(message, DirectoryMessage::TableKey(_)),
            Self::Hello(_)
            | Self::Ring(_)
            | Self::Connectivity(_)
            | Self::Closing(_)
            | Self::Topics(_)
            | Self::SizeLimit(_)
            | Self::OpenServer(_)
            | Self::Detour(_)
            | Self::CompareHeads(_)
            | Self::Parting(_)
            | Self::Stranded(_)
            | Self::ClaimConnection(_) => false,
        }
    }

    /// Returns the name of the frame's part, for counters.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Hello(_) => "hello",
            Self::Link(_) | Self::Parting(_) | Self::ClaimConnection(_) => "link",
            Self::Ring(_) => "ring",
            Self::Messaging(_) | Self::Flight(_) => "messaging",
            Self::Subgroup(SubgroupMessage::Line(_)) => "line",
            Self::Subgroup(_) | Self::Closing(_) | Self::SizeLimit(_) | Self::Stranded(_) => "subgroup",
            Self::Path(_) | Self::OpenServer(_) | Self::Detour(_) => "path",
            Self::Directory(DirectoryMessage::Catalogue(_)) | Self::CompareHeads(_) => "catalogue",
            Self::Directory(_) => "directory",
            Self::Paper(_) => "paper",
            Self::Connectivity(_) => "connectivity",
            Self::Topics(_) => "topics",
        }
    }
}

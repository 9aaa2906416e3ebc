//! Events for the application.

use super::{CatalogueState, Passing, PostRecord, PublicationId, RangeWork, ShelfRow, TopicEntry};
use crate::address::{AddrRange, OverlayAddr};
use crate::context::Contact;

/// The purpose of a path. Each purpose has its own path (design D10).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Purpose {
    /// Announces publications and carries their downloads.
    Publishing,
    /// Carries searches.
    Searching,
    /// Carries this node's downloads.
    Downloading,
    /// A second path for publishing, if the policy asks for one ([`PathPolicy::with_second_path`](crate::PathPolicy::with_second_path)).
    PublishingAgain,
}

impl Purpose {
    /// Purposes for which every node has a path.
    pub const ALL: [Self; 3] = [Self::Publishing, Self::Searching, Self::Downloading];
}

/// An event for the application.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum Event<P> {
    /// The node has joined the ring.
    Subscribed {
        /// The node's overlay address.
        address: OverlayAddr,
        /// The range that the node owns.
        range: AddrRange,
    },
    /// The node has lost all ring neighbours. It tries to rejoin through known peers.
    Isolated,
    /// The node owns another range.
    RangeChanged {
        /// The range that it owns now.
        range: AddrRange,
        /// The range's epoch. It only grows (design D3).
        epoch: u64,
    },
    /// A message passes through a port with a forwarder. Decide with [`Command::Pass`](super::Command::Pass).
    Passing {
        /// Identifies the message in the decision.
        pass: u64,
        /// Message, request or response.
        kind: Passing,
        port: u16,
        /// The address it was sent to, before its translation for a copy. A response has the address of its request.
        to: OverlayAddr,
        /// The copy's number; 0 is the primary.
        copy: u8,
        /// The message.
        payload: Vec<u8>,
        /// The neighbour that delivered it, not the sender. Use it to share a queue fairly.
        from: P,
    },
    /// Work on a range. Send [`Command::RangeWorkDone`](super::Command::RangeWorkDone) when the handler has finished.
    RangeWork {
        work: u64,
        /// The work itself.
        what: RangeWork,
    },
    /// The subgroup, its leader or this node's role changed.
    SubgroupChanged {
        subgroup: OverlayAddr,
        leader: P,
        /// Whether this node leads it.
        is_leader: bool,
        /// Number of members, including the leader.
        members: usize,
    },
    /// A path is ready.
    PathReady(Purpose),
    /// A path broke, and the node rebuilds it.
    PathLost(Purpose),
    /// Members have replaced the paths that may have a slow relay. A stream keeps its relays, so open a long one again.
    FasterPaths,
    /// A leader holds this publication. This ends when the publishing path breaks.
    Held(PublicationId),
    /// The first relays in use. Save the whole list for the next start: its last entry may repeat a relay, to record how it was drawn.
    FirstRelays(Vec<(OverlayAddr, P)>),
    /// A member to save as a known peer for the next start.
    Known(Contact<P>),
    /// The friends, removals or closings of this node's circle have changed. Save these bytes for [`Circle::new`](crate::circle::Circle::new).
    CircleMemory(Vec<u8>),
    /// A message (UD) for a port's receiver.
    Delivered {
        port: u16,
        /// The address it was sent to, before its translation for a copy.
        to: OverlayAddr,
        /// The copy's number; 0 is the primary.
        copy: u8,
        /// The message.
        payload: Vec<u8>,
        /// The neighbour that delivered it, not the sender. Use it to share a queue fairly. `None` for this node's own messages.
        from: Option<P>,
    },
    /// A request (REQ) for a port's receiver. Answer with [`Command::Respond`](super::Command::Respond).
    Asked {
        /// Identifies the request in the answer.
        ask: u64,
        port: u16,
        /// The address it was sent to, before its translation for a copy.
        to: OverlayAddr,
        /// The copy's number; 0 is the primary.
        copy: u8,
        /// The request.
        payload: Vec<u8>,
        /// The neighbour that delivered it, not the requester. Use it to share a queue fairly. `None` for this node's own requests.
        from: Option<P>,
    },
    /// This leader has a new row for the index.
    RowAdded {
        row: u64,
        /// The announced payload.
        payload: Vec<u8>,
    },
    /// This leader has removed a row.
    RowRemoved { row: u64 },
    /// This node no longer leads, so all rows are gone.
    RowsCleared,
    /// Rows of the catalogue have come, changed or gone.
    ShelfChanged {
        /// The subgroup whose leader holds them.
        subgroup: OverlayAddr,
        /// New rows. Each replaces the one with its number.
        added: Vec<ShelfRow>,
        /// The numbers of removed rows.
        removed: Vec<u64>,
    },
    /// The catalogue covers more or less of the network now.
    CatalogueState(CatalogueState),
    /// Relay at most so many bytes of streams in a second, so that the line stays usable. `None` means no limit.
    RelayRate(Option<u64>),
    /// A search for this leader's index. Answer with [`Command::DirectoryAnswer`](super::Command::DirectoryAnswer) within a second.
    DirectoryAsked {
        /// Identifies the search in the answer.
        ask: u64,
        /// The query in the application's own format. The node has not validated it.
        query: Vec<u8>,
        /// Most rows to return.
        limit: u16,
    },
    /// The link for [`Command::AnnounceOpenly`](super::Command::AnnounceOpenly) has broken. The node sets up another one.
    OpenPathLost,
    /// A post has appeared, or a withdrawal has taken the place of one.
    PostAdded {
        entry: TopicEntry,
        /// Its place in the topic: about the milliseconds since 1970 at which it appeared. A member can forge it.
        order: u64,
    },
    /// The posts whose [first day](TopicEntry::find_first_day) lies before this one are gone.
    PostsExpired { oldest_day: u32 },
    /// Write these records, and then do the deletions. Answer with [`Command::PostsSaved`](super::Command::PostsSaved).
    SavePosts { number: u64, records: Vec<PostRecord> },
    /// This holder has released the batch of this time, in seconds since 1970, with all earlier ones.
    BatchReleased(u64),
    /// The next `PostAdded` has this position. Positions grow in the order of arrival, and a saved post keeps its own.
    PostPosition(u64),
    /// Names each run of this node, with the first position that it has given out. The present run is the last.
    PostRuns {
        runs: Vec<(u64, u64)>,
        /// Whether it follows the posts of [`Command::RestorePosts`](super::Command::RestorePosts).
        is_restored: bool,
    },
    /// The post or withdrawal with this id has expired.
    PostExpired([u8; 16]),
    /// Whether this node has loaded the posts that the other members had when it met them.
    PostsCaughtUp(bool),
    /// This holder was off at so many batches in a row.
    BatchesMissed(u64),
    /// Whether the catalogue has all that the leader has named over the present link. It is false at first.
    CatalogueCaughtUp(bool),
    /// The node has become a client, or has taken a range again (design D48).
    ClientMode(bool),
    /// A peer that the application has named has made way for others in the full list of known peers.
    KnownPeerDropped(P),
    /// Other members than before can relay for the node, although its subgroups have the same members.
    RelaysChanged,
    /// A peer has no room for its connection to this node, and may soon close it. The peer is still alive then.
    Parting(P),
    /// A peer's application uses the connection too, so NEBLO must not close it.
    ConnectionClaimed(P),
    /// A hidden message has failed, because this peer runs a release without flights.
    MustUpgrade(P),
    /// Callers reach this node's service at this contact.
    ExitContact(Contact<P>),
    /// Somebody has called this node's service. [`Command::AnswerExitCall`](super::Command::AnswerExitCall) takes the answer.
    ExitCalled {
        /// Identifies the call.
        flight: u64,
        /// The caller's bytes.
        payload: Vec<u8>,
    },
}

/// A snapshot of a node for people and monitoring.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The overlay address, once joined.
    pub address: Option<OverlayAddr>,
    /// The range that this node owns.
    pub range: Option<AddrRange>,
    /// Length of the successor list.
    pub successors: usize,
    /// The peers on that list, as the bytes of their ids. In a small network, these are all others.
    pub neighbours: Vec<Vec<u8>>,
    /// Number of known fingers.
    pub fingers: usize,
    /// The home subgroup.
    pub subgroup: Option<OverlayAddr>,
    /// Whether this node leads it.
    pub is_leader: bool,
    /// Its leader, as the bytes of the peer id.
    pub leader: Option<Vec<u8>>,
    /// Number of members in the home subgroup, including the leader.
    pub members: usize,
    /// This node's rank among the candidates for leader, from 1. `None` for a leader.
    pub candidate: Option<usize>,
    /// Members of the subgroup in which this node publishes and searches. A leader does so as a guest elsewhere.
    ///
    /// In a circle, this field and the next count people.
    pub anonymity_set: usize,
    /// Peers among which this node has drawn its first relay, or the possible ones if these are fewer now. Neither this node nor the
    /// leader counts.
    pub carriers: usize,
    /// Whether this node can publish and search now.
    pub ready: bool,
    /// Number of leaders that this leader knows.
    pub leaders: usize,
    /// Purposes with a ready path.
    pub paths_ready: Vec<Purpose>,
    /// Purposes whose path is being set up.
    pub paths_building: Vec<Purpose>,
    /// Purposes whose path starts on demand or at a random time ([`PathPolicy::with_search_anew`](crate::PathPolicy::with_search_anew)).
    pub paths_later: Vec<Purpose>,
    /// Number of path links that this node relays.
    pub relayed_paths: usize,
    /// Number of streams that this node relays.
    pub relayed_streams: usize,
    /// Number of publications that this node offers.
    pub publications: usize,
    /// Number of those that a leader has confirmed on the current path.
    pub publications_held: usize,
    /// Number of rows in this leader's directory.
    pub rows: usize,
    /// Rows of the leader's table that this candidate stores, sealed (design D20). It can read them only as the next leader.
    pub copied_rows: usize,
    /// Counters by name, such as frames, bytes and drops.
    pub counters: Vec<(&'static str, u64)>,
}

impl Status {
    /// Whether this node can publish and search: all paths that it starts with are ready.
    ///
    /// A leader starts its paths on demand, as a guest in another subgroup.
    pub fn has_paths(&self) -> bool {
        // A ready publishing path is enough, even while others are being set up.
        self.paths_ready.contains(&Purpose::Publishing) || self.is_leader && self.paths_building.is_empty()
    }
}

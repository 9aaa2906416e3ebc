//! Answers to commands.

use std::io::ErrorKind;
use std::time::Duration;

use super::limit::{Limit, SHORT_PAUSE};
use super::{Cause, Details, Hit, Obstacle, Ownership, PublicationId, Refusal, Status};
use crate::address::OverlayAddr;
use crate::circle::CircleStatus;

/// Why a command failed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// This node has no next hop for the request.
    #[error("no route: this node is not a member of the ring, or has lost its neighbours")]
    NoRoute,
    /// The owner has no receiver on the port. Any member may own an address, so all members must run the same program.
    #[error("the owner of the address has no receiver on this port: all members must run the same program")]
    NoReceiver,
    /// The receiver refused.
    #[error("the receiver refused the request")]
    Refused,
    /// A forwarder suppressed the message.
    #[error("a forwarder on the way suppressed it")]
    Suppressed,
    /// A peer on the way died before the answer came back.
    #[error("a peer on the way died before the answer came back")]
    NextHopDied,
    /// A peer on the way has more requests or bytes than it takes.
    #[error("a peer on the way is overloaded: try again in a second")]
    Overloaded,
    /// The call has reached a limit of NEBLO. [`retry_after`](Self::retry_after) says when to try again.
    #[error("{}: {}", .0, .0.advise())]
    LimitReached(#[source] Limit),
    /// No answer came in time.
    #[error("no answer came in time")]
    TimedOut,
    /// An argument is out of bounds. The text names it.
    #[error("invalid argument: {0}")]
    Invalid(&'static str),
    /// None of the known peers answered and let this node join.
    #[error("none of the known peers let us in: are they running, on this network, and reachable from here?")]
    NoBootstrap,
    /// This node has joined already, or is joining.
    #[error("already subscribed")]
    AlreadySubscribed,
    /// The application told the node to leave before it had joined.
    #[error("the node left before it had joined the ring")]
    Left,
    /// The subgroup is too small to hide this node.
    #[error(
        "those who are online count as {members} of the 4 people needed: wait for more, or allow weak anonymity, which lets the \
         others tell what you do; in a circle, all computers behind one of the founder's invitation codes count as one"
    )]
    TooWeak {
        /// Current number of members. In a circle, it counts people.
        members: usize,
    },
    /// The node is not a member of a ring.
    #[error("this node is not a member of a ring yet: subscribe first")]
    NotSubscribed,
    /// Too few subgroup members for any path.
    #[error("nobody else is online, and a path takes two nodes: wait for another")]
    TooFew {
        /// Current number of members.
        members: usize,
    },
    /// The node leads one of several subgroups, and the others are too small to hide it. The leader of the only subgroup hides in that.
    #[error(
        "this node leads one of several subgroups, and the others are too small to hide it: let another node do this, wait for \
         more peers, or allow weak anonymity, which lets the others tell what you do"
    )]
    LeadsAlone,
    /// No leader knows a service of this name, or its node is off.
    #[error("nobody serves this")]
    NotFound,
    /// The behaviour does not answer.
    #[error("the node does not answer: is its swarm being polled?")]
    NotPolled,
    /// No path was ready in time.
    #[error("no anonymous path was ready in time")]
    NoPath,
    /// The leader does not know this publication, or no longer does.
    #[error("the leader no longer knows this publication")]
    Gone,
    /// A peer on the way refused the stream.
    #[error("the stream was refused: {0}")]
    StreamRefused(#[source] Refusal),
    /// The node shut down.
    #[error("the node has shut down")]
    Closed,
    /// The member that serves it in the open is this node's first relay too.
    #[error(
        "the member that serves it is also this node's first relay, and would learn who asks: try another, or allow weak anonymity"
    )]
    ServerIsFirstRelay,
    /// Topics need a circle. In an open network, anybody could fill them.
    #[error("topics need a circle, with the usual path policy")]
    NoCircle,
    /// No member that is here holds posts for this node's schedule of batches.
    #[error("no member that is online holds posts for the next batch")]
    NoHolder,
    /// This node's storage has refused a post for later.
    #[error("this node cannot save the post: check its disk")]
    NotSaved,
    /// The leader or holder has another date, or expects another batch.
    #[error("the member that takes the post has another time: check the clocks")]
    ClocksDiffer,
    /// A holder may have the post, and has not confirmed its withdrawal.
    #[error("the post may still appear: a member that may hold it has not confirmed the withdrawal")]
    Unconfirmed,
    /// This node's code was closed or taken back before it came.
    #[error("the circle refuses this code, because it was closed or taken back: ask for a new one")]
    CodeRefused,
    /// Somebody has taken back a code through which this member came.
    #[error("this node was removed from its circle: ask for a new code")]
    Removed,
    /// As many computers are online as the circle has room for.
    #[error(
        "the circle is full: this node gets in when another computer goes offline, or when the founder raises the limit, which is 75 \
         by default and 150 at most"
    )]
    CircleFull,
    /// A withdrawal's token has no checksum, and no member that is online knows its post.
    #[error("nobody who is online knows this post: check the token, and that it is for this circle")]
    UnknownPost,
    /// The call reads the catalogue, and a network with the paper's paths has none.
    #[error("this needs the catalogue, which a network with the paper's path policy lacks: dial an address, or search")]
    NoCatalogue,
    /// The subgroup has members, but this node can connect to too few of them.
    #[error("too few relays to hide among ({relays} can be used): {obstacle}")]
    #[non_exhaustive]
    TooFewRelays {
        /// Number of members that it can use as relays.
        relays: usize,
        /// The reason why it cannot use the others.
        #[source]
        obstacle: Obstacle,
    },
    /// The receiver has answered "not yet" until the time was over.
    #[error("the owner of the address cannot answer yet: its data may still be on the way")]
    NotYet,
    /// The node has left, but no other node has all of its data. If a range handler has failed, the source is its error.
    #[error("the node has left without handing all its data over: {0}")]
    DataLeftBehind(#[source] Cause),
    /// Exits may have got the message, and none has published it in time.
    #[error("the message has not appeared in the topic: the exits or the relays drop it")]
    NotPublished,
    /// No known peer let this node join, and it has refused some because their release is too old for this network.
    #[error("known peers run a release that is too old for this network: their users must upgrade")]
    OutdatedPeers,
    /// A leader may still list a publication that this node has withdrawn.
    #[error("a withdrawn publication may still be listed: no leader has confirmed that its row is gone")]
    StillListed,
    /// Only leaders could answer a search, and its caller has not allowed to ask them.
    #[error("the catalogue is partial: allow asking leaders, who then read the words of the search")]
    PartialCatalogue,
    /// The topic has had a message with the same id.
    #[error("the topic has had this message already")]
    AlreadyPublished,
    /// The call needs anonymous paths, and this node joins no subgroup.
    #[error("this needs anonymous paths, which a node with `with_subgroups(false)` lacks")]
    NoSubgroups,
}

impl Failure {
    /// Returns whether the same call can succeed later, because the cause lies with the network or with another node that comes and goes.
    ///
    /// Pause before you try again. If it is false, the program or a user must change something first.
    pub fn is_retryable(&self) -> bool {
        self.classify().1
    }

    /// Returns how long to wait before the next try, if a limit has refused the call.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::LimitReached(limit) => limit.retry_after(),
            Self::Overloaded | Self::StreamRefused(Refusal::Full) => Some(SHORT_PAUSE),
            _ => None,
        }
    }

    /// Returns its kind as an I/O error, and whether it is retryable.
    fn classify(&self) -> (ErrorKind, bool) {
        match self {
            Self::NotFound | Self::Gone | Self::UnknownPost | Self::StreamRefused(Refusal::Withdrawn) => {
                (ErrorKind::NotFound, true)
            }
            Self::TimedOut | Self::NotPublished => (ErrorKind::TimedOut, true),
            Self::Overloaded | Self::NotYet => (ErrorKind::ResourceBusy, true),
            Self::DataLeftBehind(_) => (ErrorKind::ConnectionAborted, false),
            Self::StreamRefused(Refusal::Full) => (ErrorKind::ConnectionRefused, true),
            Self::LimitReached(limit) => (ErrorKind::QuotaExceeded, limit.is_retryable()),
            Self::NotSaved => (ErrorKind::StorageFull, false),
            Self::NextHopDied
            | Self::NoHolder
            | Self::Unconfirmed
            | Self::StillListed
            | Self::StreamRefused(Refusal::Unknown | Refusal::Unreachable) => (ErrorKind::HostUnreachable, true),
            // A node that has not joined may be joining in another task.
            Self::NotSubscribed
            | Self::NoRoute
            | Self::NoPath
            | Self::NoBootstrap
            | Self::OutdatedPeers
            | Self::TooWeak { .. }
            | Self::TooFew { .. }
            | Self::CircleFull
            | Self::LeadsAlone => (ErrorKind::NetworkUnreachable, true),
            Self::TooFewRelays { obstacle, .. } => (ErrorKind::NetworkUnreachable, obstacle.is_retryable()),
            Self::PartialCatalogue => (ErrorKind::PermissionDenied, false),
            Self::Refused | Self::Suppressed | Self::ServerIsFirstRelay | Self::CodeRefused | Self::Removed => {
                (ErrorKind::PermissionDenied, false)
            }
            Self::NoReceiver | Self::NoCircle | Self::NoCatalogue | Self::NoSubgroups => {
                (ErrorKind::Unsupported, false)
            }
            Self::Invalid(_) => (ErrorKind::InvalidInput, false),
            Self::StreamRefused(Refusal::Protocol) | Self::ClocksDiffer => (ErrorKind::InvalidData, false),
            Self::AlreadySubscribed | Self::AlreadyPublished => (ErrorKind::AlreadyExists, false),
            Self::Left | Self::Closed | Self::NotPolled => (ErrorKind::NetworkDown, false),
        }
    }
}

impl From<Limit> for Failure {
    fn from(limit: Limit) -> Self {
        Self::LimitReached(limit)
    }
}

/// Lets `?` pass a failure on in a function that returns `io::Result`. The error has the fitting kind, and `downcast` returns the failure.
impl From<Failure> for std::io::Error {
    fn from(failure: Failure) -> Self {
        Self::new(failure.classify().0, failure)
    }
}

/// The answer to a command.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum Answer {
    /// The command succeeded.
    Ok,
    /// The command failed.
    Failed(Failure),
    /// The node has joined the ring.
    Subscribed {
        /// The node's overlay address.
        address: OverlayAddr,
    },
    /// The response to a request.
    Response(Vec<u8>),
    /// Whether this node owns the address.
    Owns(Ownership),
    /// A leader has stored the publication.
    Announced(PublicationId),
    /// Some hits; more may follow.
    Hits {
        hits: Vec<Hit>,
        /// Leaders that have answered so far.
        answered: u32,
        /// Leaders that were asked.
        asked: u32,
    },
    /// No more hits will come.
    LookupEnded {
        /// Leaders that answered.
        answered: u32,
        /// Leaders that were asked.
        asked: u32,
    },
    /// A snapshot of the node.
    Status(Box<Status>),
    /// A snapshot of its circle, or `None` in an open network.
    Circle(Option<CircleStatus>),
    /// More facts about the node.
    Details(Box<Details>),
    /// The circle has an entry of a topic.
    Submitted(super::Submitted),
}

//! Everything that a node wants done.
//!
//! Streams take several steps:
//!
//! ```text
//! relay:      StreamAsked ─▶ StreamGranted ─▶ StreamEnded
//! publisher:  StreamAsked ─▶ StreamAccepted ─▶ StreamEnded
//! requester:  Command::Connect ─▶ StreamOpen ─▶ StreamEnded
//! ```
//!
//! `StreamAsked` and `StreamEnded` are inputs. Relay and publisher may answer `StreamRefused` instead. The requester gets that as an input.

use std::time::Duration;

use derive_where::derive_where;

use super::{Frame, Timer};
use crate::context::Contact;
use crate::interface::{Answer, Event, Lane, PublicationId, Refusal, StreamHeader, Token, Verdict};

/// An output of a node: something to carry out.
#[derive(Clone)]
#[derive_where(Debug; P)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum Output<P> {
    /// Send a frame. Dial the peer first if it is not connected and has known addresses.
    Send {
        /// The receiver.
        to: Contact<P>,
        /// The lane that carries it.
        lane: Lane,
        frame: Box<Frame<P>>,
    },
    /// Return `timer` after the time `after`.
    Arm {
        /// The delay.
        after: Duration,
        timer: Timer<P>,
    },
    /// Keep the connection to this peer open. Dial it if necessary.
    Hold(Contact<P>),
    /// Allow the connection to this peer to close when idle.
    Release(P),
    /// End the link to this peer and all streams over it, because the peer is dead or broke the protocol.
    Disconnect(P),
    /// Join or leave the leaders' multicast.
    MulticastMember(bool),
    /// Start or stop multicast on connections to this neighbour, another leader.
    MulticastLink {
        /// The neighbour.
        peer: P,
        /// Whether to use multicast.
        on: bool,
    },
    /// Send these bytes to all leaders.
    MulticastPublish(Vec<u8>),
    /// Decides whether to forward a multicast message.
    MulticastVerdict {
        message: u64,
        /// The neighbour that delivered it.
        from: P,
        verdict: Verdict,
    },
    /// Open a stream to `next` and join the requested one to it.
    StreamGranted {
        /// The stream's id from `StreamAsked`.
        stream: u64,
        /// The next hop.
        next: Contact<P>,
        /// The request to `next`.
        header: StreamHeader,
    },
    /// Hand the stream to the application, because it ends here.
    StreamAccepted {
        /// The stream's id from `StreamAsked`.
        stream: u64,
        /// The publication that the requester wants.
        publication: PublicationId,
        /// The secret half of the publication's X25519 key.
        #[derive_where(skip)]
        secret: [u8; 32],
    },
    /// Open a stream to deliver a publication, under the paper's policy. The application gets it like a requested one.
    StreamDeliver {
        /// Identifies the stream until `StreamEnded`.
        stream: u64,
        /// The first hop.
        next: Contact<P>,
        /// The request to it.
        header: StreamHeader,
        publication: PublicationId,
        /// The secret half of the publication's X25519 key.
        #[derive_where(skip)]
        secret: [u8; 32],
    },
    /// Hand the stream to the `Connect` command that waits for it, under the paper's policy.
    StreamReceived {
        /// The stream's id from `StreamAsked`.
        stream: u64,
        /// The token of the command.
        token: Token,
    },
    /// Refuse the stream.
    StreamRefused {
        /// The stream's id from `StreamAsked`.
        stream: u64,
        reason: Refusal,
    },
    /// Open a stream for a `Connect` command. It replaces the command's earlier one.
    StreamOpen {
        /// The token of the command.
        token: Token,
        /// Identifies the stream until `StreamEnded`.
        stream: u64,
        /// The first relay.
        next: Contact<P>,
        /// The request to it.
        header: StreamHeader,
    },
    /// An event for the application.
    Event(Event<P>),
    /// The answer to a command.
    Done {
        /// The token of the command.
        token: Token,
        answer: Answer,
    },
}

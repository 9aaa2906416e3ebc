//! Everything that reaches a node.

use std::time::Duration;

use super::{Frame, Timer};
use crate::context::Time;
use crate::interface::{Command, Refusal, StreamHeader, Token};

/// An input of a node.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum Input<P> {
    /// A frame arrived from a connected peer.
    Received {
        /// The sender, authenticated by the connection.
        from: P,
        frame: Box<Frame<P>>,
    },
    /// A timer expired.
    Expired(Timer<P>),
    /// The timers that expire next are late by this much.
    Late(Duration),
    /// Stream bytes arrived from a peer. They prove that it is alive, as a frame does.
    Heard {
        /// The peer.
        from: P,
        /// When the last bytes arrived, never later than this input.
        at: Time,
    },
    /// A connection opened to a peer that does not number its links. For all others, send [`Command::BeginLink`].
    Connected(P),
    /// A connection to or from a peer uses this public transport address, a binary multiaddr.
    Remote { peer: P, address: Vec<u8> },
    /// The last connection to a peer closed. If this node held it and heard from the peer lately, the peer is dead.
    Disconnected(P),
    /// A connection to a peer closed, and its link goes on. Other connections may not notice a death for long.
    ConnectionLost(P),
    /// A peer has restarted and lost its state.
    Restarted(P),
    /// This node cannot dial a peer, or the peer lacks our protocol. Frames to it are lost, but it does not count as dead.
    Unreachable(P),
    /// A limit or an [obstacle](crate::interface::Obstacle) allows no connection to a peer now, so frames to it are lost.
    NoRoom(P),
    /// This node's own reachable transport addresses.
    Addresses(Vec<Vec<u8>>),
    /// The circuit relays through which others reach this node. It probes them, and disconnects from a dead one.
    CircuitRelays(Vec<P>),
    /// Bytes from the leaders' multicast. The node answers with [`Output::MulticastVerdict`](super::Output::MulticastVerdict).
    Multicast {
        /// Identifies the message in the verdict.
        message: u64,
        /// The neighbour that delivered it.
        from: P,
        bytes: Vec<u8>,
    },
    /// A neighbour requests a stream. The node answers with `StreamGranted`, `StreamAccepted` or `StreamRefused`.
    StreamAsked {
        /// Identifies the stream between node and swarm. The swarm counts from 0, the node from 2^63.
        stream: u64,
        /// The neighbour.
        from: P,
        /// Its request.
        header: StreamHeader,
    },
    /// A stream ended that this node had granted, accepted or opened.
    StreamEnded {
        stream: u64,
        /// Bytes carried in both directions together.
        bytes: u64,
    },
    /// A peer refused the stream of a `Connect` command, or it failed. The command still waits.
    StreamRefused {
        /// The token of the command.
        token: Token,
        reason: Refusal,
    },
    /// The application sent a command.
    Command(Command<P>),
}

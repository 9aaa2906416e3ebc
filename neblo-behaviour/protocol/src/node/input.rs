//! Everything that reaches a node.

use std::time::Duration;

use super::{Frame, Timer};
use crate::context::Time;
use crate::interface::{Command, Obstacle, Refusal, StreamHeader, StreamLoad, Token};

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
    /// A link to a peer has begun (design D46).
    LinkBegan(P),
    /// The peer of that link runs a release without flights.
    LacksFlights(P),
    /// A link has ended, but the peer may be alive. It has given this node up, or a frame was lost.
    LinkReset(P),
    /// How a peer is connected. It comes when the first connection opens, and when the answer changes.
    Route {
        peer: P,
        /// Whether one of the connections runs through no circuit relay.
        is_direct: bool,
    },
    /// Whether the transport of a link notices a dead connection by itself, as QUIC does. The node assumes that at first.
    KeepAlive { peer: P, has_keep_alive: bool },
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
    /// A limit or an [`Obstacle`] allows no connection to a peer now, so frames to it are lost.
    NoRoom(P),
    /// Why this node cannot connect to a peer. `None` clears the obstacle (design D49).
    Obstacle { peer: P, obstacle: Option<Obstacle> },
    /// Whether the swarm has room for further peers. The node assumes that at first.
    Room { has_room: bool },
    /// How many peers this node may keep at most. A leader sizes its subgroup by that.
    MaxPeers(Option<usize>),
    /// The swarm keeps the connection to this peer alive no more, for lack of room. The node tells the peer.
    ConnectionShed(P),
    /// The application here uses the connection that this peer has dialled. The node tells the peer.
    ConnectionShared(P),
    /// The machine is on another network, so the node measures its line again.
    NetworkChanged,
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
    /// How much the streams with a peer carry. It is `Heavy` at first, and must be that again for a peer that has gone.
    StreamLoad { peer: P, load: StreamLoad },
    /// The [limit for the line](crate::interface::Event::RelayRate) has held a relayed stream back.
    StreamHeldBack,
    /// The application sent a command.
    Command(Command<P>),
}

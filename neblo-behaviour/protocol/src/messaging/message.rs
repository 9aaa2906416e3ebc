//! The frames of messaging.

use super::Onion;
use crate::address::OverlayAddr;
use crate::codec::{Blob, choice, record};
use crate::context::Peer;
use crate::hashing::{finish, hasher};
use crate::interface::MAX_PAYLOAD;

/// A payload of at most 64 KiB.
pub type Payload = Blob<{ MAX_PAYLOAD }>;

/// Sorts a peer into one of four groups. A message can so avoid one peer as its forwarder, without naming it.
pub fn find_quarter<P: Peer>(peer: P) -> u8 {
    let [byte] = finish(hasher!("neblo 1 quarter").update(&peer.to_bytes()));
    byte % 4
}

record! {
    /// A one-way message (UD).
    pub struct Message {
        1 => port: u16,
        /// The address that the sender named. The copy may lie elsewhere.
        2 => to: OverlayAddr,
        /// The copy's number; 0 is the primary.
        3 => copy: u8,
        /// Remaining hops. The sender draws the first number, so that nobody can tell the distance to it.
        4 => hops: u8,
        5 => payload: Payload,
        /// How many predecessors back the message may still go. The last hop sets it when it expects the target here or before the
        /// receiver. The message then never goes around the ring again.
        6 => past: Option<u8>,
        /// The [quarter](find_quarter) of all peers that should not forward it. The first relay of its flight is one of them.
        7 => avoid: Option<u8>,
    }
}

record! {
    /// A request (REQ).
    pub struct Request {
        /// The id of the track at the last hop.
        1 => track: u64,
        2 => port: u16,
        3 => to: OverlayAddr,
        4 => copy: u8,
        5 => hops: u8,
        /// How long the requester still waits, in milliseconds.
        6 => wait: u32,
        /// Whether the receiver must answer even if it does not own the address. Only NEBLO's own ports may ask for this, to find
        /// fingers (design D6).
        7 => last: bool,
        8 => payload: Payload,
        /// The return path, in place of tracks. `track` is then 0.
        9 => onion: Option<Onion>,
        /// The same as in [`Message`].
        10 => past: Option<u8>,
        /// The same as in [`Message`].
        11 => avoid: Option<u8>,
    }
}

record! {
    /// The response to a request.
    pub struct Response {
        1 => track: u64,
        2 => payload: Payload,
        3 => onion: Option<Onion>,
    }
}

record! {
    /// Reports that no response will come.
    pub struct NoResponse {
        1 => track: u64,
        /// The reason. 1: no route, 2: no receiver, 3: refused, 4: next hop died, 5: overloaded, 6: suppressed by a forwarder,
        /// 7: not yet. Others count as refused.
        2 => reason: u8,
        3 => onion: Option<Onion>,
    }
}

choice! {
    /// Messages of the messaging part.
    pub enum MessagingMessage {
        0 => Message(Message),
        1 => Request(Request),
        2 => Response(Response),
        3 => NoResponse(NoResponse),
    }
}

//! Messages between the relays of a path.

use crate::address::OverlayAddr;
use crate::codec::{Blob, choice, record};
use crate::context::Contact;
use crate::leader_rpc::SEALED_SIZES;

/// Most relays of a path. The first knows the owner, the last knows the leader, and the middle one separates them.
pub const RELAYS: u8 = 3;

/// A sealed payload.
pub type Sealed = Blob<{ SEALED_SIZES[1] }>;

record! {
    /// Extends a path by one link. The receiver extends it further or, as the leader, completes it.
    pub struct Open {
        /// The path's random id on this link.
        1 => id: u64,
        2 => subgroup: OverlayAddr,
        /// The receiver's repair secret (design D11). The leader gets random bytes, or it could count the relays.
        3 => resume: [u8; 16],
        /// Most relays still to come, including the receiver: [`RELAYS`] to 1. The leader gets none. A relay that gets none tosses a
        /// coin.
        4 => left: Option<u8>,
    }
}

record! {
    /// Tells the previous hop that the path has reached the leader.
    pub struct Opened { 1 => id: u64 }
}

record! {
    /// Carries a sealed request towards the leader.
    pub struct Up {
        1 => id: u64,
        2 => sealed: Sealed,
        /// The ticket of the stream that the request asks for, on this link.
        3 => ticket: Option<[u8; 16]>,
    }
}

record! {
    /// Carries a sealed reply towards the path's owner.
    pub struct Down {
        1 => id: u64,
        2 => sealed: Sealed,
        /// The ticket of the stream that the reply announces, on this link.
        3 => ticket: Option<[u8; 16]>,
    }
}

record! {
    /// Reports a broken path, without a reason (the paper's RW failure notification).
    pub struct Broken {
        1 => id: u64,
        /// Whether it travels to the leader. Otherwise it travels to the owner.
        2 => up: bool,
    }
}

record! {
    /// The leader tells a last relay to expect a stream with this ticket.
    pub struct Expect { 1 => id: u64, 2 => ticket: [u8; 16] }
}

record! {
    /// The last relay confirms the ticket to the leader.
    pub struct Expecting { 1 => ticket: [u8; 16] }
}

record! {
    /// The leader tells a last relay to forward the stream with this ticket to `next`, under another ticket.
    pub struct Bind<P> {
        1 => id: u64,
        2 => ticket: [u8; 16],
        3 => next: Contact<P>,
        4 => next_ticket: [u8; 16],
        /// Whether an early stream may pass, because the requester expects `next_ticket`.
        5 => early: bool,
    }
}

record! {
    /// Tells the owner that a relay has repaired the path. Messages in transit may be lost.
    pub struct Mended { 1 => id: u64 }
}

choice! {
    /// The messages of paths.
    pub enum PathMessage<P> {
        0 => Open(Open),
        1 => Opened(Opened),
        2 => Up(Up),
        3 => Down(Down),
        4 => Broken(Broken),
        5 => Expect(Expect),
        6 => Expecting(Expecting),
        7 => Bind(Bind<P>),
        8 => Mended(Mended),
    }
}

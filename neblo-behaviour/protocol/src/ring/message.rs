//! Messages between ring members. No frame carries the overlay address of a finger (design D6).

use crate::address::{AddrRange, OverlayAddr};
use crate::codec::{Blob, List, choice, record};
use crate::context::Contact;

/// Longest successor list (r = 8, design D2).
pub const MAX_SUCCESSORS: usize = 8;

record! {
    /// A membership of a peer. A peer that joins again counts as another member.
    pub struct Principal<P> {
        /// Its overlay address.
        1 => address: OverlayAddr,
        /// A random number for this membership.
        2 => incarnation: u64,
        /// The peer.
        3 => contact: Contact<P>,
    }
}

impl<P: PartialEq> Principal<P> {
    /// Returns whether both are the same membership of the same peer.
    pub fn is(&self, other: &Self) -> bool {
        self.address == other.address && self.incarnation == other.incarnation && self.contact == other.contact
    }
}

record! {
    /// The start of a member's range. When the member dies, its successor inherits the range from there. The range before it may
    /// belong to somebody else.
    pub struct RangeStart<P> {
        1 => after: OverlayAddr,
        /// The member at that address.
        2 => owner: Option<Principal<P>>,
    }
}

record! {
    /// Asks the owner of an address to let the sender in there.
    pub struct Join<P> {
        1 => request: u64,
        2 => me: Principal<P>,
        /// Proof of a right to the address. Empty for now (design D1).
        3 => proof: Option<Blob<256>>,
        /// The highest epoch that the sender has seen. Its range gets a higher one (design D3).
        4 => epoch: Option<u64>,
    }
}

record! {
    /// Lets a new member in and gives it a range. The sender repeats this until the new member accepts.
    pub struct Joined<P> {
        /// The sender. It becomes the first successor, unless the roster names another one.
        2 => by: Principal<P>,
        /// The successors of `by`.
        3 => successors: List<Principal<P>, MAX_SUCCESSORS>,
        /// The new member's range starts after this address, and ends at its own.
        4 => after: OverlayAddr,
        /// The epoch of that range.
        5 => epoch: u64,
        /// All members, while the ring is small.
        6 => roster: Option<Roster<P>>,
        /// The new member's incarnation. It proves that the sender knows of the request to join.
        7 => incarnation: u64,
        /// The start of the predecessor's range, if known.
        8 => before: Option<RangeStart<P>>,
        /// The new member's predecessor. A member further back takes its place only after its death.
        9 => predecessor: Option<Principal<P>>,
    }
}

record! {
    /// Refuses a request to join.
    pub struct NotJoined<P> {
        1 => request: u64,
        /// The peer to ask instead. Without one, try again.
        2 => ask: Option<Contact<P>>,
        /// The sender does not own the address. Locate the owner again.
        3 => not_owner: bool,
    }
}

record! {
    /// All members of a small ring, in order of joining. Only the first one, the founder, changes the list.
    pub struct Roster<P> {
        /// Grows when another founder takes over.
        1 => term: u64,
        /// Grows with each change.
        2 => version: u64,
        3 => members: List<Principal<P>, { MAX_SUCCESSORS + 1 }>,
        /// Whether the ring has reached r + 1 members. From then on, it follows Zave's rules.
        4 => open: bool,
        /// The member that has to let the newest one in. The founder accepts nobody else until then.
        5 => owner: Option<OverlayAddr>,
        /// The highest epoch that the founder has seen.
        6 => epoch: Option<u64>,
    }
}

record! {
    /// Asks a member for its neighbours.
    pub struct Ask {
        1 => request: u64,
        /// A digest of the last answer. The receiver may ignore it, and answer in full.
        2 => known: Option<u64>,
    }
}

record! {
    /// A member's neighbours, or "busy" while they are changing (Zave's rule 6).
    pub struct Neighbours<P> {
        1 => request: u64,
        2 => busy: bool,
        /// The sender. Absent if it is not a member.
        3 => me: Option<Principal<P>>,
        4 => predecessor: Option<Principal<P>>,
        5 => successors: List<Principal<P>, MAX_SUCCESSORS>,
        /// Whether the ring has outgrown its roster.
        6 => open: bool,
        /// The highest epoch that the sender has seen.
        7 => epoch: Option<u64>,
        /// The start of the predecessor's range, if known.
        8 => before: Option<OverlayAddr>,
        /// The founder's address, while the ring is small.
        9 => founder: Option<OverlayAddr>,
        /// The answer is the same as the one with the digest in the question. It then has no other fields, and this node ignores it.
        10 => same: bool,
    }
}

record! {
    /// Tells a member that the sender may be its predecessor. In a small ring, it tells the founder that the sender has joined.
    pub struct Notify<P> {
        1 => me: Principal<P>,
        /// The highest epoch that the sender has seen.
        2 => epoch: Option<u64>,
        /// The start of the sender's range.
        3 => start: Option<RangeStart<P>>,
    }
}

record! {
    /// Asks the predecessor to stabilise now, or tells neighbours that the sender leaves. The receiver adopts nothing from it.
    pub struct Nudge {
        1 => leaving: bool,
    }
}

record! {
    /// Gives the receiver a range. The sender repeats this until the receiver accepts or refuses.
    ///
    /// The sender leaves, or has found the receiver in its own range. The latter happens when two rings merge, or when members have
    /// declared a living receiver dead.
    pub struct Give<P> {
        1 => by: Principal<P>,
        /// The new owner's incarnation.
        2 => incarnation: u64,
        3 => range: AddrRange,
        /// The epoch of the new owner's range.
        4 => epoch: u64,
        /// The start of the range before this one, if known.
        5 => before: Option<RangeStart<P>>,
        /// The predecessor of a leaving member, as in [`Joined`].
        6 => predecessor: Option<Principal<P>>,
    }
}

record! {
    /// A step of a handover. The new owner's incarnation and the epoch identify it (design D3).
    pub struct HandoverStep {
        1 => incarnation: u64,
        2 => epoch: u64,
    }
}

record! {
    /// Announces an epoch to the first successor, which passes it on.
    #[derive(Copy)]
    pub struct Hear {
        1 => epoch: u64,
        /// How many members should still hear of it, including the receiver.
        2 => hops: u8,
    }
}

choice! {
    /// The messages of the ring.
    pub enum RingMessage<P> {
        0 => Join(Join<P>),
        1 => Joined(Joined<P>),
        2 => NotJoined(NotJoined<P>),
        3 => Roster(Roster<P>),
        4 => Ask(Ask),
        5 => Neighbours(Neighbours<P>),
        6 => Notify(Notify<P>),
        7 => Nudge(Nudge),
        8 => Give(Give<P>),
        /// The new owner accepts the range.
        9 => Accepted(HandoverStep),
        /// The new owner refuses the range.
        10 => Refused(HandoverStep),
        /// The old owner has sent all data of the range. It repeats this until the new owner confirms it.
        11 => Migrated(HandoverStep),
        /// The new owner confirms `Migrated`.
        12 => Settled(HandoverStep),
        /// A member's epoch on its way to the end of the successor list.
        13 => Hear(Hear),
        /// The answer: all these successors know the epoch.
        14 => Heard(Hear),
        /// The data of the range still flows. The new owner goes on waiting for `Migrated`.
        15 => Migrating(HandoverStep),
    }
}

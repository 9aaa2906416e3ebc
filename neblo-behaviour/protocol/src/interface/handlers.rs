//! Handlers: their kinds, a forwarder's decisions, and work on ranges (NEBLO paper §4.2, §4.3).

use super::{Failure, MAX_COPIES};
use crate::address::AddrRange;

/// First port for applications. NEBLO reserves the ports below: applications can neither send to them nor handle them.
pub const FIRST_USER_PORT: u16 = 1_024;

/// The owners of an address that receive a message.
///
/// Copies lie evenly around the ring, wherever its members are. In a small ring one member may own several copies. With 8 members,
/// about 1 address in 300 has one owner for three copies. With 64 members that practically never happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Recipients {
    /// The primary owner and the next secondary ones, 1 to 8 in all (`copies` in NEBLO paper §4.1).
    First(u8),
    /// The owner of one copy, 0 to 7. Copy 0 is the primary.
    Only(u8),
}

impl Recipients {
    /// Returns the numbers of the copies.
    ///
    /// # Errors
    ///
    /// [`Failure::Invalid`] if the copies do not exist.
    pub fn copies(self) -> Result<std::ops::Range<u8>, Failure> {
        match self {
            Self::First(count @ 1..=MAX_COPIES) => Ok(0..count),
            Self::First(_) => Err(Failure::Invalid("copies must be 1 to 8")),
            Self::Only(copy) if copy < MAX_COPIES => Ok(copy..copy + 1),
            Self::Only(_) => Err(Failure::Invalid("there are copies 0 to 7")),
        }
    }
}

impl From<u8> for Recipients {
    fn from(copies: u8) -> Self {
        Self::First(copies)
    }
}

/// The handlers of a port. Each works without the others (NEBLO paper §4.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum HandlerKind {
    /// Receives messages (UD).
    MessageReceiver,
    /// Receives requests (REQ) and answers them.
    RequestReceiver,
    /// Sees messages (UD) in transit.
    MessageForwarder,
    /// Sees requests (REQ) in transit.
    RequestForwarder,
    /// Sees responses (RES) in transit.
    ResponseForwarder,
}

/// A forwarder's decision.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[doc(alias("forwarding decision"))]
pub enum Passage {
    /// Forward the message with this payload.
    Forward(Vec<u8>),
    /// Drop the message. The requester gets [`Failure::Suppressed`].
    Suppress,
    /// Drop the message and answer with this response instead. For a message (UD) this equals `Suppress`.
    Answer(Vec<u8>),
}

/// The kind of a message in transit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Passing {
    /// A message (UD).
    Message,
    /// A request (REQ).
    Request,
    /// A response (RES).
    Response,
}

/// The copy that a peer owns of a range's addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// The addresses themselves.
    Primary,
    /// Copy 1 to 7 of them.
    Secondary(u8),
}

impl Role {
    /// Returns the role of copy 0 to 7.
    pub fn of_copy(copy: u8) -> Self {
        if copy == 0 { Self::Primary } else { Self::Secondary(copy) }
    }

    /// Returns the number of the copy.
    pub fn copy(self) -> u8 {
        match self {
            Self::Primary => 0,
            Self::Secondary(copy) => copy,
        }
    }
}

/// Tells the old owner to send its data for a range to the new owner (NEBLO paper §4.3).
///
/// The application gets one for each copy. `range` holds original addresses: send copy `role` of address A if `range.contains(A)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Migration {
    /// The original addresses.
    pub range: AddrRange,
    /// The epoch of the new owner's range.
    pub epoch: u64,
    /// The copy that moved.
    pub role: Role,
}

/// Tells owners to restore copy `lost` of a range whose owner died (NEBLO paper §4.3).
///
/// The new owner gets it with `role` equal to `lost`. The owners of the other copies get it with their own role. `range` holds
/// original addresses, as in [`Migration`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Regeneration {
    /// The original addresses.
    pub range: AddrRange,
    /// The epoch of the new owner's range.
    pub epoch: u64,
    /// The copy that this peer owns.
    pub role: Role,
    /// The copy that was lost.
    pub lost: u8,
}

/// Work on a range for the application's handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RangeWork {
    /// Migration, at the old owner.
    Migration(Migration),
    /// Regeneration, at the new owner and at the owners of the other copies.
    Regeneration(Regeneration),
}

/// Whether this peer owns an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ownership {
    /// This peer owns it.
    Yes,
    /// This peer does not own it.
    No,
    /// Ownership is changing. The address is being handed over, its data is still arriving, the heirs have not confirmed the new
    /// epoch, or this peer is leaving.
    Changing,
}

//! The frames of flights.

use crate::address::AddrRange;
use crate::codec::{Blob, List, choice, record};
use crate::context::{Addresses, Contact};
use crate::interface::MAX_PAYLOAD;

/// Slots in each flight: two relays and the exit.
pub const SLOTS: usize = 3;
/// Bytes of a sealed slot. It has room for a contact with the four addresses of a member's statement.
pub const SLOT_SIZE: usize = 384;
/// Sizes of an encrypted cargo. The largest holds a full payload with its request.
pub const CARGO_SIZES: [usize; 9] = [512, 1_024, 2_048, 4_096, 8_192, 16_384, 32_768, 65_536, MAX_CARGO];
const MAX_CARGO: usize = MAX_PAYLOAD + 1_024;
/// Most peers that an [`Advert`] names.
pub const MAX_LINKS: usize = 32;
/// Most peers that it suggests to a client.
pub const MAX_SUGGESTIONS: usize = 8;

/// An [`Instruction`], sealed to one hop.
pub type Slot = Blob<SLOT_SIZE>;
/// A message or an answer, encrypted between sender and exit.
pub type Cargo = Blob<MAX_CARGO>;
/// The hash of a peer with its key.
pub type Fingerprint = [u8; 16];

record! {
    /// Tells a neighbour what it needs to draw routes. Each advert replaces the last one.
    pub struct Advert<P> {
        /// The sender's X25519 key for slots.
        1 => key: [u8; 32],
        /// The sender's range. A client has none.
        2 => range: Option<AddrRange>,
        /// The sender's neighbours.
        3 => links: List<Fingerprint, MAX_LINKS>,
        /// Whether the sender has chosen the receiver as a neighbour. If neither has chosen the other, both forget their adverts.
        4 => is_chosen: bool,
        /// Whether a program uses this ring. The receiver then chooses neighbours too.
        5 => is_awake: bool,
        /// Further neighbours for a client that has chosen the sender: its successors, and then other clients.
        6 => suggestions: List<Contact<P>, MAX_SUGGESTIONS>,
        /// Where other clients reach the sender, if it is a client.
        7 => addresses: Addresses,
    }
}

record! {
    /// Carries a cargo to the next hop.
    pub struct Flight {
        /// The flight's random id on this link. A flight that expects no answer has none.
        1 => id: Option<u64>,
        /// The receiver opens the first slot. A relay then moves it to the end, so that no hop can tell its position.
        2 => slots: List<Slot, SLOTS>,
        3 => cargo: Cargo,
    }
}

record! {
    /// Carries the exit's answer to the previous hop.
    pub struct Reply { 1 => id: u64, 2 => cargo: Cargo }
}

record! {
    /// Tells the previous hop that no reply will come.
    pub struct Lost {
        1 => id: u64,
        /// Whether a hop had no room. Otherwise, a hop has gone or could not open its slot.
        2 => is_overloaded: bool,
    }
}

choice! {
    /// The messages of flights.
    pub enum FlightMessage<P> {
        0 => Advert(Advert<P>),
        1 => Flight(Flight),
        2 => Reply(Reply),
        3 => Lost(Lost),
    }
}

record! {
    /// Tells a relay where to send the flight.
    pub struct Relay<P> {
        1 => next: Contact<P>,
        /// Seconds for which a reply may come.
        2 => wait: u8,
    }
}

record! {
    @secret
    /// Tells the exit to open the cargo.
    pub struct Unload {
        1 => cargo_key: [u8; 32],
        2 => reply_key: [u8; 32],
        /// The same as in [`Relay`].
        3 => wait: u8,
    }
}

choice! {
    /// The content of a slot.
    pub enum Instruction<P> {
        0 => Relay(Relay<P>),
        1 => Unload(Unload),
    }
}

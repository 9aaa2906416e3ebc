//! Inputs, events and timers of the ring.

use super::{Principal, RingMessage};
use crate::address::{AddrRange, OverlayAddr};
use crate::context::Contact;

/// Timers of the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RingTimer {
    /// Ask the first successor.
    Stabilise,
    /// Abandon this unanswered question.
    AbandonQuestion(u64),
    /// Ask again after the answer "busy".
    RetryBusy(u64),
    /// Retry the join.
    RetryJoin(u64),
    /// Remove the newest member of a small ring, by its incarnation, if nobody has let it in. Then let it join again.
    RemoveNewcomer(u64),
    /// Repeat unanswered offers and `Migrated`.
    RepeatOffers,
    /// Restore the missing data of the incoming range with this epoch, unless that data still flows.
    RestoreData(u64),
    /// Inherit the pending range, if no member has appeared in it.
    InheritPending(u64),
    /// Repeat this epoch, if the successors have not confirmed it.
    RepeatEpoch(u64),
    /// Forget this forwarded epoch, which nobody has confirmed.
    ForgetEpoch(u64),
}

/// Events of the ring.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum RingEvent<P> {
    /// Locate the owner of this address through a known peer, then call [`Ring::send_join`](super::Ring::send_join).
    Locate(OverlayAddr),
    /// This peer has joined.
    Joined,
    /// This member's range has changed.
    Range { range: AddrRange, epoch: u64 },
    /// Another member has accepted a range. Send it the data (design D4), then call
    /// [`Ring::on_data_sent`](super::Ring::on_data_sent).
    HandedOver {
        range: AddrRange,
        /// The epoch of the new owner's range.
        epoch: u64,
    },
    /// This member has inherited a range from a dead owner. Restore its data (design D4).
    Inherited {
        range: AddrRange,
        /// The epoch of this member's range.
        epoch: u64,
    },
    /// This member has left the ring. A peer that was still joining emits nothing.
    Left,
    /// This member has lost all neighbours.
    Isolated,
    /// This small ring merges into another one. Join that ring through this member. [`RingEvent::HandedOver`]
    /// follows for the old range.
    Dissolved(Contact<P>),
    /// A member to remember as a known peer.
    Seen(Contact<P>),
}

/// The methods of [`Ring`](super::Ring) as values.
// Nobody stores inputs, so a box would cost more than the space.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum RingInput<P> {
    /// Create a new ring.
    CreateRing {
        /// This peer's new place.
        me: Principal<P>,
    },
    /// Join a ring. [`RingEvent::Locate`] follows.
    Join {
        /// This peer's new place.
        me: Principal<P>,
    },
    /// The owner of the new member's address.
    Located(Contact<P>),
    /// Nobody has found the owner.
    NotLocated,
    /// Leave the ring. The successor gets the range, then [`RingEvent::Left`] follows.
    Leave,
    /// The application has sent all data of the range that another member accepted with this epoch.
    Migrated { epoch: u64 },
    /// The owner of this member's address in another ring of the same network.
    OtherRing(Contact<P>),
    /// A message.
    Received(P, RingMessage<P>),
    /// A timer.
    Expired(RingTimer),
    /// This peer is dead.
    Dead(P),
    /// This peer's own transport addresses have changed.
    Contact(Contact<P>),
}

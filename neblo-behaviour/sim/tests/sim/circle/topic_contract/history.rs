//! Records the calls and sightings of a circle's programs. Times are true seconds since 1970.

use std::collections::{BTreeMap, BTreeSet};

use neblo_protocol::interface::Failure;

pub(super) const DAY: u64 = 86_400;

/// Seconds in which a batch appears.
pub(super) const RELEASED_WITHIN: u64 = 60;

pub(super) type Id = [u8; 16];

/// The state of the circle when a call begins. A member with a wrong clock does not count as online.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Situation {
    pub(super) online: usize,
    pub(super) has_holder: bool,
    /// Holders that run, with any clock, besides the caller.
    pub(super) other_holders: usize,
    /// Whether the caller accepts weak anonymity.
    pub(super) allows_weak: bool,
    /// Whether all are online that have ever held posts.
    pub(super) has_all_holders: bool,
    pub(super) is_split: bool,
    /// Whether the caller's own clock is wrong.
    pub(super) has_wrong_clock: bool,
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) member: u32,
    pub(super) is_for_batch: bool,
    pub(super) began: u64,
    pub(super) ended: u64,
    pub(super) situation: Situation,
    /// False if its member was the only holder, which is the contract's exception.
    pub(super) has_second_copy: bool,
    /// The time at which its entry is due.
    pub(super) result: Result<u64, Failure>,
}

/// A post of a quiet program, and all calls about it.
#[derive(Debug, Default)]
pub(super) struct Note {
    /// An attempt on another day may give it another id. The last one counts.
    pub(super) ids: Vec<Id>,
    pub(super) calls: Vec<Call>,
    pub(super) withdrawals: Vec<Call>,
    /// Whether a member has restored a backup from before its recall.
    pub(super) is_restored: bool,
}

/// A node has offered its readers something that it did not have before.
#[derive(Debug)]
pub(super) struct Sighting {
    pub(super) member: u32,
    pub(super) at: u64,
    pub(super) is_withdrawal: bool,
}

/// A moment at which all remaining members have been together for a while.
pub(super) struct Meeting {
    pub(super) at: u64,
    /// Whether that has lasted for several batches, so that nothing may be overdue.
    pub(super) is_last: bool,
    pub(super) posts: BTreeMap<u32, BTreeSet<Id>>,
}

#[derive(Default)]
pub(super) struct History {
    pub(super) notes: Vec<Note>,
    pub(super) sightings: BTreeMap<Id, Vec<Sighting>>,
    pub(super) meetings: Vec<Meeting>,
    /// When a member has started or died, or the network has split or healed.
    pub(super) accidents: Vec<u64>,
    pub(super) floods: Vec<u64>,
    /// Batches after which all holders have been online with right clocks, for [`RELEASED_WITHIN`] and beside another member.
    pub(super) attended_batches: BTreeSet<u64>,
    /// The member that is gone for good.
    pub(super) lost: Option<u32>,
    /// When it has gone, if it was a holder.
    pub(super) holder_lost_at: Option<u64>,
    /// Handovers that a relay counts in a short visit with three posts for later, and in the same visit without them.
    pub(super) visits: [usize; 2],
}

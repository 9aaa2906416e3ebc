//! Sets the pace of rounds: fast after a change, slow in a quiet ring.
//!
//! In each round, a member asks its first successor for its neighbours, and notifies it. Members also report changes at once
//! ([`Nudge`](super::Nudge), [`Notify`](super::Notify)), and links detect deaths. So a round only repairs what a lost frame has
//! broken.

use super::Ring;
use crate::context::Peer;

/// Fast rounds after a change. Tuned by hand: one round makes up for a lost frame.
const FAST_ROUNDS: u8 = 4;
/// Longest interval, in rounds.
///
/// Tuned by hand: about four minutes by default. A member that has lost a neighbour or a connection does not wait that long. In a small
/// ring, the founder sends 1 kB to each member in every round. With rounds of a minute, this would take half of an idle node's traffic.
const MAX_INTERVAL: u32 = 128;

/// The pace of a member's rounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rounds {
    /// Number of rounds without a change.
    quiet: u8,
    /// Length of the current interval, in rounds.
    wait: u32,
}

impl Default for Rounds {
    fn default() -> Self {
        Self { quiet: 0, wait: 1 }
    }
}

impl Rounds {
    /// Returns the length of the next interval, in rounds. `settled` is the result of [`Ring::is_settled`].
    pub fn next(&mut self, settled: bool) -> u32 {
        self.quiet = if settled { self.quiet.saturating_add(1) } else { 0 };
        self.wait = if self.quiet > FAST_ROUNDS { (self.wait * 2).min(MAX_INTERVAL) } else { 1 };
        self.wait
    }

    /// Starts fast rounds again after a change. Returns whether the current interval is longer than a fast one.
    pub fn hurry(&mut self) -> bool {
        self.quiet = 0;
        std::mem::replace(&mut self.wait, 1) > 1
    }

    /// Returns the length of the last interval, in rounds.
    pub fn interval(&self) -> u32 {
        self.wait
    }
}

impl<P: Peer> Ring<P> {
    /// Returns whether this member lacks nothing and waits for nobody.
    ///
    /// It needs a full successor list, a predecessor, and a range that its first successor knows. In a small ring, nobody may be
    /// joining, and its first successor must follow the same founder.
    pub fn is_settled(&self) -> bool {
        let full = self.successors.len() >= self.settings.max_successors || self.successors.covers_ring();
        self.is_member()
            && !self.is_leaving()
            && self.roster.as_ref().is_none_or(|roster| roster.owner.is_none() && self.small_ring.is_united())
            && full
            && self.predecessor.is_some()
            && self.is_confirmed()
            && self.pending_range().is_none()
            && self.is_epoch_known()
            && !self.is_asking()
            && self.changing_hands() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_slow_down_in_a_quiet_ring_and_speed_up_after_a_change() {
        let mut rounds = Rounds::default();
        let waits: Vec<u32> = (0..9).map(|_| rounds.next(true)).collect();
        assert_eq!(waits, [1, 1, 1, 1, 2, 4, 8, 16, 32]);
        assert_eq!([64, 128, 128], std::array::from_fn(|_| rounds.next(true)));
        assert!(rounds.hurry());
        assert!(!rounds.hurry());
        assert_eq!(rounds.next(true), 1);
        // A member that waits for somebody keeps asking.
        let mut rounds = Rounds::default();
        assert!((0..100).all(|_| rounds.next(false) == 1));
    }
}

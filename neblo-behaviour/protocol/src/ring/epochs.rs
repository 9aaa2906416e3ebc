//! Epochs say who owned a range last (design D3). They work as a Lamport clock: each change of a range takes a higher epoch than any
//! that this member has seen.

/// Largest jump of the highest epoch through one message.
///
/// Tuned by hand: no real epoch gets this high, so a newcomer learns its ring's epoch at once. An attacker needs 16 million
/// messages to use up the numbers.
const MAX_LEAP: u64 = 1 << 40;
/// Epochs that an heir jumps ahead. Tuned by hand: no owner makes this many changes while its successors hear nothing.
pub(super) const HEIR_LEAP: u64 = 1 << 10;

/// The epochs that a member knows. They never fall, even when it joins again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Epochs {
    /// The epoch of this member's range. It is never above `highest`.
    own: u64,
    /// The highest epoch seen anywhere.
    highest: u64,
}

impl Epochs {
    pub(super) fn own(self) -> u64 {
        self.own
    }

    pub(super) fn highest(self) -> u64 {
        self.highest
    }

    /// Records an epoch that another peer has seen.
    pub(super) fn observe(&mut self, epoch: u64) {
        self.highest = self.highest.max(epoch.min(self.highest.saturating_add(MAX_LEAP)));
    }

    /// Returns the next epoch, because this member's range changes.
    pub(super) fn advance(&mut self) -> u64 {
        self.highest = self.highest.saturating_add(1);
        self.own = self.highest;
        self.own
    }

    /// Returns the epoch after an inheritance.
    pub(super) fn advance_as_heir(&mut self) -> u64 {
        // The dead owner may have counted on unnoticed. So may a member that had just received part of its range.
        self.highest = self.highest.saturating_add(HEIR_LEAP);
        self.advance()
    }

    /// Takes the epoch of a new member's first range, unless its own is higher.
    pub(super) fn adopt(&mut self, epoch: u64) {
        self.own = self.own.max(epoch.min(self.highest));
    }

    /// Takes the epoch of another range that this member receives.
    pub(super) fn adopt_or_advance(&mut self, epoch: u64) {
        let epoch = epoch.min(self.highest);
        if epoch > self.own {
            self.own = epoch;
        } else {
            // Both members may have reached the same number, but this member's epoch must grow.
            self.advance();
        }
    }
}

//! The level of a finger: the least distance at which it may lie.

/// Levels for each doubling of the distance.
const STEPS: u16 = 8;
/// The ratio of two neighbouring levels: the eighth root of two.
const STEP: f64 = 1.0905;

/// A level. *Whole* levels lie at the distances 2^i. Seven *fine* ones lie evenly between each two of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(u16);

impl Level {
    /// The highest whole level, half of the ring away.
    pub(super) const HALF: Self = Self::whole(127);
    /// The highest level. Beyond it, a finger of the default width could lie behind its own member.
    pub(super) const TOP: Self = Self(Self::HALF.0 + 3);

    /// Returns the level at the distance 2^`exponent`.
    pub(super) const fn whole(exponent: u8) -> Self {
        Self(exponent as u16 * STEPS)
    }

    pub(super) fn is_whole(self) -> bool {
        self.0.is_multiple_of(STEPS)
    }

    /// Returns the next lower level.
    pub(super) fn below(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// Returns its distance.
    pub fn distance(self) -> u128 {
        self.scale(1.0)
    }

    /// Returns its distance times `factor`, and at most the whole ring.
    pub fn scale(self, factor: f64) -> u128 {
        let step = STEP.powi(i32::from(self.0 % STEPS));
        (2f64.powi(i32::from(self.0 / STEPS)) * step * factor) as u128
    }
}

//! Growing pauses between attempts.

use std::time::Duration;

/// Pauses that double with each failure, up to a longest one.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    /// The pause after the first failure.
    pub first: Duration,
    /// The longest pause.
    pub longest: Duration,
}

impl Backoff {
    /// Returns the pause after a failure that follows `before` others.
    pub fn after(self, before: u32) -> Duration {
        self.first.saturating_mul(1 << before.min(31)).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_doubles_up_to_the_longest_one() {
        let backoff = Backoff { first: Duration::from_secs(3), longest: Duration::from_secs(10) };
        assert_eq!([0, 1, 2, u32::MAX].map(|before| backoff.after(before).as_secs()), [3, 6, 10, 10]);
    }
}

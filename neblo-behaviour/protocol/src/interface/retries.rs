//! Decides whether a call of a topic tries again. Bindings and the simulator share this, so the simulator tests what programs run.

use std::time::Duration;

use super::{Failure, TopicEntry, day_at};

/// Default time limit of calls that wait for the network. A subgroup and its paths take seconds, and longer on a busy machine.
pub const DEFAULT_DEADLINE: Duration = Duration::from_secs(60);
/// Attempts after a refusal that may not last: a new leader has yet to hear of its holders, or a batch has just passed.
const MAX_REFUSED_ATTEMPTS: u32 = 6;

/// The failed attempts of one call that posts or withdraws. All times are seconds since 1970.
#[derive(Debug, Default)]
pub struct Retries {
    refused: u32,
}

impl Retries {
    /// Pause before another attempt.
    pub const PAUSE: Duration = Duration::from_millis(500);

    /// Returns for how long one attempt may wait for its moment, in a call with this deadline.
    pub fn limit_wait(deadline: Duration) -> Duration {
        deadline / 4
    }

    /// Counts a failed attempt. Returns the failure if it will last.
    pub fn record(&mut self, failure: Failure) -> Result<(), Failure> {
        match failure {
            Failure::NoPath | Failure::TimedOut | Failure::TooWeak { .. } => {}
            Failure::NoHolder | Failure::ClocksDiffer | Failure::ServerIsFirstRelay | Failure::UnknownPost
                if self.refused < MAX_REFUSED_ATTEMPTS =>
            {
                self.refused += 1;
            }
            failure => return Err(failure),
        }
        Ok(())
    }

    /// Returns whether a post may have arrived, after a failed attempt for the time `due`. If not, the next attempt takes a new day.
    ///
    /// `was_unclear` is the answer before that attempt.
    pub fn may_have_arrived(&self, post: &TopicEntry, due: u64, failure: &Failure, was_unclear: bool) -> bool {
        match failure {
            Failure::TimedOut | Failure::Closed | Failure::Left => true,
            // A leader refuses a post whose day is too long ago, unless it has that already.
            Failure::ClocksDiffer if self.refused > MAX_REFUSED_ATTEMPTS / 2 && post.day() != day_at(due) => false,
            _ => was_unclear,
        }
    }
}

//! The timers of a part, by name.

use std::time::Duration;

use derive_where::derive_where;

use super::context::{Part, Peer, Time};
use super::seal::KeyCtx;

/// Timers that are set, each with the time at which it expires. A part has only a few.
#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(crate) struct TimerTable<T>(Vec<(T, Time)>);

impl<T: Copy + PartialEq> TimerTable<T> {
    /// Sets a timer. It replaces an equal one.
    pub(crate) fn set<P: Peer, X: Part<P, Timer = T>>(
        &mut self,
        ctx: &mut KeyCtx<'_, P, X>,
        after: Duration,
        timer: T,
    ) {
        self.stop(timer);
        self.0.push((timer, ctx.now + after));
        ctx.out.arm(after, timer);
    }

    /// Sets a timer, unless an equal one is set.
    pub(crate) fn start<P: Peer, X: Part<P, Timer = T>>(
        &mut self,
        ctx: &mut KeyCtx<'_, P, X>,
        after: Duration,
        timer: T,
    ) {
        if self.get(timer).is_none() {
            self.set(ctx, after, timer);
        }
    }

    /// Stops a timer. Returns whether it was set.
    pub(crate) fn stop(&mut self, timer: T) -> bool {
        self.0.extract_if(.., |(other, _)| *other == timer).count() > 0
    }

    /// Returns when a timer expires, if it is set.
    pub(crate) fn get(&self, timer: T) -> Option<Time> {
        self.0.iter().find(|(other, _)| *other == timer).map(|(_, at)| *at)
    }

    /// Removes a timer that has expired. Returns false if it was stopped or set again.
    pub(crate) fn expire(&mut self, now: Time, timer: T) -> bool {
        self.get(timer).is_some_and(|at| at <= now) && self.stop(timer)
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;
    use crate::context::{Contact, Outputs};
    use crate::path::{PathTimer, Paths};
    use crate::stand_in::StandInKeys;

    #[test]
    fn only_the_latest_of_equal_timers_expires() {
        let (mut timers, timer) = (TimerTable::default(), PathTimer::ExpireTickets);
        let (mut rng, mut out) = (StdRng::seed_from_u64(1), Outputs::<u32, Paths<u32>>::default());
        let (keys, me) = (&StandInKeys::new(0), &Contact::bare(0));
        let mut ctx = KeyCtx { now: Time(0), unix: 0, rng: &mut rng, keys, me, out: &mut out };
        for seconds in [1, 2] {
            timers.set(&mut ctx, Duration::from_secs(seconds), timer);
        }
        assert_eq!([1, 2, 2].map(|seconds| timers.expire(Time(seconds * 1_000_000), timer)), [false, true, false]);
        for seconds in [1, 2] {
            timers.start(&mut ctx, Duration::from_secs(seconds), timer);
        }
        assert!(timers.expire(Time(1_000_000), timer), "a running timer keeps its time");
        timers.set(&mut ctx, Duration::ZERO, timer);
        assert!(timers.stop(timer) && !timers.expire(Time(0), timer));
    }
}

//! Passes private timers through the released type [`Timer`].

use std::collections::BTreeMap;

use derive_where::derive_where;

use super::Timer;

/// Private timers that are running. The caller gets a number for each, in [`Timer::RetryInterval`].
#[derive(Debug)]
#[derive_where(Default)]
pub(crate) struct NumberedTimers<T> {
    running: BTreeMap<u64, T>,
    count: u64,
}

impl<T> NumberedTimers<T> {
    /// The numbers of real intervals count up from 1, and never get here.
    const FIRST: u64 = 1 << 63;

    pub(crate) fn insert<P>(&mut self, timer: T) -> Timer<P> {
        self.count += 1;
        self.running.insert(Self::FIRST + self.count, timer);
        Timer::RetryInterval(Self::FIRST + self.count)
    }

    /// Returns the private timer that an expired one stands for, if any.
    pub(crate) fn take<P>(&mut self, expired: Timer<P>) -> Option<T> {
        let Timer::RetryInterval(number) = expired else { return None };
        self.running.remove(&number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_private_timer_expires_once() {
        let mut timers = NumberedTimers::default();
        let [one, other]: [Timer<u32>; 2] = ["one", "other"].map(|name| timers.insert(name));
        let expired = [other, Timer::RetryInterval(1), one, one].map(|timer| timers.take(timer));
        assert_eq!(expired, [Some("other"), None, Some("one"), None]);
    }
}

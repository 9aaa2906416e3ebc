//! The one source of time, timers and the calendar.
//!
//! A node uses the system's clock unless you pass another one to [`SwarmConfig::with_clock`](super::SwarmConfig::with_clock). The crate
//! `neblo-testing` passes a virtual one, on which a day takes seconds. [`Handle::clock`](super::Handle::clock) returns a node's clock.
//!
//! ```
//! use std::time::Duration;
//!
//! # futures::executor::block_on(async {
//! let clock = neblo_behaviour::Clock::system();
//! let began = clock.now();
//! assert!(clock.timeout(Duration::from_millis(5), std::future::pending::<()>()).await.is_err());
//! assert!(clock.elapsed(began) >= Duration::from_millis(5));
//! # });
//! ```

use std::fmt;
use std::future::poll_fn;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use futures::FutureExt;
use futures_timer::Delay;

/// Longest timer. A longer one could overflow the system's clock.
const LONGEST: Duration = Duration::from_secs(10 * 365 * SECONDS_PER_DAY);
const SECONDS_PER_DAY: u64 = 24 * 3600;

/// A clock other than the system's. Any thread may call it.
pub trait TimeSource: fmt::Debug + Send + Sync + 'static {
    /// Returns the monotonic time.
    fn now(&self) -> Instant;

    /// Returns the wall-clock time.
    fn system_time(&self) -> SystemTime;

    /// Starts a timer that expires after this time.
    fn start_timer(&self, after: Duration) -> Box<dyn Timer>;

    /// Keeps a virtual clock from advancing until the returned value is dropped. See [`Clock::hold`].
    fn hold(&self) -> Option<Box<dyn Send + Sync>> {
        None
    }

    /// Returns whether it tells the system's time, and only has timers of its own.
    fn is_system(&self) -> bool {
        false
    }

    /// Returns whether it wakes the tasks of all timers as soon as the machine has slept. An idle node then looks for a sleep less often.
    fn reports_sleep(&self) -> bool {
        false
    }
}

/// A timer of a [`TimeSource`].
pub trait Timer: fmt::Debug + Send + Sync + 'static {
    /// Lets the timer expire after this time from now, also if it has expired before.
    fn reset(&mut self, after: Duration);

    /// Ready once the timer has expired.
    fn poll_expired(&mut self, cx: &mut Context<'_>) -> Poll<()>;
}

/// Tells the time, and starts timers. Cheap to clone. The default is the system's clock, which needs no particular runtime.
///
/// Its timers accept any duration, even [`Duration::MAX`].
#[derive(Clone, Debug, Default)]
pub struct Clock(Option<Arc<dyn TimeSource>>);

impl Clock {
    /// Returns the system's clock.
    pub const fn system() -> Self {
        Self(None)
    }

    /// Creates a clock that follows `source`.
    pub fn new(source: impl TimeSource) -> Self {
        Self(Some(Arc::new(source)))
    }

    /// Returns whether it tells the system's time. The timers inside libp2p follow only that.
    pub fn is_system(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.is_system())
    }

    pub(crate) fn reports_sleep(&self) -> bool {
        self.0.as_ref().is_some_and(|source| source.reports_sleep())
    }

    /// Returns the monotonic time.
    #[inline]
    #[expect(clippy::disallowed_methods, reason = "this is the system's clock")]
    pub fn now(&self) -> Instant {
        match &self.0 {
            None => Instant::now(),
            Some(source) => source.now(),
        }
    }

    /// Returns the time that has passed since `earlier`, or zero if that is in the future.
    #[inline]
    pub fn elapsed(&self, earlier: Instant) -> Duration {
        self.now().saturating_duration_since(earlier)
    }

    /// Returns the wall-clock time. Unlike [`now`](Self::now), it goes on while the machine sleeps, and its user can set it.
    #[inline]
    #[expect(clippy::disallowed_methods, reason = "this is the system's clock")]
    pub fn system_time(&self) -> SystemTime {
        match &self.0 {
            None => SystemTime::now(),
            Some(source) => source.system_time(),
        }
    }

    /// Returns the seconds since 1970.
    #[inline]
    pub fn unix_seconds(&self) -> u64 {
        self.system_time().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs())
    }

    /// Returns the calendar day in UTC, counted from 1970. Publications expire on such a day.
    pub fn unix_day(&self) -> u32 {
        u32::try_from(self.unix_seconds() / SECONDS_PER_DAY).unwrap_or(u32::MAX)
    }

    /// Starts a timer.
    #[expect(clippy::disallowed_methods, reason = "this is the system's clock")]
    pub fn sleep(&self, time: Duration) -> Sleep {
        Sleep(match &self.0 {
            None => AnyTimer::System(Delay::new(time.min(LONGEST))),
            Some(source) => AnyTimer::Other(source.start_timer(time.min(LONGEST))),
        })
    }

    /// Starts a timer that expires at `deadline`.
    pub fn sleep_until(&self, deadline: Instant) -> Sleep {
        self.sleep(deadline.saturating_duration_since(self.now()))
    }

    /// Runs `work` for at most `time`, counted from the first poll. Work that is done at once starts no timer.
    ///
    /// # Errors
    ///
    /// The time was over first.
    pub fn timeout<F: Future>(
        &self,
        time: Duration,
        work: F,
    ) -> impl Future<Output = Result<F::Output, Elapsed>> + use<F> {
        let clock = self.clone();
        async move {
            let (mut work, mut timer) = (pin!(work), None);
            poll_fn(|cx| match work.as_mut().poll(cx) {
                Poll::Ready(done) => Poll::Ready(Ok(done)),
                Poll::Pending => timer.get_or_insert_with(|| clock.sleep(time)).poll_unpin(cx).map(|()| Err(Elapsed)),
            })
            .await
        }
    }

    /// Runs `work` until `deadline` at most.
    ///
    /// # Errors
    ///
    /// The time was over first.
    pub fn timeout_at<F: Future>(
        &self,
        deadline: Instant,
        work: F,
    ) -> impl Future<Output = Result<F::Output, Elapsed>> + use<F> {
        self.timeout(deadline.saturating_duration_since(self.now()), work)
    }

    /// Returns a timer that ticks at once, and then `period` after each tick. It never catches up on missed ticks.
    pub fn interval(&self, period: Duration) -> Interval {
        Interval { clock: self.clone(), period, next: None }
    }

    /// Says that another thread works for this node, until the returned value is dropped. The system's clock ignores it.
    ///
    /// A virtual clock advances when all tasks are idle. It cannot see threads, so it would let their work time out.
    pub fn hold(&self) -> Hold {
        Hold { _guard: self.0.as_ref().and_then(|source| source.hold()) }
    }
}

/// Clocks are equal if one is a clone of the other, or if both are the system's.
impl PartialEq for Clock {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            (one, other) => one.is_none() && other.is_none(),
        }
    }
}

impl Eq for Clock {}

// A clock is only read, so a panic leaves none half changed.
impl UnwindSafe for Clock {}
impl RefUnwindSafe for Clock {}

/// A future that completes when its time is over. [`Clock::sleep`] returns it.
#[derive(Debug)]
#[must_use = "a timer does nothing unless it is polled"]
pub struct Sleep(AnyTimer);

#[derive(Debug)]
enum AnyTimer {
    System(Delay),
    Other(Box<dyn Timer>),
}

impl Sleep {
    /// Lets the timer expire after this time from now, also if it has expired before.
    pub fn reset(&mut self, time: Duration) {
        match &mut self.0 {
            AnyTimer::System(delay) => delay.reset(time.min(LONGEST)),
            AnyTimer::Other(timer) => timer.reset(time.min(LONGEST)),
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        match &mut self.0 {
            AnyTimer::System(delay) => delay.poll_unpin(cx),
            AnyTimer::Other(timer) => timer.poll_expired(cx),
        }
    }
}

/// A timer that ticks again and again. [`Clock::interval`] returns it.
#[derive(Debug)]
pub struct Interval {
    clock: Clock,
    period: Duration,
    /// `None` before the first tick.
    next: Option<Sleep>,
}

impl Interval {
    /// Waits for the next tick. Dropping the future loses none.
    pub async fn tick(&mut self) {
        match &mut self.next {
            Some(next) => {
                (&mut *next).await;
                next.reset(self.period);
            }
            None => self.next = Some(self.clock.sleep(self.period)),
        }
    }
}

/// The error of [`Clock::timeout`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the time is over")]
#[non_exhaustive]
pub struct Elapsed;

impl Elapsed {
    /// Returns whether trying again can help. It always can.
    pub fn is_retryable(&self) -> bool {
        true
    }
}

/// Keeps a virtual clock from advancing until it is dropped. [`Clock::hold`] returns it.
#[must_use = "the clock advances again when this is dropped"]
pub struct Hold {
    _guard: Option<Box<dyn Send + Sync>>,
}

impl fmt::Debug for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hold").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use futures::future::{pending, ready};

    use super::*;

    #[test]
    fn any_time_limit_is_accepted() {
        let clock = Clock::system();
        assert_eq!(block_on(clock.timeout(Duration::MAX, ready(7))), Ok(7));
        assert_eq!(clock.timeout(Duration::MAX, pending::<()>()).now_or_never(), None);
        assert_eq!(block_on(clock.timeout(Duration::ZERO, pending::<()>())), Err(Elapsed));
    }

    #[test]
    fn an_interval_ticks_at_once_and_then_after_each_period() {
        let (clock, period) = (Clock::system(), Duration::from_millis(5));
        let (began, mut interval) = (clock.now(), clock.interval(period));
        assert_eq!(interval.tick().now_or_never(), Some(()));
        (0..2).for_each(|_| block_on(interval.tick()));
        assert!(clock.elapsed(began) >= 2 * period);
    }
}

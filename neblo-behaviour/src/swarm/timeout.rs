//! The node's time, and a time limit for futures that needs no runtime.

use std::pin::pin;
use std::time::{Duration, Instant};

use futures::future::{Either, select};
use futures_timer::Delay;

use crate::protocol::context::Time;

/// Longest time limit. A longer one could overflow the system's clock.
const LONGEST: Duration = Duration::from_secs(365 * 24 * 3600);

/// Returns the node's time, which was 0 at `start`.
pub(crate) fn time_since(start: Instant) -> Time {
    Time(u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX))
}

/// Creates a timer. It accepts any duration, even `Duration::MAX`.
pub(crate) fn create_delay(time: Duration) -> Delay {
    Delay::new(time.min(LONGEST))
}

/// Runs `work` for at most `time`. Returns `None` if the time is over first.
pub(crate) async fn timeout<T>(time: Duration, work: impl Future<Output = T>) -> Option<T> {
    match select(pin!(work), create_delay(time)).await {
        Either::Left((done, _)) => Some(done),
        Either::Right(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use futures::future::{pending, ready};

    use super::*;

    #[test]
    fn any_time_limit_is_accepted() {
        assert_eq!(block_on(timeout(Duration::MAX, ready(7))), Some(7));
        assert_eq!(block_on(timeout(Duration::ZERO, pending::<()>())), None);
    }
}

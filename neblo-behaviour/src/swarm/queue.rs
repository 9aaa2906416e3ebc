//! Lets a program's calls wait their turn, so that many at once stay within the limits of this node and of its peers.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use neblo_protocol::context::Time;
use neblo_protocol::interface::{Failure, Limit};
use neblo_protocol::rate::{Bucket, Limit as Rate};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Clock;

/// Time after which the line of an unused key goes. Each rate has earned its burst again by then.
const FORGET_AFTER: Duration = Duration::from_secs(30);

/// What the calls in one line may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Share {
    /// Calls that have their turn at once.
    pub(crate) places: usize,
    /// The rate that a peer allows them.
    pub(crate) rate: Option<Rate>,
}

/// The rules for one kind of call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// The name of the calls, in a refusal.
    pub(crate) what: &'static str,
    pub(crate) max_waiting: usize,
    /// The limit that a call names if it has waited in vain.
    pub(crate) limit: Limit,
    /// For the calls with one key, such as a topic. So a busy key does not hold up the others.
    pub(crate) each_key: Option<Share>,
    pub(crate) all_keys: Option<Share>,
}

#[derive(Debug)]
struct Line {
    places: Arc<Semaphore>,
    pace: Option<(Rate, Mutex<Bucket>)>,
}

impl Line {
    fn new(share: Share, now: Time) -> Arc<Self> {
        let pace = share.rate.map(|rate| {
            // The peer counts calls when they arrive. A second's worth is left for their different delays.
            let rate = Rate { burst: rate.burst.saturating_sub(rate.per_second), ..rate };
            (rate, Mutex::new(Bucket::new(rate, now)))
        });
        Arc::new(Self { places: Arc::new(Semaphore::new(share.places)), pace })
    }

    /// Counts a call against the rate. Returns how long it must wait.
    fn count_call(&self, now: Time) -> Duration {
        self.pace.as_ref().map_or(Duration::ZERO, |(rate, bucket)| bucket.lock().borrow(now, *rate, 1))
    }
}

#[derive(Debug)]
struct KeyLines {
    /// Each has the time of its last call.
    by_hash: BTreeMap<[u8; 32], (Arc<Line>, Instant)>,
    swept_at: Instant,
}

/// The calls of one kind, in their order.
#[derive(Debug)]
pub(crate) struct Queue {
    rules: Rules,
    clock: Clock,
    start: Instant,
    waiting: Semaphore,
    key_lines: Mutex<KeyLines>,
    common_line: Option<Arc<Line>>,
    last_progress: Mutex<Instant>,
}

/// The places of a call. Dropping it lets the next one in.
#[derive(Debug)]
pub(crate) struct Turn {
    _places: Vec<(Arc<Line>, OwnedSemaphorePermit)>,
}

impl Queue {
    pub(crate) fn new(rules: Rules, clock: Clock) -> Self {
        let start = clock.now();
        Self {
            rules,
            clock,
            start,
            waiting: Semaphore::new(rules.max_waiting),
            key_lines: Mutex::new(KeyLines { by_hash: BTreeMap::new(), swept_at: start }),
            common_line: rules.all_keys.map(|share| Line::new(share, Time(0))),
            last_progress: Mutex::new(start),
        }
    }

    /// Waits for so many places. Fails at once if too many calls wait, and otherwise when none has made progress for `patience`.
    pub(crate) async fn take_turn(&self, key: &[u8], places: u32, patience: Duration) -> Result<Turn, Failure> {
        let too_many = Limit::Waiting { what: self.rules.what, max: self.rules.max_waiting };
        let _waiting = self.waiting.try_acquire().map_err(|_| too_many)?;
        let began = self.clock.now();
        let mut taken = Vec::new();
        for line in [self.find_key_line(key), self.common_line.clone()].into_iter().flatten() {
            let permit = self.wait_for_places(&line, places, began, patience).await?;
            let wait = line.count_call(self.read_time());
            if !wait.is_zero() {
                self.clock.sleep(wait).await;
            }
            taken.push((line, permit));
        }
        Ok(Turn { _places: taken })
    }

    /// Takes a turn for a call that has done its part by starting.
    pub(crate) async fn start_in_turn(&self, key: &[u8], places: u32, patience: Duration) -> Result<Turn, Failure> {
        let turn = self.take_turn(key, places, patience).await?;
        self.note_progress();
        Ok(turn)
    }

    /// Tells the waiting calls that one has got its answer, so their wait is not in vain.
    pub(crate) fn note_progress(&self) {
        *self.last_progress.lock() = self.clock.now();
    }

    /// Returns how much longer a call may wait if no other makes progress.
    pub(crate) fn find_time_left(&self, began: Instant, patience: Duration) -> Duration {
        let since = began.max(*self.last_progress.lock());
        patience.saturating_sub(self.clock.elapsed(since))
    }

    async fn wait_for_places(
        &self,
        line: &Line,
        places: u32,
        began: Instant,
        patience: Duration,
    ) -> Result<OwnedSemaphorePermit, Failure> {
        if let Ok(permit) = line.places.clone().try_acquire_many_owned(places) {
            return Ok(permit);
        }
        let mut acquiring = pin!(line.places.clone().acquire_many_owned(places));
        loop {
            let time_left = self.find_time_left(began, patience);
            if time_left.is_zero() {
                return Err(self.rules.limit.into());
            }
            if let Ok(permit) = self.clock.timeout(time_left, &mut acquiring).await {
                return permit.map_err(|_| Failure::Closed);
            }
        }
    }

    fn find_key_line(&self, key: &[u8]) -> Option<Arc<Line>> {
        let share = self.rules.each_key?;
        let now = self.clock.now();
        let mut lines = self.key_lines.lock();
        if self.clock.elapsed(lines.swept_at) > FORGET_AFTER {
            lines.swept_at = now;
            lines.by_hash.retain(|_, (line, at)| Arc::strong_count(line) > 1 || self.clock.elapsed(*at) < FORGET_AFTER);
        }
        let entry = lines.by_hash.entry(blake3::hash(key).into());
        let (line, used_at) = entry.or_insert_with(|| (Line::new(share, self.read_time()), now));
        *used_at = now;
        Some(line.clone())
    }

    fn read_time(&self) -> Time {
        Time(u64::try_from(self.clock.elapsed(self.start).as_micros()).unwrap_or(u64::MAX))
    }
}

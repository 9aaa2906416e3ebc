//! Timers that wake the process once, when they expire.
//!
//! A timer thread also wakes when a timer starts or ends, and tokio's wheel wakes at each of its levels. Here, all timers share one
//! alarm of the kernel. It also rings when the computer wakes from sleep, and all tasks with a timer then run at once.

mod alarm;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use self::alarm::Alarm;

/// A timer may come this late, so that a busy process seldom sets the alarm.
const SLACK: Duration = Duration::from_millis(1);

/// A deadline, and the number of its timer.
type Key = (Instant, u64);

/// The running timers. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Timers(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    alarm: Alarm,
    queue: Mutex<Queue>,
    last_number: AtomicU64,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: BTreeMap<Key, Waker>,
    alarm_at: Option<Instant>,
}

impl Timers {
    /// Starts the task that wakes the timers. It runs as long as the present tokio runtime.
    ///
    /// # Errors
    ///
    /// The system has no such alarm. Only Linux has.
    pub fn start() -> io::Result<Self> {
        let shared = Shared { alarm: Alarm::open()?, queue: Mutex::default(), last_number: AtomicU64::new(0) };
        let timers = Self(Arc::new(shared));
        let running = timers.clone();
        tokio::spawn(async move {
            while running.0.alarm.wait().await.is_ok() {
                running.take_due().into_iter().for_each(Waker::wake);
            }
        });
        Ok(timers)
    }

    /// Starts a timer.
    pub fn start_timer(&self, deadline: Instant) -> Timer {
        let number = self.0.last_number.fetch_add(1, Ordering::Relaxed);
        Timer { timers: self.clone(), key: (deadline, number), waker: None }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.0.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the tasks that must run, because the alarm has rung.
    fn take_due(&self) -> Vec<Waker> {
        let mut queue = self.lock();
        let has_rung = !self.0.alarm.is_set();
        let now = Instant::now();
        let later = queue.waiting.split_off(&(now, u64::MAX));
        let mut due: Vec<_> = std::mem::replace(&mut queue.waiting, later).into_values().collect();
        // The alarm counts the computer's sleep, and deadlines do not.
        let has_slept = queue.alarm_at.take().is_some_and(|at| has_rung && now < at);
        if has_slept {
            due.extend(queue.waiting.values().cloned());
        }
        self.set_alarm(&mut queue);
        due
    }

    fn set_alarm(&self, queue: &mut Queue) {
        let Some(&(first, _)) = queue.waiting.keys().next() else { return };
        if queue.alarm_at.is_none_or(|at| at < first || at > first + SLACK) {
            let at = first + SLACK / 2;
            queue.alarm_at = Some(at);
            self.0.alarm.set(at.saturating_duration_since(Instant::now()));
        }
    }
}

/// One timer. Dropping it costs no wakeup.
#[derive(Debug)]
pub struct Timer {
    timers: Timers,
    key: Key,
    /// The waker that is in the queue.
    waker: Option<Waker>,
}

impl Timer {
    /// Changes the deadline. A task that waits goes on waiting for the new one.
    pub fn reset(&mut self, deadline: Instant) {
        let before = self.key;
        self.key.0 = deadline;
        if let Some(waker) = &self.waker {
            self.replace_entry(before, Some(waker.clone()));
        }
    }

    /// Ready from the deadline on.
    pub fn poll_expired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if Instant::now() >= self.key.0 {
            self.cancel();
            return Poll::Ready(());
        }
        if !self.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            self.replace_entry(self.key, Some(cx.waker().clone()));
            self.waker = Some(cx.waker().clone());
        }
        Poll::Pending
    }

    fn cancel(&mut self) {
        if self.waker.take().is_some() {
            self.replace_entry(self.key, None);
        }
    }

    fn replace_entry(&self, before: Key, waker: Option<Waker>) {
        let mut queue = self.timers.lock();
        let replaced = queue.waiting.remove(&before);
        queue.waiting.extend(waker.map(|waker| (self.key, waker)));
        self.timers.set_alarm(&mut queue);
        // The last waker of a task may drop that task's other timers.
        drop(queue);
        drop(replaced);
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.cancel();
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::future::poll_fn;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// Runs it in a task of its own, which the time limit cannot wake.
    async fn finish(work: impl Future<Output = ()> + Send + 'static) {
        tokio::time::timeout(Duration::from_secs(60), tokio::spawn(work)).await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn timers_expire_after_resets_and_leave_nothing_behind() {
        let timers = Timers::start().unwrap();
        let mut distant = timers.start_timer(Instant::now() + HOUR);
        assert!(distant.poll_expired(&mut Context::from_waker(Waker::noop())).is_pending());
        let mut timer = timers.start_timer(Instant::now() + HOUR);
        finish(async move {
            assert!(poll_fn(|cx| Poll::Ready(timer.poll_expired(cx))).await.is_pending());
            for micros in [5_000, 0, 10, 20_000] {
                let deadline = Instant::now() + Duration::from_micros(micros);
                timer.reset(deadline);
                poll_fn(|cx| timer.poll_expired(cx)).await;
                assert!(Instant::now() >= deadline);
            }
        })
        .await;
        drop(distant);
        assert!(timers.lock().waiting.is_empty());
    }

    #[tokio::test]
    async fn a_task_runs_as_soon_as_the_computer_wakes() {
        let timers = Timers::start().unwrap();
        let mut timer = timers.start_timer(Instant::now() + HOUR);
        let mut has_slept = false;
        finish(poll_fn(move |cx| {
            assert!(timer.poll_expired(cx).is_pending());
            if std::mem::replace(&mut has_slept, true) {
                return Poll::Ready(());
            }
            // A sleep uses up the alarm's time.
            timers.0.alarm.set(Duration::ZERO);
            Poll::Pending
        }))
        .await;
    }
}

//! The clock of one machine. It follows tokio's paused clock, so that a program's own timers keep in step with the nodes.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::thread::{self, ThreadId};
use std::time::{Duration, SystemTime};

use futures::task::AtomicWaker;
use neblo_behaviour::swarm::clock::{TimeSource, Timer};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

/// Seconds since 1970 at the start of each test: Monday, 7 January 2030, at noon UTC.
const START: Duration = Duration::from_secs(1_894_017_600);
/// Real time for which a thread may stop the clock. One that needs longer probably waits for something.
const STOP_LIMIT: Duration = Duration::from_secs(2);
/// While a thread waits, the clock advances in these steps. Each takes some real time, in which the thread can go on.
const VIRTUAL_STEP: Duration = Duration::from_millis(5);
const REAL_STEP: Duration = Duration::from_millis(1);

/// Says whether time jumps ahead while all tasks are idle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Time {
    Virtual,
    Real,
}

/// Virtual time as one machine sees it. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct MachineClock {
    runtime: Handle,
    time: Time,
    /// When the test began.
    start: Instant,
    faults: Arc<Mutex<Faults>>,
    /// The thread of the runtime.
    thread: ThreadId,
    /// Timers that other threads have started, and not dropped yet. A handler has one while it waits for a call.
    thread_timers: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct Faults {
    stalled_until: Instant,
    /// The wall clock's time at the start.
    wall_at_start: Duration,
}

impl MachineClock {
    pub(crate) fn new(runtime: Handle, time: Time, start: Instant) -> Self {
        let faults = Arc::new(Faults { stalled_until: start, wall_at_start: START }.into());
        Self { runtime, time, start, faults, thread: thread::current().id(), thread_timers: Arc::default() }
    }

    /// Returns the virtual time, on any thread.
    pub(crate) fn read(&self) -> Instant {
        let _runtime = self.runtime.enter();
        Instant::now()
    }

    pub(crate) fn stall(&self, time: Duration) {
        self.faults.lock().stalled_until = self.read() + time;
    }

    /// Returns when the last stall ends, or has ended.
    pub(crate) fn stalled_until(&self) -> Instant {
        self.faults.lock().stalled_until
    }

    /// Stops the clock until a hold is `dropped`, a thread waits for a timer, or this real time is over. Returns the hold if it lasts.
    fn stop(&self, dropped: Receiver<()>, limit: Duration) -> JoinHandle<Option<Receiver<()>>> {
        let (thread_timers, until) = (self.thread_timers.clone(), std::time::Instant::now() + limit);
        // tokio does not advance its clock while a blocking task runs.
        self.runtime.spawn_blocking(move || {
            while dropped.recv_timeout(REAL_STEP) == Err(RecvTimeoutError::Timeout) {
                if thread_timers.load(Ordering::Relaxed) > 0 || std::time::Instant::now() >= until {
                    return Some(dropped);
                }
            }
            None
        })
    }

    fn is_stalled(&self) -> bool {
        let until = self.stalled_until();
        until > self.start && until > self.read()
    }

    pub(crate) fn set_offset(&self, seconds: i64) {
        self.faults.lock().wall_at_start = Duration::from_secs(START.as_secs().saturating_add_signed(seconds));
    }
}

impl TimeSource for MachineClock {
    fn now(&self) -> std::time::Instant {
        self.read().into_std()
    }

    fn system_time(&self) -> SystemTime {
        let wall_at_start = self.faults.lock().wall_at_start;
        SystemTime::UNIX_EPOCH + wall_at_start + (self.read() - self.start)
    }

    fn start_timer(&self, after: Duration) -> Box<dyn Timer> {
        let _runtime = self.runtime.enter();
        let is_on_thread = thread::current().id() != self.thread;
        self.thread_timers.fetch_add(is_on_thread.into(), Ordering::Relaxed);
        let task = Arc::new(StalledWaker { task: AtomicWaker::new(), clock: self.clone() });
        Box::new(MachineTimer { sleep: Box::pin(sleep(after)), waker: task.clone().into(), task, is_on_thread })
    }

    fn hold(&self) -> Option<Box<dyn Send + Sync>> {
        if self.is_system() {
            return None;
        }
        let (guard, dropped) = mpsc::sync_channel(0);
        let (clock, mut stopped) = (self.clone(), self.stop(dropped, STOP_LIMIT));
        self.runtime.spawn(async move {
            while let Ok(Some(dropped)) = stopped.await {
                sleep(VIRTUAL_STEP).await;
                stopped = clock.stop(dropped, REAL_STEP);
            }
        });
        Some(Box::new(guard))
    }

    fn is_system(&self) -> bool {
        self.time == Time::Real
    }
}

/// A timer that comes late if its machine stalls.
#[derive(Debug)]
struct MachineTimer {
    sleep: Pin<Box<Sleep>>,
    task: Arc<StalledWaker>,
    /// The same as `task`.
    waker: Waker,
    is_on_thread: bool,
}

impl Drop for MachineTimer {
    fn drop(&mut self) {
        self.task.clock.thread_timers.fetch_sub(self.is_on_thread.into(), Ordering::Relaxed);
    }
}

impl Timer for MachineTimer {
    fn reset(&mut self, after: Duration) {
        self.sleep.as_mut().reset(self.task.clock.read() + after);
    }

    fn poll_expired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.task.task.register(cx.waker());
        ready!(self.sleep.as_mut().poll(&mut Context::from_waker(&self.waker)));
        if self.task.clock.is_stalled() {
            self.waker.wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(())
    }
}

/// Wakes a task once its machine runs. A task that woke earlier would read the clock, and do its work in time.
#[derive(Debug)]
struct StalledWaker {
    task: AtomicWaker,
    clock: MachineClock,
}

impl Wake for StalledWaker {
    fn wake(self: Arc<Self>) {
        if !self.clock.is_stalled() {
            return self.task.wake();
        }
        self.clock.runtime.clone().spawn(async move {
            while self.clock.is_stalled() {
                sleep_until(self.clock.stalled_until()).await;
            }
            self.task.wake();
        });
    }
}

//! Wakes the tasks that look after a node when its connections, addresses, paths or members change.

use std::sync::Arc;
use std::time::{Duration, Instant};

use neblo_behaviour::Clock;
use tokio::sync::{Notify, watch};

/// Time after a change in which [`ActivityWatch::pause`] keeps its interval. The longest wait that a change starts is 20 s.
const SETTLES_WITHIN: Duration = Duration::from_secs(25);
/// Longest time without a notice, as [`ActivityWatch::pause`] promises.
pub(super) const LONGEST_REST: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub(super) struct Activity {
    /// When a connection, an address, a path or the member list last changed.
    pub(super) changed_at: Instant,
    /// How often the machine has slept.
    pub(super) sleeps: u64,
}

impl Activity {
    fn is_settled(&self, now: Instant) -> bool {
        now >= self.changed_at + SETTLES_WITHIN
    }
}

/// Tells a task about the changes of a host. [`Host::watch_activity`](super::Host::watch_activity) returns it.
#[derive(Debug)]
pub struct ActivityWatch {
    pub(super) activity: watch::Receiver<Activity>,
    pub(super) wake_order: Arc<Notify>,
    pub(super) clock: Clock,
}

impl ActivityWatch {
    /// Waits until a connection, an address, a path or the member list may have changed since the last wait.
    ///
    /// Returns false if the host is gone.
    pub async fn wait_for_change(&mut self) -> bool {
        loop {
            tokio::select! {
                biased;
                changed = self.activity.changed() => return changed.is_ok(),
                () = self.wake_order.notified() => {}
            }
        }
    }

    /// Waits for `interval` if a connection, an address, a path or the member list has changed lately.
    ///
    /// Otherwise it rests until the next change, for half a minute at most. Returns the length of that rest, unless the machine slept in it.
    pub async fn pause(&mut self, interval: Duration) -> Duration {
        let before = *self.activity.borrow_and_update();
        let began = self.clock.now();
        if !before.is_settled(began) || self.activity.changed().await.is_err() {
            self.clock.sleep(interval).await;
            return Duration::ZERO;
        }
        let has_slept = self.activity.borrow().sleeps != before.sleeps;
        if has_slept { Duration::ZERO } else { self.clock.elapsed(began).min(LONGEST_REST) }
    }
}

//! The state that a connection's users share with its driver.

use std::sync::Arc;
use std::time::Duration;

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// Most streams that one end has opened at once.
pub const MAX_STREAMS: usize = 256;
/// Most streams that an end accepts. The other one opens fewer, but notices earlier that one has ended.
pub(super) const MAX_ACCEPTED: usize = MAX_STREAMS + MAX_STREAMS / 2;

/// The requests of a connection's users to its driver.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Orders {
    pub(super) closes: bool,
    pub(super) idle_timeout: Option<Duration>,
}

/// Counts the streams of a connection, and passes orders to its driver. It does not keep the connection open.
#[derive(Debug)]
pub(super) struct Control {
    /// One permit for each stream that this end may open.
    pub(super) outbound: Arc<Semaphore>,
    /// One permit for each stream that the other end may open.
    pub(super) inbound: Arc<Semaphore>,
    orders: Mutex<Orders>,
    driver: AtomicWaker,
}

impl Default for Control {
    fn default() -> Self {
        let (outbound, inbound) = (Semaphore::new(MAX_STREAMS).into(), Semaphore::new(MAX_ACCEPTED).into());
        Self { outbound, inbound, orders: Mutex::default(), driver: AtomicWaker::new() }
    }
}

impl Control {
    pub(super) fn count_streams(&self) -> usize {
        MAX_STREAMS + MAX_ACCEPTED - self.outbound.available_permits() - self.inbound.available_permits()
    }

    pub(super) fn order(&self, change: impl FnOnce(&mut Orders)) {
        change(&mut self.orders.lock());
        self.driver.wake();
    }

    /// Begins to close the connection.
    pub(super) fn close(&self) {
        self.outbound.close();
        self.order(|orders| orders.closes = true);
    }

    /// Returns the orders, and wakes this task when they change.
    pub(super) fn watch_orders(&self, waker: &std::task::Waker) -> Orders {
        self.driver.register(waker);
        *self.orders.lock()
    }
}

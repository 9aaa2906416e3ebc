//! The state that a connection's users share with its driver.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::Waker;
use std::time::Duration;

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::stats::ConnectionStats;
use crate::budget::Account;
use crate::swarm::open_connections::{Close, CloseOrder, OpenConnections};

/// Most streams that one end has opened, and still holds.
pub const MAX_STREAMS: usize = 256;
/// Most streams of one end that the other one holds. It stops reading at further ones.
pub(super) const MAX_ACCEPTED: usize = MAX_STREAMS + MAX_STREAMS / 2;
/// Room for those, and for the one that shows that the other end has exceeded the limit.
pub(super) const MAX_INBOUND: usize = MAX_ACCEPTED + 1;

/// The requests of a connection's users to its driver.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Orders {
    pub(super) close: Option<CloseOrder>,
    pub(super) idle_timeout: Option<Duration>,
    pub(super) resume_timeout: Option<Duration>,
}

/// Counts the streams of a connection, and passes orders to its driver. It does not keep the connection open.
#[derive(Debug)]
pub(super) struct Control {
    /// One permit for each stream that this end may open. It is closed once the connection takes no more bytes.
    pub(super) outbound: Arc<Semaphore>,
    /// One permit for each stream that the other end may open.
    pub(super) inbound: Arc<Semaphore>,
    pub(super) account: Account,
    /// The driver updates them after each turn.
    pub(super) stats: Mutex<ConnectionStats>,
    is_closed_by_peer: AtomicBool,
    orders: Mutex<Orders>,
    /// The streams that have work for the driver.
    changed: Mutex<BTreeSet<u32>>,
    driver: AtomicWaker,
    /// Counts a loss of this connection, until its program has learned of that.
    node: Mutex<Option<OpenConnections>>,
}

impl Control {
    pub(super) fn new(account: Account) -> Self {
        Self {
            outbound: Semaphore::new(MAX_STREAMS).into(),
            inbound: Semaphore::new(MAX_INBOUND).into(),
            account,
            stats: Mutex::default(),
            is_closed_by_peer: AtomicBool::new(false),
            orders: Mutex::default(),
            changed: Mutex::default(),
            driver: AtomicWaker::new(),
            node: Mutex::default(),
        }
    }

    pub(super) fn count_streams(&self) -> usize {
        MAX_STREAMS + MAX_INBOUND - self.outbound.available_permits() - self.inbound.available_permits()
    }

    /// Returns whether the connection has ended, or is closing.
    pub(super) fn is_closed(&self) -> bool {
        self.outbound.is_closed()
    }

    pub(super) fn is_closed_by_peer(&self) -> bool {
        self.is_closed_by_peer.load(SeqCst)
    }

    /// Records that the other end closes the connection, unless this one was first.
    pub(super) fn mark_closed_by_peer(&self) {
        self.is_closed_by_peer.fetch_or(!self.is_closed(), SeqCst);
        self.outbound.close();
    }

    pub(super) fn order(&self, change: impl FnOnce(&mut Orders)) {
        change(&mut self.orders.lock());
        self.driver.wake();
    }

    /// Returns the orders, and wakes this task when they or a stream change.
    pub(super) fn watch_orders(&self, waker: &Waker) -> Orders {
        self.driver.register(waker);
        *self.orders.lock()
    }

    pub(super) fn mark_changed(&self, stream: u32) {
        if self.changed.lock().insert(stream) {
            self.driver.wake();
        }
    }

    pub(super) fn take_changed(&self) -> BTreeSet<u32> {
        std::mem::take(&mut self.changed.lock())
    }

    pub(super) fn count_loss_in(&self, node: OpenConnections) {
        *self.node.lock() = Some(node);
    }

    pub(super) fn record_loss(&self) {
        self.node.lock().iter().for_each(|node| node.change_losses(1));
    }

    pub(super) fn mark_loss_reported(&self) {
        self.node.lock().take().iter().for_each(|node| node.change_losses(-1));
    }
}

impl Close for Control {
    fn close(&self, order: CloseOrder) {
        self.outbound.close();
        self.order(|orders| orders.close = orders.close.max(Some(order)));
    }
}

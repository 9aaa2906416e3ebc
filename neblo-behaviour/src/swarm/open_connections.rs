//! The list of a node's [connections](crate::net). It lets the node close them before it leaves.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use tokio::sync::watch;

/// An order to end a connection. A later variant overrules an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CloseOrder {
    /// Wait while bytes move.
    Close,
    /// The node stops in a moment.
    Leave,
    /// End it now.
    Abort,
}

pub(crate) trait Close: fmt::Debug + Send + Sync {
    fn close(&self, order: CloseOrder);
}

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenConnections(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    open: BTreeMap<u64, Arc<dyn Close>>,
    /// The orders of the calls that wait. They hold for new connections too.
    orders: BTreeMap<u64, CloseOrder>,
    last_key: u64,
    /// Connections that may have lost bytes, and have not told their program.
    losses: usize,
}

/// Keeps a connection or an order in the list until it is dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    list: OpenConnections,
    key: u64,
}

impl OpenConnections {
    pub(crate) fn add(&self, connection: Arc<dyn Close>) -> Registration {
        self.register(|state| {
            state.orders.values().for_each(|order| connection.close(*order));
            state.open.insert(state.last_key, connection);
        })
    }

    /// Closes all connections, and each new one until the result is dropped.
    pub(crate) fn close_all(&self, order: CloseOrder) -> Registration {
        self.register(|state| {
            state.open.values().for_each(|connection| connection.close(order));
            state.orders.insert(state.last_key, order);
        })
    }

    fn register(&self, insert: impl FnOnce(&mut State)) -> Registration {
        let mut key = 0;
        self.0.send_modify(|state| {
            state.last_key += 1;
            key = state.last_key;
            insert(state);
        });
        Registration { list: self.clone(), key }
    }

    pub(crate) fn is_closing(&self) -> bool {
        !self.0.borrow().orders.is_empty()
    }

    pub(crate) async fn wait_until_empty(&self) {
        let _has_sender = self.0.subscribe().wait_for(|state| state.open.is_empty()).await.is_ok();
    }

    pub(crate) fn change_losses(&self, by: isize) {
        self.0.send_modify(|state| state.losses = state.losses.saturating_add_signed(by));
    }

    pub(crate) fn count_losses(&self) -> usize {
        self.0.borrow().losses
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.list.0.send_modify(|state| {
            state.open.remove(&self.key);
            state.orders.remove(&self.key);
        });
    }
}

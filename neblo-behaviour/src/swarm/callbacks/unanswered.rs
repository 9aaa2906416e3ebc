//! Remembers the requests of a range closure that have no answer. A closure cannot report that its data has not arrived.

use std::collections::HashSet;
use std::sync::Arc;

use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::Recipients;
use parking_lot::Mutex;

/// The owners, the port and the address of a request. An answer to a later request with the same ones makes up for it.
type Destination = (Recipients, u16, OverlayAddr);

/// The unanswered requests of one closure. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unanswered(Arc<Mutex<HashSet<Destination>>>);

/// One of those requests.
#[derive(Debug)]
pub(crate) struct UnansweredRequest {
    all: Unanswered,
    destination: Destination,
}

impl Unanswered {
    pub(crate) fn add(&self, destination: Destination) -> UnansweredRequest {
        self.0.lock().insert(destination);
        UnansweredRequest { all: self.clone(), destination }
    }

    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

impl UnansweredRequest {
    pub(crate) fn record_answer(&self) {
        self.all.0.lock().remove(&self.destination);
    }
}

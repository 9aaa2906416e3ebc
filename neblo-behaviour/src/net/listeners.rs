//! Watches the catalogue for the listeners of one name.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::{Stream, StreamExt};
use neblo_protocol::address::OverlayAddr;

use super::Address;
use crate::swarm::{Catalogue, CatalogueEvent};

/// A change among the listeners of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ListenerEvent {
    /// The catalogue lists a listener with this address.
    Added(Address),
    /// It does not any more.
    Removed(Address),
}

/// A stream of [`ListenerEvent`]s. [`Handle::watch_listeners`](crate::Handle::watch_listeners) returns it. It ends with the node.
#[must_use = "a stream does nothing unless it is polled"]
pub struct Listeners {
    name: String,
    catalogue: Catalogue,
    /// The key in each row of that name.
    rows: BTreeMap<(OverlayAddr, u64), [u8; 32]>,
    /// The rows of each key. A listener that has moved has two.
    counts: BTreeMap<[u8; 32], usize>,
    /// One change of the catalogue causes two at most.
    events: VecDeque<ListenerEvent>,
}

impl Listeners {
    pub(super) fn new(name: &str, catalogue: Catalogue) -> Self {
        Self {
            name: name.to_owned(),
            catalogue,
            rows: BTreeMap::new(),
            counts: BTreeMap::new(),
            events: VecDeque::new(),
        }
    }

    fn set_row(&mut self, row: (OverlayAddr, u64), key: Option<[u8; 32]>) {
        let before = self.rows.remove(&row);
        if let Some(key) = key {
            self.rows.insert(row, key);
            if *self.counts.entry(key).and_modify(|count| *count += 1).or_insert(1) == 1 {
                self.events.push_back(ListenerEvent::Added(Address::new(key, None)));
            }
        }
        if let Some(key) = before
            && *self.counts.entry(key).and_modify(|count| *count -= 1).or_default() == 0
        {
            self.counts.remove(&key);
            self.events.push_back(ListenerEvent::Removed(Address::new(key, None)));
        }
    }
}

impl Stream for Listeners {
    type Item = ListenerEvent;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ListenerEvent>> {
        while self.events.is_empty() {
            match ready!(self.catalogue.poll_next_unpin(cx)) {
                Some(CatalogueEvent::Added(hit) | CatalogueEvent::Changed(hit)) => {
                    let key = (*hit.payload == *self.name.as_bytes()).then_some(hit.key);
                    self.set_row((hit.subgroup, hit.registration), key);
                }
                Some(CatalogueEvent::Removed { subgroup, registration }) => {
                    self.set_row((subgroup, registration), None)
                }
                Some(CatalogueEvent::State(_)) => {}
                None => break,
            }
        }
        Poll::Ready(self.events.pop_front())
    }
}

impl fmt::Debug for Listeners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listeners").finish_non_exhaustive()
    }
}

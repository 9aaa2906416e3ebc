//! Follows those rows of the catalogue that a program cares for.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll, ready};

use futures::StreamExt;
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::Hit;

use crate::swarm::{Catalogue, CatalogueEvent};

pub(super) enum Change<T> {
    Added(T),
    Removed(T),
}

/// The items in the catalogue. Several rows may have the same one, for example after a listener has moved.
pub(super) struct Listing<T> {
    catalogue: Catalogue,
    rows: BTreeMap<(OverlayAddr, u64), T>,
    /// The number of rows of each item.
    counts: BTreeMap<T, usize>,
    /// One change of the catalogue causes two at most.
    changes: VecDeque<Change<T>>,
}

impl<T: Clone + Ord> Listing<T> {
    pub(super) fn new(catalogue: Catalogue) -> Self {
        Self { catalogue, rows: BTreeMap::new(), counts: BTreeMap::new(), changes: VecDeque::new() }
    }

    /// Returns the next change, or `None` once the node has ended. `read` returns the item of a row, if it has one.
    pub(super) fn poll_change(
        &mut self,
        cx: &mut Context<'_>,
        read: impl Fn(&Hit) -> Option<T>,
    ) -> Poll<Option<Change<T>>> {
        while self.changes.is_empty() {
            match ready!(self.catalogue.poll_next_unpin(cx)) {
                Some(CatalogueEvent::Added(hit) | CatalogueEvent::Changed(hit)) => {
                    self.set_row((hit.subgroup, hit.registration), read(&hit));
                }
                Some(CatalogueEvent::Removed { subgroup, registration }) => {
                    self.set_row((subgroup, registration), None);
                }
                Some(CatalogueEvent::State(_)) => {}
                None => break,
            }
        }
        Poll::Ready(self.changes.pop_front())
    }

    fn set_row(&mut self, row: (OverlayAddr, u64), item: Option<T>) {
        let before = self.rows.remove(&row);
        if let Some(item) = item {
            self.rows.insert(row, item.clone());
            if *self.counts.entry(item.clone()).and_modify(|count| *count += 1).or_insert(1) == 1 {
                self.changes.push_back(Change::Added(item));
            }
        }
        if let Some(item) = before
            && *self.counts.entry(item.clone()).and_modify(|count| *count -= 1).or_default() == 0
        {
            self.counts.remove(&item);
            self.changes.push_back(Change::Removed(item));
        }
    }
}

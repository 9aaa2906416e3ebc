//! The node's catalogue, where handles can read it without waiting for the behaviour.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::{CatalogueState, Failure, Hit, ShelfRow};
use tokio::sync::Notify;

/// A change of the `Catalogue`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CatalogueEvent {
    /// A publication has appeared. Anybody can announce anything, so its payload may be a lie.
    Added(Hit),
    /// Another publication has taken the place of the one with this subgroup and registration.
    Changed(Hit),
    /// A publication has gone.
    Removed {
        /// The subgroup of its hit.
        subgroup: OverlayAddr,
        /// The registration of its hit.
        registration: u64,
    },
    /// The catalogue covers more or less of the network now. All rows that came before this event have been reported.
    State(CatalogueState),
}

/// Names a row by its subgroup and number.
type RowId = (OverlayAddr, u64);

/// One reader of changes.
#[derive(Debug, Default)]
struct Listener {
    /// Changed rows, each with whether the reader has an earlier version. So a slow reader holds at most one entry for each row.
    changed: BTreeMap<RowId, bool>,
    state: CatalogueState,
    waker: Option<Waker>,
}

/// A copy of the rows. It shares their payloads with the node.
#[derive(Debug, Default)]
pub(crate) struct CatalogueCopy {
    /// Whether the node loads it.
    pub(crate) is_started: bool,
    /// Whether the program uses it.
    pub(crate) is_followed: bool,
    pub(crate) state: CatalogueState,
    /// Whether its first load has ended.
    was_loaded: bool,
    /// Whether the leader has named these rows over the present link. Otherwise, later ones may be missing.
    is_caught_up: bool,
    pub(crate) rows: BTreeMap<RowId, ShelfRow>,
    /// Counts changes of the rows.
    pub(crate) version: u64,
    listeners: BTreeMap<u64, Listener>,
    /// Wakes the searches that wait for a row.
    pub(crate) changes: Arc<Notify>,
    is_closed: bool,
}

impl CatalogueCopy {
    pub(crate) fn change(&mut self, subgroup: OverlayAddr, added: Vec<ShelfRow>, removed: Vec<u64>) {
        self.version += 1;
        let removed = removed.into_iter().map(|number| (number, None));
        for (number, row) in removed.chain(added.into_iter().map(|row| (row.number, Some(row)))) {
            let (row_id, stays) = ((subgroup, number), row.is_some());
            let before = match row {
                Some(row) => self.rows.insert(row_id, row),
                None => self.rows.remove(&row_id),
            };
            for listener in self.listeners.values_mut() {
                if !*listener.changed.entry(row_id).or_insert(before.is_some()) && !stays {
                    listener.changed.remove(&row_id);
                }
            }
        }
        self.wake();
    }

    /// Returns the state for a search. A whole catalogue that has not caught up cannot say that a row does not exist.
    pub(crate) fn find_search_state(&self) -> CatalogueState {
        match self.state {
            CatalogueState::Whole if !self.is_caught_up => CatalogueState::Loading,
            state => state,
        }
    }

    /// Returns how the first load has ended, or `None` while it goes on.
    pub(crate) fn find_first_load(&self) -> Option<Result<(), Failure>> {
        match (self.is_closed, self.was_loaded) {
            (true, _) => Some(Err(Failure::Closed)),
            (false, true) => Some(Ok(())),
            (false, false) => None,
        }
    }

    /// Returns the same, but `None` also while the catalogue catches up after an absence.
    pub(crate) fn find_present_load(&self) -> Option<Result<(), Failure>> {
        self.find_first_load().filter(|loaded| loaded.is_err() || self.find_search_state() != CatalogueState::Loading)
    }

    pub(crate) fn set_state(&mut self, state: CatalogueState) {
        self.state = state;
        self.was_loaded |= state != CatalogueState::Loading;
        self.wake();
    }

    pub(crate) fn set_caught_up(&mut self, is_caught_up: bool) {
        self.is_caught_up = is_caught_up;
        self.changes.notify_waiters();
    }

    /// Ends all listeners, also future ones.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        self.wake();
    }

    fn wake(&mut self) {
        self.changes.notify_waiters();
        self.listeners.values_mut().filter_map(|listener| listener.waker.take()).for_each(Waker::wake);
    }

    /// Adds a reader, to whom all rows are new.
    pub(crate) fn add_listener(&mut self, id: u64) {
        let changed = self.rows.keys().map(|row_id| (*row_id, false)).collect();
        self.listeners.insert(id, Listener { changed, ..Listener::default() });
    }

    pub(crate) fn remove_listener(&mut self, id: u64) {
        self.listeners.remove(&id);
    }

    /// Takes a reader's next event.
    pub(crate) fn take_event(&mut self, id: u64) -> Option<CatalogueEvent> {
        let listener = self.listeners.get_mut(&id)?;
        let Some(((subgroup, registration), is_known)) = listener.changed.pop_first() else {
            let is_new = std::mem::replace(&mut listener.state, self.state) != self.state;
            return is_new.then_some(CatalogueEvent::State(self.state));
        };
        Some(match self.rows.get(&(subgroup, registration)) {
            Some(row) if is_known => CatalogueEvent::Changed(row.to_hit(subgroup)),
            Some(row) => CatalogueEvent::Added(row.to_hit(subgroup)),
            None => CatalogueEvent::Removed { subgroup, registration },
        })
    }

    pub(crate) fn poll_event(&mut self, id: u64, cx: &Context<'_>) -> Poll<Option<CatalogueEvent>> {
        match (self.take_event(id), self.listeners.get_mut(&id)) {
            (None, Some(listener)) if !self.is_closed => {
                listener.waker = Some(cx.waker().clone());
                Poll::Pending
            }
            (event, _) => Poll::Ready(event),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_protocol::Blob;

    const SUBGROUP: OverlayAddr = OverlayAddr(1);

    fn row(number: u64, expiry_day: u32) -> ShelfRow {
        ShelfRow { number, key: [0; 32], expiry_day, payload: Blob::default(), is_owned: false }
    }

    #[test]
    fn a_slow_reader_gets_only_the_net_change() {
        let mut copy = CatalogueCopy::default();
        copy.change(SUBGROUP, vec![row(1, 0), row(2, 0)], Vec::new());
        copy.add_listener(7);
        let read = |copy: &mut CatalogueCopy| std::iter::from_fn(|| copy.take_event(7)).collect::<Vec<_>>();
        assert_eq!(read(&mut copy), [1, 2].map(|number| CatalogueEvent::Added(row(number, 0).to_hit(SUBGROUP))));
        for round in 1..=1_000 {
            copy.change(SUBGROUP, vec![row(1, round), row(10 + u64::from(round), 0)], Vec::new());
            copy.change(SUBGROUP, Vec::new(), vec![2, 10 + u64::from(round)]);
        }
        copy.set_state(CatalogueState::Whole);
        let changed = CatalogueEvent::Changed(row(1, 1_000).to_hit(SUBGROUP));
        let removed = CatalogueEvent::Removed { subgroup: SUBGROUP, registration: 2 };
        assert_eq!(read(&mut copy), [changed, removed, CatalogueEvent::State(CatalogueState::Whole)]);
    }
}

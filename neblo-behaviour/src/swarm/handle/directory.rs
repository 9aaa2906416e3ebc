//! The events from which a leader's program keeps its index.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::Stream;
use parking_lot::Mutex;

use super::exact_index::ExactIndex;
use crate::swarm::shared::Shared;

/// Searches that wait for the application. Further ones find nothing.
const MAX_SEARCHES: usize = 64;

/// A change of the leader's rows, or a search in them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DirectoryEvent {
    /// Add a row to the index.
    RowAdded {
        /// The row's number.
        row: u64,
        /// The announced payload. The node has not checked it.
        payload: Vec<u8>,
    },
    /// Remove a row from the index.
    RowRemoved {
        /// The row's number.
        row: u64,
    },
    /// Remove all rows from the index.
    RowsCleared,
    /// Find the rows that match a query. Answer with `Handle::directory_answer` within a second.
    Asked {
        /// The search's number, for the answer.
        ask: u64,
        /// The query. The node has not checked it.
        query: Vec<u8>,
        /// The largest number of rows to return.
        limit: u16,
    },
}

#[derive(Debug)]
enum Change {
    /// `replaces` is true if the application may have an older row with this number.
    Added {
        payload: Vec<u8>,
        replaces: bool,
    },
    Removed,
}

/// A search that waits for the application.
#[derive(Debug)]
struct Search {
    ask: u64,
    query: Vec<u8>,
    limit: u16,
}

#[derive(Debug, Default)]
struct State {
    /// The current listener; 0 for none.
    listener: u64,
    /// Answers searches while nobody listens.
    exact: ExactIndex,
    /// The node has shut down, so new listeners end at once.
    closed: bool,
    /// The listener must remove all rows before it reads `changes`.
    cleared: bool,
    changes: BTreeMap<u64, Change>,
    searches: VecDeque<Search>,
    waker: Option<Waker>,
}

impl State {
    /// Updates or searches the index that answers while nobody listens.
    fn index(&mut self, event: DirectoryEvent) -> Option<Vec<u64>> {
        match event {
            DirectoryEvent::RowAdded { row, payload } => self.exact.insert(row, &payload),
            DirectoryEvent::RowRemoved { row } => self.exact.remove(row),
            DirectoryEvent::RowsCleared => self.exact = ExactIndex::default(),
            DirectoryEvent::Asked { query, limit, .. } => return Some(self.exact.find(&query, limit)),
        }
        None
    }

    /// Ends a listener. Its open searches find nothing, and the node sends all rows again: to the next listener, or to the exact index.
    fn end(self, shared: &Shared) {
        shared.note(|notes| {
            notes.replay_rows = true;
            notes.search_results.extend(self.searches.into_iter().map(|search| (search.ask, Vec::new())));
        });
    }
}

/// A queue of events between the behaviour and the application. It merges changes of one row, so it never holds more than one for each.
#[derive(Debug, Default)]
pub(crate) struct DirectoryQueue(Mutex<State>);

impl DirectoryQueue {
    pub(super) fn listen(self: &Arc<Self>, shared: Arc<Shared>) -> Directory {
        let listener = shared.next_number();
        let mut state = self.0.lock();
        if !state.closed {
            let mut old = std::mem::replace(&mut *state, State { listener, ..State::default() });
            drop(state);
            if let Some(waker) = old.waker.take() {
                waker.wake();
            }
            old.end(&shared);
        }
        Directory { queue: self.clone(), shared, listener }
    }

    /// Queues an event. Returns the answer to a search if no listener will answer it.
    pub(crate) fn push(&self, event: DirectoryEvent) -> Option<Vec<u64>> {
        let mut state = self.0.lock();
        if state.listener == 0 {
            return state.index(event);
        }
        match event {
            DirectoryEvent::RowsCleared => {
                state.cleared = true;
                state.changes.clear();
            }
            DirectoryEvent::RowAdded { row, payload } => {
                let replaces = match state.changes.get(&row) {
                    None => false,
                    Some(Change::Added { replaces, .. }) => *replaces,
                    Some(Change::Removed) => true,
                };
                state.changes.insert(row, Change::Added { payload, replaces });
            }
            DirectoryEvent::RowRemoved { row } => {
                if matches!(state.changes.get(&row), Some(Change::Added { replaces: false, .. })) {
                    state.changes.remove(&row);
                } else {
                    state.changes.insert(row, Change::Removed);
                }
            }
            DirectoryEvent::Asked { ask, query, limit } => {
                if state.searches.len() >= MAX_SEARCHES {
                    return Some(Vec::new());
                }
                state.searches.push_back(Search { ask, query, limit });
            }
        }
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
        None
    }

    /// Ends all listeners, also future ones.
    pub(crate) fn close(&self) {
        let old = std::mem::replace(&mut *self.0.lock(), State { closed: true, ..State::default() });
        if let Some(waker) = old.waker {
            waker.wake();
        }
    }
}

/// A stream of [`DirectoryEvent`]s, from which a leader's program keeps its index.
///
/// `Handle::directory` returns it. It ends when another listener replaces it, or when the node shuts down.
#[derive(Debug)]
pub struct Directory {
    queue: Arc<DirectoryQueue>,
    shared: Arc<Shared>,
    listener: u64,
}

impl Stream for Directory {
    type Item = DirectoryEvent;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<DirectoryEvent>> {
        let mut state = self.queue.0.lock();
        if state.listener != self.listener {
            return Poll::Ready(None);
        }
        if std::mem::take(&mut state.cleared) {
            return Poll::Ready(Some(DirectoryEvent::RowsCleared));
        }
        if let Some((row, change)) = state.changes.pop_first() {
            return Poll::Ready(Some(match change {
                Change::Added { payload, .. } => DirectoryEvent::RowAdded { row, payload },
                Change::Removed => DirectoryEvent::RowRemoved { row },
            }));
        }
        if let Some(Search { ask, query, limit }) = state.searches.pop_front() {
            return Poll::Ready(Some(DirectoryEvent::Asked { ask, query, limit }));
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let mut state = self.queue.0.lock();
        if state.listener == self.listener {
            let old = std::mem::take(&mut *state);
            drop(state);
            old.end(&self.shared);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::StreamExt;

    use super::*;

    fn drain(directory: &mut Directory) -> Vec<DirectoryEvent> {
        std::iter::from_fn(|| directory.next().now_or_never().flatten()).collect()
    }

    #[test]
    fn changes_of_a_row_are_merged_and_none_is_lost() {
        use DirectoryEvent::*;
        let queue = Arc::<DirectoryQueue>::default();
        let shared = Arc::<Shared>::default();
        assert_eq!(queue.push(RowsCleared), None);
        let mut directory = queue.listen(shared.clone());
        assert!(shared.take_notes().replay_rows);
        let add = |row, byte| RowAdded { row, payload: vec![byte] };
        let push = |events: [DirectoryEvent; 3]| assert!(events.into_iter().all(|event| queue.push(event).is_none()));
        push([add(1, 1), RowRemoved { row: 1 }, add(2, 2)]);
        assert_eq!(drain(&mut directory), [add(2, 2)]);
        push([RowRemoved { row: 2 }, add(2, 3), RowRemoved { row: 2 }]);
        assert_eq!(drain(&mut directory), [RowRemoved { row: 2 }]);
        push([add(4, 4), RowsCleared, add(5, 5)]);
        assert_eq!(drain(&mut directory), [RowsCleared, add(5, 5)]);
        for ask in 0..MAX_SEARCHES as u64 {
            assert_eq!(queue.push(Asked { ask, query: vec![], limit: 1 }), None);
        }
        assert_eq!(queue.push(Asked { ask: 99, query: vec![], limit: 1 }), Some(vec![]));
        let mut other = queue.listen(shared.clone());
        assert_eq!(shared.take_notes().search_results.len(), MAX_SEARCHES);
        assert_eq!(directory.next().now_or_never(), Some(None));
        drop(directory);
        assert_eq!(queue.push(add(6, 6)), None);
        assert_eq!(drain(&mut other), [add(6, 6)]);
        drop(other);
        assert!(shared.take_notes().replay_rows);
        assert_eq!(queue.push(add(7, 7)), None);
        assert_eq!(queue.push(Asked { ask: 100, query: vec![7], limit: 1 }), Some(vec![7]));
    }
}

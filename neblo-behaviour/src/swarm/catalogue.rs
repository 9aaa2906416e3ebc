//! The node's catalogue, where handles can read it without waiting for the behaviour.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::{CatalogueState, Failure, Hit, ShelfRow};
use tokio::sync::Notify;

use super::handle::find_description;
use super::trigrams::Trigrams;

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

/// Selects rows of the catalogue.
#[derive(Clone)]
pub(crate) struct RowFilter {
    matches: Arc<dyn Fn(&ShelfRow) -> bool + Send + Sync>,
    /// The description of each matching row has these, in lower case.
    required: Option<Trigrams>,
}

impl RowFilter {
    /// `matches` gets each row, so it should be quick.
    pub(crate) fn new(matches: impl Fn(&ShelfRow) -> bool + Send + Sync + 'static) -> Self {
        Self { matches: Arc::new(matches), required: None }
    }

    /// Skips most rows whose description lacks one of these words. They must be in lower case.
    pub(crate) fn with_words(mut self, words: &[String]) -> Self {
        self.required = words.iter().map(|word| Trigrams::of(word.as_bytes())).reduce(Trigrams::union);
        self
    }

    fn select<'a>(&self, rows: impl Iterator<Item = (&'a RowId, &'a ShelfRow)>) -> Vec<Hit> {
        rows.filter(|(_, row)| (self.matches)(row)).map(|((subgroup, _), row)| row.to_hit(*subgroup)).collect()
    }
}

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
    /// The trigrams of each row that has a description, in lower case.
    descriptions: BTreeMap<RowId, Trigrams>,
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
            match row.as_ref().and_then(|row| find_description(&row.payload)) {
                Some(text) => self.descriptions.insert(row_id, Trigrams::of(text.to_lowercase().as_bytes())),
                None => self.descriptions.remove(&row_id),
            };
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

    pub(crate) fn find(&self, filter: &RowFilter) -> Vec<Hit> {
        let Some(required) = filter.required else { return filter.select(self.rows.iter()) };
        let fitting = self.descriptions.iter().filter(|(_, trigrams)| trigrams.contains(required));
        filter.select(fitting.filter_map(|(row_id, _)| self.rows.get_key_value(row_id)))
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
    use crate::swarm::handle::Namespace;
    use neblo_protocol::Blob;

    const SUBGROUP: OverlayAddr = OverlayAddr(1);

    fn row(number: u64, expiry_day: u32) -> ShelfRow {
        ShelfRow { number, key: [0; 32], expiry_day, payload: Blob::default(), is_owned: false }
    }

    fn offer(number: u64, description: &str) -> ShelfRow {
        let payload = Namespace::new("files").unwrap().write_payload(description).unwrap();
        ShelfRow { payload: Blob::new(payload).unwrap(), ..row(number, 0) }
    }

    /// Returns the rows that a search for this word has to read.
    fn list_read(copy: &CatalogueCopy, word: &str) -> Vec<u64> {
        let filter = RowFilter::new(|_| true).with_words(&[word.to_owned()]);
        copy.find(&filter).iter().map(|hit| hit.registration).collect()
    }

    #[test]
    fn a_search_for_a_word_reads_few_other_descriptions() {
        let mut copy = CatalogueCopy::default();
        let photos = (1..=2_000).map(|number| offer(number, &format!("Photo {number}.jpg")));
        copy.change(SUBGROUP, photos.collect(), Vec::new());
        copy.change(SUBGROUP, vec![offer(7, "Am ÖLBERG.jpg")], Vec::new());
        let read = list_read(&copy, "ölberg");
        assert!(read.contains(&7) && read.len() < 20, "{read:?}");
        assert_eq!(list_read(&copy, "o").len(), 2_000, "so short a word has no trigram");

        copy.change(SUBGROUP, vec![row(7, 0)], (8..=2_000).collect());
        assert_eq!(list_read(&copy, "o"), [1, 2, 3, 4, 5, 6]);
        assert_eq!(copy.descriptions.len(), 6);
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

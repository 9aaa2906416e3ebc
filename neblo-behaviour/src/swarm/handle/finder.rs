//! Finds a publisher that answers, for services and downloads alike.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use futures::future::{BoxFuture, MaybeDone, maybe_done, pending, select};
use futures::{FutureExt, StreamExt};
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::{Failure, Hit, PublicationId, ShelfRow, in_turn, key_query};

use super::lookup::{Goal, HomeSearch, Otherwise};
use super::{Handle, Lookup, Race};
use crate::swarm::catalogue::RowFilter;
use crate::swarm::stream::AnonymousStream;
use crate::swarm::{crowd::Trust, event::LookupEvent};

/// Time to collect more hits after the first. Leaders answer within tens of milliseconds.
const COLLECT: Duration = Duration::from_millis(300);
/// Hits of one lookup that a finder tries. Then another lookup is more likely to help, because a publisher may have moved.
const MAX_TRIED: usize = 20;
/// Complete lookups without a hit before a publication counts as unknown. Not every leader knows a new one at once.
const MAX_MISSES: u32 = 4;

/// A stream, and whether its publisher has accepted the early data.
type Opened = Result<(AnonymousStream, bool), Failure>;
type HitFilter = Box<dyn Fn(&Hit) -> bool + Send>;

impl Handle {
    /// Returns a [`Finder`] for the publishers of something. `fits` selects the right hits, because anybody can announce anything.
    ///
    /// It starts the [catalogue](Self::catalogue), and takes the rows whose payload contains `query`. [`Finder::with_catalogue`] sets
    /// another rule. Leaders get the query only if the catalogue is partial and [you allow that](Self::with_asking_leaders). Each then
    /// returns at most `limit` hits.
    pub(crate) fn find(&self, query: Vec<u8>, limit: u16, fits: impl Fn(&Hit) -> bool + Send + 'static) -> Finder {
        let (queries, fits, excluded) = (vec![Query::new(query)], Box::new(fits), BTreeSet::new());
        let (is_preferred, round) = (Box::new(|_: &Hit| false), Round::default());
        let search = Search { handle: self.clone(), queries, limit, fits, is_preferred, excluded, round };
        Finder { search, race: Race::with_clock(self.clock().clone()), again: None, last: None, ahead: None, misses: 0 }
    }
}

/// Finds a publisher that answers, and another one when a stream breaks. `Handle::find` returns it.
///
/// It has no deadline. The caller repeats [`look_up`](Self::look_up) and [`connect`](Self::connect) for as long as it wants to wait.
///
/// Subgroups take turns, so a leader gains little by answering first or by sending many hits.
pub struct Finder {
    search: Search,
    race: Race,
    /// The hit to try before all others.
    again: Option<Hit>,
    /// The hit of the last stream.
    last: Option<Hit>,
    /// A stream that opens while other leaders still answer.
    ahead: Option<(Hit, MaybeDone<BoxFuture<'static, Opened>>)>,
    /// Complete lookups without a hit.
    misses: u32,
}

/// The result of a [`Finder`]'s last lookup, so far.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Found {
    /// The hits that fit, and that the finder has not tried yet.
    pub hits: Vec<Hit>,
    /// The hits that do not fit.
    pub others: Vec<Hit>,
    /// Number of leaders that have answered.
    pub answered: u32,
    /// Number of leaders that got the query.
    pub asked: u32,
}

impl fmt::Debug for Finder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Finder").finish_non_exhaustive()
    }
}

impl Finder {
    /// Searches for the owner of a key first. Leaders may read that query, because it has no word.
    ///
    /// The finder's own query then only finds a row whose leader has no proof of its key.
    pub(super) fn with_key(mut self, key: [u8; 32]) -> Self {
        for query in &mut self.search.queries {
            query.rows = RowFilter::new(move |row| row.key == key);
            query.otherwise = Otherwise::End;
        }
        let rows = RowFilter::new(move |row| row.key == key && row.is_owned);
        self.search.queries.insert(0, Query { bytes: key_query(&key), rows, otherwise: Otherwise::Ask });
        self
    }

    /// Takes those rows of the catalogue that `matches` selects. It should select what a leader's index would.
    #[must_use]
    pub fn with_catalogue(mut self, matches: impl Fn(&ShelfRow) -> bool + Send + Sync + 'static) -> Self {
        if let Some(query) = self.search.queries.last_mut() {
            query.rows = RowFilter::new(matches);
        }
        self
    }

    /// Tries these hits of a subgroup before its others.
    #[must_use]
    pub fn with_preference(mut self, is_preferred: impl Fn(&Hit) -> bool + Send + 'static) -> Self {
        self.search.is_preferred = Box::new(is_preferred);
        self
    }

    /// Starts with hits that the program knows already.
    #[must_use]
    pub fn with_hits(mut self, hits: Vec<Hit>) -> Self {
        self.search.round.found.hits = hits;
        self
    }

    /// Says whether to go on in a subgroup of fewer than four members. At first, the [handle](Handle::with_weak_anonymity) decides.
    pub fn set_weak_anonymity(&mut self, allow: bool) {
        self.search.handle.trust = Trust::from_choice(allow);
    }

    /// Searches again, and waits for the first hit that fits. The catalogue has `window` to load, and so have leaders to answer.
    ///
    /// Without a hit, the publisher of the last stream comes next. Its path may be under repair, and its leader then holds the request.
    ///
    /// # Errors
    ///
    /// - [`PartialCatalogue`](Failure::PartialCatalogue): the catalogue is partial and has no hit, and the finder may not ask leaders.
    /// - The failure of `Handle::lookup`.
    pub async fn look_up(&mut self, window: Duration) -> Result<(), Failure> {
        let Round { tried, was_in_vain, .. } = &self.search.round;
        self.search.round = Round { window, was_in_vain: *was_in_vain || !tried.is_empty(), ..Round::default() };
        self.search.ask_next_query();
        (self.again, self.ahead) = (self.last.clone(), None);
        while self.found().hits.is_empty() && self.search.read_event().await? {}
        let Found { hits, answered, asked, .. } = self.found();
        if !hits.is_empty() {
            self.again = None;
        } else if answered >= asked {
            self.misses = self.misses.saturating_add(1);
        }
        Ok(())
    }

    /// Starts a stream to the first hit, so that [`collect`](Self::collect) costs no time if that hit comes first anyway. Otherwise, its
    /// publisher sees a stream that ends unused. Pass the same early data to [`connect`](Self::connect).
    pub fn connect_ahead(&mut self, early: &[u8]) {
        let Search { handle, is_preferred, round, .. } = &self.search;
        let start = |hit: &Hit| (hit.clone(), maybe_done(open(handle, hit.clone(), early)));
        self.ahead = round.found.hits.iter().min_by_key(|hit| !is_preferred(hit)).map(start);
    }

    /// Waits a moment for the hits of slower leaders, so that the fastest one does not decide alone.
    pub async fn collect(&mut self) {
        let clock = self.search.handle.clock().clone();
        let collecting = async { while let Ok(true) = self.search.read_event().await {} };
        let opening = async {
            if let Some((_, stream)) = &mut self.ahead {
                stream.await;
            }
            pending::<()>().await;
        };
        // One hit is enough, so late leaders do not matter.
        let _late = clock.timeout(COLLECT, select(std::pin::pin!(collecting), std::pin::pin!(opening))).await;
    }

    /// Returns the result of the last lookup.
    pub fn found(&self) -> &Found {
        &self.search.round.found
    }

    /// Returns whether all leaders have answered several lookups without a hit.
    pub fn is_unknown(&self) -> bool {
        self.misses >= MAX_MISSES
    }

    /// Returns whether a hit is left to try. If not, call [`look_up`](Self::look_up).
    pub fn has_next(&mut self) -> bool {
        self.again.is_some() || self.search.has_next()
    }

    /// Opens a stream to the next hit, and to further ones if it is slow, as a [`Race`]. `early` is data as for
    /// `Handle::connect_early`. Returns the hit that decided, or `None` if no hit is left.
    ///
    /// A hit comes first again after it has worked, or if this node had no path.
    pub async fn connect(&mut self, early: &[u8]) -> Option<(Hit, Result<(AnonymousStream, bool), Failure>)> {
        let first = self.again.take().or_else(|| self.search.take_next())?;
        let mut ahead = self.ahead.take().filter(|(hit, _)| *hit == first);
        let handle = self.search.handle.clone();
        let connect = |hit: Hit| match ahead.take() {
            Some((_, MaybeDone::Done(opened))) => std::future::ready(opened).boxed(),
            Some((_, MaybeDone::Future(opening))) => opening,
            _ => open(&handle, hit, early),
        };
        let (hit, opened) = self.race.run(first, || self.search.take_next(), connect).await;
        if matches!(opened, Ok(_) | Err(Failure::NoPath | Failure::NoRoute)) {
            self.again = Some(hit.clone());
        }
        if opened.is_ok() {
            // Nobody reads the lookup while the stream lasts.
            (self.last, self.race, self.search.round.lookup) =
                (Some(hit.clone()), Race::with_clock(self.search.handle.clock().clone()), None);
        }
        Some((hit, opened))
    }

    /// Avoids the publication of the last stream from now on, for example because it has sent wrong data. Returns whether there was one.
    pub fn exclude_last(&mut self) -> bool {
        let Some(id) = self.last.take().map(|hit| hit.id()) else { return false };
        self.again.take_if(|hit| hit.id() == id);
        self.search.round.found.hits.retain(|hit| hit.id() != id);
        self.search.excluded.insert(id)
    }
}

fn open(handle: &Handle, hit: Hit, early: &[u8]) -> BoxFuture<'static, Opened> {
    let (handle, early) = (handle.clone(), early.to_vec());
    async move { handle.open_session(&hit, handle.allows_weak(), early).await }.boxed()
}

/// A query for leaders, with the rows of the catalogue that answer it.
#[derive(Clone)]
struct Query {
    bytes: Vec<u8>,
    rows: RowFilter,
    otherwise: Otherwise,
}

impl Query {
    fn new(bytes: Vec<u8>) -> Self {
        let wanted = bytes.clone();
        Self { bytes, rows: RowFilter::new(move |row| answers(row, &wanted)), otherwise: Otherwise::Fail }
    }
}

/// Returns whether a row contains a query, or has the key that it asks for.
fn answers(row: &ShelfRow, query: &[u8]) -> bool {
    if query.ends_with(&row.key) && query == key_query(&row.key) {
        return row.is_owned;
    }
    query.is_empty() || row.payload.windows(query.len()).any(|part| part == query)
}

/// Searches for hits, and hands them out in a fair order.
struct Search {
    handle: Handle,
    /// A later one is for the case that the earlier ones find nothing.
    queries: Vec<Query>,
    limit: u16,
    fits: HitFilter,
    is_preferred: HitFilter,
    excluded: BTreeSet<PublicationId>,
    round: Round,
}

/// One call of [`Finder::look_up`].
#[derive(Default)]
struct Round {
    window: Duration,
    /// Number of queries that it has sent.
    sent: usize,
    lookup: Option<Lookup>,
    found: Found,
    /// Hits by subgroup and registration. A leader that is asked twice sends its hits twice.
    seen: BTreeSet<(OverlayAddr, u64)>,
    /// The subgroup of each hit that was tried.
    tried: Vec<OverlayAddr>,
    /// Whether the hits of an earlier round have led nowhere.
    was_in_vain: bool,
}

impl Search {
    fn ask_next_query(&mut self) {
        let Self { handle, round, .. } = self;
        let query = self.queries.get(round.sent).cloned();
        round.lookup = query.map(|Query { bytes, rows, otherwise }| {
            let goal = if round.was_in_vain { Goal::MoreHits } else { Goal::AnyHit };
            let home = HomeSearch { filter: rows, goal, otherwise };
            handle.start_lookup(bytes, self.limit, round.window, handle.allows_weak(), Some(home))
        });
        round.sent += 1;
    }

    /// Waits for the next event of the lookup. Returns false after the last one.
    async fn read_event(&mut self) -> Result<bool, Failure> {
        let Round { lookup: Some(lookup), found, seen, tried, .. } = &mut self.round else { return Ok(false) };
        match lookup.next().await {
            Some(LookupEvent::Hits { hits, answered, asked }) => {
                (found.answered, found.asked) = (answered, asked);
                for hit in hits {
                    if !(self.fits)(&hit) {
                        found.others.push(hit);
                    } else if !self.excluded.contains(&hit.id()) && seen.insert((hit.subgroup, hit.registration)) {
                        found.hits.push(hit);
                    }
                }
                Ok(true)
            }
            Some(LookupEvent::Ended { answered, asked }) => {
                // A query that nobody has got changes nothing.
                if asked > 0 {
                    (found.answered, found.asked) = (answered, asked);
                }
                if found.hits.is_empty() && tried.is_empty() {
                    self.ask_next_query();
                }
                Ok(true)
            }
            Some(LookupEvent::Failed(failure)) => Err(failure),
            None => Ok(false),
        }
    }

    /// Returns whether a hit is left, also from leaders that have answered since the last call.
    fn has_next(&mut self) -> bool {
        while let Some(Ok(true)) = self.read_event().now_or_never() {}
        self.round.tried.len() < MAX_TRIED && !self.round.found.hits.is_empty()
    }

    /// Takes a hit of the subgroup with the fewest tries. Preferred ones come first.
    fn take_next(&mut self) -> Option<Hit> {
        if !self.has_next() {
            return None;
        }
        let Round { found, tried, .. } = &mut self.round;
        found.hits = in_turn(&mut *self.handle.shared.rng.lock(), std::mem::take(&mut found.hits), |hit| hit.subgroup);
        let count_tries = |at: &usize| tried.iter().filter(|tried| **tried == found.hits[*at].subgroup).count();
        let at = (0..found.hits.len()).min_by_key(|at| (count_tries(at), !(self.is_preferred)(&found.hits[*at])))?;
        let next = found.hits.swap_remove(at);
        tried.push(next.subgroup);
        Some(next)
    }
}

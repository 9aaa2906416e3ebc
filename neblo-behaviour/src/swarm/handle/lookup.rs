//! Sends a query to all leaders, and returns their hits.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use neblo_protocol::interface::{CatalogueState, Command, Failure};
use neblo_protocol::leader_rpc::LONGEST_WINDOW;

use super::Handle;
use super::commands::{CancelGuard, Pending, Request};
use crate::swarm::catalogue::RowFilter;
use crate::swarm::clock::Sleep;
use crate::swarm::counters::count;
use crate::swarm::event::LookupEvent;

/// Events of a lookup that wait for the application. Further hits are dropped.
const MAX_EVENTS: usize = 64;

/// A search in the catalogue, before any leader is asked.
pub(super) struct HomeSearch {
    pub(super) filter: RowFilter,
    pub(super) goal: Goal,
    pub(super) otherwise: Otherwise,
}

/// What a search needs of the catalogue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// One hit is enough, even if the catalogue is partial.
    AnyHit,
    /// The hits that it has now, and those of the leaders if it is partial.
    MoreHits,
    /// The same, after its first load.
    AllHits,
}

/// What a search does if the catalogue is partial, unless its caller allows asking leaders.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Otherwise {
    /// It starts the catalogue, and fails if that is partial.
    Fail,
    /// It asks all the same, because its query is a key. It starts no catalogue.
    Ask,
    /// It ends without hits, because a search by key has come before it. It starts no catalogue.
    End,
}

impl Handle {
    /// Sends a query to all leaders, anonymously. Returns a stream of their hits, which ends after `window`.
    ///
    /// Each leader returns at most `limit` hits. The last event of the stream reports a failure, if there is one.
    pub(crate) fn lookup(&self, query: Vec<u8>, limit: u16, window: Duration, allow_weak: bool) -> Lookup {
        self.start_lookup(query, limit, window, allow_weak, None)
    }

    /// Returns a handle whose [searches](Self::search) also ask all leaders if the catalogue is partial. That happens in networks with more
    /// than about 100,000 rows, or 40 MB of them.
    ///
    /// The leaders read the program's name, but no word, and do not learn who asks. Each lists up to 256 publications, so some may be
    /// missing. The paper's paths have no catalogue, so there every search asks.
    #[must_use]
    pub fn with_asking_leaders(mut self, allow: bool) -> Self {
        self.asks_leaders = allow;
        self
    }

    /// Finds publications in the catalogue, and returns them like [`lookup`](Self::lookup).
    ///
    /// The first search starts the catalogue, and waits for it until the handle's deadline. If the catalogue is
    /// [partial](CatalogueState::Partial), its hits are followed by [`PartialCatalogue`](Failure::PartialCatalogue). Leaders get the query
    /// only [if you allow that](Self::with_asking_leaders). They may send hits that do not match.
    pub(crate) fn search_rows(&self, query: Vec<u8>, limit: u16, window: Duration, filter: RowFilter) -> Lookup {
        let home = HomeSearch { filter, goal: Goal::AllHits, otherwise: Otherwise::Fail };
        self.start_lookup(query, limit, window, self.allows_weak(), Some(home))
    }

    pub(super) fn start_lookup(
        &self,
        query: Vec<u8>,
        limit: u16,
        window: Duration,
        allow_weak: bool,
        home: Option<HomeSearch>,
    ) -> Lookup {
        let guard = self.create_guard();
        let token = guard.token;
        let (mut sender, events) = mpsc::channel(MAX_EVENTS);
        let within = window.min(LONGEST_WINDOW) + self.polled_within;
        let command = Command::Lookup { token, query, limit, window, allow_weak };
        let this = self.clone();
        let sending = async move {
            if let Some(home) = home
                && let Some(last) = this.search_at_home(home, window, &mut sender).await?
            {
                // The channel has had one event at most, so this one fits.
                let _ = sender.try_send(last);
                return Ok(());
            }
            this.shared.queues.lookups.start_in_turn(&[], 1, this.deadline).await?;
            count(&this.shared.counters.lookups);
            this.submit(Request::Run { token, command, pending: Pending::Lookup(sender) }).await
        };
        let sent = Some(sending.boxed());
        Lookup { sent, events, guard, within, time_limit: None, ended: false }
    }

    /// Sends the hits in the catalogue. Returns the last event of the search, or `None` if it goes on at the leaders.
    async fn search_at_home(
        &self,
        HomeSearch { filter, goal, otherwise }: HomeSearch,
        window: Duration,
        events: &mut mpsc::Sender<LookupEvent>,
    ) -> Result<Option<LookupEvent>, Failure> {
        if !self.shared.has_catalogue {
            return Ok(None);
        }
        if otherwise == Otherwise::Fail {
            self.start_catalogue(&[]);
        }
        if goal == Goal::AllHits {
            self.wait_for_first_load().await?;
        }
        let is_followed = self.shared.catalogue.lock().is_followed;
        let (hits, state) = match is_followed {
            true => self.search_catalogue(&filter, window).await,
            false => (Vec::new(), CatalogueState::Partial),
        };
        let is_over = state != CatalogueState::Partial || goal == Goal::AnyHit && !hits.is_empty();
        // The catalogue counts as one leader.
        let (answered, asked) = (u32::from(state == CatalogueState::Whole), 1);
        if !hits.is_empty() {
            let _ = events.try_send(LookupEvent::Hits { hits, answered, asked });
        }
        Ok(match otherwise {
            _ if is_over => Some(LookupEvent::Ended { answered, asked }),
            _ if self.asks_leaders => None,
            Otherwise::Ask => None,
            Otherwise::Fail => Some(LookupEvent::Failed(Failure::PartialCatalogue)),
            Otherwise::End => Some(LookupEvent::Ended { answered: 0, asked: 0 }),
        })
    }
}

/// A stream of [`LookupEvent`]s. The last one is `Ended` or `Failed`.
///
/// `Handle::lookup` returns it. Up to 64 events wait for your program, and further hits are dropped. Dropping the
/// stream cancels the lookup.
#[must_use = "a lookup starts when it is polled"]
pub struct Lookup {
    sent: Option<BoxFuture<'static, Result<(), Failure>>>,
    events: mpsc::Receiver<LookupEvent>,
    guard: CancelGuard,
    /// A polled swarm ends the lookup within this time.
    within: Duration,
    /// Runs from the first poll on.
    time_limit: Option<Sleep>,
    ended: bool,
}

impl std::fmt::Debug for Lookup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lookup").field("ended", &self.ended).finish_non_exhaustive()
    }
}

impl Stream for Lookup {
    type Item = LookupEvent;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<LookupEvent>> {
        if self.ended {
            return Poll::Ready(None);
        }
        if let Some(sent) = &mut self.sent {
            let sent = ready!(sent.as_mut().poll(cx));
            self.sent = None;
            if let Err(failure) = sent {
                self.ended = true;
                return Poll::Ready(Some(LookupEvent::Failed(failure)));
            }
        }
        let event = match self.events.poll_next_unpin(cx) {
            Poll::Ready(event) => event.unwrap_or(LookupEvent::Failed(Failure::Closed)),
            Poll::Pending => {
                let Self { time_limit, guard, within, .. } = &mut *self;
                ready!(time_limit.get_or_insert_with(|| guard.clock().sleep(*within)).poll_unpin(cx));
                LookupEvent::Failed(Failure::NotPolled)
            }
        };
        if !matches!(event, LookupEvent::Hits { .. }) {
            self.ended = true;
            self.guard.disarm();
        }
        Poll::Ready(Some(event))
    }
}

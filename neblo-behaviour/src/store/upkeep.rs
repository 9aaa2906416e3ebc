//! The background work of a store: it answers requests, compares its copies, and hands over the records that it does not own.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, Either, join_all, select, select_all};
use futures::{FutureExt, StreamExt, stream};
use neblo_protocol::address::AddrRange;
use neblo_protocol::backoff::Backoff;
use neblo_protocol::interface::{Failure, Role, originals};
use tokio::sync::watch;

use super::backend::Backend;
use super::error::Error;
use super::message::{Response, encode};
use super::owners::Owners;
use super::reconciliation::{Purpose, Reconciliation};
use super::replica::{PAGE_LEN, Page, Position, Replica};
use super::span::Span;
use super::worker::Worker;
use crate::swarm::{Ask, RangeChange, Responder};

/// Requests that a store handles at once. Up to 64 more wait.
const MAX_HANDLED: usize = 16;
/// Time between two comparisons while the range stays the same. It is also the longest time for one.
const COMPARE_EVERY: Duration = Duration::from_secs(15 * 60);
/// Pauses after a failed comparison.
const RETRY: Backoff = Backoff { first: Duration::from_secs(1), longest: Duration::from_secs(16) };
/// Time of failing comparisons after which the range counts as received. An owner that fails for longer could otherwise keep all its
/// partners from saying "not found", also for keys that it does not own.
const SETTLE_AFTER: Duration = Duration::from_secs(30);
/// Runs of records that a handover sends at once.
const MAX_RUNS_AT_ONCE: usize = 4;

struct Upkeep {
    owners: Owners,
    worker: Worker,
    position: watch::Sender<Position>,
}

/// Sets the store's handlers. Returns the future that runs them.
pub(super) async fn start(owners: Owners, backend: Box<dyn Backend>) -> Result<BoxFuture<'static, ()>, Error> {
    let (handle, now) = (owners.handle.clone(), owners.now());
    let worker = Worker::start(Replica::new(backend, owners.settings.clone()), handle.clock())?;
    worker.call(move |replica| replica.sweep(now)).await?;
    let requests = handle.request_receiver(owners.settings.port).await?;
    let upkeep = Arc::new(Upkeep { owners, worker, position: watch::Sender::default() });
    let of_ranges = upkeep.clone();
    let following = handle.handle_ranges(move |change| of_ranges.clone().on_range_change(change).boxed()).await?;
    let running = async move {
        let answering = requests.for_each_concurrent(MAX_HANDLED, |request| upkeep.answer(request));
        select_all([following.boxed(), answering.boxed(), upkeep.keep_comparing().boxed()]).await;
    };
    Ok(running.boxed())
}

impl Upkeep {
    async fn answer(&self, (ask, responder): (Ask, Responder)) {
        let now = self.owners.now();
        match self.worker.call(move |replica| replica.answer(now, &ask)).await {
            Ok(Ok(response)) => responder.respond(Some(encode(&response))),
            Ok(Err(Failure::NotYet)) => responder.respond_not_yet(),
            Ok(Err(_)) => responder.respond(None),
            Err(error) => {
                tracing::debug!(%error, "a store cannot answer");
                responder.respond(Some(encode(&Response::Failed)));
            }
        }
    }

    async fn on_range_change(self: Arc<Self>, change: RangeChange) -> Result<(), Error> {
        match change {
            RangeChange::Owned { range, is_receiving } => {
                let position = self.worker.call(move |replica| Ok(replica.set_position(range, is_receiving))).await?;
                self.position.send_if_modified(|known| std::mem::replace(known, position) != position);
                Ok(())
            }
            // One handover covers all copies. A dead owner's heir restores its range by its comparison.
            RangeChange::Migration(migration) if migration.role == Role::Primary => self.hand_over().await,
            _ => Ok(()),
        }
    }

    /// Compares the range after each change, and at intervals.
    async fn keep_comparing(&self) {
        let mut positions = self.position.subscribe();
        loop {
            let position = *positions.borrow_and_update();
            select(pin!(self.compare_repeatedly(position)), pin!(positions.changed())).await;
        }
    }

    async fn compare_repeatedly(&self, position: Position) {
        let clock = self.owners.handle.clock();
        let (began, mut failures, mut is_repeated) = (clock.now(), 0, false);
        loop {
            let now = self.owners.now();
            if let Err(error) = self.worker.call(move |replica| replica.sweep(now)).await {
                tracing::warn!(%error, "a store cannot delete its expired values");
            }
            let Some(range) = position.range.filter(|_| !position.is_receiving) else {
                clock.sleep(COMPARE_EVERY).await;
                continue;
            };
            let result = clock.timeout(COMPARE_EVERY, self.compare(range)).await;
            let result = result.unwrap_or(Err(Failure::TimedOut.into()));
            if result.is_ok() || clock.elapsed(began) >= SETTLE_AFTER {
                let settle = move |replica: &mut Replica| {
                    replica.settle(position.generation);
                    Ok(())
                };
                let _cannot_fail = self.worker.call(settle).await;
            }
            failures = if result.is_ok() { 0 } else { failures + 1 };
            // The owner of a third copy may lack what this node has just got.
            is_repeated = !is_repeated && result.as_ref().is_ok_and(|pulled| *pulled > 0);
            let pause = match result {
                Ok(_) if is_repeated => continue,
                Ok(_) | Err(Error::Full) => COMPARE_EVERY,
                Err(error) => {
                    tracing::debug!(%error, failures, "a store could not compare all its copies");
                    RETRY.after(failures - 1)
                }
            };
            let time_to_settle = SETTLE_AFTER.checked_sub(clock.elapsed(began)).filter(|_| failures > 0);
            clock.sleep(time_to_settle.map_or(pause, |time| time.max(RETRY.first).min(pause))).await;
        }
    }

    /// Compares each copy in this node's range with the other copies of the same addresses. Returns how many records were new.
    async fn compare(&self, range: AddrRange) -> Result<usize, Error> {
        let copies = 0..self.owners.settings.copies;
        let list_spans = |copy| Span::cut_range(originals(range, copy)).into_iter().map(move |span| (copy, span));
        let spans: Vec<(u8, Span)> = copies.flat_map(list_spans).collect();
        sum(join_all(spans.into_iter().map(|(copy, span)| self.compare_span(copy, span))).await)
    }

    async fn compare_span(&self, own_copy: u8, span: Span) -> Result<usize, Error> {
        let (mut results, mut rest) = (Vec::new(), Some(span));
        while let Some(span) = rest {
            // One copy after the other, so that a record is pulled only once.
            let mut compared = span;
            for copy in (0..self.owners.settings.copies).filter(|copy| *copy != own_copy) {
                let page = self.list(compared).await?;
                compared = page.span;
                results.push(self.reconcile(Purpose::Comparison, copy, &page).await);
            }
            rest = span.after(compared.last);
        }
        sum(results)
    }

    async fn list(&self, span: Span) -> Result<Page, Error> {
        let now = self.owners.now();
        self.worker.call(move |replica| replica.list(now, span, PAGE_LEN)).await
    }

    async fn reconcile(&self, purpose: Purpose, copy: u8, page: &Page) -> Result<usize, Error> {
        Reconciliation { owners: &self.owners, worker: &self.worker, purpose, copy, page }.run().await
    }

    /// Hands over all records that this node does not own. It begins again when the range changes.
    async fn hand_over(&self) -> Result<(), Error> {
        let mut positions = self.position.subscribe();
        loop {
            let position = *positions.borrow_and_update();
            let changing = positions.wait_for(|new| new.generation != position.generation).map(drop);
            if let Either::Left((result, _)) = select(pin!(self.hand_over_at(position)), pin!(changing)).await {
                return result;
            }
        }
    }

    async fn hand_over_at(&self, position: Position) -> Result<(), Error> {
        let listing = stream::try_unfold(Some(Span::ALL), |rest| self.list_next_run(position, rest).boxed()).boxed();
        let handovers = listing.map(|run| async move { self.hand_over_run(position, run?).await });
        let keep_first_failure = |first: Result<(), Error>, result| async move { first.and(result) };
        handovers.buffer_unordered(MAX_RUNS_AT_ONCE).fold(Ok(()), keep_first_failure).await
    }

    /// Finds the next run of records that this node does not own. Returns it with the span that follows it.
    async fn list_next_run(
        &self,
        position: Position,
        mut rest: Option<Span>,
    ) -> Result<Option<(Page, Option<Span>)>, Error> {
        let copies = self.owners.settings.copies;
        while let Some(span) = rest {
            let page = self.list(span).await?;
            let strays = page.entries.into_iter().skip_while(|entry| position.owns(entry.address, copies));
            let mut strays = strays.take_while(|entry| !position.owns(entry.address, copies)).peekable();
            let Some(first) = strays.peek().map(|entry| entry.address) else {
                rest = span.after(page.span.last);
                continue;
            };
            // Within half of the ring, the owner of both ends also owns all between them.
            let entries: Vec<_> = strays.take_while(|entry| entry.address.0 >> 127 == first.0 >> 127).collect();
            let last = entries.last().map_or(first, |entry| entry.address);
            return Ok(Some((Page { span: Span { first, last }, entries }, span.after(last))));
        }
        Ok(None)
    }

    /// Deletes a run of records once the owners of all copies have them.
    async fn hand_over_run(&self, position: Position, run: Page) -> Result<(), Error> {
        // One copy after the other, so that an owner of several gets each record only once.
        let mut results = Vec::new();
        for copy in 0..self.owners.settings.copies {
            results.push(self.reconcile(Purpose::Handover, copy, &run).await);
        }
        sum(results)?;
        let is_removed = self.worker.call(move |replica| replica.remove_handed_over(position.generation, run.span));
        if is_removed.await? { Ok(()) } else { Err(Failure::NotYet.into()) }
    }
}

/// Adds the numbers of new records. Of several failures, it returns one that may pass soon.
fn sum(results: Vec<Result<usize, Error>>) -> Result<usize, Error> {
    let (full, others): (Vec<_>, Vec<_>) = results.into_iter().partition(|result| matches!(result, Err(Error::Full)));
    others.into_iter().chain(full).sum()
}

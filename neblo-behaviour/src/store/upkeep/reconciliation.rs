//! Moves the records that one of two members lacks (range-based set reconciliation, design D50).
//!
//! Both sides compare a fingerprint of each span. If it differs, they compare those of its parts, and so on. For a small part, the other
//! member lists its digests.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::Failure;

use super::{ANSWER_WITHIN, MAX_TRANSFERS, Upkeep};
use crate::store::error::Error;
use crate::store::message::{
    BATCH_SIZE, Listed, MAX_BATCH_LEN, MAX_LISTED, Outcome, PARTS, Request, Response, encode, read_address,
    write_address,
};
use crate::store::reading::{Tally, encode_read};
use crate::store::record::{Fingerprint, Record};
use crate::store::replica::PAGE_LEN;
use crate::store::span::Span;
use crate::store::view::View;

const SUMMARY_WITHIN: Duration = Duration::from_secs(10);
const TRANSFER_WITHIN: Duration = Duration::from_secs(25);
/// Most steps in a row that move no record. A lying member could otherwise keep a reconciliation going.
const MAX_IDLE_STEPS: usize = 4_096;
/// Most records of a part that is listed although it may differ in only one.
const MAX_SMALL_PART: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// This node gets the member's records.
    Fetch,
    /// The member gets this node's records, once it has fetched what it can.
    Handover,
    /// The member gets this node's records at once, because nobody can fetch them from here.
    Leave,
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    Compare(Vec<Span>),
    List(Span),
    Move(Vec<OverlayAddr>),
}

pub(super) struct Reconciliation<'a> {
    upkeep: &'a Upkeep,
    view: &'a View,
    purpose: Purpose,
    member: OverlayAddr,
    /// Whether the member has known the same owners in all its answers.
    agrees: AtomicBool,
    /// Number of records that were new to their receiver.
    moved: AtomicUsize,
}

impl<'a> Reconciliation<'a> {
    pub(super) fn new(upkeep: &'a Upkeep, view: &'a View, purpose: Purpose, member: OverlayAddr) -> Self {
        Self { upkeep, view, purpose, member, agrees: AtomicBool::new(true), moved: AtomicUsize::new(0) }
    }

    pub(super) fn agrees(&self) -> bool {
        self.agrees.load(Ordering::Relaxed)
    }

    pub(super) fn count_moved(&self) -> usize {
        self.moved.load(Ordering::Relaxed)
    }

    /// Compares spans. Returns the steps for those that differ.
    pub(super) async fn begin(&self, spans: &[Span]) -> Result<Vec<Step>, Error> {
        let mut steps = Vec::new();
        for spans in spans.chunks(PARTS.into()) {
            steps.extend(self.compare(spans.to_vec()).await?);
        }
        Ok(steps)
    }

    /// Takes these steps, and all that follow from them.
    ///
    /// It goes on past a record that is refused, and returns that failure in the end. A member that does not answer ends it.
    pub(super) async fn finish(&self, mut waiting: Vec<Step>) -> Result<(), Error> {
        let mut running = FuturesUnordered::new();
        let (mut moved, mut idle_steps, mut failure) = (0, 0, None);
        loop {
            while running.len() < MAX_TRANSFERS
                && let Some(step) = waiting.pop()
            {
                running.push(self.take_step(step));
            }
            match running.next().await {
                None => return failure.map_or(Ok(()), Err),
                Some(Ok(next)) => waiting.extend(next),
                Some(Err(error @ (Error::Lifetime | Error::Invalid))) => _ = failure.get_or_insert(error),
                Some(Err(error)) => return Err(error),
            }
            idle_steps = if moved == self.count_moved() { idle_steps + 1 } else { 0 };
            moved = self.count_moved();
            if idle_steps > MAX_IDLE_STEPS {
                return Err(Error::BadAnswer);
            }
        }
    }

    async fn take_step(&self, step: Step) -> Result<Vec<Step>, Error> {
        match step {
            Step::Compare(spans) => self.compare(spans).await,
            Step::List(span) => self.list(span).await,
            Step::Move(addresses) => {
                let _permit = self.upkeep.transfers.acquire().await;
                if self.purpose == Purpose::Fetch { self.fetch(addresses).await } else { self.push(addresses).await }
            }
        }
    }

    async fn ask(&self, request: &Request, timeout: Duration) -> Result<Response, Error> {
        self.upkeep.owners.ask(self.member, encode(request), timeout).await
    }

    async fn compare(&self, spans: Vec<Span>) -> Result<Vec<Step>, Error> {
        let request = Request::Compare { owners: self.view.tag_spans(&spans), spans: spans.clone() };
        let summary = match self.ask(&request, SUMMARY_WITHIN).await? {
            Response::Summary(summary) if summary.fingerprints.len() == spans.len() => summary,
            _ => return Err(Error::BadAnswer),
        };
        self.agrees.fetch_and(summary.agrees, Ordering::Relaxed);
        let is_fetch = self.purpose == Purpose::Fetch;
        if !is_fetch && !summary.agrees || self.purpose == Purpose::Handover && summary.is_receiving {
            return Err(Failure::NotYet.into());
        }
        let parts = spans.into_iter().zip(summary.fingerprints);
        let (spans, theirs): (Vec<_>, Vec<_>) = parts.filter(|(_, theirs)| !(is_fetch && is_empty(*theirs))).unzip();
        let (now, summarised) = (self.upkeep.owners.read_time().confirmed, spans.clone());
        let own = self.upkeep.worker.call(move |replica| replica.summarise(now, &summarised)).await?;
        let mut steps = Vec::new();
        for ((span, theirs), own) in spans.into_iter().zip(theirs).zip(own) {
            if own.is_some() && own == theirs || !is_fetch && is_empty(own) {
                continue;
            }
            if is_worth_listing(own, theirs) || span.first == span.last {
                steps.push(Step::List(span));
            } else {
                steps.push(Step::Compare(span.split(PARTS)));
            }
        }
        Ok(steps)
    }

    async fn list(&self, span: Span) -> Result<Vec<Step>, Error> {
        let Response::Entries { last, entries } = self.ask(&Request::List(span), TRANSFER_WITHIN).await? else {
            return Err(Error::BadAnswer);
        };
        let listed = Span::new(span.first, read_address(last).min(span.last)).ok_or(Error::BadAnswer)?;
        let now = self.upkeep.owners.read_time().confirmed;
        let page = self.upkeep.worker.call(move |replica| replica.list(now, listed, PAGE_LEN)).await?;
        let own = page.entries.iter().map(|entry| Listed(write_address(entry.address), entry.digest, entry.size));
        let (mut source, target) =
            if self.purpose == Purpose::Fetch { (entries, own.collect()) } else { (own.collect(), entries) };
        let known: BTreeSet<_> = target.into_iter().map(|Listed(_, digest, _)| digest).collect();
        source
            .retain(|Listed(address, digest, _)| page.span.contains(read_address(*address)) && !known.contains(digest));
        Ok(span.after(page.span.last).map(Step::List).into_iter().chain(plan_moves(&source)).collect())
    }

    async fn fetch(&self, mut addresses: Vec<OverlayAddr>) -> Result<Vec<Step>, Error> {
        let request = Request::Fetch(addresses.iter().copied().map(write_address).collect());
        let records = match self.ask(&request, TRANSFER_WITHIN).await? {
            Response::Records(records) if (1..=addresses.len()).contains(&records.len()) => records,
            _ => return Err(Error::BadAnswer),
        };
        let rest = addresses.split_off(records.len());
        let records: Vec<Record> = records.into_iter().flatten().collect();
        let fetched: Vec<_> = records.iter().map(Record::address).collect();
        if !fetched.iter().all(|address| addresses.contains(address)) {
            return Err(Error::BadAnswer);
        }
        let time = self.upkeep.owners.read_time();
        let inserted = self.upkeep.worker.call(move |replica| replica.insert(time, records)).await?;
        self.moved.fetch_add(inserted.changed, Ordering::Relaxed);
        for (at, outcome) in inserted.outcomes.iter().enumerate() {
            if *outcome == Outcome::Tied {
                self.break_tie(fetched[at]).await?;
            }
        }
        check_outcomes(inserted.outcomes.into_iter().filter(|outcome| *outcome != Outcome::Expired))?;
        Ok(if rest.is_empty() { Vec::new() } else { vec![Step::Move(rest)] })
    }

    /// Takes the value that most owners have. Two values of one age come from a split, or from a put that has failed.
    async fn break_tie(&self, address: OverlayAddr) -> Result<(), Error> {
        let (owners, asked) = (&self.upkeep.owners, self.view.find_owners(address));
        let request = encode_read(address, &asked);
        let asking: Vec<_> = asked.iter().map(|owner| owners.ask(*owner, request.clone(), ANSWER_WITHIN)).collect();
        let responses = join_all(asking).await;
        let mut tally = Tally::new(owners, address);
        for (owner, response) in asked.iter().zip(responses) {
            let _has_no_vote = response.and_then(|response| tally.add(*owner, response));
        }
        let Some((record, _)) = tally.list_newest().pop().filter(|(_, votes)| 2 * votes > asked.len()) else {
            return Ok(());
        };
        let time = owners.read_time();
        self.upkeep.worker.call(move |replica| replica.overrule(time, record)).await
    }

    async fn push(&self, addresses: Vec<OverlayAddr>) -> Result<Vec<Step>, Error> {
        let now = self.upkeep.owners.read_time().confirmed;
        let reading = self.upkeep.worker.call(move |replica| {
            addresses.into_iter().filter_map(|address| replica.read(now, address).transpose()).collect()
        });
        let records: Vec<Record> = reading.await?;
        let count = records.len();
        match self.ask(&Request::Take(records), TRANSFER_WITHIN).await? {
            // A record that has not expired by this node's time is not delivered if the member calls it expired.
            Response::Taken(outcomes) if outcomes.len() == count => check_outcomes(outcomes)?,
            _ => return Err(Error::BadAnswer),
        }
        self.moved.fetch_add(count, Ordering::Relaxed);
        Ok(Vec::new())
    }
}

fn is_empty(fingerprint: Option<Fingerprint>) -> bool {
    fingerprint.is_some_and(|fingerprint| fingerprint.0 == 0)
}

/// Returns whether the member's list of a span is short, or much of it will differ.
fn is_worth_listing(own: Option<Fingerprint>, theirs: Option<Fingerprint>) -> bool {
    let (Some(Fingerprint(own, _)), Some(Fingerprint(theirs, _))) = (own, theirs) else { return false };
    theirs <= MAX_SMALL_PART || theirs <= MAX_LISTED && own.abs_diff(theirs) >= theirs / usize::from(PARTS)
}

/// Puts records into batches that fit into a message.
fn plan_moves(records: &[Listed]) -> Vec<Step> {
    let (mut batches, mut batch_size) = (Vec::<Vec<_>>::new(), 0_u64);
    for Listed(address, _, size) in records {
        batch_size = batch_size.saturating_add(*size);
        match batches.last_mut() {
            Some(batch) if batch_size <= BATCH_SIZE && batch.len() < MAX_BATCH_LEN => {
                batch.push(read_address(*address))
            }
            _ => {
                batches.push(vec![read_address(*address)]);
                batch_size = *size;
            }
        }
    }
    batches.into_iter().map(Step::Move).collect()
}

/// Returns an error if the receiver lacks a record that it should have.
fn check_outcomes(outcomes: impl IntoIterator<Item = Outcome>) -> Result<(), Error> {
    outcomes.into_iter().try_for_each(|outcome| match outcome {
        Outcome::Stored | Outcome::Superseded | Outcome::Tied => Ok(()),
        Outcome::Expired | Outcome::TooLong => Err(Error::Lifetime),
        Outcome::Invalid => Err(Error::Invalid),
        Outcome::Full => Err(Error::Full),
    })
}

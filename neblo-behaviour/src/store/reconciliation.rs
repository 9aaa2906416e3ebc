//! Brings this node's records in a span together with those at the owners of one copy (range-based set reconciliation, design D50).
//!
//! Both sides compare a fingerprint of the span. If it differs, they compare those of its parts, and so on. In a small part, they exchange
//! digests, and send only the records that the other side lacks.

use std::collections::VecDeque;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::Failure;

use super::error::Error;
use super::message::{MAX_DIGESTS, Outcome, PARTS, Request, Response};
use super::owners::Owners;
use super::record::{Entry, Fingerprint, select};
use super::replica::{Page, cut_batch};
use super::span::Span;
use super::worker::Worker;

const SUMMARY_WITHIN: Duration = Duration::from_secs(5);
const TRANSFER_WITHIN: Duration = Duration::from_secs(15);
/// Requests at once.
const MAX_IN_FLIGHT: usize = 4;
/// Most steps that move no record. A lying owner could otherwise keep a reconciliation going.
const MAX_IDLE_STEPS: usize = 4_096;
/// Most records of the owner in a part that is exchanged. A larger one is split, so that several requests carry it at once.
const MAX_EXCHANGED: usize = 512;
/// Parts in which a span is tried after a failure. Its first owner may have failed, and nobody else tells where the next one begins.
const FALLBACK_PARTS: u8 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Both sides get the other's records.
    Comparison,
    /// Only the owners get records. This node then deletes its own.
    Handover,
}

#[derive(Clone, Debug)]
enum Step {
    /// Compares the part of a span that its first owner has, and goes on with the rest.
    Walk {
        span: Span,
        has_fallback: bool,
    },
    /// Compares the parts of a span that differs.
    Descend(Span),
    Exchange(Span),
    Push(Vec<Entry>),
}

/// The result of a step.
#[derive(Default)]
struct Progress {
    next: Vec<Step>,
    /// Number of records that were new to this node.
    pulled: usize,
    failure: Option<Error>,
}

struct Summary {
    span: Span,
    fingerprints: Vec<Fingerprint>,
    is_receiving: bool,
}

pub(super) struct Reconciliation<'a> {
    pub(super) owners: &'a Owners,
    pub(super) worker: &'a Worker,
    pub(super) purpose: Purpose,
    pub(super) copy: u8,
    /// This node's records.
    pub(super) page: &'a Page,
}

impl Reconciliation<'_> {
    /// Returns how many records were new to this node. After a failure, it does as much as it can, and then returns the first one.
    pub(super) async fn run(self) -> Result<usize, Error> {
        let mut waiting = VecDeque::from([Step::Walk { span: self.page.span, has_fallback: true }]);
        let mut running = FuturesUnordered::new();
        let (mut pulled, mut idle_steps, mut failure) = (0, 0, None);
        loop {
            let free = MAX_IN_FLIGHT - running.len();
            running.extend(waiting.drain(..free.min(waiting.len())).map(|step| self.take_step(step)));
            let Some((was_push, progress)) = running.next().await else { return failure.map_or(Ok(pulled), Err) };
            if matches!(progress.failure, Some(Error::Full)) {
                return Err(Error::Full);
            }
            idle_steps += usize::from(!was_push && progress.pulled == 0);
            if idle_steps > MAX_IDLE_STEPS {
                return Err(Error::BadAnswer);
            }
            if was_push && progress.failure.is_some() {
                // Each would wait for its own time-out.
                waiting.retain(|step| !matches!(step, Step::Push(_)));
            }
            waiting.extend(progress.next);
            pulled += progress.pulled;
            failure = failure.or(progress.failure);
        }
    }

    /// Returns whether the step was a push, and its result.
    async fn take_step(&self, step: Step) -> (bool, Progress) {
        let mut progress = Progress::default();
        let result = match &step {
            Step::Walk { span, has_fallback } => self.walk(*span, *has_fallback, &mut progress.next).await,
            Step::Descend(span) => self.descend(*span, &mut progress.next).await,
            Step::Exchange(span) => self.exchange(*span, &mut progress).await,
            Step::Push(entries) => self.push(entries.clone()).await,
        };
        progress.failure = result.err();
        (matches!(step, Step::Push(_)), progress)
    }

    fn select_own(&self, span: Span) -> &[Entry] {
        select(&self.page.entries, span)
    }

    /// Returns the part of a span that matters. In a handover, that lies between this node's first and last record.
    fn trim(&self, span: Span) -> Option<Span> {
        if self.purpose == Purpose::Comparison {
            return Some(span);
        }
        let own = self.select_own(span);
        Span::new(own.first()?.address, own.last()?.address)
    }

    async fn summarise(&self, to: OverlayAddr, span: Span, is_split: bool) -> Result<Summary, Error> {
        match self.owners.ask_once(self.copy, to, &Request::Summarise { span, is_split }, SUMMARY_WITHIN).await? {
            Response::Summary { span: covered, fingerprints, is_receiving }
                if span.intersect(covered) == Some(covered) =>
            {
                Ok(Summary { span: covered, fingerprints, is_receiving })
            }
            _ => Err(Error::BadAnswer),
        }
    }

    /// Returns the summary of a span's first owner.
    ///
    /// Before a handover, the owner of the last record in it must name the same start. Otherwise, a liar could claim the records of others.
    async fn find_first_owner(&self, mut span: Span) -> Result<Summary, Error> {
        for _ in 0..MAX_IDLE_STEPS {
            let summary = self.summarise(span.first, span, false).await?;
            let last = self.trim(summary.span).filter(|_| self.purpose == Purpose::Handover).map(|own| own.last);
            let Some(last) = last.filter(|last| *last != span.first) else { return Ok(summary) };
            let last_owner = self.summarise(last, Span { last, ..span }, false).await?;
            match span.before(last_owner.span.first) {
                Some(shorter) => span = shorter,
                None => return Ok(summary),
            }
        }
        Err(Error::BadAnswer)
    }

    async fn walk(&self, span: Span, has_fallback: bool, next: &mut Vec<Step>) -> Result<(), Error> {
        let Some(span) = self.trim(span) else { return Ok(()) };
        let planned = self.find_first_owner(span).await.and_then(|summary| {
            // Such an owner gets its records from the old one, and compares its range afterwards.
            let is_too_early = summary.is_receiving && self.purpose == Purpose::Comparison;
            let steps = self.plan(span, &summary, 1)?;
            next.extend(steps.into_iter().filter(|_| !is_too_early));
            next.extend(span.after(summary.span.last).map(|span| Step::Walk { span, has_fallback }));
            Ok(is_too_early)
        });
        if planned.is_err() && has_fallback {
            let parts = span.split(FALLBACK_PARTS).into_iter().skip(1);
            next.extend(parts.map(|span| Step::Walk { span, has_fallback: false }));
        }
        if planned? { Err(Failure::NotYet.into()) } else { Ok(()) }
    }

    async fn descend(&self, span: Span, next: &mut Vec<Step>) -> Result<(), Error> {
        let summary = self.summarise(span.first, span, true).await?;
        next.extend(self.plan(span, &summary, PARTS)?);
        next.extend(span.after(summary.span.last).map(|span| Step::Walk { span, has_fallback: false }));
        Ok(())
    }

    /// Returns the steps for those parts of a summary that differ. `asked` is the span of the request.
    fn plan(&self, asked: Span, summary: &Summary, parts: u8) -> Result<Vec<Step>, Error> {
        let parts = summary.span.split(parts);
        if summary.span.first != asked.first || parts.len() != summary.fingerprints.len() {
            return Err(Error::BadAnswer);
        }
        let mut steps = Vec::new();
        for (part, theirs) in parts.into_iter().zip(&summary.fingerprints) {
            let own = self.select_own(part);
            let Some(part) = self.trim(part).filter(|_| Fingerprint::new(own) != *theirs) else { continue };
            let is_small = theirs.0 <= MAX_EXCHANGED || self.purpose == Purpose::Handover || part.first == part.last;
            if theirs.0 == 0 {
                steps.extend(plan_pushes(own));
            } else if own.len() <= MAX_DIGESTS && is_small {
                steps.push(Step::Exchange(part));
            } else {
                steps.push(Step::Descend(part));
            }
        }
        Ok(steps)
    }

    async fn exchange(&self, span: Span, progress: &mut Progress) -> Result<(), Error> {
        let own = self.select_own(span);
        let digests = own.iter().map(|entry| entry.digest).collect();
        let request = Request::Exchange { span, digests, wants_records: self.purpose == Purpose::Comparison };
        let response = self.owners.ask_once(self.copy, span.first, &request, TRANSFER_WITHIN).await?;
        let Response::Exchange { span: covered, lacks, records } = response else { return Err(Error::BadAnswer) };
        if covered.first != span.first {
            return Err(Error::BadAnswer);
        }
        let wanted = own.iter().enumerate().filter(|(at, entry)| lacks.contains(at) && covered.contains(entry.address));
        progress.next.extend(plan_pushes(&wanted.map(|(_, entry)| *entry).collect::<Vec<_>>()));
        progress.next.extend(span.after(covered.last).and_then(|rest| self.trim(rest)).map(Step::Exchange));
        if records.is_empty() || self.purpose == Purpose::Handover {
            return Ok(());
        }
        let now = self.owners.now();
        let (outcomes, pulled) = self.worker.call(move |replica| replica.insert_pulled(now, records)).await?;
        progress.pulled = pulled;
        check_outcomes(&outcomes)
    }

    async fn push(&self, entries: Vec<Entry>) -> Result<(), Error> {
        let records = self.worker.call(move |replica| replica.read(&entries)).await?;
        let Some(to) = records.first().map(|record| record.address()) else { return Ok(()) };
        let count = records.len();
        match self.owners.ask_once(self.copy, to, &Request::Put(records), TRANSFER_WITHIN).await? {
            Response::Put(_, outcomes) if outcomes.len() == count => check_outcomes(&outcomes),
            _ => Err(Error::BadAnswer),
        }
    }
}

fn plan_pushes(mut entries: &[Entry]) -> Vec<Step> {
    let mut steps = Vec::new();
    while !entries.is_empty() {
        let (batch, rest) = entries.split_at(cut_batch(entries).len());
        steps.push(Step::Push(batch.to_vec()));
        entries = rest;
    }
    steps
}

/// Returns an error if an owner lacks a record that it should have.
fn check_outcomes(outcomes: &[Outcome]) -> Result<(), Error> {
    let needed = outcomes.iter().filter(|outcome| !matches!(outcome, Outcome::Superseded | Outcome::Expired));
    needed.copied().try_for_each(Outcome::check)
}

//! This node's share of a store. It decides about each record and each request, and has no clock or network of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use neblo_protocol::address::{AddrRange, OverlayAddr};
use neblo_protocol::interface::{Failure, originals, placement};

use super::backend::{Backend, Change};
use super::message::{BATCH_SIZE, MAX_DIGESTS, Outcome, OwnerTag, PARTS, Request, Response, decode, encode};
use super::record::{Digest, Entry, Fingerprint, Record, select};
use super::settings::Settings;
use super::span::Span;
use crate::swarm::Ask;

#[cfg(test)]
mod tests;

/// Most entries that one call lists. It bounds the work for a request, and the memory of a comparison.
pub(super) const PAGE_LEN: usize = 8_192;
/// Most entries that an exchange looks at.
const EXCHANGE_PAGE_LEN: usize = 1_024;
/// Most entries that the comparisons of others may list in a second. Further ones get "not yet".
const MAX_LISTED_PER_SECOND: usize = 32 * PAGE_LEN;
/// Seconds by which a writer's clock may be ahead.
const CLOCK_TOLERANCE: u64 = 3_600;
/// Seconds between two searches for expired records while the quota is used up.
const SWEEP_WHEN_FULL_EVERY: u64 = 10;

/// The node's range, as the store has last heard of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) range: Option<AddrRange>,
    pub(super) is_receiving: bool,
    /// Counts the changes of the range.
    pub(super) generation: u64,
}

impl Position {
    fn owns_copy(self, address: OverlayAddr, copy: u8) -> bool {
        self.range.is_some_and(|range| range.contains(placement(address, copy)))
    }

    /// Returns whether the node owns any copy of an address.
    pub(super) fn owns(self, address: OverlayAddr, copies: u8) -> bool {
        (0..copies).any(|copy| self.owns_copy(address, copy))
    }
}

/// The records that have not expired in the first part of a span.
pub(super) struct Page {
    pub(super) span: Span,
    pub(super) entries: Vec<Entry>,
}

pub(super) struct Replica {
    backend: Box<dyn Backend>,
    settings: Settings,
    position: Position,
    /// The part of the range that has been compared with the other copies.
    settled: Option<AddrRange>,
    /// Bytes of the quota in use.
    used: u64,
    /// No record expires before this second.
    next_expiry: u64,
    swept_at: u64,
    /// A second, and the entries that were listed for others in it.
    listed: (u64, usize),
}

impl Replica {
    /// Call [`sweep`](Self::sweep) next, which counts the records.
    pub(super) fn new(backend: Box<dyn Backend>, settings: Settings) -> Self {
        let position = Position::default();
        Self { backend, settings, position, settled: None, used: 0, next_expiry: 0, swept_at: 0, listed: (0, 0) }
    }

    pub(super) fn is_blocking(&self) -> bool {
        self.backend.is_blocking()
    }

    pub(super) fn set_position(&mut self, range: Option<AddrRange>, is_receiving: bool) -> Position {
        let generation = self.position.generation + u64::from(range != self.position.range);
        self.position = Position { range, is_receiving, generation };
        // A member's range always ends at its address, so of two the shorter one lies in the other.
        let both = self.settled.zip(range).filter(|(settled, range)| settled.to == range.to);
        let measure = |range: &AddrRange| range.after.distance_to(range.to).wrapping_sub(1);
        self.settled = both.map(|(settled, range)| std::cmp::min_by_key(settled, range, measure));
        self.position
    }

    /// Records that the range has been compared, unless it has changed since this generation.
    pub(super) fn settle(&mut self, generation: u64) {
        if generation == self.position.generation {
            self.settled = self.position.range;
        }
    }

    fn list_entries(&mut self, span: Span, limit: usize) -> io::Result<Page> {
        let listed = self.backend.list(span.first..=span.last, limit)?;
        let last = listed.last().filter(|_| listed.len() >= limit).map_or(span.last, |(address, _)| *address);
        let entries = listed.into_iter().map(|(address, header)| Entry::from_header(address, header)).collect();
        Ok(Page { span: Span { last, ..span }, entries })
    }

    pub(super) fn list(&mut self, now: u64, span: Span, limit: usize) -> io::Result<Page> {
        let mut page = self.list_entries(span, limit)?;
        page.entries.retain(|entry| entry.expires > now);
        Ok(page)
    }

    /// Returns the record at an address, even an expired one. It deletes a damaged one, so that a comparison restores it.
    fn find(&mut self, address: OverlayAddr) -> io::Result<Option<Record>> {
        let Some(entry) = self.list_entries(Span { first: address, last: address }, 1)?.entries.pop() else {
            return Ok(None);
        };
        let record = self.backend.read(address)?.and_then(|body| decode::<Record>(&body));
        if record.as_ref().is_some_and(|record| record.to_entry() == entry) {
            return Ok(record);
        }
        tracing::warn!("a stored value is damaged: the other copies will replace it");
        self.remove(&[entry])?;
        Ok(None)
    }

    /// Returns the records of these entries, unless they have changed since.
    pub(super) fn read(&mut self, entries: &[Entry]) -> io::Result<Vec<Record>> {
        let mut records = Vec::new();
        for entry in entries {
            records.extend(self.find(entry.address)?.filter(|record| record.to_entry() == *entry));
        }
        Ok(records)
    }

    fn remove(&mut self, entries: &[Entry]) -> io::Result<()> {
        if !entries.is_empty() {
            self.backend.write(entries.iter().map(|entry| Change::Remove { address: entry.address }).collect())?;
        }
        self.used = entries.iter().fold(self.used, |used, entry| used.saturating_sub(entry.size));
        Ok(())
    }

    /// Deletes the records of a span that other nodes have confirmed. Returns false if the range has changed since this generation.
    ///
    /// This node could then have confirmed one of them itself, to a node that relies on it.
    pub(super) fn remove_handed_over(&mut self, generation: u64, span: Span) -> io::Result<bool> {
        if generation != self.position.generation {
            return Ok(false);
        }
        let mut entries = self.list_entries(span, PAGE_LEN)?.entries;
        entries.retain(|entry| !self.position.owns(entry.address, self.settings.copies));
        self.remove(&entries).map(|()| true)
    }

    /// Deletes the expired records, and counts the others.
    pub(super) fn sweep(&mut self, now: u64) -> io::Result<()> {
        if now < self.next_expiry {
            return Ok(());
        }
        let (mut used, mut next_expiry, mut rest) = (0_u64, u64::MAX, Some(Span::ALL));
        while let Some(span) = rest {
            let page = self.list_entries(span, PAGE_LEN)?;
            let (expired, kept): (Vec<_>, Vec<_>) = page.entries.into_iter().partition(|entry| entry.expires <= now);
            self.remove(&expired)?;
            used = kept.iter().fold(used, |used, entry| used.saturating_add(entry.size));
            next_expiry = kept.iter().fold(next_expiry, |next, entry| next.min(entry.expires));
            rest = span.after(page.span.last);
        }
        (self.used, self.next_expiry, self.swept_at) = (used, next_expiry, now);
        Ok(())
    }

    /// Decides about a record, without the quota. `Ok` says whether it must be written in place of the `old` one.
    fn judge(&self, now: u64, record: &Record, old: Option<&Record>) -> Result<bool, Outcome> {
        let rule = &*self.settings.rule;
        let latest = now.saturating_add(self.settings.max_lifetime.as_secs()).saturating_add(CLOCK_TOLERANCE);
        if record.expires <= now {
            return Err(Outcome::Expired);
        } else if record.expires > latest {
            return Err(Outcome::TooLong);
        }
        record.check(rule).map_err(|_| Outcome::Invalid)?;
        match old.filter(|old| old.expires > now) {
            None => Ok(true),
            Some(old) if old.key != record.key => Err(Outcome::Superseded),
            // Nobody can shorten the life of a value.
            Some(old) if old.value == record.value => Ok(record.expires > old.expires),
            Some(old) if rule.compare(&record.key, &record.value, &old.value).is_gt() => Ok(true),
            Some(_) => Err(Outcome::Superseded),
        }
    }

    /// Stores records in one write. Returns an outcome for each, and how many have changed anything.
    fn insert(&mut self, now: u64, records: Vec<Record>) -> io::Result<(Vec<Outcome>, usize)> {
        let size: u64 = records.iter().map(Record::size).sum();
        if self.used.saturating_add(size) > self.settings.quota && now.abs_diff(self.swept_at) >= SWEEP_WHEN_FULL_EVERY
        {
            self.sweep(now)?;
        }
        let mut olds = BTreeMap::new();
        for record in &records {
            olds.extend(self.find(record.address())?.map(|old| (record.address(), old)));
        }
        let (mut outcomes, mut accepted, mut used) = (Vec::new(), BTreeMap::new(), self.used);
        for record in records {
            let address = record.address();
            let old = accepted.get(&address).or(olds.get(&address));
            let needed = used.saturating_sub(old.map_or(0, Record::size)).saturating_add(record.size());
            outcomes.push(match self.judge(now, &record, old) {
                Err(outcome) => outcome,
                Ok(false) => Outcome::Stored,
                Ok(true) if needed > used.max(self.settings.quota) => Outcome::Full,
                Ok(true) => {
                    used = needed;
                    self.next_expiry = self.next_expiry.min(record.expires);
                    accepted.insert(address, record);
                    Outcome::Stored
                }
            });
        }
        let to_change = |(address, record): (&OverlayAddr, &Record)| Change::Insert {
            address: *address,
            header: record.to_entry().to_header(),
            body: encode(record),
        };
        if !accepted.is_empty() {
            self.backend.write(accepted.iter().map(to_change).collect())?;
        }
        self.used = used;
        Ok((outcomes, accepted.len()))
    }

    /// Stores those records from a comparison that this node owns. Returns their outcomes, and how many were new.
    pub(super) fn insert_pulled(&mut self, now: u64, mut records: Vec<Record>) -> io::Result<(Vec<Outcome>, usize)> {
        records.retain(|record| self.position.owns(record.address(), self.settings.copies));
        self.insert(now, records)
    }

    /// Answers a request. The failure is [`Refused`](Failure::Refused) or [`NotYet`](Failure::NotYet).
    pub(super) fn answer(&mut self, now: u64, ask: &Ask) -> io::Result<Result<Response, Failure>> {
        let Some(request) = decode(&ask.payload).filter(|_| ask.copy < self.settings.copies) else {
            return Ok(Err(Failure::Refused));
        };
        let response = match request {
            Request::Get => Some(self.answer_get(now, ask)?),
            Request::Put(records) => self.answer_put(now, ask, records)?,
            Request::Summarise { span, is_split } => self.answer_summarise(now, ask, span, is_split)?,
            Request::Exchange { digests, .. } if digests.len() > MAX_DIGESTS => return Ok(Err(Failure::Refused)),
            Request::Exchange { span, digests, wants_records } => {
                self.answer_exchange(now, ask, span, &digests, wants_records)?
            }
        };
        Ok(response.ok_or(Failure::NotYet))
    }

    fn answer_get(&mut self, now: u64, ask: &Ask) -> io::Result<Response> {
        let record = self.find(ask.to)?.filter(|record| record.expires > now);
        let is_compared = self.settled.is_some_and(|settled| settled.contains(placement(ask.to, ask.copy)));
        Ok(Response::Get(record.map(|record| record.value.into()), is_compared && !self.position.is_receiving))
    }

    fn answer_put(&mut self, now: u64, ask: &Ask, records: Vec<Record>) -> io::Result<Option<Response>> {
        let is_owned = records.iter().all(|record| self.position.owns_copy(record.address(), ask.copy));
        let Some(range) = self.position.range.filter(|_| is_owned) else { return Ok(None) };
        let hash = OverlayAddr::hash(&[b"owner", &range.to.to_bytes(), &ask.to.to_bytes()]);
        let tag = OwnerTag::new((hash.0 as u64).to_be_bytes());
        Ok(Some(Response::Put(tag, self.insert(now, records)?.0)))
    }

    /// Lists the owned part of a span for another node. Returns `None` if there is none, or if others have had their share of this second.
    fn list_for_other(&mut self, now: u64, ask: &Ask, span: Span, limit: usize) -> io::Result<Option<Page>> {
        let owned = self.position.range.into_iter().flat_map(|range| Span::cut_range(originals(range, ask.copy)));
        let owned = owned.filter_map(|owned| owned.intersect(span)).find(|owned| owned.contains(ask.to));
        let listed = if self.listed.0 == now { self.listed.1 } else { 0 };
        let Some(owned) = owned.filter(|_| listed < MAX_LISTED_PER_SECOND) else { return Ok(None) };
        let page = self.list(now, owned, limit)?;
        self.listed = (now, listed + if page.span == owned { page.entries.len() } else { limit });
        Ok(Some(page))
    }

    fn answer_summarise(&mut self, now: u64, ask: &Ask, span: Span, is_split: bool) -> io::Result<Option<Response>> {
        let Some(Page { span, entries }) = self.list_for_other(now, ask, span, PAGE_LEN)? else { return Ok(None) };
        let parts = span.split(if is_split { PARTS } else { 1 });
        let fingerprints = parts.into_iter().map(|part| Fingerprint::new(select(&entries, part))).collect();
        Ok(Some(Response::Summary { span, fingerprints, is_receiving: self.position.is_receiving }))
    }

    fn answer_exchange(
        &mut self,
        now: u64,
        ask: &Ask,
        span: Span,
        digests: &[Digest],
        wants_records: bool,
    ) -> io::Result<Option<Response>> {
        let Some(Page { mut span, entries }) = self.list_for_other(now, ask, span, EXCHANGE_PAGE_LEN)? else {
            return Ok(None);
        };
        let own: BTreeSet<Digest> = entries.iter().map(|entry| entry.digest).collect();
        let lacks = digests.iter().enumerate().filter(|(_, digest)| !own.contains(*digest)).map(|(at, _)| at).collect();
        let others: Vec<Entry> =
            entries.into_iter().filter(|entry| wants_records && !digests.contains(&entry.digest)).collect();
        let batch = cut_batch(&others);
        if let Some(last) = batch.last().filter(|_| batch.len() < others.len()) {
            span.last = last.address;
        }
        Ok(Some(Response::Exchange { span, lacks, records: self.read(batch)? }))
    }
}

/// Returns the first entries, as many as fit into one message.
pub(super) fn cut_batch(entries: &[Entry]) -> &[Entry] {
    let mut size = 0_u64;
    let fitting = entries.iter().take_while(|entry| {
        size = size.saturating_add(entry.size);
        size <= BATCH_SIZE
    });
    entries.get(..fitting.count().max(1)).unwrap_or_default()
}

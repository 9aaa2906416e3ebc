//! This node's records. It decides about each record, and has no clock or network of its own.

use std::collections::BTreeMap;
use std::io;

use neblo_protocol::address::OverlayAddr;

use super::backend::{Backend, Change};
use super::message::{Outcome, decode, encode};
use super::record::{Entry, Fingerprint, Merge, Record};
use super::settings::{CLOCK_TOLERANCE, Settings};
use super::span::Span;
use super::time::Time;

#[cfg(test)]
mod tests;

/// Most entries that one call lists. It bounds the work for a request, and the memory of a comparison.
pub(super) const PAGE_LEN: usize = 8_192;
/// Most entries that the comparisons of others may list in a second. Further ones get "not yet".
const MAX_LISTED_PER_SECOND: usize = 32 * PAGE_LEN;
/// Seconds between two searches for expired records while the quota is used up.
const SWEEP_WHEN_FULL_EVERY: u64 = 10;
/// Records that become markers in one write.
const MARKERS_AT_ONCE: usize = 64;

/// The entries in the first part of a span.
pub(super) struct Page {
    pub(super) span: Span,
    pub(super) entries: Vec<Entry>,
}

/// What [`Replica::insert`] has done.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Inserted {
    pub(super) outcomes: Vec<Outcome>,
    /// Number of records that have changed anything.
    pub(super) changed: usize,
}

pub(super) struct Replica {
    backend: Box<dyn Backend>,
    settings: Settings,
    /// Bytes of the quota in use.
    used: u64,
    /// No record expires before this second.
    next_expiry: u64,
    swept_at: u64,
    /// A second, and the entries that were listed in it.
    listed: (u64, usize),
}

impl Replica {
    /// Call [`sweep`](Self::sweep) next, which counts the records.
    pub(super) fn new(backend: Box<dyn Backend>, settings: Settings) -> Self {
        Self { backend, settings, used: 0, next_expiry: 0, swept_at: 0, listed: (0, 0) }
    }

    pub(super) fn is_blocking(&self) -> bool {
        self.backend.is_blocking()
    }

    fn list_entries(&mut self, span: Span, limit: usize) -> io::Result<Page> {
        let listed = self.backend.list(span.first..=span.last, limit)?;
        let last = listed.last().filter(|_| listed.len() >= limit).map_or(span.last, |(address, _)| *address);
        let entries = listed.into_iter().map(|(address, header)| Entry::from_header(address, header)).collect();
        Ok(Page { span: Span { last, ..span }, entries })
    }

    /// Lists the records that are not forgotten.
    pub(super) fn list(&mut self, now: u64, span: Span, limit: usize) -> io::Result<Page> {
        let mut page = self.list_entries(span, limit)?;
        self.listed.1 = self.listed.1.saturating_add(page.entries.len());
        page.entries.retain(|entry| entry.forgotten > now);
        Ok(page)
    }

    /// Returns whether comparisons have not had their share of this second yet.
    pub(super) fn may_list(&mut self, second: u64) -> bool {
        if self.listed.0 != second {
            self.listed = (second, 0);
        }
        self.listed.1 < MAX_LISTED_PER_SECOND
    }

    /// Returns the fingerprint of each span, or `None` for one with more than a page of records.
    pub(super) fn summarise(&mut self, now: u64, spans: &[Span]) -> io::Result<Vec<Option<Fingerprint>>> {
        let mut fingerprints = Vec::new();
        for span in spans {
            let page = self.list(now, *span, PAGE_LEN)?;
            fingerprints.push(if page.span == *span { Some(Fingerprint::new(&page.entries)) } else { None });
        }
        Ok(fingerprints)
    }

    pub(super) fn find_first(&mut self, span: Span) -> io::Result<Option<Entry>> {
        Ok(self.list_entries(span, 1)?.entries.pop())
    }

    /// Returns the record at an address as it is stored. It deletes a damaged one, so that a comparison restores it.
    fn find(&mut self, address: OverlayAddr) -> io::Result<Option<Record>> {
        let Some(entry) = self.find_first(Span { first: address, last: address })? else { return Ok(None) };
        let record = self.backend.read(address)?.and_then(|body| decode::<Record>(&body));
        if record.as_ref().is_some_and(|record| record.to_entry() == entry) {
            return Ok(record);
        }
        tracing::warn!("a stored value is damaged: the other copies will replace it");
        self.remove(&[entry])?;
        Ok(None)
    }

    /// Returns what is left of the record at an address.
    pub(super) fn read(&mut self, now: u64, address: OverlayAddr) -> io::Result<Option<Record>> {
        Ok(self.find(address)?.and_then(|record| record.age(&*self.settings.rule, now)))
    }

    fn remove(&mut self, entries: &[Entry]) -> io::Result<()> {
        if !entries.is_empty() {
            self.backend.write(entries.iter().map(|entry| Change::Remove { address: entry.address }).collect())?;
        }
        self.used = entries.iter().fold(self.used, |used, entry| used.saturating_sub(entry.size));
        Ok(())
    }

    /// Deletes a page of a span's records. Returns the rest of the span.
    pub(super) fn remove_page(&mut self, span: Span) -> io::Result<Option<Span>> {
        let page = self.list_entries(span, PAGE_LEN)?;
        self.remove(&page.entries)?;
        Ok(span.after(page.span.last))
    }

    fn write(&mut self, records: &[Record]) -> io::Result<()> {
        let mut changes = Vec::new();
        for record in records {
            let entry = record.to_entry();
            self.next_expiry = self.next_expiry.min(entry.find_next_change());
            if record.is_marker() {
                // A backend may erase what is removed.
                changes.push(Change::Remove { address: entry.address });
            }
            changes.push(Change::Insert { address: entry.address, header: entry.to_header(), body: encode(record) });
        }
        if changes.is_empty() { Ok(()) } else { self.backend.write(changes) }
    }

    /// Deletes the expired records or turns them into markers, and counts the others.
    pub(super) fn sweep(&mut self, now: u64) -> io::Result<()> {
        if now < self.next_expiry {
            return Ok(());
        }
        let (mut used, mut next_expiry, mut rest) = (0_u64, u64::MAX, Some(Span::ALL));
        while let Some(span) = rest {
            let page = self.list_entries(span, PAGE_LEN)?;
            let (forgotten, kept): (Vec<_>, Vec<_>) =
                page.entries.into_iter().partition(|entry| entry.forgotten <= now);
            self.remove(&forgotten)?;
            let (expired, mut kept): (Vec<_>, Vec<_>) =
                kept.into_iter().partition(|entry| entry.find_next_change() <= now);
            for entries in expired.chunks(MARKERS_AT_ONCE) {
                kept.extend(self.turn_into_markers(now, entries)?);
            }
            used = kept.iter().fold(used, |used, entry| used.saturating_add(entry.size));
            next_expiry = kept.iter().fold(next_expiry, |next, entry| next.min(entry.find_next_change()));
            rest = span.after(page.span.last);
        }
        (self.used, self.next_expiry, self.swept_at) = (used, next_expiry, now);
        Ok(())
    }

    fn turn_into_markers(&mut self, now: u64, entries: &[Entry]) -> io::Result<Vec<Entry>> {
        let mut markers = Vec::new();
        for entry in entries {
            markers.extend(self.read(now, entry.address)?);
        }
        self.write(&markers)?;
        Ok(markers.iter().map(Record::to_entry).collect())
    }

    /// Decides about a record, without the quota. Returns the record that the address has then.
    fn judge(&self, time: Time, record: Record, old: Option<&Record>) -> Result<Record, Outcome> {
        let rule = &*self.settings.rule;
        let last_end = self.settings.find_last_end(time.latest).saturating_add(CLOCK_TOLERANCE);
        if record.expires > last_end {
            return Err(Outcome::TooLong);
        }
        record.check(rule).map_err(|_| Outcome::Invalid)?;
        // A clock that was ahead may have dated its marker. The value needs its copies all the same.
        let record = Record { remembered: record.remembered.min(last_end), ..record };
        let record = record.age(rule, time.confirmed).ok_or(Outcome::Expired)?;
        let Some(old) = old.cloned().and_then(|old| old.age(rule, time.confirmed)) else { return Ok(record) };
        match old.merge(rule, &record) {
            Merge::Same(record) | Merge::Newer(record) => Ok(record),
            Merge::Older => Err(Outcome::Superseded),
            Merge::Tied => Err(Outcome::Tied),
        }
    }

    /// Stores records in one write.
    pub(super) fn insert(&mut self, time: Time, records: Vec<Record>) -> io::Result<Inserted> {
        let size: u64 = records.iter().map(Record::size).sum();
        let is_sweep_due = time.confirmed.abs_diff(self.swept_at) >= SWEEP_WHEN_FULL_EVERY;
        if self.used.saturating_add(size) > self.settings.quota && is_sweep_due {
            self.sweep(time.confirmed)?;
        }
        let mut olds = BTreeMap::new();
        for record in &records {
            olds.extend(self.find(record.address())?.map(|old| (record.address(), old)));
        }
        let (mut outcomes, mut accepted, mut used) = (Vec::new(), BTreeMap::new(), self.used);
        for record in records {
            let address = record.address();
            let old = accepted.get(&address).or(olds.get(&address));
            let of_others = used.saturating_sub(old.map_or(0, Record::size));
            outcomes.push(match self.judge(time, record, old) {
                Err(outcome) => outcome,
                Ok(record) if old == Some(&record) => Outcome::Stored,
                Ok(record) if of_others.saturating_add(record.size()) > used.max(self.settings.quota) => Outcome::Full,
                Ok(record) => {
                    used = of_others.saturating_add(record.size());
                    accepted.insert(address, record);
                    Outcome::Stored
                }
            });
        }
        let accepted: Vec<_> = accepted.into_values().collect();
        self.write(&accepted)?;
        self.used = used;
        Ok(Inserted { outcomes, changed: accepted.len() })
    }

    /// Stores a program's record. Unlike a copy from another owner, it must still be alive, and its signed end must be near.
    pub(super) fn put(&mut self, time: Time, record: Record) -> io::Result<Outcome> {
        let end = self.settings.rule.end(&record.value).unwrap_or(0).max(record.expires);
        if end > self.settings.find_last_end(time.earliest) {
            return Ok(Outcome::TooLong);
        } else if !record.is_marker() && record.expires <= time.confirmed {
            return Ok(Outcome::Expired);
        }
        Ok(self.insert(time, vec![record])?.outcomes.pop().unwrap_or(Outcome::Invalid))
    }

    /// Stores the record that most owners have, in place of another one of the same age.
    pub(super) fn overrule(&mut self, time: Time, record: Record) -> io::Result<()> {
        let Some(old) = self.find(record.address())? else { return Ok(()) };
        if self.judge(time, record.clone(), Some(&old)) == Err(Outcome::Tied) {
            let record = record.remember_until(old.forgotten());
            self.write(std::slice::from_ref(&record))?;
            self.used = self.used.saturating_sub(old.size()).saturating_add(record.size());
        }
        Ok(())
    }
}

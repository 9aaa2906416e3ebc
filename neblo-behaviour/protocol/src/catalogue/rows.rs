//! The rows of a shard, their pages and their hashes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crate::catalogue_rpc::{Difference, Digest, MAX_HELD, MAX_PAGE_ROWS, PageName};
use crate::codec::List;
use crate::hashing::{finish, hasher};
use crate::interface::ShelfRow;

/// Space for all shards of a catalogue, in bytes. It holds 125,000 rows with short payloads.
pub const CATALOGUE_ROOM: u64 = 40_000_000;
/// Space of a row without its payload, and the least space of any row.
const ROW_BYTES: u64 = 160;
const LEAST_ROW_BYTES: u64 = 320;
/// Fewest rows on a page, unless they are long. With them, a full catalogue has fewer pages than a shard may have.
const LEAST_PAGE_ROWS: usize = 32;
/// After those, a page ends with a row whose number is a multiple of this. So a new row rarely moves the ends of other pages.
const PAGE_ENDS_AT: u64 = 32;
/// A page ends after this much space in any case, so that it fits a frame.
const PAGE_BYTES: u64 = 64 * 1024;

/// Returns the space that a row takes.
pub(super) fn measure(row: &ShelfRow) -> u64 {
    (ROW_BYTES + row.payload.len() as u64).max(LEAST_ROW_BYTES)
}

/// A row with its hash.
#[derive(Clone, Debug)]
struct Entry {
    row: ShelfRow,
    digest: Digest,
}

impl Entry {
    fn new(row: ShelfRow) -> Self {
        let mut hasher = hasher!("neblo 1 shelf row");
        hasher.update(&row.number.to_be_bytes()).update(&row.key).update(&row.expiry_day.to_be_bytes());
        Self { digest: finish(hasher.update(&[u8::from(row.is_owned)]).update(&row.payload)), row }
    }

    /// Returns the short name of the row in requests and differences.
    fn mark(&self) -> u64 {
        self.digest.first_chunk().map_or(0, |first| u64::from_be_bytes(*first))
    }
}

/// Rows that have come and gone.
#[derive(Clone, Debug, Default)]
pub(super) struct Change {
    /// New rows. Each replaces the one with its number.
    pub(super) added: Vec<ShelfRow>,
    /// Numbers of the removed rows.
    pub(super) removed: Vec<u64>,
    /// Short names of the removed rows.
    marks: Vec<u64>,
}

impl Change {
    pub(super) fn is_empty(&self) -> bool {
        self.added.is_empty() && self.removed.is_empty()
    }

    /// Returns the change for the wire, unless its new rows take more than `most` bytes.
    pub(super) fn to_difference(&self, most: u64) -> Option<Difference> {
        if self.added.iter().map(measure).sum::<u64>() > most {
            return None;
        }
        Some(Difference { added: List::new(self.added.clone())?, removed: List::new(self.marks.clone())? })
    }
}

/// The rows of a shard, by number.
#[derive(Debug, Default)]
pub(super) struct Rows {
    entries: BTreeMap<u64, Entry>,
    size: u64,
}

impl Rows {
    /// Returns the space that the rows take.
    pub(super) fn size(&self) -> u64 {
        self.size
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &ShelfRow> {
        self.entries.values().map(|entry| &entry.row)
    }

    /// Sets or removes rows by number. Returns those that have really changed.
    pub(super) fn set(&mut self, rows: impl IntoIterator<Item = (u64, Option<ShelfRow>)>) -> Change {
        let mut change = Change::default();
        for (number, row) in rows {
            if self.entries.get(&number).map(|entry| &entry.row) != row.as_ref() {
                self.put(number, row.map(Entry::new), &mut change);
            }
        }
        change
    }

    fn put(&mut self, number: u64, entry: Option<Entry>, change: &mut Change) {
        if let Some(old) = self.entries.remove(&number) {
            self.size -= measure(&old.row);
            if entry.is_none() {
                change.removed.push(number);
                change.marks.push(old.mark());
            }
        }
        if let Some(entry) = entry {
            self.size += measure(&entry.row);
            change.added.push(entry.row.clone());
            self.entries.insert(number, entry);
        }
    }

    /// Splits the rows into pages.
    pub(super) fn name_pages(&self) -> Vec<PageName> {
        name_pages(&self.entries.values().collect::<Vec<_>>())
    }

    fn list(&self, range: RangeInclusive<u64>) -> impl Iterator<Item = &Entry> {
        (!range.is_empty()).then(|| self.entries.range(range)).into_iter().flatten().map(|(_, entry)| entry)
    }

    /// Returns the rows of a page, if these are the ones that its name stands for.
    fn find_page(&self, first: u64, name: &PageName) -> Option<Vec<&Entry>> {
        let page: Vec<_> = self.list(first..=name.last).take(MAX_PAGE_ROWS + 1).collect();
        (page.len() <= MAX_PAGE_ROWS && hash_page(&page) == name.digest).then_some(page)
    }

    pub(super) fn has_page(&self, first: u64, name: &PageName) -> bool {
        self.find_page(first, name).is_some()
    }

    /// Names the rows in a range, for a request.
    pub(super) fn list_held(&self, range: RangeInclusive<u64>) -> List<u64, MAX_HELD> {
        List::chop(self.list(range).take(MAX_HELD).map(Entry::mark).collect())
    }

    /// Returns the difference between a page and the rows that somebody holds.
    pub(super) fn compare_page(&self, first: u64, name: &PageName, held: &[u64]) -> Option<Difference> {
        let mut surplus: BTreeSet<u64> = held.iter().copied().collect();
        let page = self.find_page(first, name)?.into_iter();
        let added = page.filter(|entry| !surplus.remove(&entry.mark())).map(|entry| entry.row.clone()).collect();
        Some(Difference { added: List::chop(added), removed: List::chop(surplus.into_iter().collect()) })
    }

    /// Applies the answer to a request for a page. Changes nothing unless the result is that page.
    pub(super) fn apply_page(&mut self, first: u64, name: &PageName, difference: Difference) -> Option<Change> {
        let is_page = |page: &[&Entry]| hash_page(page) == name.digest;
        self.apply(first..=name.last, MAX_HELD, difference, |page| is_page(page).then_some(()))
            .map(|(change, ())| change)
    }

    /// Applies a difference to all rows, and returns their pages. Changes nothing unless the result has this root.
    pub(super) fn apply_news(&mut self, root: Digest, difference: Difference) -> Option<(Change, Vec<PageName>)> {
        let check = |all: &[&Entry]| Some(name_pages(all)).filter(|pages| hash_pages(pages) == root);
        self.apply(0..=u64::MAX, usize::MAX, difference, check)
    }

    /// Applies a difference to the first `most` rows of a range, and removes its other rows, if the result passes `check`.
    fn apply<T>(
        &mut self,
        range: RangeInclusive<u64>,
        most: usize,
        difference: Difference,
        check: impl FnOnce(&[&Entry]) -> Option<T>,
    ) -> Option<(Change, T)> {
        let marks: BTreeSet<u64> = difference.removed.iter().copied().collect();
        let added = difference.added.into_inner().into_iter().filter(|row| range.contains(&row.number));
        let added: BTreeMap<u64, Entry> = added.map(|row| (row.number, Entry::new(row))).collect();
        let (mut result, mut removed) = (Vec::new(), Vec::new());
        for (nth, entry) in self.list(range).enumerate().filter(|(_, entry)| !added.contains_key(&entry.row.number)) {
            match nth < most && !marks.contains(&entry.mark()) {
                true => result.push(entry),
                false => removed.push(entry.row.number),
            }
        }
        result.extend(added.values());
        result.sort_by_key(|entry| entry.row.number);
        let checked = check(&result)?;
        let mut change = Change::default();
        removed.into_iter().for_each(|number| self.put(number, None, &mut change));
        added.into_iter().for_each(|(number, entry)| self.put(number, Some(entry), &mut change));
        Some((change, checked))
    }
}

/// Splits rows into pages. The last one reaches to the highest number, and may be empty.
fn name_pages(mut rest: &[&Entry]) -> Vec<PageName> {
    let mut pages = Vec::new();
    loop {
        let mut size = 0;
        let end = rest.iter().zip(1..).find(|(entry, count)| {
            size += measure(&entry.row);
            let is_usual_end = *count >= LEAST_PAGE_ROWS && entry.row.number % PAGE_ENDS_AT == 0;
            is_usual_end || *count == MAX_PAGE_ROWS || size >= PAGE_BYTES
        });
        let (last, count) = end.map_or((u64::MAX, rest.len()), |(entry, count)| (entry.row.number, count));
        let (page, after) = rest.split_at(count);
        pages.push(PageName { last, digest: hash_page(page) });
        if last == u64::MAX {
            return pages;
        }
        rest = after;
    }
}

fn hash_page(page: &[&Entry]) -> Digest {
    let digests: Vec<Digest> = page.iter().map(|entry| entry.digest).collect();
    finish(hasher!("neblo 1 shelf page").update(digests.as_flattened()))
}

/// Computes the root of a shard.
pub(super) fn hash_pages(pages: &[PageName]) -> Digest {
    let mut hasher = hasher!("neblo 1 shelf root");
    for page in pages {
        hasher.update(&page.last.to_be_bytes()).update(&page.digest);
    }
    finish(&hasher)
}

//! The files and folders in the catalogue, ready for searches at home.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use neblo_behaviour::OverlayAddr;
use neblo_behaviour::internal::{Hit, Trigrams};
use serde::{Deserialize, Serialize};

use super::{
    entry::{Entry, write_words},
    matcher::{Matcher, Strictness},
};
use crate::{
    formats::{
        codes::link::Kind,
        metadata::{
            Metadata,
            inside::FileList,
            publisher::{Publisher, Signatures},
            unlisted::{is_unlisted_row, looks_unlisted},
            versions::read_replaced,
        },
        query::Query,
    },
    storage::content::Root,
};

/// Most lists of files that one search reads. Each takes about a millisecond.
const MAX_LISTS_READ: usize = 256;

/// Names a row of the catalogue by its subgroup and number.
pub(crate) type RowId = (OverlayAddr, u64);
pub(super) const FIRST_ROW: RowId = (OverlayAddr(0), 0);
pub(super) const LAST_ROW: RowId = (OverlayAddr(u128::MAX), u64::MAX);
pub(crate) type Payload = neblo_protocol::Blob<{ neblo_protocol::interface::MAX_PUBLICATION }>;

/// The order of hits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "commands", derive(clap::ValueEnum))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Order {
    /// The newest first
    #[default]
    Date,
    /// Folders, then each kind of file
    Kind,
    /// The largest first
    Size,
}

/// The day from which on a row is shared, and a number that grows with the time at which this node has heard of it.
type Age = (Option<u32>, u64);

/// A file or folder that somebody shares.
#[derive(Debug)]
struct Listed {
    entry: Entry,
    key: [u8; 32],
    expiry_day: u32,
    payload: Payload,
    age: Age,
    is_folder: bool,
    /// They are checked when a search first needs them.
    signatures: OnceLock<Box<Signatures>>,
}

impl Listed {
    /// Lists the roots of the earlier versions that it claims to replace.
    fn list_replaced(&self) -> impl Iterator<Item = Root> {
        self.entry.tags.iter().filter_map(read_replaced).filter(|earlier| *earlier != self.entry.root)
    }

    fn signatures(&self) -> &Signatures {
        self.signatures.get_or_init(|| {
            Box::new(Metadata::decode(&self.payload).map(|it| Signatures::read(&self.payload, &it)).unwrap_or_default())
        })
    }
}

/// Some of the files in a folder. Only their words are ready, so that a list takes little more memory than its payload.
#[derive(Debug)]
struct Inside {
    words: Box<str>,
    payload: Payload,
}

/// A hit.
#[derive(Debug)]
pub(crate) struct Finding {
    /// The publication.
    pub(crate) metadata: Metadata,
    pub(crate) since_day: Option<u32>,
    /// Whether all who share it have a newer version.
    pub(crate) is_outdated: bool,
    /// The keys of a folder's publisher.
    pub(crate) publisher: Publisher,
    /// Path and size, if the hit is a file inside this folder.
    pub(crate) file: Option<(String, u64)>,
}

/// All hits of a search.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) hits: Vec<Finding>,
    /// Whether there may be more.
    pub(crate) is_cut: bool,
}

/// The files and folders in the catalogue. A search finds any part of a word. It reads only those whose trigrams fit.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    listed: BTreeMap<RowId, Box<Listed>>,
    roots: BTreeSet<(Root, RowId)>,
    /// The trigrams of each, the oldest first.
    by_age: BTreeMap<(Age, RowId), Trigrams>,
    /// Each of them under the roots that it claims to replace.
    successors: BTreeSet<(Root, RowId)>,
    /// Lists of files by their folder, and the folder of each.
    inside: BTreeMap<(Root, RowId), Inside>,
    folders: BTreeMap<RowId, Root>,
    /// Only the root in a link tells which of these is meant, so no index can.
    unlisted: BTreeMap<RowId, Box<Hit>>,
}

impl Listing {
    /// Adds a row, or replaces it. It ignores rows that are neither publications nor lists of files. `arrival` grows with time.
    pub(crate) fn insert(&mut self, hit: Hit, arrival: u64) {
        let place = (hit.subgroup, hit.registration);
        self.remove(place);
        if looks_unlisted(&hit.payload) {
            self.unlisted.insert(place, Box::new(hit));
            return;
        }
        let Hit { key, expiry_day, payload, .. } = hit;
        if let Ok(metadata) = Metadata::decode(&payload) {
            if metadata.is_listed() {
                let (age, is_folder) = ((Metadata::decode_since(&payload), arrival), metadata.kind == Kind::Collection);
                let entry = Entry::new(&metadata);
                let listed = Listed { entry, key, expiry_day, payload, age, is_folder, signatures: OnceLock::new() };
                self.by_age.insert((age, place), Trigrams::of(listed.entry.words.as_bytes()));
                self.successors.extend(listed.list_replaced().map(|earlier| (earlier, place)));
                self.listed.insert(place, Box::new(listed));
                self.roots.insert((metadata.root, place));
            }
        } else if let Some(list) = FileList::decode(&payload) {
            self.inside.insert((list.folder, place), Inside { words: write_words(list.list_names()), payload });
            self.folders.insert(place, list.folder);
        }
    }

    pub(crate) fn remove(&mut self, place: RowId) {
        if let Some(listed) = self.listed.remove(&place) {
            self.roots.remove(&(listed.entry.root, place));
            self.by_age.remove(&(listed.age, place));
            for earlier in listed.list_replaced() {
                self.successors.remove(&(earlier, place));
            }
        }
        self.unlisted.remove(&place);
        if let Some(folder) = self.folders.remove(&place) {
            self.inside.remove(&(folder, place));
        }
    }

    fn list_with_root(&self, root: Root) -> impl Iterator<Item = (RowId, &Listed)> {
        let places = self.roots.range((root, FIRST_ROW)..=(root, LAST_ROW));
        places.filter_map(|(_, place)| Some((*place, self.listed.get(place)?.as_ref())))
    }

    fn list_unlisted(&self, root: Root) -> impl Iterator<Item = &Hit> {
        self.unlisted.values().map(Box::as_ref).filter(move |hit| is_unlisted_row(&hit.payload, &root, &hit.key))
    }

    /// Lists the rows that offer some content. Only without a listed one, it looks at the unlisted rows.
    pub(crate) fn list_hits(&self, root: Root) -> Vec<Hit> {
        let mut hits = Vec::new();
        for ((subgroup, registration), listed) in self.list_with_root(root) {
            let Listed { key, expiry_day, .. } = *listed;
            let payload = listed.payload.clone();
            hits.push(Hit { key, expiry_day, payload, subgroup, registration, reference: None });
        }
        if hits.is_empty() {
            hits.extend(self.list_unlisted(root).cloned());
        }
        hits
    }

    /// Lists the publisher of each listed row of some content. `None` if it has no row at all.
    pub(crate) fn list_publishers(&self, root: Root) -> Option<Vec<Publisher>> {
        let publishers: Vec<_> = self.list_with_root(root).map(|(_, listed)| listed.signatures().publisher).collect();
        if publishers.is_empty() && self.list_unlisted(root).next().is_none() {
            return None;
        }
        Some(publishers)
    }

    /// Finds up to `limit` files and folders, one for each content. Whole words come before parts of words.
    ///
    /// With `looks_inside`, files inside folders follow. `today` counts days since 1970: a later day is a lie.
    pub(crate) fn search(&self, query: &Query, order: Order, limit: usize, looks_inside: bool, today: u32) -> Findings {
        let search = |strictness| {
            let matcher = Matcher::new(query, strictness);
            let mut found = self.find_listed(&matcher, &Matcher::new(query, Strictness::Words), order, limit, today);
            if looks_inside && !found.is_cut {
                self.find_inside(&matcher, limit, today, &mut found);
            }
            self.check_versions(&mut found.hits);
            found
        };
        Some(search(Strictness::Parts))
            .filter(|found| !found.hits.is_empty())
            .unwrap_or_else(|| search(Strictness::Typing))
    }

    /// Lists the rows that may match. Different contents come the newest first.
    fn list_candidates(&self, matcher: &Matcher) -> Box<dyn Iterator<Item = &Listed> + '_> {
        if let Matcher::Root(root) = matcher {
            return Box::new(self.list_with_root(*root).map(|(_, listed)| listed));
        }
        let required = matcher.find_required_trigrams();
        let fitting = self.by_age.iter().rev().filter(move |(_, trigrams)| trigrams.contains(required));
        Box::new(fitting.filter_map(|((_, place), _)| Some(self.listed.get(place)?.as_ref())))
    }

    fn find_listed(&self, matcher: &Matcher, exact: &Matcher, order: Order, limit: usize, today: u32) -> Findings {
        let mut matching = Vec::new();
        // The contents with whole words that the order by date puts before all older ones.
        let mut newest = BTreeSet::new();
        let mut last_age = None;
        for listed in self.list_candidates(matcher) {
            if newest.len() > limit && last_age != Some(listed.age) {
                break;
            }
            if !matcher.matches(&listed.entry) {
                continue;
            }
            let is_exact = exact.matches(&listed.entry);
            if order == Order::Date && is_exact && listed.age.0 <= Some(today) {
                newest.insert(listed.entry.root);
                last_age = Some(listed.age);
            }
            matching.push((!is_exact, listed));
        }
        matching.sort_unstable_by_key(|(is_part, it)| {
            let kind = (order == Order::Kind).then_some((!it.is_folder, &it.entry.media_type));
            let size = (order == Order::Size).then_some(it.entry.size);
            (*is_part, kind, Reverse((size, it.age.0.filter(|day| *day <= today), it.age.1)), &it.entry.words)
        });
        let mut roots = BTreeSet::new();
        let mut distinct = matching.into_iter().map(|(_, it)| it).filter(|it| roots.insert(it.entry.root));
        let hits: Vec<_> = distinct.by_ref().take(limit).filter_map(|it| describe(it, today)).collect();
        Findings { hits, is_cut: distinct.next().is_some() }
    }

    /// Finds out who has published the hits, and puts those last that are outdated.
    fn check_versions(&self, hits: &mut [Finding]) {
        let roots: BTreeSet<_> = hits.iter().map(|hit| hit.metadata.root).collect();
        let mut verdicts = BTreeMap::new();
        for root in roots {
            let same: Vec<_> = self.list_with_root(root).map(|(_, listed)| listed).collect();
            let successors = self.successors.range((root, FIRST_ROW)..=(root, LAST_ROW));
            let newer: Vec<_> = successors.filter_map(|(_, place)| self.listed.get(place)).collect();
            let is_outdated =
                same.iter().all(|old| newer.iter().any(|new| new.signatures().may_replace(old.signatures())));
            let folders = same.iter().filter(|it| it.is_folder);
            verdicts.insert(root, (is_outdated, Publisher::find_common(folders.map(|it| it.signatures().publisher))));
        }
        for hit in hits.iter_mut() {
            (hit.is_outdated, hit.publisher) = verdicts.get(&hit.metadata.root).copied().unwrap_or_default();
        }
        hits.sort_by_key(|hit| hit.is_outdated);
    }

    /// Adds matching files inside folders, those of the newest folder first.
    fn find_inside(&self, matcher: &Matcher, limit: usize, today: u32, found: &mut Findings) {
        let with_files: BTreeSet<_> = self.folders.values().copied().collect();
        let rows = with_files.into_iter().flat_map(|root| self.list_with_root(root));
        let mut folders: Vec<_> = rows.map(|(_, listed)| listed).filter(|it| it.is_folder).collect();
        folders.sort_unstable_by_key(|it| Reverse(it.age));
        let (mut roots, mut read) = (BTreeSet::new(), 0_usize);
        for folder in folders.into_iter().filter(|it| roots.insert(it.entry.root)) {
            let mut files = BTreeMap::new();
            // A folder that is a hit itself would make each of its files one.
            let folder_words = if matcher.matches(&folder.entry) { "" } else { &*folder.entry.words };
            let lists = self.list_inside(folder.entry.root);
            for list in lists.filter(|list| matcher.may_match(&[&list.words, folder_words])) {
                read += 1;
                found.is_cut |= read > MAX_LISTS_READ;
                let all = FileList::decode(&list.payload)
                    .filter(|_| !found.is_cut)
                    .into_iter()
                    .flat_map(FileList::into_files);
                files.extend(all.filter(|(path, size)| {
                    let file = Entry::new(&Metadata::file(path.clone(), Root::default(), *size));
                    matcher.matches(&Entry { words: [&file.words, folder_words].concat().into(), ..file })
                }));
            }
            let room = limit.saturating_sub(found.hits.len());
            found.is_cut |= files.len() > room;
            let hits = files
                .into_iter()
                .take(room)
                .filter_map(|file| Some(Finding { file: Some(file), ..describe(folder, today)? }));
            found.hits.extend(hits);
            if found.is_cut {
                return;
            }
        }
    }

    fn list_inside(&self, folder: Root) -> impl Iterator<Item = &Inside> {
        let all = self.inside.range((folder, FIRST_ROW)..);
        all.take_while(move |((root, _), _)| *root == folder).map(|(_, list)| list)
    }

    /// Returns path and size of the files in a folder, as far as the catalogue has them.
    pub(crate) fn list_files(&self, folder: Root) -> BTreeMap<String, u64> {
        let lists = self.list_inside(folder).take(MAX_LISTS_READ).filter_map(|list| FileList::decode(&list.payload));
        lists.flat_map(FileList::into_files).collect()
    }
}

fn describe(listed: &Listed, today: u32) -> Option<Finding> {
    let (metadata, since_day) = (Metadata::decode(&listed.payload).ok()?, listed.age.0.filter(|day| *day <= today));
    Some(Finding { metadata, since_day, is_outdated: false, publisher: Publisher::default(), file: None })
}

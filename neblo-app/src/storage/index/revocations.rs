//! The revocations that a node has seen or made. No date ends them, because a keeper may return with a copy after any time.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    formats::metadata::{
        lease::{LeaseId, LeaseKey, Revocation},
        revocation::{RevocationRow, RootPrefix, Scope, to_prefix},
    },
    storage::content::Root,
};

/// Most rows that a node remembers. It then ignores further ones, except its own, and those of a listed version.
const MAX_WEIGHT: usize = 50_000;
/// So many withdrawn files take the memory of one row.
const FILES_PER_WEIGHT: usize = 16;

/// The files that a publisher has withdrawn from a version. Keepers serve the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes(BTreeSet<RootPrefix>);

impl Changes {
    pub(crate) fn is_withdrawn(&self, file: &Root) -> bool {
        self.0.contains(&to_prefix(file))
    }
}

/// All that is known about one version.
#[derive(Debug, Default)]
struct Revoked {
    rows: Vec<RevocationRow>,
    changes: Changes,
    /// Set while the whole version is revoked.
    whole: Option<Revocation>,
    weight: usize,
}

impl Revoked {
    fn is_news(&self, row: &RevocationRow) -> bool {
        match (self.rows.first().map(RevocationRow::scope), row.scope()) {
            (None, _) => true,
            (Some(Scope::Final), _) => false,
            (_, Scope::Final) => true,
            (Some(Scope::Deleted), _) => false,
            (_, Scope::Deleted) => true,
            (Some(Scope::Version), _) => false,
            (_, Scope::Version) => true,
            (_, Scope::Unspecified) => self.rows.iter().all(|known| known.revocation.is_none()),
            (_, Scope::Files(files)) => files.iter().any(|file| !self.changes.0.contains(file)),
        }
    }

    fn add(&mut self, row: RevocationRow) {
        match row.scope() {
            Scope::Files(files) if !self.changes.0.is_empty() => self.changes.0.extend(files),
            Scope::Files(files) => {
                *self = Self { changes: Changes(files.iter().copied().collect()), ..Self::default() }
            }
            _ => *self = Self { whole: row.revocation, ..Self::default() },
        }
        self.weight += weigh(&row);
        self.rows.push(row);
    }

    fn find_last_day(&self) -> u32 {
        self.rows.iter().map(|row| row.last_day).max().unwrap_or_default()
    }
}

fn weigh(row: &RevocationRow) -> usize {
    1 + if let Scope::Files(files) = row.scope() { files.len() / FILES_PER_WEIGHT } else { 0 }
}

#[derive(Debug, Default)]
pub(super) struct Revocations {
    versions: BTreeMap<LeaseId, Revoked>,
    weight: usize,
}

impl Revocations {
    /// Remembers a row. Returns whether it says anything new.
    pub(super) fn add(&mut self, row: &RevocationRow) -> bool {
        let known = self.versions.entry(row.id).or_default();
        let is_news = known.is_news(row);
        if is_news {
            self.weight -= known.weight;
            known.add(row.clone());
            self.weight += known.weight;
        }
        is_news
    }

    /// Does the same for another node's row, as far as there is room. Returns what it has remembered.
    ///
    /// Without room for a list of files, a listed version counts as revoked as a whole.
    pub(super) fn add_untrusted(&mut self, row: RevocationRow, is_listed: bool) -> Option<RevocationRow> {
        if self.weight + weigh(&row) <= MAX_WEIGHT || is_listed && row.is_for_whole_version() {
            return self.add(&row).then_some(row);
        }
        let is_served = self.find_revocation(row.id).is_none();
        let is_news = self.versions.get(&row.id).is_none_or(|known| known.is_news(&row));
        let plain = RevocationRow::from(row.revocation.filter(|_| is_listed && is_served && is_news)?);
        self.weight -= self.versions.remove(&row.id).map_or(0, |known| known.weight);
        self.add(&plain).then_some(plain)
    }

    pub(super) fn find_revocation(&self, id: LeaseId) -> Option<Revocation> {
        self.versions.get(&id)?.whole
    }

    pub(super) fn has_final(&self, key: LeaseKey) -> bool {
        let mut versions = self.versions.range(LeaseId { key, serial: 0 }..=LeaseId { key, serial: u64::MAX });
        versions.any(|(_, known)| known.whole.is_some_and(|revocation| revocation.is_final))
    }

    pub(super) fn find_changes(&self, id: LeaseId) -> Option<&Changes> {
        self.versions.get(&id).filter(|known| known.whole.is_none()).map(|known| &known.changes)
    }

    pub(super) fn list_versions(&self) -> impl Iterator<Item = LeaseId> {
        self.versions.keys().copied()
    }

    pub(super) fn list_rows(&self, id: LeaseId) -> &[RevocationRow] {
        self.versions.get(&id).map_or(&[], |known| &known.rows)
    }

    /// Forgets the oldest versions whose leases have ended, if more than half of the room is taken. Returns them.
    pub(super) fn evict_oldest(&mut self, today: u32, is_listed: impl Fn(LeaseId) -> bool) -> Vec<LeaseId> {
        if self.weight <= MAX_WEIGHT / 2 {
            return Vec::new();
        }
        let all = self.versions.iter().map(|(id, known)| (known.find_last_day(), *id));
        let ended: BTreeSet<_> = all.filter(|(last_day, id)| *last_day < today && !is_listed(*id)).collect();
        let evict = |(_, id)| {
            let known = (self.weight > MAX_WEIGHT / 2).then(|| self.versions.remove(&id))??;
            self.weight -= known.weight;
            Some(id)
        };
        ended.into_iter().map_while(evict).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: [u8; 32] = [1; 32];

    fn withdraw(serial: u64, files: impl IntoIterator<Item = u8>) -> RevocationRow {
        let files = files.into_iter().map(|file| to_prefix(&[file; 32])).collect();
        RevocationRow::sign_files(SECRET, serial, 100, &files).remove(0)
    }

    /// Lists which of the files 1 to 3 a keeper may serve.
    fn list_served(known: &Revocations, id: LeaseId) -> Vec<u8> {
        let is_withdrawn = |file| known.find_changes(id).is_some_and(|changes| changes.is_withdrawn(&[file; 32]));
        (1..=3).filter(|file| known.find_revocation(id).is_none() && !is_withdrawn(*file)).collect()
    }

    #[test]
    fn the_order_of_arrival_does_not_matter() {
        let (changed, first, second) = (withdraw(7, []), withdraw(7, [1]), withdraw(7, [2]));
        let plain = RevocationRow::from(first.revocation.unwrap());
        let [replaced, ended] = [false, true].map(|is_final| RevocationRow::sign(SECRET, 7, 100, is_final));
        let cases: [(&[&RevocationRow], &[u8]); 6] = [
            (&[&changed], &[1, 2, 3]),
            (&[&changed, &plain], &[]),
            (&[&changed, &plain, &first], &[2, 3]),
            (&[&first, &plain, &second], &[3]),
            (&[&first, &replaced, &changed], &[]),
            (&[&first, &replaced, &ended], &[]),
        ];
        for (rows, served) in cases {
            for (start, is_reversed) in (0..rows.len()).flat_map(|start| [(start, false), (start, true)]) {
                let (mut known, mut rows) = (Revocations::default(), rows.to_vec());
                rows.rotate_left(start);
                if is_reversed {
                    rows.reverse();
                }
                rows.iter().for_each(|row| _ = known.add(row));
                assert_eq!(list_served(&known, first.id), served, "{rows:?}");
                assert!(rows.iter().all(|row| !known.add(row)));
                let is_final = known.find_revocation(first.id).is_some_and(|it| it.is_final);
                assert_eq!(is_final, rows.contains(&&ended));
            }
        }
    }

    #[test]
    fn only_a_flood_makes_a_node_forget_and_it_never_lets_a_withdrawn_file_out() {
        let (mut known, old) = (Revocations::default(), RevocationRow::sign(SECRET, 0, 5, true));
        known.add(&old);
        assert_eq!(known.evict_oldest(u32::MAX, |_| false), []);

        let mut junk = withdraw(1, 0..=255);
        while known.add_untrusted(junk.clone(), false).is_some() {
            junk.id.serial += 1;
        }
        let large = withdraw(u64::MAX, [1].into_iter().chain(4..=255).chain([0, 3]));
        known.weight = MAX_WEIGHT;
        assert_eq!(known.add_untrusted(large.clone(), false), None);
        assert!(known.add_untrusted(large.clone(), true).is_some());
        assert_eq!(list_served(&known, large.id), [0u8; 0]);

        assert_eq!(known.evict_oldest(100, |_| false), [old.id], "the leases of the others still run");
        let evicted = known.evict_oldest(101, |id| id == large.id);
        assert!(known.weight <= MAX_WEIGHT / 2 && !evicted.contains(&large.id));
    }
}

//! The rows of the catalogue that concern keepers: leases, copies, revocations and the keepers themselves.

use std::collections::{BTreeMap, BTreeSet};

use libp2p::PeerId;
use neblo_behaviour::internal::Hit;

use super::{
    Changes,
    listing::{FIRST_ROW, LAST_ROW, RowId},
    revocations::Revocations,
};
use crate::{
    formats::metadata::{
        Metadata,
        keeper::{CopyMark, Holder, KeeperMark},
        lease::{LEASE_DAYS, Lease, LeaseId, LeaseKey, Revocation},
        revocation::{RevocationRow, Scope},
    },
    storage::content::Root,
};

/// A row with a valid lease.
#[derive(Clone, Debug)]
pub(crate) struct LeasedRow {
    pub(crate) hit: Hit,
    pub(crate) lease: Lease,
    pub(crate) root: Root,
    /// Bytes of all its files, and of a folder's list.
    pub(crate) bytes: u64,
    /// Whether searches show it.
    pub(crate) is_listed: bool,
    /// `None` for the publisher's own row.
    pub(crate) holder: Option<Holder>,
}

/// A row whose signatures are checked.
#[derive(Debug)]
pub(crate) enum KeepingRow {
    Leased(Box<LeasedRow>),
    Revocation(Box<RevocationRow>),
    Keeper(PeerId, Hit),
}

impl KeepingRow {
    /// Reads an untrusted row. `None` if it does not concern keepers.
    pub(crate) fn read(hit: &Hit) -> Option<Self> {
        let Ok(metadata) = Metadata::decode(&hit.payload) else {
            let keeper = || KeeperMark::read(&hit.payload, &hit.key).map(|keeper| Self::Keeper(keeper, hit.clone()));
            return RevocationRow::decode(&hit.payload).map(|row| Self::Revocation(Box::new(row))).or_else(keeper);
        };
        let lease = Lease::read(&hit.payload, &metadata)?;
        Some(Self::Leased(Box::new(LeasedRow {
            hit: hit.clone(),
            lease,
            root: metadata.root,
            bytes: metadata.count_bytes(),
            is_listed: metadata.is_listed(),
            holder: CopyMark::read(&hit.payload, &hit.key, lease.id),
        })))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Leases {
    /// The rows are boxed, because a third of a map's places are empty.
    leased: BTreeMap<(LeaseId, RowId), Box<LeasedRow>>,
    ids: BTreeMap<RowId, LeaseId>,
    roots: BTreeSet<(Root, RowId)>,
    keepers: BTreeMap<RowId, (PeerId, Hit)>,
    /// The number of copies that each keeper lists.
    copy_counts: BTreeMap<PeerId, usize>,
    /// The digest of each.
    listed_revocations: BTreeMap<RowId, [u8; 32]>,
    /// All that this node has seen or made, also in earlier runs.
    revocations: Revocations,
}

impl Leases {
    /// Adds a row. Returns its revocation if that is new.
    pub(crate) fn insert(&mut self, place: RowId, row: KeepingRow, today: u32) -> Option<RevocationRow> {
        match row {
            KeepingRow::Leased(row) => {
                if let Some(holder) = row.holder {
                    let count = self.copy_counts.entry(holder.keeper).or_default();
                    *count = count.saturating_add(1);
                }
                self.ids.insert(place, row.lease.id);
                self.roots.insert((row.root, place));
                self.leased.insert((row.lease.id, place), row);
            }
            KeepingRow::Keeper(keeper, hit) => drop(self.keepers.insert(place, (keeper, hit))),
            KeepingRow::Revocation(row) => {
                self.listed_revocations.insert(place, row.digest());
                return self.add_untrusted_revocation(*row, today);
            }
        }
        None
    }

    pub(crate) fn remove(&mut self, place: RowId) {
        if let Some(id) = self.ids.remove(&place)
            && let Some(row) = self.leased.remove(&(id, place))
        {
            self.roots.remove(&(row.root, place));
            if let Some(holder) = row.holder
                && let Some(count @ 2..) = self.copy_counts.remove(&holder.keeper)
            {
                self.copy_counts.insert(holder.keeper, count.saturating_sub(1));
            }
        }
        self.keepers.remove(&place);
        self.listed_revocations.remove(&place);
    }

    /// Remembers a revocation that this node has made or saved. Returns whether it says anything new.
    pub(crate) fn add_revocation(&mut self, row: &RevocationRow) -> bool {
        self.revocations.add(row)
    }

    /// Remembers another node's revocation, whose signatures are checked. Returns it if it is new.
    pub(crate) fn add_untrusted_revocation(&mut self, row: RevocationRow, today: u32) -> Option<RevocationRow> {
        let is_listed = self.is_listed(row.id);
        // A day in the far future would protect it from eviction.
        let is_plausible = is_listed || row.last_day <= today.saturating_add(LEASE_DAYS + 1);
        is_plausible.then(|| self.revocations.add_untrusted(row, is_listed))?
    }

    /// Makes room for further revocations. Returns the versions that it has forgotten.
    pub(crate) fn evict_revocations(&mut self, today: u32) -> Vec<LeaseId> {
        let listed: BTreeSet<_> = self.ids.values().copied().collect();
        self.revocations.evict_oldest(today, |id| listed.contains(&id))
    }

    /// Returns the revocation of a version if nothing of it may be served.
    pub(crate) fn find_revocation(&self, id: LeaseId) -> Option<Revocation> {
        self.revocations.find_revocation(id)
    }

    /// Returns whether its publisher has deleted all files of a version, and has not unpublished it.
    pub(crate) fn is_deleted(&self, id: LeaseId) -> bool {
        self.revocations.list_rows(id).first().is_some_and(|row| row.scope() == Scope::Deleted)
    }

    /// Returns whether any version with this key is revoked for good.
    pub(crate) fn has_final_revocation(&self, key: LeaseKey) -> bool {
        self.revocations.has_final(key)
    }

    /// Returns the withdrawn files of a version that has changed, but is not revoked.
    pub(crate) fn find_changes(&self, id: LeaseId) -> Option<&Changes> {
        self.revocations.find_changes(id)
    }

    /// Encodes the rows behind the revocation or the changes of a version.
    pub(crate) fn list_signed_revocations(&self, id: LeaseId) -> Vec<Vec<u8>> {
        self.revocations.list_rows(id).iter().map(RevocationRow::encode).collect()
    }

    /// Lists the revocations of the copies in the catalogue. Their keepers may not know them.
    pub(crate) fn list_due_revocations(&self) -> Vec<RevocationRow> {
        let with_copies = self.revocations.list_versions().filter(|id| self.holders(*id).next().is_some());
        with_copies.flat_map(|id| self.revocations.list_rows(id)).cloned().collect()
    }

    /// Lists the digests of the revocations that have a row.
    pub(crate) fn list_announced_revocations(&self) -> BTreeSet<[u8; 32]> {
        self.listed_revocations.values().copied().collect()
    }

    pub(crate) fn is_listed(&self, id: LeaseId) -> bool {
        self.rows(id).next().is_some()
    }

    /// Returns all rows with a lease, sorted by it.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &LeasedRow> {
        self.leased.values().map(Box::as_ref)
    }

    /// Returns the rows of one keeper's copies. It reads no row if that has none.
    pub(crate) fn copies_at(&self, keeper: PeerId) -> impl Iterator<Item = &LeasedRow> {
        let count = self.copy_counts.get(&keeper).copied().unwrap_or(0);
        self.iter().filter(move |row| row.holder.is_some_and(|holder| holder.keeper == keeper)).take(count)
    }

    pub(crate) fn find_row(&self, place: RowId) -> Option<&LeasedRow> {
        self.leased.get(&(*self.ids.get(&place)?, place)).map(Box::as_ref)
    }

    /// Returns the rows of the publisher and the keepers of one version.
    pub(crate) fn rows(&self, id: LeaseId) -> impl Iterator<Item = &LeasedRow> {
        self.leased.range((id, FIRST_ROW)..=(id, LAST_ROW)).map(|(_, row)| row.as_ref())
    }

    /// Returns the rows of all who offer some content.
    pub(crate) fn rows_with_root(&self, root: &Root) -> impl Iterator<Item = &LeasedRow> {
        self.roots.range((*root, FIRST_ROW)..=(*root, LAST_ROW)).filter_map(|(_, place)| self.find_row(*place))
    }

    /// Returns the rows of all versions with one key.
    pub(crate) fn rows_with_key(&self, key: LeaseKey) -> impl Iterator<Item = &LeasedRow> {
        let [first, last] = [0, u64::MAX].map(|serial| LeaseId { key, serial });
        self.leased.range((first, FIRST_ROW)..=(last, LAST_ROW)).map(|(_, row)| row.as_ref())
    }

    pub(crate) fn holders(&self, id: LeaseId) -> impl Iterator<Item = (Holder, &Hit)> {
        self.rows(id).filter_map(|row| Some((row.holder?, &row.hit)))
    }

    /// Returns whether this row is a copy that its publisher has taken back.
    pub(crate) fn is_revoked_copy(&self, place: RowId) -> bool {
        self.find_row(place).is_some_and(|row| row.holder.is_some() && self.find_revocation(row.lease.id).is_some())
    }

    /// Returns the keepers with their rows. Some may be away.
    pub(crate) fn keepers(&self) -> impl Iterator<Item = &(PeerId, Hit)> {
        self.keepers.values()
    }

    /// Returns whether one of these keepers has some content whole.
    pub(crate) fn is_kept_by(&self, root: &Root, keepers: &BTreeSet<PeerId>) -> bool {
        self.rows_with_root(root).any(|row| {
            let is_here = row.holder.is_some_and(|holder| holder.is_whole && keepers.contains(&holder.keeper));
            is_here && self.find_revocation(row.lease.id).is_none()
        })
    }
}

#[cfg(test)]
mod tests {
    use libp2p::identity::ed25519::Keypair;
    use neblo_protocol::Blob;

    use super::*;

    const ROW_KEY: [u8; 32] = [5; 32];
    const OTHER_ROW_KEY: [u8; 32] = [6; 32];

    fn read(payload: Vec<u8>) -> Option<KeepingRow> {
        let payload = Blob::new(payload).unwrap();
        let subgroup = FIRST_ROW.0;
        KeepingRow::read(&Hit { key: ROW_KEY, expiry_day: 0, payload, subgroup, registration: 0, reference: None })
    }

    #[test]
    fn a_row_revokes_only_with_the_publishers_signature() {
        for is_final in [true, false] {
            let row = RevocationRow::sign([1; 32], 7, 100, is_final);
            assert!(matches!(read(row.encode()), Some(KeepingRow::Revocation(_))));
            assert!(read(row.encode_forged()).is_none());
        }
    }

    #[test]
    fn a_row_has_a_lease_only_for_the_metadata_that_was_signed() {
        let photo = Metadata::file("photo.jpg".into(), [3; 32], 9);
        let other = Metadata { root: [4; 32], ..photo.clone() };
        let lease = Lease::sign([1; 32], 7, 100, &photo).unwrap();
        let is_leased = |metadata: &Metadata| read(lease.add_to(&metadata.encode().unwrap()).unwrap()).is_some();
        assert!(is_leased(&photo));
        assert!(!is_leased(&other));
    }

    #[test]
    fn nobody_can_copy_a_keepers_mark_into_another_row() {
        let keeper = Keypair::generate();
        assert!(matches!(read(KeeperMark::encode(&keeper, &ROW_KEY)), Some(KeepingRow::Keeper(..))));
        assert!(read(KeeperMark::encode(&keeper, &OTHER_ROW_KEY)).is_none());
    }

    #[test]
    fn the_mark_of_a_copy_counts_only_for_its_row_and_its_version() {
        let keeper = Keypair::generate();
        let photo = Metadata::file("photo.jpg".into(), [3; 32], 9);
        let lease = Lease::sign([1; 32], 7, 100, &photo).unwrap();
        let leased = lease.add_to(&photo.encode().unwrap()).unwrap();
        let has_holder = |row_key: [u8; 32], id: LeaseId| {
            let payload = CopyMark::sign(&keeper, &row_key, id, true).add_to(&leased).unwrap();
            matches!(read(payload), Some(KeepingRow::Leased(row)) if row.holder.is_some())
        };
        assert!(has_holder(ROW_KEY, lease.id));
        assert!(!has_holder(OTHER_ROW_KEY, lease.id));
        assert!(!has_holder(ROW_KEY, LeaseId { serial: 8, ..lease.id }));
    }
}

//! The rows of the catalogue that concern keepers: leases, copies, revocations and the keepers themselves.

use std::collections::{BTreeMap, BTreeSet};

use libp2p::PeerId;
use neblo_behaviour::{OverlayAddr, swarm::Hit};

use super::listing::Place;
use crate::{
    content::Root,
    metadata::{
        Metadata,
        keeper::{CopyMark, Holder, KeeperMark},
        lease::{LEASE_DAYS, Lease, LeaseId, Revocation},
    },
};

/// Most revocations that a node remembers. It then ignores further ones, except its own, and those whose row is listed.
const MAX_REVOCATIONS: usize = 50_000;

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
    Revocation(Revocation),
    Keeper(PeerId, Hit),
}

impl KeepingRow {
    /// Reads an untrusted row. `None` if it does not concern keepers.
    pub(crate) fn read(hit: &Hit) -> Option<Self> {
        let Ok(metadata) = Metadata::decode(&hit.payload) else {
            let keeper = || KeeperMark::read(&hit.payload, &hit.key).map(|keeper| Self::Keeper(keeper, hit.clone()));
            return Revocation::decode(&hit.payload).map(Self::Revocation).or_else(keeper);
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
    leased: BTreeMap<(LeaseId, Place), LeasedRow>,
    ids: BTreeMap<Place, LeaseId>,
    keepers: BTreeMap<Place, (PeerId, Hit)>,
    listed_revocations: BTreeMap<Place, Revocation>,
    /// All that this node has seen or made, also in earlier runs.
    revocations: BTreeMap<LeaseId, Revocation>,
}

impl Leases {
    /// Adds a row. Returns its revocation if that is new.
    pub(crate) fn insert(&mut self, place: Place, row: KeepingRow, today: u32) -> Option<Revocation> {
        match row {
            KeepingRow::Leased(row) => {
                self.ids.insert(place, row.lease.id);
                self.leased.insert((row.lease.id, place), *row);
            }
            KeepingRow::Keeper(keeper, hit) => drop(self.keepers.insert(place, (keeper, hit))),
            KeepingRow::Revocation(revocation) => {
                self.listed_revocations.insert(place, revocation);
                let is_current = (today..=today.saturating_add(LEASE_DAYS + 1)).contains(&revocation.last_day);
                let has_room = self.revocations.len() < MAX_REVOCATIONS || self.rows(revocation.id).next().is_some();
                return (is_current && has_room && self.add_revocation(revocation)).then_some(revocation);
            }
        }
        None
    }

    pub(crate) fn remove(&mut self, place: Place) {
        if let Some(id) = self.ids.remove(&place) {
            self.leased.remove(&(id, place));
        }
        self.keepers.remove(&place);
        self.listed_revocations.remove(&place);
    }

    /// Remembers a revocation. Returns whether it says anything new.
    pub(crate) fn add_revocation(&mut self, revocation: Revocation) -> bool {
        let is_new = self.find_revocation(revocation.id).is_none_or(|known| revocation.is_final && !known.is_final);
        if is_new {
            self.revocations.insert(revocation.id, revocation);
        }
        is_new
    }

    pub(crate) fn remove_expired_revocations(&mut self, today: u32) {
        self.revocations.retain(|_, revocation| revocation.last_day >= today);
    }

    pub(crate) fn find_revocation(&self, id: LeaseId) -> Option<Revocation> {
        self.revocations.get(&id).copied()
    }

    /// Lists the revocations that a copy in the catalogue contradicts.
    pub(crate) fn list_ignored_revocations(&self) -> Vec<Revocation> {
        self.revocations.values().filter(|it| self.holders(it.id).next().is_some()).copied().collect()
    }

    /// Lists the revocations that have a row, each with whether it is final.
    pub(crate) fn list_announced_revocations(&self) -> BTreeSet<(LeaseId, bool)> {
        self.listed_revocations.values().map(|it| (it.id, it.is_final)).collect()
    }

    /// Returns all rows with a lease, sorted by it.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &LeasedRow> {
        self.leased.values()
    }

    pub(crate) fn find_row(&self, place: Place) -> Option<&LeasedRow> {
        self.leased.get(&(*self.ids.get(&place)?, place))
    }

    /// Returns the rows of the publisher and the keepers of one version.
    pub(crate) fn rows(&self, id: LeaseId) -> impl Iterator<Item = &LeasedRow> {
        self.leased.range((id, (OverlayAddr(0), 0))..).map(|(_, row)| row).take_while(move |row| row.lease.id == id)
    }

    pub(crate) fn holders(&self, id: LeaseId) -> impl Iterator<Item = (Holder, &Hit)> {
        self.rows(id).filter_map(|row| Some((row.holder?, &row.hit)))
    }

    /// Returns whether this row is a copy that its publisher has taken back.
    pub(crate) fn is_revoked_copy(&self, place: Place) -> bool {
        self.find_row(place).is_some_and(|row| row.holder.is_some() && self.revocations.contains_key(&row.lease.id))
    }

    /// Returns the keepers with their rows. Some may be away.
    pub(crate) fn keepers(&self) -> impl Iterator<Item = &(PeerId, Hit)> {
        self.keepers.values()
    }

    /// Lists the roots that these keepers have whole.
    pub(crate) fn list_kept(&self, keepers: &BTreeSet<PeerId>) -> BTreeSet<Root> {
        let is_kept = |row: &&LeasedRow| {
            let is_here = row.holder.is_some_and(|holder| holder.is_whole && keepers.contains(&holder.keeper));
            is_here && !self.revocations.contains_key(&row.lease.id)
        };
        self.iter().filter(is_kept).map(|row| row.root).collect()
    }
}

//! All that a publisher saves about the lease of one version.

use std::collections::{BTreeMap, BTreeSet};

use libp2p::PeerId;
use serde::{Deserialize, Serialize};

use crate::{
    formats::metadata::{
        Metadata,
        lease::{LEASE_DAYS, LEASE_GRID_DAYS, Lease, LeaseId, LeaseKey, choose_last_day, derive_key},
        revocation::{RevocationRow, RootPrefix},
    },
    storage::store::{PublicationRow, Store, StoreError},
};

/// An earlier version, or its previews, that keepers serve until they have this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Predecessor {
    pub(super) serial: u64,
    pub(super) last_day: u32,
    pub(super) is_previews: bool,
}

/// Marks the lease of a publication for later. Its renewals and revocations wait for a batch too.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Later {
    pub(super) allow_weak: bool,
    /// When the keeper lists this version, in seconds since 1970. `None` until one has said so.
    pub(super) batch: Option<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Lessor {
    secret: [u8; 32],
    pub(super) key: LeaseKey,
    serial: u64,
    pub(super) last_day: u32,
    renewal_day: u32,
    pub(super) is_revoked: bool,
    /// Whether some of its files are withdrawn.
    #[serde(default)]
    pub(super) is_changed: bool,
    /// The oldest comes first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) predecessors: Vec<Predecessor>,
    /// The keepers whose copy it has checked, each with the last day of the lease that it has brought them.
    confirmed: BTreeMap<String, u32>,
    /// The time of the first such check, in seconds since 1970.
    pub(super) first_copy_at: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) later: Option<Later>,
}

impl std::fmt::Debug for Lessor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lessor").field("last_day", &self.last_day).finish_non_exhaustive()
    }
}

impl Lessor {
    /// Issues the lease of a new version. It has the key of the `earlier` one.
    pub(super) fn issue(earlier: Option<&Self>, today: u32) -> Self {
        let secret = earlier.map_or_else(rand::random, |earlier| earlier.secret);
        let mut lessor = Self {
            secret,
            key: derive_key(secret),
            serial: rand::random(),
            last_day: 0,
            renewal_day: 0,
            is_revoked: false,
            is_changed: false,
            predecessors: Vec::new(),
            confirmed: BTreeMap::new(),
            first_copy_at: None,
            later: earlier.and_then(|earlier| earlier.later).map(|later| Later { batch: None, ..later }),
        };
        lessor.renew(today);
        lessor
    }

    /// The next renewal falls on a random day of the week in which a lease reaches further. It leaves at least 17 days for a holiday.
    pub(super) fn renew(&mut self, today: u32) {
        self.last_day = choose_last_day(today);
        let next_week = self.last_day.saturating_add(LEASE_GRID_DAYS).saturating_sub(LEASE_DAYS);
        self.renewal_day = next_week.saturating_add(rand::random_range(0..LEASE_GRID_DAYS));
    }

    pub(super) fn renew_if_ended(&mut self, today: u32) {
        if !self.is_revoked && !self.is_current(today) {
            self.renew(today);
        }
    }

    /// Returns whether keepers accept its lease. One that was issued under a wrong date may lie too far ahead.
    pub(super) fn is_current(&self, today: u32) -> bool {
        (today..=today.saturating_add(LEASE_DAYS + 1)).contains(&self.last_day)
    }

    pub(super) fn is_renewal_due(&self, today: u32) -> bool {
        !self.is_revoked && (today >= self.renewal_day || !self.is_current(today))
    }

    pub(super) fn id(&self) -> LeaseId {
        self.find_id(self.serial)
    }

    pub(super) fn find_id(&self, serial: u64) -> LeaseId {
        LeaseId { key: self.key, serial }
    }

    pub(super) fn as_predecessor(&self, is_previews: bool) -> Predecessor {
        Predecessor { serial: self.serial, last_day: self.last_day, is_previews }
    }

    /// Lists its predecessors, and then itself.
    pub(super) fn list_versions(&self) -> Vec<Predecessor> {
        self.predecessors.iter().copied().chain([self.as_predecessor(false)]).collect()
    }

    pub(super) fn sign(&self, metadata: &Metadata) -> Option<Lease> {
        Lease::sign(self.secret, self.serial, self.last_day, metadata).filter(|_| !self.is_revoked)
    }

    pub(super) fn sign_revocation(&self, serial: u64, is_final: bool, today: u32) -> RevocationRow {
        RevocationRow::sign(self.secret, serial, choose_last_day(today), is_final)
    }

    pub(super) fn sign_withdrawal(&self, serial: u64, files: &BTreeSet<RootPrefix>, today: u32) -> Vec<RevocationRow> {
        RevocationRow::sign_files(self.secret, serial, choose_last_day(today), files)
    }

    /// Returns until when a keeper has a lease, if its copy has passed the last check.
    pub(super) fn find_confirmed(&self, keeper: &PeerId) -> Option<u32> {
        self.confirmed.get(&keeper.to_base58()).copied()
    }

    pub(super) fn set_confirmed(&mut self, keeper: &PeerId, last_day: Option<u32>) {
        match last_day {
            Some(day) => self.confirmed.insert(keeper.to_base58(), day),
            None => self.confirmed.remove(&keeper.to_base58()),
        };
    }

    /// Records that a keeper has a whole copy under this lease, which it lists with this batch or has listed.
    pub(super) fn confirm_deposit(&mut self, keeper: &PeerId, lease: &Lease, batch: Option<u64>) {
        if lease.id == self.id() {
            self.set_confirmed(keeper, Some(lease.last_day));
            self.later = self.later.map(|later| Later { batch: batch.or(later.batch), ..later });
        }
    }

    /// Returns the last day of the longest lease that a keeper with a checked copy has got.
    pub(super) fn find_confirmed_day(&self) -> Option<u32> {
        self.confirmed.values().max().copied()
    }

    pub(super) fn decode(saved: &str) -> Option<Self> {
        serde_json::from_str(saved).ok()
    }

    pub(super) fn encode(&self) -> String {
        // Writing such a struct never fails.
        serde_json::to_string(self).unwrap_or_default()
    }

    pub(super) fn read(store: &Store, row: PublicationRow) -> Option<Self> {
        Self::decode(&store.publication_lease(row).ok()??)
    }

    pub(super) fn read_all(store: &Store) -> Result<Vec<(PublicationRow, Self)>, StoreError> {
        let saved = store.publication_leases()?.into_iter();
        Ok(saved.filter_map(|(row, saved)| Some((row, Self::decode(&saved)?))).collect())
    }

    /// Changes a saved lease, if there is one. Several tasks may do so at once.
    pub(super) fn change(store: &Store, row: PublicationRow, change: impl Fn(&mut Self)) -> Result<(), StoreError> {
        while let Some(saved) = store.publication_lease(row)?
            && let Some(mut lessor) = Self::decode(&saved)
        {
            change(&mut lessor);
            if store.swap_publication_lease(row, Some(&saved), Some(&lessor.encode()))? {
                break;
            }
        }
        Ok(())
    }

    /// Deletes a saved lease without revoking it.
    pub(super) fn remove(store: &Store, row: PublicationRow) -> Result<(), StoreError> {
        while !store.swap_publication_lease(row, store.publication_lease(row)?.as_deref(), None)?
            && store.publication_lease(row)?.is_some()
        {}
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_renewal_reaches_further_and_leaves_time_for_a_holiday() {
        for today in 20_000..20_100 {
            let lessor = Lessor::issue(None, today);
            let due = (today..).find(|day| lessor.is_renewal_due(*day)).unwrap();
            assert!(choose_last_day(due) > lessor.last_day && lessor.last_day - due >= 17);
        }
    }

    #[test]
    fn a_lease_from_a_wrong_date_is_replaced() {
        for wrong in [20_000 - 365, 20_000 + 365] {
            let mut lessor = Lessor::issue(None, wrong);
            assert!(lessor.is_renewal_due(20_000));
            lessor.renew_if_ended(20_000);
            assert_eq!(lessor.last_day, choose_last_day(20_000));
        }
    }

    #[test]
    fn a_lease_of_release_0_2_2_is_read() {
        let key = format!("{:?}", [1; 32]);
        let saved = format!(
            r#"{{"secret":{key},"key":{key},"serial":7,"last_day":30,"renewal_day":9,"is_revoked":false,"confirmed":{{"k":30}},"first_copy_at":5}}"#
        );
        assert_eq!(Lessor::decode(&saved).unwrap().find_confirmed_day(), Some(30));
    }
}

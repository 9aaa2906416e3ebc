//! All that a publisher saves about the lease of one version.

use std::collections::{BTreeMap, BTreeSet};

use libp2p::PeerId;
use rand::{Rng, RngExt};
use serde::{Deserialize, Serialize};

use crate::formats::metadata::{
    Metadata,
    lease::{LEASE_DAYS, LEASE_GRID_DAYS, Lease, LeaseId, LeaseKey, choose_last_day, derive_key},
    revocation::{RevocationRow, RootPrefix},
};

/// Says why a version ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// Keepers hold its files for the next version.
    Replaced,
    /// Its files are gone. Only a keeper that has adopted it retains them.
    Deleted,
    Unpublished,
}

/// An earlier version, or its previews, that keepers serve until they have this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Predecessor {
    pub(crate) serial: u64,
    pub(crate) last_day: u32,
    pub(crate) is_previews: bool,
}

/// Marks the lease of a publication for later. Its renewals and revocations wait for a batch too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Later {
    pub(crate) allow_weak: bool,
    /// When the keeper lists this version, in seconds since 1970. `None` until one has said so.
    pub(crate) batch: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Lessor {
    secret: [u8; 32],
    pub(crate) key: LeaseKey,
    serial: u64,
    pub(crate) last_day: u32,
    renewal_day: u32,
    pub(crate) is_revoked: bool,
    /// Whether some of its files are withdrawn.
    #[serde(default)]
    pub(crate) is_changed: bool,
    /// The oldest comes first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) predecessors: Vec<Predecessor>,
    /// The keepers whose copy it has checked, each with the last day of the lease that it has brought them.
    confirmed: BTreeMap<String, u32>,
    /// The time of the first such check, in seconds since 1970.
    pub(crate) first_copy_at: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) later: Option<Later>,
    /// The keepers that may have got this version or an earlier one for a batch.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) deposited_at: BTreeSet<String>,
}

impl std::fmt::Debug for Lessor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lessor").field("last_day", &self.last_day).finish_non_exhaustive()
    }
}

impl Lessor {
    /// Issues the lease of a new version. It has the key of the `earlier` one.
    pub(crate) fn issue(earlier: Option<&Self>, today: u32, rng: &mut dyn Rng) -> Self {
        let secret = earlier.map_or_else(|| rng.random(), |earlier| earlier.secret);
        let mut lessor = Self {
            secret,
            key: derive_key(secret),
            serial: rng.random(),
            last_day: 0,
            renewal_day: 0,
            is_revoked: false,
            is_changed: false,
            predecessors: Vec::new(),
            confirmed: BTreeMap::new(),
            first_copy_at: None,
            later: earlier.and_then(|earlier| earlier.later).map(|later| Later { batch: None, ..later }),
            deposited_at: earlier.map(|earlier| earlier.deposited_at.clone()).unwrap_or_default(),
        };
        lessor.renew(today, rng);
        lessor
    }

    /// The next renewal falls on a random day of the week in which a lease reaches further. It leaves at least 17 days for a holiday.
    pub(crate) fn renew(&mut self, today: u32, rng: &mut dyn Rng) {
        self.last_day = choose_last_day(today);
        let next_week = self.last_day.saturating_add(LEASE_GRID_DAYS).saturating_sub(LEASE_DAYS);
        self.renewal_day = next_week.saturating_add(rng.random_range(0..LEASE_GRID_DAYS));
    }

    pub(crate) fn renew_if_ended(&mut self, today: u32, rng: &mut dyn Rng) {
        if !self.is_revoked && !self.is_current(today) {
            self.renew(today, rng);
        }
    }

    /// Returns whether keepers accept its lease. One that was issued under a wrong date may lie too far ahead.
    pub(crate) fn is_current(&self, today: u32) -> bool {
        (today..=today.saturating_add(LEASE_DAYS + 1)).contains(&self.last_day)
    }

    pub(crate) fn is_renewal_due(&self, today: u32) -> bool {
        !self.is_revoked && (today >= self.renewal_day || !self.is_current(today))
    }

    pub(crate) fn id(&self) -> LeaseId {
        self.find_id(self.serial)
    }

    pub(crate) fn find_id(&self, serial: u64) -> LeaseId {
        LeaseId { key: self.key, serial }
    }

    pub(crate) fn as_predecessor(&self, is_previews: bool) -> Predecessor {
        Predecessor { serial: self.serial, last_day: self.last_day, is_previews }
    }

    /// Lists its predecessors, and then itself.
    pub(crate) fn list_versions(&self) -> Vec<Predecessor> {
        self.predecessors.iter().copied().chain([self.as_predecessor(false)]).collect()
    }

    pub(crate) fn sign(&self, metadata: &Metadata) -> Option<Lease> {
        Lease::sign(self.secret, self.serial, self.last_day, metadata).filter(|_| !self.is_revoked)
    }

    pub(crate) fn sign_revocation(&self, serial: u64, ending: Ending, today: u32) -> RevocationRow {
        let row = RevocationRow::sign(self.secret, serial, choose_last_day(today), ending == Ending::Unpublished);
        if ending == Ending::Deleted { row.mark_deleted(self.secret) } else { row }
    }

    pub(crate) fn sign_withdrawal(&self, serial: u64, files: &BTreeSet<RootPrefix>, today: u32) -> Vec<RevocationRow> {
        RevocationRow::sign_files(self.secret, serial, choose_last_day(today), files)
    }

    /// Returns until when a keeper has a lease, if its copy has passed the last check.
    pub(crate) fn find_confirmed(&self, keeper: &PeerId) -> Option<u32> {
        self.confirmed.get(&keeper.to_base58()).copied()
    }

    pub(crate) fn set_confirmed(&mut self, keeper: &PeerId, last_day: Option<u32>) {
        match last_day {
            Some(day) => self.confirmed.insert(keeper.to_base58(), day),
            None => self.confirmed.remove(&keeper.to_base58()),
        };
    }

    /// Returns the last day of the longest lease that a keeper with a checked copy has got.
    pub(crate) fn find_confirmed_day(&self) -> Option<u32> {
        self.confirmed.values().max().copied()
    }

    pub(crate) fn decode(saved: &str) -> Option<Self> {
        let mut lessor: Self = serde_json::from_str(saved).ok()?;
        if lessor.later.is_some() {
            // Release 0.2.3 saved only these.
            lessor.deposited_at.extend(lessor.confirmed.keys().cloned());
        }
        (derive_key(lessor.secret) == lessor.key).then_some(lessor)
    }

    pub(crate) fn encode(&self) -> String {
        // Writing such a struct never fails.
        serde_json::to_string(self).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_renewal_reaches_further_and_leaves_time_for_a_holiday() {
        for today in 20_000..20_100 {
            let lessor = Lessor::issue(None, today, &mut rand::rng());
            let due = (today..).find(|day| lessor.is_renewal_due(*day)).unwrap();
            assert!(choose_last_day(due) > lessor.last_day && lessor.last_day - due >= 17);
        }
    }

    #[test]
    fn a_lease_from_a_wrong_date_is_replaced() {
        for wrong in [20_000 - 365, 20_000 + 365] {
            let mut lessor = Lessor::issue(None, wrong, &mut rand::rng());
            assert!(lessor.is_renewal_due(20_000));
            lessor.renew_if_ended(20_000, &mut rand::rng());
            assert_eq!(lessor.last_day, choose_last_day(20_000));
        }
    }

    #[test]
    fn a_lease_of_release_0_2_2_is_read() {
        let (secret, key) = ([1; 32], derive_key([1; 32]));
        let saved = format!(
            r#"{{"secret":{secret:?},"key":{key:?},"serial":7,"last_day":30,"renewal_day":9,"is_revoked":false,"confirmed":{{"k":30}},"first_copy_at":5}}"#
        );
        assert_eq!(Lessor::decode(&saved).unwrap().find_confirmed_day(), Some(30));
    }
}

//! The lease of a publication: issues, renews and revokes it.

use std::collections::BTreeMap;

use libp2p::PeerId;
use serde::{Deserialize, Serialize};

use crate::{
    metadata::{
        Metadata,
        lease::{Lease, LeaseId, LeaseKey, choose_last_day, derive_key},
        revocation::RevocationRow,
    },
    node::{publications::Publications, run_blocking},
    store::{PublicationRow, Store, StoreError},
};

/// Days after which a publisher renews a lease, drawn again each time. Each renewal shows a keeper that the publisher is online, and
/// the rest of the lease is the longest holiday that a copy outlasts.
const RENEW_AFTER_DAYS: std::ops::RangeInclusive<u32> = 7..=14;

/// All that a publisher saves about a lease.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Lessor {
    secret: [u8; 32],
    pub(super) key: LeaseKey,
    serial: u64,
    pub(super) last_day: u32,
    pub(super) renewal_day: u32,
    pub(super) is_revoked: bool,
    /// The keepers whose copy it has checked, each with the last day of the lease that it has brought them.
    confirmed: BTreeMap<String, u32>,
    /// The time of the first such check, in seconds since 1970.
    pub(super) first_copy_at: Option<u64>,
}

impl std::fmt::Debug for Lessor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lessor").finish_non_exhaustive()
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
            confirmed: BTreeMap::new(),
            first_copy_at: None,
        };
        lessor.renew(today);
        lessor
    }

    pub(super) fn renew(&mut self, today: u32) {
        self.last_day = choose_last_day(today);
        self.renewal_day = today.saturating_add(rand::random_range(RENEW_AFTER_DAYS));
    }

    pub(super) fn id(&self) -> LeaseId {
        LeaseId { key: self.key, serial: self.serial }
    }

    pub(super) fn sign(&self, metadata: &Metadata) -> Option<Lease> {
        Lease::sign(self.secret, self.serial, self.last_day, metadata).filter(|_| !self.is_revoked)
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

    pub(super) fn has_copies(&self, today: u32) -> bool {
        !self.is_revoked && self.confirmed.values().any(|last_day| *last_day >= today)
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
}

impl Publications {
    /// Tells keepers to stop serving a publication. Unless it `is_final`, they hold its files for the next version. Blocks on the disk.
    pub(super) fn revoke_lease(&self, row: PublicationRow, is_final: bool) {
        let Some(lessor) = Lessor::read(self.node.store(), row).filter(|it| is_final || !it.is_revoked) else { return };
        self.node.revoke(vec![RevocationRow::sign(lessor.secret, lessor.serial, lessor.last_day, is_final)], false);
        self.offers.handed_over.lock().remove(&row);
        if let Err(error) = Lessor::change(self.node.store(), row, |lessor| lessor.is_revoked = true) {
            tracing::warn!(target: "neblo", %error, "cannot save the state of a publication");
        }
    }

    /// Does the same because the user has changed or deleted its files. That ends sharing as `unpublish` does.
    pub(super) async fn revoke_changed(&self, row: PublicationRow, is_final: bool) {
        let publications = self.clone();
        let revoking = run_blocking(move || {
            if Lessor::read(publications.node.store(), row).is_some_and(|lessor| !lessor.is_revoked) {
                publications.revoke_lease(row, is_final);
            }
            Ok(publications.node.store().publication(row)?)
        });
        if let Ok(Some(publication)) = revoking.await {
            let _is_tried_again = self.remove_previews(publication.metadata.root).await;
        }
    }

    /// Gives a publication whose source is whole again a new lease.
    pub(super) async fn reissue_lease(&self, row: PublicationRow) {
        let today = self.node.today();
        let reissue = move |lessor: &mut Lessor| {
            if lessor.is_revoked {
                *lessor = Lessor::issue(Some(lessor), today);
            }
        };
        if self.node.store().run(move |store| Lessor::change(store, row, reissue)).await.is_ok() {
            self.retire_rows(row).await;
        }
    }
}
